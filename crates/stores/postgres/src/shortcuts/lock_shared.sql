-- Locks the rows of the names $1, which are distinct and sorted, and creates those that are missing. Waits $2 ms at
-- most for a row. Leaves the names that it has locked in a setting, for the transaction's next statement.
WITH wanted AS (
  SELECT $1::text[] AS names, {now} AS now, set_config('idle_in_transaction_session_timeout', '1000', true),
         set_config('lock_timeout', $2::text, true)),
created AS (
  INSERT INTO {t}name (name, version, last_token, used)
  SELECT w.name, now, 0, now FROM wanted, unnest(names) AS w (name)
  WHERE (SELECT version FROM {t}name WHERE name = w.name) IS NULL
  ON CONFLICT (name) DO NOTHING RETURNING name),
locked AS (
  SELECT n.name FROM wanted, unnest(names) AS w (name),
       LATERAL (SELECT name FROM {t}name WHERE name = w.name FOR UPDATE {skip_locked}) n)
-- The inserts come first, as in every transaction, because they may wait for each other.
SELECT length(set_config('leasehold.locked', ARRAY(SELECT name FROM created UNION ALL SELECT name FROM locked)::text, true))
