-- Deletes each marker, unless another text is asked for. Returns a row for each that had not expired. An earlier statement
-- has locked their names.
WITH found AS (
  SELECT m.row_id, m.until_at, w.position
  FROM unnest($1::text[], $2::text[], $3::text[], $4::text[]) WITH ORDINALITY AS w (kind, name, mark_key, body, position),
       LATERAL (SELECT ctid AS row_id, until_at FROM {t}mark
                WHERE kind = w.kind AND name = w.name AND mark_key = w.mark_key AND (w.body IS NULL OR body = w.body)
                LIMIT 1) m),
deleted AS (
  DELETE FROM {t}mark WHERE ctid = ANY (ARRAY(SELECT row_id FROM found)))
SELECT position FROM found WHERE until_at > {now}
