//! The SQL dialect of MySQL and MariaDB.

use leasehold_sql::{Dialect, GateSql, Migration, ShedlockSql, SingleShortcuts};

/// The prefix of Leasehold's table names.
pub(crate) const TABLES: &str = "leasehold_";

/// The statement that ends a transaction.
pub(crate) const COMMIT: &str = "COMMIT";

/// A named lock. Those are server-wide, and their names are short. The sum overflows if the wait times out, which ends the
/// batch.
pub(crate) const GATE: GateSql = GateSql {
    enter: "SELECT 9223372036854775807
                   + (GET_LOCK(CONCAT('lh:gate:', CRC32(DATABASE()), ':', CRC32(?)), ?) = 0) AS entered",
    leave: Some("DO RELEASE_LOCK(CONCAT('lh:gate:', CRC32(DATABASE()), ':', CRC32(?)))"),
};

/// `ROW_COUNT()` tells each statement whether the previous one has changed a row.
pub(crate) const SHORTCUTS: SingleShortcuts = SingleShortcuts {
    insert_lease:
        "INSERT INTO {t}claim (name, place, id, ear, host, login, pid, program, tag, take, whole, reshape, turn, ttl, delay,
                               at_least, note, since, until_at, renewed, token, first_token, run, held_since, renewals, tenure)
         SELECT w.name, 1, id, ear, host, login, pid, program, tag, take, whole, reshape, turn, ttl, delay,
                at_least, note, began, began + ttl, began, began, began, run, began, 0, 1
         FROM (SELECT ? AS ear, ? AS name, ? AS id, ? AS host, ? AS login, ? AS pid, ? AS program, ? AS tag, ? AS take,
                      ? AS whole, ? AS reshape, ? AS turn, ? AS ttl, ? AS delay, ? AS at_least, ? AS note, ? AS run,
                      ? AS seen, ? AS not_after, {now} AS began) w
              JOIN {t}name n ON n.name = w.name
         WHERE n.shut_until IS NULL AND n.last_token < began AND seen < began AND began <= not_after
           AND NOT EXISTS (SELECT 1 FROM {t}claim c WHERE c.name = w.name)
           AND NOT EXISTS (SELECT 1 FROM {t}ended e WHERE e.id = w.id AND e.name = w.name) AND {unmarked}",
    note_grant: "UPDATE {t}name n JOIN {t}claim c ON c.name = n.name AND c.place = 1
                 SET n.version = n.version + 1, n.last_token = c.token + c.run - 1, n.used = c.since
                 WHERE n.name = ? AND c.id = ? AND ROW_COUNT() > 0",
    granted: "SELECT name, token FROM {t}claim WHERE name = ? AND id = ? AND ROW_COUNT() > 0",
    note_turn: "UPDATE {t}name SET version = version + 1, last_token = {now} + ? - 1, used = {now}
                WHERE name = ? AND shut_until IS NULL AND used <= {now} AND GREATEST(last_token, ?) < {now} AND {now} <= ?
                  AND (SELECT COUNT(c.token) = 0 AND MAX(c.renewed) <= {now}
                              AND MIN(c.place) = MAX(CASE WHEN c.id = ? AND c.take = {exclusive} AND c.until_at > {now}
                                                          THEN c.place END)
                       FROM {t}claim c WHERE c.name = ?)",
    // Each assignment sees the earlier ones. The limit keeps the statement from waiting for the rows of later waiters.
    take_turn: "UPDATE {t}claim SET token = (SELECT used FROM {t}name n WHERE n.name = ?), first_token = token,
                                    held_since = token, renewed = token, until_at = token + ?, run = ?, renewals = 0,
                                    tenure = 1, ear = ?
                WHERE name = ? AND id = ? AND ROW_COUNT() > 0 ORDER BY place LIMIT 1",
    note_release: "UPDATE {t}name SET version = version + 1, used = {now}
                   WHERE name = ? AND used <= {now}
                     AND (SELECT MAX(c.id = ? AND c.token IS NOT NULL AND c.until_at > {now})
                                 AND (COUNT(*) = 1 OR MIN(c.take = {exclusive}))
                          FROM {t}claim c WHERE c.name = ?)",
    delete_lease: "DELETE FROM {t}claim WHERE name = ? AND id = ? AND ROW_COUNT() > 0 ORDER BY place LIMIT 1",
    insert_tombstone: "INSERT INTO {t}ended (name, id, until_at)
                       SELECT ?, ?, {now} + {tombstone_ttl} FROM DUAL WHERE ROW_COUNT() > 0 {later}",
    released: "SELECT ?, (SELECT id FROM {t}claim WHERE name = ? ORDER BY place LIMIT 1) FROM DUAL WHERE ROW_COUNT() > 0",
};

pub(crate) const DIALECT: Dialect = Dialect {
    // UTC_TIMESTAMP ignores time zones and daylight saving, and is evaluated anew for each statement in a
    // batch.
    now: "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))",
    // Only MariaDB has an idle transaction timeout, but both servers close a connection that is idle for
    // `wait_timeout`.
    begin: &[
        "SET SESSION wait_timeout = 1",
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED",
        "START TRANSACTION",
    ],
    // On an existing row the update changes nothing and is not logged, but it locks the row.
    insert_lock_rows: "INSERT INTO {t}name (name, version, last_token, used) VALUES [[(?, {now}, 0, {now})|, ]]
           ON DUPLICATE KEY UPDATE name = VALUES(name)",
    insert_lock_rows_no_wait: "INSERT IGNORE INTO {t}name (name, version, last_token, used)
                SELECT o.name, {now}, 0, {now} FROM ([[SELECT ? AS name| UNION ALL ]]) o
                WHERE NOT EXISTS (SELECT 1 FROM {t}name n WHERE n.name = o.name)",
    // MySQL 8.0.1 and MariaDB 10.6 added SKIP LOCKED. Older versions wait for the lock.
    skip_locked: "/*!80001 SKIP LOCKED */ /*M!100600 SKIP LOCKED */",
    begin_non_durable: &["SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "START TRANSACTION"],
    commit: &[COMMIT, "SET SESSION wait_timeout = DEFAULT"],
    upsert_lock_row: "ON DUPLICATE KEY UPDATE version = VALUES(version), last_token = VALUES(last_token), used = VALUES(used)",
    upsert_tombstone: "ON DUPLICATE KEY UPDATE until_at = GREATEST(until_at, VALUES(until_at))",
    upsert_marker: "ON DUPLICATE KEY UPDATE made_by = VALUES(made_by), body = VALUES(body), made = VALUES(made), \
           until_at = VALUES(until_at)",
    last_id: "LAST_INSERT_ID()",
    // Without the hint, MySQL may walk the primary key through the newer records of all other locks.
    select_records: "SELECT /*+ INDEX({t}record name) */ {columns} FROM {t}record
                     WHERE name = ? AND id > ? AND {condition} ORDER BY id DESC LIMIT ?",
    notify_on_commit: None,
    baseline: (&["DO GET_LOCK(?, 0)", "DO RELEASE_LOCK(?)"], "GET_LOCK and RELEASE_LOCK"),
    // Changing a table waits for the transactions that use it.
    lock_schema: &["DO GET_LOCK(?, 10)", "SET SESSION lock_wait_timeout = 5"],
    unlock_schema: &["SET SESSION lock_wait_timeout = 1", "DO RELEASE_LOCK(?)"],
    shedlock: ShedlockSql {
        lock_row: &["INSERT INTO {shedlock} (name, lock_until, locked_at, locked_by)
                 VALUES (?, '2000-01-01', '2000-01-01', '') ON DUPLICATE KEY UPDATE locked_by = locked_by"],
        select_row: "SELECT CAST(name AS BINARY), TIMESTAMPDIFF(MICROSECOND, '1970-01-01', lock_until),
                      TIMESTAMPDIFF(MICROSECOND, '1970-01-01', locked_at), CAST(LEFT(locked_by, 1024) AS BINARY)
               FROM {shedlock} WHERE name = ? LIMIT 1",
        update_row:
            "UPDATE {shedlock} SET name = ?, lock_until = TIMESTAMP('1970-01-01') + INTERVAL ? MICROSECOND,
                       locked_at = TIMESTAMP('1970-01-01') + INTERVAL ? MICROSECOND, locked_by = ?
                WHERE name = ?",
    },
    migrations: &[Migration { sql: include_str!("schema.sql"), oldest_compatible: 1 }],
    grants: include_str!("grants.sql"),
};
