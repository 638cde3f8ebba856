-- Selects a lock's newest records. With `name = ..`, the planner could walk the primary key through the newer records of all
-- other locks. If it saw the limit, it could expect fewer rows than that, and sort all of the lock's.
SELECT {columns} FROM {t}record
WHERE (name, id) > ($1, $2) AND name <= $1 AND {condition}
ORDER BY name DESC, id DESC LIMIT (SELECT $3)
