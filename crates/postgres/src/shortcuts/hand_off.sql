-- Releases an exclusive lease that has this client's listener, and grants the lock to the first waiter. Does nothing
-- if that waiter has made no offer. Returns a row if the lease was released, with the number of grants.
--
-- The snapshot may be older than the row lock. If the lease's token is still the last one, nobody else holds the lock,
-- and the waiter is still the first or has left. A grant leaves `used` alone, so that it does not outdate a join.
--
-- The notification is sent even if the wait for a standby is cancelled. A grant whose end is 0 makes its waiter ask.
WITH raised AS (
  UPDATE {t}name n SET version = n.version + 2, last_token = coalesce(q.now + next.run - 1, n.last_token),
                       used = CASE WHEN next.place IS NULL THEN q.now ELSE n.used END
  FROM (SELECT {now} AS now, set_config('lock_timeout', '1000', true), {durable},
               max(place) FILTER (WHERE id = $3 AND ear = $1 AND token IS NOT NULL AND take = {exclusive}) AS own_place,
               max(first_token + run - 1) AS last_token, min(until_at) AS first_end, max(renewed) AS written
        FROM (SELECT * FROM {t}claim WHERE name = $2 ORDER BY place LIMIT $4) entries) q
       LEFT JOIN (SELECT place, run, renewals AS seen, tenure AS key,
                         token IS NULL AND tenure IS NOT NULL AND run > 0 AND take = {exclusive}
                           AND ttl >= {short_grant} AND delay = 0 AND at_least = 0 AS suits
                  FROM {t}claim WHERE name = $2 AND id <> $3 ORDER BY place LIMIT 1) next ON true
  WHERE n.name = $2 AND n.shut_until IS NULL AND n.used < q.now
    AND q.own_place IS NOT NULL AND q.written <= q.now AND q.now < q.first_end
    AND CASE WHEN next.place IS NULL THEN n.version = (SELECT version FROM {t}name WHERE name = $2)
             ELSE n.last_token = q.last_token AND next.suits AND greatest(n.last_token, next.seen) < q.now END
  RETURNING q.now, q.own_place, next.place AS next_place, next.key, next.run),
granted AS (
  UPDATE {t}claim c SET until_at = r.now + {short_grant}, renewed = r.now, token = r.now, first_token = r.now,
                        run = r.run, held_since = r.now, renewals = 0, tenure = 1
  FROM raised r WHERE c.name = $2 AND c.place = (SELECT next_place FROM raised)
  RETURNING pg_notify('leasehold_' || c.ear,
                      'h' || concat_ws('.', to_hex(r.key), to_hex(c.token), to_hex(c.run),
                                       CASE WHEN current_setting('synchronous_standby_names', true) <> '' THEN '0'
                                            ELSE to_hex(c.until_at) END))),
deleted AS (
  DELETE FROM {t}claim
  WHERE name = $2 AND place = (SELECT own_place FROM raised WHERE next_place IS NULL OR EXISTS (SELECT FROM granted))
  RETURNING 1)
INSERT INTO {t}ended (id, name, until_at) SELECT $3, $2, {now} + {tombstone_ttl} FROM deleted {later}
RETURNING EXISTS (SELECT FROM granted)::int
