-- Queues an exclusive claim behind a holder. Returns the time, the number of entries, their first expiry, whether all
-- of them suit a handoff, and the last token if the claim was queued. A waiter whose entry is lost in a crash joins again.
WITH clock AS (SELECT {now} AS now, set_config('synchronous_commit', 'off', true)),
queue AS (
  SELECT count(*) AS entries, max(place) AS last_place, min(until_at) AS first_end, max(renewed) AS written,
         bool_or(token IS NOT NULL) AS is_held, bool_or(id = $3) AS has_id,
         bool_and(take = {exclusive} AND tenure IS NOT NULL) AS suits
  FROM (SELECT place, id, take, until_at, renewed, token, tenure FROM {t}claim
        WHERE name = $2 ORDER BY place LIMIT {max_entries}) entries),
raised AS (
  UPDATE {t}name n SET version = n.version + 1, used = clock.now FROM clock, queue q
  WHERE n.name = $2 AND n.version = (SELECT version FROM {t}name WHERE name = $2) AND n.shut_until IS NULL
    AND q.is_held AND NOT q.has_id AND q.entries < {max_entries}
    AND greatest(n.used, q.written) <= clock.now AND clock.now < q.first_end AND clock.now <= $19
    AND NOT EXISTS (SELECT FROM {t}ended WHERE id = $3 AND name = $2)
  RETURNING clock.now, q.last_place, n.last_token),
joined AS (
  INSERT INTO {t}claim (name, place, id, ear, host, login, pid, program, tag, take, whole, reshape, turn, ttl, delay,
                        at_least, note, since, until_at, renewed, run, renewals, tenure)
  SELECT $2, last_place + 1, $3, $1, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14,
         $15, $16, now, now + {waiter_ttl}, now, $17, $18, $20
  FROM raised)
SELECT now, entries, first_end, suits::int, (SELECT last_token FROM raised) FROM clock, queue
