//! PostgreSQL's SQL dialect.

use leasehold_sql::{Dialect, GateSql, LedgerSql, Migration, ShedlockSql, Shortcuts};

/// The prefix of a notification channel's name. The listener id follows it.
pub(crate) const CHANNEL: &str = "leasehold_";
/// Serializes clients that create the same tables. The first key is an arbitrary constant.
const LOCK_SCHEMA: &str = "SELECT pg_advisory_xact_lock(1279804484, hashtext('{t}'))::text";
const INSERT_LOCKS: &str =
    "INSERT INTO {t}name (name, version, last_token, used) VALUES [[(?, {now}, 0, {now})|, ]]
                    ON CONFLICT (name) DO NOTHING";

/// Makes the commit synchronous, or a crash could lose a lease that a client relies on. Also lets through the
/// warning that a wait for a standby was cancelled.
macro_rules! durable {
    () => {
        "set_config('synchronous_commit',
                    CASE WHEN current_setting('synchronous_commit') IN ('off', 'local') THEN 'on'
                         ELSE current_setting('synchronous_commit') END, true),
         set_config('client_min_messages', 'warning', true)"
    };
}

/// An advisory lock, whose queue is fair and which ends with the transaction. The first key is an arbitrary constant. The
/// statements that follow set both timeouts anew.
pub(crate) const GATE: GateSql = GateSql {
    enter: "SELECT set_config('idle_in_transaction_session_timeout', '1000', true),
                   set_config('lock_timeout', (seconds * 1000)::text, true),
                   pg_advisory_xact_lock(1279804487, hashtext('{t}' || name))::text
            FROM (SELECT ? AS name, ? AS seconds) gate",
    leave: None,
};

pub(crate) const RELAXED_COMMIT: &str = "SELECT set_config('synchronous_commit', 'off', true)";

pub(crate) const SHORTCUTS: Shortcuts = Shortcuts {
    grant: include_str!("shortcuts/grant.sql"),
    release: include_str!("shortcuts/release.sql"),
    join: include_str!("shortcuts/join.sql"),
    take_turn: include_str!("shortcuts/take_turn.sql"),
    lock_shared: include_str!("shortcuts/lock_shared.sql"),
    grant_shared: include_str!("shortcuts/grant_shared.sql"),
    release_shared: include_str!("shortcuts/release_shared.sql"),
    begin: "BEGIN ISOLATION LEVEL READ COMMITTED",
    // The settings are evaluated before the row is locked.
    lock: "SELECT set_config('idle_in_transaction_session_timeout', '1000', true),
                  set_config('lock_timeout', '1000', true)
           FROM {t}name WHERE name = $1 FOR UPDATE",
    durable: durable!(),
};

pub(crate) const LEDGER: LedgerSql = LedgerSql {
    lock_names: include_str!("ledger/lock_names.sql"),
    list_markers: include_str!("ledger/list_markers.sql"),
    read_marker: include_str!("ledger/read_marker.sql"),
    reserve_marker: include_str!("ledger/reserve_marker.sql"),
    remove_marker: include_str!("ledger/remove_marker.sql"),
    put_marker: include_str!("ledger/put_marker.sql"),
    lock_records: include_str!("ledger/lock_records.sql"),
    append_record: include_str!("ledger/append_record.sql"),
};

pub(crate) const DIALECT: Dialect = Dialect {
    // Not now(), which is the transaction's start time and would make expired leases look valid.
    now: "(extract(epoch FROM clock_timestamp()) * 1000000)::bigint",
    begin: &[
        "BEGIN ISOLATION LEVEL READ COMMITTED",
        // The settings are transaction-local, so they cannot leak through a pooler.
        concat!(
            "SELECT set_config('idle_in_transaction_session_timeout', '1000', true),
                    set_config('lock_timeout', '3000', true), ",
            durable!()
        ),
    ],
    begin_non_durable: &["BEGIN ISOLATION LEVEL READ COMMITTED", RELAXED_COMMIT],
    insert_lock_rows: INSERT_LOCKS,
    // `DO NOTHING` does not wait for a lock on an existing row.
    insert_lock_rows_no_wait: INSERT_LOCKS,
    skip_locked: "SKIP LOCKED",
    commit: &["COMMIT"],
    upsert_lock_row: "ON CONFLICT (name) DO UPDATE
            SET version = excluded.version, last_token = excluded.last_token, used = excluded.used",
    upsert_tombstone: "ON CONFLICT (id, name) DO UPDATE SET until_at = greatest({t}ended.until_at, excluded.until_at)",
    upsert_marker: "ON CONFLICT (kind, name, mark_key) DO UPDATE
           SET made_by = excluded.made_by, body = excluded.body, made = excluded.made, until_at = excluded.until_at",
    // Not lastval(), which needs a privilege on the sequence. Record inserts are serialized, so the highest
    // id is ours.
    last_id: "(SELECT max(id) FROM {t}record)",
    select_records: include_str!("ledger/select_records.sql"),
    notify_on_commit: Some("SELECT pg_notify('leasehold_' || ?, ?)::text"),
    baseline: (
        &["SELECT pg_advisory_lock(hashtext(?))::text", "SELECT pg_advisory_unlock(hashtext(?))::int::bigint"],
        "pg_advisory_lock and pg_advisory_unlock",
    ),
    lock_schema: &["BEGIN ISOLATION LEVEL READ COMMITTED", LOCK_SCHEMA],
    unlock_schema: &["COMMIT"],
    shedlock: ShedlockSql {
        lock_row: &[
            "INSERT INTO {shedlock} (name, lock_until, locked_at, locked_by)
             VALUES (?, timestamp '2000-01-01', timestamp '2000-01-01', '') ON CONFLICT (name) DO NOTHING",
            "SELECT 1 FROM {shedlock} WHERE name = ? FOR UPDATE",
        ],
        // The limits make a number of 'infinity'. The second offset finds a zone that is at UTC only in winter.
        select_row: "SELECT name::text,
                      (least(greatest(extract(epoch FROM lock_until), 0), 1e10) * 1000000)::bigint,
                      (least(greatest(extract(epoch FROM locked_at), 0), 1e10) * 1000000)::bigint,
                      substr(locked_by::text, 1, 1024),
                      CASE WHEN 'timestamptz'::regtype IN (pg_typeof(lock_until), pg_typeof(locked_at))
                            AND (extract(timezone FROM now()) <> 0
                                 OR extract(timezone FROM now() + interval '6 months') <> 0)
                           THEN current_setting('TimeZone') ELSE '' END
               FROM {shedlock} WHERE name = ? LIMIT 1",
        update_row: "UPDATE {shedlock} SET name = ?, lock_until = timestamp '1970-01-01' + ? * interval '1 microsecond',
                       locked_at = timestamp '1970-01-01' + ? * interval '1 microsecond', locked_by = ?
                WHERE name = ?",
    },
    migrations: &[Migration { sql: include_str!("schema.sql"), oldest_compatible: 1 }],
    grants: include_str!("grants.sql"),
};
