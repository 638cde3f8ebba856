-- Grants each claim whose queue is empty. The names are distinct and sorted.
WITH clock AS (SELECT {now} AS now, set_config('lock_timeout', '1000', true), {durable}),
free AS (
  SELECT w.*, clock.now, n.row_id, n.version
  FROM clock,
       unnest($2::text[], $3::bytea[], $4::text[], $5::text[], $6::bigint[], $7::text[], $8::text[], $9::bigint[],
              $10::bigint[], $11::bigint[], $12::text[], $13::bigint[], $14::bigint[], $15::bigint[], $16::text[],
              $17::bigint[], $18::bigint[], $19::bigint[])
         AS w (name, id, host, login, pid, program, tag, take, whole, reshape, turn, ttl, delay, at_least, note,
               run, seen, not_after)
       LEFT JOIN LATERAL (SELECT ctid AS row_id, version FROM {t}name WHERE name = w.name LIMIT 1) n ON true
  WHERE w.seen < clock.now AND clock.now <= w.not_after AND {unmarked}
    AND (SELECT place FROM {t}claim WHERE name = w.name ORDER BY place LIMIT 1) IS NULL
    AND (SELECT until_at FROM {t}ended WHERE id = w.id AND name = w.name) IS NULL),
created AS (
  INSERT INTO {t}name (name, version, last_token, used)
  SELECT name, now + 1, now + run - 1, now FROM free WHERE version IS NULL
  ON CONFLICT (name) DO NOTHING RETURNING name),
locked AS (
  SELECT f.row_id, f.now, f.run FROM free f, LATERAL (
    SELECT FROM {t}name WHERE ctid = f.row_id AND version = f.version AND shut_until IS NULL AND last_token < f.now
    FOR UPDATE SKIP LOCKED) n),
raised AS (
  UPDATE {t}name n SET version = n.version + 1, last_token = l.now + l.run - 1, used = l.now
  FROM locked l WHERE n.ctid = l.row_id RETURNING n.name)
INSERT INTO {t}claim (name, place, id, ear, host, login, pid, program, tag, take, whole, reshape, turn, ttl, delay,
                      at_least, note, since, until_at, renewed, token, first_token, run, held_since, renewals, tenure)
SELECT name, 1, id, $1, host, login, pid, program, tag, take, whole, reshape, turn, ttl, delay,
       at_least, note, now, now + ttl, now, now, now, run, now, 0, 1
FROM free WHERE name = ANY (ARRAY(SELECT name FROM created UNION ALL SELECT name FROM raised))
RETURNING name, token
