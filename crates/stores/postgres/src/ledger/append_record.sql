-- Appends records, and returns their ids. It first locks the history until the commit: ids that commit out of order would
-- be missed by a reader that resumes from the highest.
--
-- Logical replication copies the records but not their sequence, so a sequence that is behind is moved forward. A user who
-- may not set it draws the missing values instead, as many as fit into a request.
WITH locked AS (SELECT FROM {t}layout FOR UPDATE),
ids AS (
  SELECT seq, (SELECT max(id) FROM {t}record) AS highest,
         CASE WHEN has_sequence_privilege(seq, 'USAGE') THEN coalesce(pg_sequence_last_value(seq), 0) END AS drawn
  FROM (SELECT pg_get_serial_sequence('{t}record', 'id')::regclass AS seq) s
  WHERE (SELECT count(*) FROM locked) >= 0),
repaired AS (
  SELECT CASE WHEN has_sequence_privilege(seq, 'UPDATE') THEN setval(seq, highest)
              ELSE (SELECT count(*) FROM generate_series(1, least(highest - drawn, 1000000)) WHERE nextval(seq) > 0) END
  FROM ids WHERE drawn < highest),
added AS (
  INSERT INTO {t}record (kind, name, made_by, body, made)
  SELECT kind, name, made_by, body, {now}
  FROM unnest($1::text[], $2::text[], $3::text[], $4::text[]) WITH ORDINALITY AS w (kind, name, made_by, body, position)
  WHERE (SELECT count(*) FROM repaired) >= 0
  ORDER BY position
  RETURNING id)
SELECT id, row_number() OVER (ORDER BY id) FROM added
