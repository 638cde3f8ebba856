-- Grants each claim that fits beside the holders of its lock, if the queue has nothing else and needs no sweep or rewind.
-- It follows lock_shared.sql. Returns each name that is locked, the number of other entries, and the token if it is granted.
WITH clock AS (SELECT {now} AS now, {durable}),
decided AS (
  SELECT w.*, clock.now, n.row_id, q.entries, q.last_place,
         q.obstacles = 0 AND q.entries < $20 AND q.taken + w.take <= least(q.lowest_limit, w.whole)
           AND n.shut_until IS NULL AND n.used <= clock.now
           AND greatest(n.last_token, w.seen) < clock.now AND clock.now <= w.not_after
           AND (SELECT until_at FROM {t}ended WHERE id = w.id AND name = w.name) IS NULL AS is_admitted
  FROM clock,
       unnest($2::text[], $3::bytea[], $4::text[], $5::text[], $6::bigint[], $7::text[], $8::text[], $9::bigint[],
              $10::bigint[], $11::bigint[], $12::text[], $13::bigint[], $14::bigint[], $15::bigint[], $16::text[],
              $17::bigint[], $18::bigint[], $19::bigint[])
         AS w (name, id, host, login, pid, program, tag, take, whole, reshape, turn, ttl, delay, at_least, note,
               run, seen, not_after),
       LATERAL (SELECT ctid AS row_id, last_token, used, shut_until FROM {t}name WHERE name = w.name LIMIT 1) n,
       LATERAL (SELECT count(*) AS entries, coalesce(max(place), 0) AS last_place,
                       coalesce(sum(take), 0) AS taken, min(whole) AS lowest_limit,
                       count(*) FILTER (WHERE id = w.id OR token IS NULL OR wants IS NOT NULL
                                           OR until_at <= clock.now OR renewed > clock.now) AS obstacles
                FROM (SELECT * FROM {t}claim WHERE name = w.name ORDER BY place LIMIT $20) queue) q
  WHERE w.name = ANY (current_setting('leasehold.locked')::text[])),
raised AS (
  UPDATE {t}name n SET version = n.version + 1, last_token = d.now + d.run - 1, used = d.now
  FROM decided d WHERE d.is_admitted AND n.ctid = d.row_id),
granted AS (
  INSERT INTO {t}claim (name, place, id, ear, host, login, pid, program, tag, take, whole, reshape, turn, ttl, delay,
                        at_least, note, since, until_at, renewed, token, first_token, run, held_since, renewals, tenure)
  SELECT name, last_place + 1, id, $1, host, login, pid, program, tag, take, whole, reshape, turn, ttl, delay,
         at_least, note, now, now + ttl, now, now, now, run, now, 0, 1
  FROM decided WHERE is_admitted RETURNING name, token)
-- A transaction that has only locked rows need not keep them until the disk has answered.
SELECT name, entries, token,
       CASE WHEN NOT EXISTS (SELECT FROM granted) THEN set_config('synchronous_commit', 'off', true) END
FROM decided LEFT JOIN granted USING (name)
