-- Queues an exclusive claim that may not pass the entries ahead. Returns the time, the number of entries, their first
-- expiry, whether all of them are exclusive, and whether the claim was queued. A waiter whose entry is lost in a crash
-- joins again.
--
-- It runs behind the row lock. The check of the version is for a row that did not exist yet when that was asked for.
WITH clock AS (SELECT {now} AS now, set_config('synchronous_commit', 'off', true)),
queue AS (
  SELECT (SELECT now FROM clock), count(*) AS entries, max(place) AS last_place, min(until_at) AS first_end,
         max(renewed) AS written, min(since) AS first_since, bool_or(id = $3) AS has_id,
         bool_or(token IS NOT NULL OR turn = 'fifo' OR $12 = 'fifo') AS blocks,
         bool_and(take = {exclusive}) AS are_exclusive
  FROM (SELECT * FROM {t}claim WHERE name = $2 ORDER BY place LIMIT $20) entries),
raised AS (
  UPDATE {t}name n SET version = n.version + 1, used = q.now FROM queue q
  WHERE n.name = $2 AND n.version = (SELECT version FROM {t}name WHERE name = $2) AND n.shut_until IS NULL
    AND (q.blocks OR q.first_since + {long_wait} <= q.now) AND NOT q.has_id AND q.entries < $20
    AND n.used < q.now AND q.written <= q.now AND q.now < q.first_end AND q.now <= $19
    AND NOT EXISTS (SELECT FROM {t}ended WHERE id = $3 AND name = $2)
  RETURNING q.now, q.last_place),
joined AS (
  INSERT INTO {t}claim (name, place, id, ear, host, login, pid, program, tag, take, whole, reshape, turn, ttl, delay,
                        at_least, note, since, until_at, renewed)
  SELECT $2, last_place + 1, $3, $1, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14,
         $15, $16, now, now + {waiter_ttl}, now
  FROM raised RETURNING 1)
SELECT now, entries, first_end, are_exclusive::int, EXISTS (SELECT FROM joined)::int FROM queue
