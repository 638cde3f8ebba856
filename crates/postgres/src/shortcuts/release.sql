-- Deletes each lease that is alone in its queue and has this client's listener. The names are distinct. $4 says which
-- leases need a tombstone.
WITH clock AS (SELECT {now} AS now, {durable}),
locked AS (
  SELECT clock.now, w.needs_tombstone, n.row_id AS name_row, c.row_id AS claim_row
  FROM clock, unnest($2::text[], $3::bytea[], $4::boolean[]) AS w (name, id, needs_tombstone),
       LATERAL (SELECT ctid AS row_id, version FROM {t}name WHERE name = w.name LIMIT 1) seen,
       LATERAL (SELECT ctid AS row_id, count(*) OVER () AS entries FROM (
                  SELECT ctid FROM {t}claim WHERE name = w.name ORDER BY place LIMIT 2) queue) head,
       LATERAL (SELECT ctid AS row_id FROM {t}name
                WHERE head.entries = 1 AND ctid = seen.row_id AND version = seen.version AND used <= clock.now
                FOR UPDATE SKIP LOCKED) n,
       LATERAL (SELECT ctid AS row_id FROM {t}claim
                WHERE n.row_id IS NOT NULL AND ctid = head.row_id AND id = w.id AND ear = $1
                  AND token IS NOT NULL AND until_at > clock.now
                FOR UPDATE SKIP LOCKED) c),
deleted AS (
  DELETE FROM {t}claim c USING locked l WHERE c.ctid = l.claim_row
  RETURNING c.name, c.id, l.name_row, l.now, l.needs_tombstone),
ended AS (
  INSERT INTO {t}ended (id, name, until_at) SELECT id, name, now + {tombstone_ttl} FROM deleted WHERE needs_tombstone
  {later}),
raised AS (
  UPDATE {t}name n SET version = n.version + 1, used = d.now FROM deleted d WHERE n.ctid = d.name_row)
SELECT name FROM deleted
