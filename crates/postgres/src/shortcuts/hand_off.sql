-- Releases an exclusive lease that has this client's listener, and grants the lock to the first waiter. Does nothing
-- if that waiter has made no offer. Returns a row if the lease was released, with the number of grants.
WITH clock AS (SELECT {now} AS now, {durable}),
queue AS (
  SELECT place, id, ear, take, ttl, delay, at_least, until_at, renewed, token, run, renewals AS seen, tenure AS key
  FROM {t}claim WHERE name = $2 ORDER BY place LIMIT {max_entries}),
raised AS (
  UPDATE {t}name n SET version = n.version + 2, used = clock.now,
                       last_token = coalesce(clock.now + next.run - 1, n.last_token)
  FROM clock, queue own LEFT JOIN (SELECT * FROM queue WHERE id <> $3 ORDER BY place LIMIT 1) next ON true
  WHERE n.name = $2 AND n.version = (SELECT version FROM {t}name WHERE name = $2) AND n.shut_until IS NULL
    AND own.id = $3 AND own.ear = $1 AND own.token IS NOT NULL AND own.take = {exclusive}
    AND n.used <= clock.now AND NOT EXISTS (SELECT FROM queue, clock WHERE until_at <= now OR renewed > now)
    AND (next.place IS NULL
         OR next.token IS NULL AND next.key IS NOT NULL AND next.run > 0 AND next.take = {exclusive}
            AND next.ttl >= {short_grant} AND next.delay = 0 AND next.at_least = 0
            AND greatest(n.last_token, next.seen) < clock.now)
  RETURNING clock.now, own.place AS own_place, next.place AS next_place, next.key, next.run),
deleted AS (
  DELETE FROM {t}claim WHERE name = $2 AND place = (SELECT own_place FROM raised)),
buried AS (
  INSERT INTO {t}ended (id, name, until_at) SELECT $3, $2, now + {tombstone_ttl} FROM raised {later}),
granted AS (
  UPDATE {t}claim c SET until_at = r.now + {short_grant}, renewed = r.now, token = r.now, first_token = r.now,
                        run = r.run, held_since = r.now, renewals = 0, tenure = 1
  FROM raised r WHERE c.name = $2 AND c.place = (SELECT next_place FROM raised)
  RETURNING pg_notify('leasehold_' || c.ear,
                      'h' || concat_ws('.', to_hex(r.key), to_hex(c.token), to_hex(c.run), to_hex(c.until_at))))
SELECT (SELECT count(*) FROM granted) FROM raised
