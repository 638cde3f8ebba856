-- Creates each marker that is missing or has expired, and selects the others. An earlier statement has locked their names.
WITH wanted AS (
  SELECT * FROM unnest($1::text[], $2::text[], $3::text[], $4::text[], $5::text[], $6::bigint[])
    WITH ORDINALITY AS w (kind, name, mark_key, made_by, body, lasting, position)),
existing AS (
  SELECT m.*, w.position
  FROM wanted w,
       LATERAL (SELECT {marker} FROM {t}mark
                WHERE kind = w.kind AND name = w.name AND mark_key = w.mark_key AND until_at > {now} LIMIT 1) m),
created AS (
  INSERT INTO {t}mark (kind, name, mark_key, made_by, body, made, until_at)
  SELECT kind, name, mark_key, made_by, body, {now}, {now} + lasting FROM wanted
  WHERE position <> ALL (ARRAY(SELECT position FROM existing))
  {anew})
SELECT * FROM existing
