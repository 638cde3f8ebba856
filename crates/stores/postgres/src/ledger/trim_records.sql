-- Removes the records that each lock has too many.
DELETE FROM {t}record WHERE id = ANY (ARRAY(SELECT id FROM unnest($1::text[]) AS w (name), LATERAL ({excess}) excess))
