-- Selects the markers of each kind and name, newest first. BETWEEN makes the planner use the index even if one name has
-- most of the table's rows.
SELECT m.*, w.position
FROM unnest($1::text[], $2::text[]) WITH ORDINALITY AS w (kind, name, position),
     LATERAL (SELECT {marker} FROM {t}mark
              WHERE kind = w.kind AND name BETWEEN w.name AND w.name AND until_at > {now}
              ORDER BY made DESC, mark_key LIMIT {max_markers} + 1) m
