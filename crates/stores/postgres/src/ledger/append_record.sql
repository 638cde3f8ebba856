-- Appends records, and returns their ids and times. An earlier statement has locked the history.
--
-- Logical replication copies the records but not their sequence, so a sequence that is behind is moved forward. A user who
-- may not set it draws the missing values instead, as many as fit into a request.
WITH ids AS (
  SELECT seq, (SELECT max(id) FROM {t}record) AS highest,
         CASE WHEN has_sequence_privilege(seq, 'USAGE') THEN coalesce(pg_sequence_last_value(seq), 0) END AS drawn
  FROM (SELECT pg_get_serial_sequence('{t}record', 'id')::regclass AS seq) s),
repaired AS (
  SELECT CASE WHEN has_sequence_privilege(seq, 'UPDATE') THEN setval(seq, highest)
              ELSE (SELECT count(*) FROM generate_series(1, least(highest - drawn, 1000000)) WHERE nextval(seq) > 0) END
  FROM ids WHERE drawn < highest),
wanted AS (
  SELECT w.*, {now} AS clock, row_number() OVER (PARTITION BY name ORDER BY position) AS ordinal,
         -- BETWEEN keeps the planner from walking the primary key.
         (SELECT made FROM {t}record WHERE name BETWEEN w.name AND w.name ORDER BY name DESC, id DESC LIMIT 1) AS previous
  FROM unnest($1::text[], $2::text[], $3::text[], $4::text[]) WITH ORDINALITY AS w (kind, name, made_by, body, position)),
added AS (
  INSERT INTO {t}record (kind, name, made_by, body, made)
  SELECT kind, name, made_by, body, {made} FROM wanted
  WHERE (SELECT count(*) FROM repaired) >= 0
  ORDER BY position
  RETURNING id, made)
SELECT id, made, row_number() OVER (ORDER BY id) FROM added
