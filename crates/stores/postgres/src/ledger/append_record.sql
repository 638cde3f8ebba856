-- Appends records, and returns their ids. It first locks the history until the commit: ids that commit out of order would
-- be missed by a reader that resumes from the highest.
WITH locked AS (SELECT FROM {t}layout FOR UPDATE),
added AS (
  INSERT INTO {t}record (kind, name, made_by, body, made)
  SELECT kind, name, made_by, body, {now}
  FROM unnest($1::text[], $2::text[], $3::text[], $4::text[]) WITH ORDINALITY AS w (kind, name, made_by, body, position)
  WHERE (SELECT count(*) FROM locked) >= 0
  ORDER BY position
  RETURNING id)
SELECT id, row_number() OVER (ORDER BY id) FROM added
