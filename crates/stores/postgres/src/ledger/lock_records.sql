-- Locks the history until the commit: ids that commit out of order would be missed by a reader that resumes from the
-- highest. It is a statement of its own, so that the snapshot of the next has every earlier record. The row of its result
-- goes to the first item.
SELECT 1::bigint FROM {t}layout FOR UPDATE
