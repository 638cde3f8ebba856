-- Deletes each lease that has this client's listener, if its queue has only holders and needs no sweep or rewind, so that
-- nobody has to be notified. $4 says which leases need a tombstone. It follows lock_shared.sql. Returns each name that is
-- locked, the number of other entries, and the lease's token if it is deleted.
WITH clock AS (SELECT {now} AS now, {durable}),
decided AS (
  SELECT w.*, clock.now, n.row_id, q.entries, q.own_place,
         q.obstacles = 0 AND q.entries < $5 AND n.shut_until IS NULL AND n.used <= clock.now AS is_quiet
  FROM clock, unnest($2::text[], $3::bytea[], $4::boolean[]) AS w (name, id, needs_tombstone),
       LATERAL (SELECT ctid AS row_id, used, shut_until FROM {t}name WHERE name = w.name LIMIT 1) n,
       LATERAL (SELECT count(*) AS entries, min(place) FILTER (WHERE id = w.id AND ear = $1) AS own_place,
                       count(*) FILTER (WHERE token IS NULL OR wants IS NOT NULL
                                           OR until_at <= clock.now OR renewed > clock.now) AS obstacles
                FROM (SELECT * FROM {t}claim WHERE name = w.name ORDER BY place LIMIT $5) queue) q
  WHERE w.name = ANY (current_setting('leasehold.locked')::text[])),
-- Waiting for a pinned lease would keep the other holders from the name's row.
unpinned AS (
  SELECT d.*, c.claim_row FROM decided d, LATERAL (
    SELECT ctid AS claim_row FROM {t}claim WHERE d.is_quiet AND name = d.name AND place = d.own_place
    FOR UPDATE SKIP LOCKED) c),
deleted AS (
  DELETE FROM {t}claim c USING unpinned u WHERE c.ctid = u.claim_row
  RETURNING c.name, c.id, c.token, u.row_id, u.now, u.needs_tombstone),
ended AS (
  INSERT INTO {t}ended (id, name, until_at) SELECT id, name, now + {tombstone_ttl} FROM deleted WHERE needs_tombstone
  {later}),
raised AS (
  UPDATE {t}name n SET version = n.version + 1, used = d.now FROM deleted d WHERE n.ctid = d.row_id)
-- A transaction that has only locked rows need not keep them until the disk has answered.
SELECT name, entries - 1, token,
       CASE WHEN NOT EXISTS (SELECT FROM deleted) THEN set_config('synchronous_commit', 'off', true) END
FROM decided LEFT JOIN deleted USING (name)
