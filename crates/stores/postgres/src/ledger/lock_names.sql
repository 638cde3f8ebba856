-- Locks the row of each name, or inserts it. The names are distinct and sorted. The update locks a row without changing it.
INSERT INTO {t}name AS n (name, version, last_token, used)
SELECT name, {now}, 0, {now} FROM unnest($1::text[]) AS w (name)
ON CONFLICT (name) DO UPDATE SET version = n.version WHERE false
