-- Inserts an expired row in the place of each marker that has no row, if the claim with this id holds its lock.
INSERT INTO {t}mark (kind, name, mark_key, made_by, body, made, until_at)
SELECT kind, name, mark_key, made_by, body, 0, 0
FROM unnest($1::text[], $2::text[], $3::text[], $4::text[], $5::text[], $6::bytea[])
       AS w (kind, name, mark_key, made_by, body, id)
WHERE (SELECT id FROM {t}claim WHERE name = w.name AND place = 1) = w.id
  AND (SELECT made FROM {t}mark WHERE kind = w.kind AND name = w.name AND mark_key = w.mark_key) IS NULL
