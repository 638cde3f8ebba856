-- Deletes each lease that has this client's listener and is alone in its queue, or is exclusive like its first waiter,
-- which it notifies. The names are distinct. $4 says which leases need a tombstone. Returns each name, waiter's id
-- and position.
WITH clock AS (SELECT {now} AS now, {durable}),
locked AS (
  SELECT clock.now, w.needs_tombstone, w.position, n.row_id AS name_row, c.row_id AS claim_row, head.next_id, head.next_ear
  FROM clock, unnest($2::text[], $3::bytea[], $4::boolean[]) WITH ORDINALITY AS w (name, id, needs_tombstone, position),
       LATERAL (SELECT ctid AS row_id, version FROM {t}name WHERE name = w.name LIMIT 1) seen,
       LATERAL (SELECT own.row_id, next.id AS next_id, next.ear AS next_ear
                FROM (SELECT ctid AS row_id, take FROM {t}claim WHERE name = w.name AND id = w.id
                      ORDER BY place LIMIT 1) own
                     LEFT JOIN (SELECT id, ear, take, until_at FROM {t}claim WHERE name = w.name AND id <> w.id
                                ORDER BY place LIMIT 1) next ON true
                WHERE next.id IS NULL
                   OR own.take = {exclusive} AND next.take = {exclusive} AND next.until_at > clock.now
                LIMIT 1) head,
       LATERAL (SELECT ctid AS row_id FROM {t}name
                WHERE head.row_id IS NOT NULL AND ctid = seen.row_id AND version = seen.version AND used <= clock.now
                  AND (head.next_id IS NULL OR shut_until IS NULL)
                FOR UPDATE SKIP LOCKED) n,
       LATERAL (SELECT ctid AS row_id FROM {t}claim
                WHERE n.row_id IS NOT NULL AND ctid = head.row_id AND id = w.id AND ear = $1
                  AND token IS NOT NULL AND until_at > clock.now
                FOR UPDATE SKIP LOCKED) c),
deleted AS (
  DELETE FROM {t}claim c USING locked l WHERE c.ctid = l.claim_row
  RETURNING c.name, c.id, l.name_row, l.now, l.needs_tombstone, l.position, l.next_id, l.next_ear),
ended AS (
  INSERT INTO {t}ended (id, name, until_at) SELECT id, name, now + {tombstone_ttl} FROM deleted WHERE needs_tombstone
  {later}),
raised AS (
  UPDATE {t}name n SET version = n.version + 1, used = d.now FROM deleted d WHERE n.ctid = d.name_row)
-- The waiter's tag is the 64-bit FNV-1a hash of its id. It is computed in halves, because a bigint may not overflow.
SELECT name, next_id, CASE WHEN next_ear <> $1 THEN pg_notify('leasehold_' || next_ear, 'g' || (
  WITH RECURSIVE hash (bytes, high, low) AS (
    SELECT 0, 3421674724, 2216829733
    UNION ALL
    SELECT bytes + 1, (high * 435 + ((mixed * 435) >> 32) + (mixed << 8)) & 4294967295, (mixed * 435) & 4294967295
    FROM (SELECT bytes, high, low # get_byte(next_id, bytes) AS mixed FROM hash WHERE bytes < length(next_id)) step)
  SELECT lpad(to_hex(high), 8, '0') || lpad(to_hex(low), 8, '0') FROM hash WHERE bytes = length(next_id)))::text END,
  position
FROM deleted
