-- Queues an exclusive claim behind a holder. Returns the time, the number of entries, their first expiry, whether all
-- of them suit a handoff, whether one holds the lock, and the last token if the claim was queued. A waiter whose entry
-- is lost in a crash joins again.
--
-- The snapshot may be older than the row lock. Every change to the queue changes `used`, except a handoff, after which
-- the lock is still held and the position still free. Only times that were read under the row lock are stored: one from
-- before a backward step of the clock would shorten a lease that was written after the step.
WITH queue AS (
  SELECT {now} AS began, set_config('lock_timeout', '1000', true), set_config('synchronous_commit', 'off', true),
         count(*) AS entries, max(place) AS last_place, min(until_at) AS first_end, max(renewed) AS written,
         bool_or(token IS NOT NULL) AS is_held, bool_or(id = $3) AS has_id,
         bool_and(take = {exclusive} AND tenure IS NOT NULL) AS suits
  FROM (SELECT * FROM {t}claim WHERE name = $2 ORDER BY place LIMIT $21) entries),
raised AS (
  UPDATE {t}name n SET version = n.version + 1, used = n.used + 1 FROM queue q
  WHERE n.name = $2 AND n.used = (SELECT used FROM {t}name WHERE name = $2) AND n.shut_until IS NULL
    AND q.is_held AND NOT q.has_id AND q.entries < $21 AND n.used < q.began AND q.written <= q.began
    AND q.began < q.first_end AND NOT EXISTS (SELECT FROM {t}ended WHERE id = $3 AND name = $2)
  RETURNING {now} AS now, q.began, q.first_end, q.last_place, n.last_token),
joined AS (
  INSERT INTO {t}claim (name, place, id, ear, host, login, pid, program, tag, take, whole, reshape, turn, ttl, delay,
                        at_least, note, since, until_at, renewed, run, renewals, tenure)
  SELECT $2, last_place + 1, $3, $1, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14,
         $15, $16, now, now + {waiter_ttl}, now, $17, $18, $20
  FROM raised WHERE began <= now AND now < first_end AND now <= $19
  RETURNING 1)
SELECT began, entries, first_end, suits::int, is_held::int,
       (SELECT last_token FROM raised WHERE EXISTS (SELECT FROM joined))
FROM queue
