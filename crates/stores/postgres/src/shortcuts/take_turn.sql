-- Grants a free lock to its first waiter, which is exclusive, for the full TTL. Returns the name and the token.
--
-- It runs behind the row lock. It rewinds nothing, so it declines if any row was written in the apparent future.
WITH queue AS (
  SELECT {now} AS now, {durable},
         count(*) AS entries, count(token) AS holders, min(place) AS first_place, max(renewed) AS written,
         max(place) FILTER (WHERE id = $3 AND take = {exclusive}) AS own_place,
         max(until_at) FILTER (WHERE id = $3) AS own_end
  FROM (SELECT * FROM {t}claim WHERE name = $2 ORDER BY place LIMIT $8) entries),
raised AS (
  UPDATE {t}name n SET version = n.version + 1, last_token = q.now + $5 - 1, used = q.now FROM queue q
  WHERE n.name = $2 AND n.shut_until IS NULL AND n.used < q.now AND q.written <= q.now
    AND q.entries < $8 AND q.holders = 0 AND q.own_place = q.first_place AND q.now < q.own_end
    AND greatest(n.last_token, $6) < q.now AND q.now <= $7
  RETURNING q.now, q.own_place)
UPDATE {t}claim c SET ear = $1, until_at = r.now + $4, renewed = r.now, token = r.now, first_token = r.now, run = $5,
                      held_since = r.now, renewals = 0, tenure = 1
FROM raised r WHERE c.name = $2 AND c.place = (SELECT own_place FROM raised)
RETURNING c.name, c.token
