-- Selects each marker that has not expired.
SELECT m.*, w.position
FROM unnest($1::text[], $2::text[], $3::text[]) WITH ORDINALITY AS w (kind, name, mark_key, position),
     LATERAL (SELECT {marker} FROM {t}mark
              WHERE kind = w.kind AND name = w.name AND mark_key = w.mark_key AND until_at > {now} LIMIT 1) m
