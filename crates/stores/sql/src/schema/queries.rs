//! The SQL statements, expanded once for the database's dialect.

use std::sync::Arc;

use leasehold_core::store_support::retention;
use leasehold_core::store_support::row_limits::{
    MAX_MARKER_BYTES, MAX_MARKERS, MAX_QUEUE_ENTRIES, MAX_RECORD_BYTES, select_list,
};

use crate::schema::dialect::Dialect;
use crate::schema::template::Template;

/// The columns of a claim other than its name, position and id, in parameter order.
const CLAIM_COLUMNS: &str = "ear, host, login, pid, program, tag, take, whole, wants, reshape, turn, ttl, delay, at_least, \
                       note, since, until_at, renewed, token, first_token, run, held_since, renewals, tenure";
const COOLDOWN_COLUMNS: &str =
    "shut_made, shut_until, shut_host, shut_login, shut_pid, shut_program, shut_tag, shut_note";
const MARKER_COLUMNS: &str = "kind, name, mark_key, made_by, body, made, until_at";
/// The columns of which only the start is read.
const TEXT_COLUMNS: &str = "id ear host login program tag turn note shut_host shut_login shut_program shut_tag shut_note \
                            made_by";

/// Returns the columns that are read of a marker, and the server's time. A text that is too long is null.
pub(super) fn marker_columns() -> String {
    let made_by = select_list("", "made_by", &["made_by"]);
    format!(
        "mark_key, {made_by}, CASE WHEN octet_length(body) <= {MAX_MARKER_BYTES} THEN body END, made, until_at, {{now}}"
    )
}

#[derive(Debug)]
pub(crate) struct Queries {
    pub(crate) begin: Vec<Arc<str>>,
    /// Like `begin`, with an idle timeout that allows for a round trip of two seconds.
    pub(crate) begin_slow: Vec<Arc<str>>,
    pub(crate) begin_relaxed: Vec<Arc<str>>,
    pub(crate) insert_locks: Template,
    pub(crate) insert_locks_nowait: Template,
    pub(crate) lock_rows: Template,
    pub(crate) lock_free_rows: Template,
    pub(crate) claims: Template,
    pub(crate) lock_free_claims: Template,
    pub(crate) lock_free_leases: Template,
    pub(crate) lock_lease: Arc<str>,
    pub(crate) tombstones: Template,
    pub(crate) refresh: Arc<str>,
    pub(crate) expire_waiter: Arc<str>,
    pub(crate) put_tombstone: Arc<str>,
    pub(crate) now: Arc<str>,
    pub(crate) commit: Vec<Arc<str>>,
    pub(crate) rollback: Vec<Arc<str>>,
    pub(crate) read_queue: Arc<str>,
    /// Like `read_queue`, for the entries from one place to another.
    pub(crate) read_places: Arc<str>,
    pub(crate) delete_claim: Arc<str>,
    pub(crate) insert_claims: Template,
    pub(crate) update_claim: Arc<str>,
    pub(crate) update_lock: Arc<str>,
    pub(crate) upsert_counters: Template,
    pub(crate) upsert_tombstones: Template,
    pub(crate) notify: Option<Arc<str>>,
    pub(crate) list: Arc<str>,
    pub(crate) has_marker: Arc<str>,
    /// Selects a marker even if it has expired, and keeps a sweep from deleting it.
    pub(crate) lock_marker: Arc<str>,
    pub(crate) read_marker: Arc<str>,
    pub(crate) list_markers: Arc<str>,
    /// Inserts a marker unless it has a row.
    pub(crate) put_marker: Arc<str>,
    pub(crate) delete_expired_marker: Arc<str>,
    pub(crate) delete_marker: Arc<str>,
    pub(crate) delete_marker_with_text: Arc<str>,
    /// Inserts an expired row in the place of a marker, if a claim with this id holds its lock.
    pub(crate) reserve_marker: Arc<str>,
    pub(crate) any_claim: Arc<str>,
    pub(crate) lock_records: Arc<str>,
    pub(crate) put_record: Arc<str>,
    /// Selects the id and the time of the record that `put_record` has added to a lock.
    pub(crate) added_record: Arc<str>,
    pub(crate) records: Arc<str>,
    pub(crate) records_by_name: Arc<str>,
    /// Like `records_by_name`, for only the id and the kind.
    pub(crate) record_kinds: Arc<str>,
    pub(crate) delete_records: Template,
    pub(crate) schema_version: Arc<str>,
}

impl Queries {
    pub(crate) fn new(dialect: &Dialect, slow_link: &[&str], tables: &str) -> Self {
        let expand = |text: &str| -> Arc<str> { dialect.expand(text, tables).into() };
        let template = |text: &str| Template::new(&expand(text));
        let all = |queries: &[&str]| queries.iter().map(|text| expand(text)).collect();
        let texts: Vec<_> = TEXT_COLUMNS.split_whitespace().collect();
        let claim = select_list("c.", &format!("place, id, {CLAIM_COLUMNS}"), &texts);
        let values = |columns: &str| vec!["?"; columns.split(", ").count()].join(", ");
        let set = |columns: &str| {
            columns.split(", ").map(|name| format!("{name} = ?")).collect::<Vec<_>>().join(", ")
        };
        let cooldown = select_list("n.", COOLDOWN_COLUMNS, &texts);
        let made_by = select_list("", "made_by", &texts);
        let marker = format!("SELECT {} FROM {{t}}mark WHERE kind = ? AND name = ?", marker_columns());
        let one_marker = "FROM {t}mark WHERE kind = ? AND name = ? AND mark_key = ?";
        let lock_rows = format!(
            "SELECT n.name, n.version, n.last_token, n.used, {cooldown} FROM {{t}}name n
             WHERE n.name IN ([[?|, ]]) ORDER BY n.name FOR UPDATE"
        );
        // A single statement, so that it reads a consistent snapshot.
        let queue = format!(
            "SELECT {{now}}, n.version, n.last_token, n.used, {cooldown}, {claim} FROM (SELECT 1 AS one) o
             LEFT JOIN {{t}}name n ON n.name = ? LEFT JOIN {{t}}claim c ON c.name = ?"
        );
        let record = format!("id, substr(kind, 1, 16), name, {made_by}, body, made, {{now}}");
        let is_readable = format!("octet_length(body) <= {MAX_RECORD_BYTES}");
        let records_of_lock = |columns: &str, condition: &str| {
            expand(&dialect.select_records.replace("{columns}", columns).replace("{condition}", condition))
        };
        let newest_time = "(SELECT made FROM {t}record WHERE name = ? ORDER BY id DESC LIMIT 1)";
        Self {
            begin: all(dialect.begin),
            begin_slow: all(&[dialect.begin, slow_link].concat()),
            begin_relaxed: all(dialect.begin_non_durable),
            insert_locks: template(dialect.insert_lock_rows),
            insert_locks_nowait: template(dialect.insert_lock_rows_no_wait),
            lock_rows: template(&lock_rows),
            lock_free_rows: template(&format!("{lock_rows} {}", dialect.skip_locked)),
            // Read the clock here, after the rows are locked. A time from before that wait would make expired
            // leases look valid.
            claims: template(&format!(
                "SELECT {{now}}, c.name, {claim} FROM (SELECT 1 AS one) o
                 LEFT JOIN {{t}}claim c ON c.name IN ([[?|, ]]) LIMIT ?"
            )),
            lock_free_claims: template(&format!(
                "SELECT name FROM {{t}}claim WHERE name IN ([[?|, ]]) LIMIT ? FOR UPDATE {}",
                dialect.skip_locked
            )),
            lock_free_leases: template(&format!(
                "SELECT name, place FROM {{t}}claim WHERE name IN ([[?|, ]]) AND token IS NOT NULL
                 LIMIT ? FOR UPDATE {}",
                dialect.skip_locked
            )),
            lock_lease: expand("SELECT place FROM {t}claim WHERE name = ? AND id = ? LIMIT 1 FOR UPDATE"),
            tombstones: template("SELECT name, id, until_at FROM {t}ended WHERE id IN ([[?|, ]])"),
            refresh: expand(
                "UPDATE {t}claim SET renewed = {now}, until_at = {now} + ?, ear = ?
                 WHERE name = ? AND place BETWEEN ? AND ? AND id = ? AND token IS NULL AND until_at > {now}",
            ),
            // Not the present time, which a refresh that has already read the clock would take for the future.
            expire_waiter: expand("UPDATE {t}claim SET until_at = 0 WHERE name = ? AND id = ? AND token IS NULL"),
            put_tombstone: expand(&format!(
                "INSERT INTO {{t}}ended (name, id, until_at) VALUES (?, ?, {{now}} + ?) {}",
                dialect.upsert_tombstone
            )),
            now: expand("SELECT {now}"),
            commit: all(dialect.commit),
            rollback: dialect.commit.iter().map(|text| expand(&text.replace("COMMIT", "ROLLBACK"))).collect(),
            read_queue: expand(&format!("{queue} LIMIT {}", MAX_QUEUE_ENTRIES + 1)),
            read_places: expand(&format!("{queue} AND c.place BETWEEN ? AND ?")),
            // One row at a time. For several, MySQL may scan the table and wait for any row that is locked.
            delete_claim: expand("DELETE FROM {t}claim WHERE name = ? AND place = ?"),
            insert_claims: template(&format!(
                "INSERT INTO {{t}}claim (name, place, id, {CLAIM_COLUMNS}) VALUES [[(?, ?, ?, {})|, ]]",
                values(CLAIM_COLUMNS)
            )),
            update_claim: expand(&format!(
                "UPDATE {{t}}claim SET {} WHERE name = ? AND place = ? AND id = ?",
                set(CLAIM_COLUMNS)
            )),
            update_lock: expand(&format!(
                "UPDATE {{t}}name SET version = ?, last_token = ?, used = ?, {} WHERE name = ?",
                set(COOLDOWN_COLUMNS)
            )),
            upsert_counters: template(&format!(
                "INSERT INTO {{t}}name (name, version, last_token, used) VALUES [[(?, ?, ?, ?)|, ]] {}",
                dialect.upsert_lock_row
            )),
            upsert_tombstones: template(&format!(
                "INSERT INTO {{t}}ended (id, name, until_at) VALUES [[(?, ?, ?)|, ]] {}",
                dialect.upsert_tombstone
            )),
            notify: dialect.notify_on_commit.map(expand),
            // An expired lease may imply a cooldown that has not been stored yet. `IS NOT NULL` tells PostgreSQL's planner
            // how few names have a cooldown, even in a plan that is made without the parameters.
            list: expand(
                "SELECT DISTINCT name FROM (
                   SELECT name FROM {t}claim WHERE name > ? AND name BETWEEN ? AND ?
                     AND (until_at > ? OR token IS NOT NULL AND (delay > 0 AND until_at + delay > ?
                                                                 OR at_least > 0 AND held_since + at_least > ?))
                   UNION ALL SELECT name FROM {t}name WHERE name > ? AND name BETWEEN ? AND ?
                     AND shut_until IS NOT NULL AND shut_until > ?
                 ) taken ORDER BY name LIMIT ?",
            ),
            has_marker: expand(&format!("SELECT made {one_marker} AND until_at > {{now}}")),
            lock_marker: expand(&format!("{marker} AND mark_key = ? FOR UPDATE")),
            read_marker: expand(&format!("{marker} AND mark_key = ? AND until_at > {{now}}")),
            list_markers: expand(&format!(
                "{marker} AND until_at > {{now}} ORDER BY made DESC, mark_key LIMIT {}",
                MAX_MARKERS + 1
            )),
            put_marker: expand(&format!(
                "INSERT INTO {{t}}mark ({MARKER_COLUMNS}) SELECT ?, ?, ?, ?, ?, {{now}}, {{now}} + ?
                 FROM (SELECT 1 AS one) o WHERE NOT EXISTS (SELECT 1 {one_marker}) {}",
                dialect.upsert_marker
            )),
            delete_expired_marker: expand(&format!("DELETE {one_marker} AND until_at <= {{now}}")),
            delete_marker: expand(&format!("DELETE {one_marker}")),
            delete_marker_with_text: expand(&format!("DELETE {one_marker} AND body = ?")),
            reserve_marker: expand(&format!(
                "INSERT INTO {{t}}mark ({MARKER_COLUMNS}) SELECT ?, c.name, ?, ?, ?, 0, 0 FROM {{t}}claim c
                 WHERE c.name = ? AND c.place = 1 AND c.id = ? AND NOT EXISTS (SELECT 1 {one_marker})"
            )),
            any_claim: expand("SELECT place FROM {t}claim WHERE name = ? ORDER BY place LIMIT 1"),
            // Serialize record inserts. Concurrent ids can commit out of order, and a reader that resumes
            // from the highest id would miss one.
            lock_records: expand("SELECT version FROM {t}layout FOR UPDATE"),
            put_record: expand(&format!(
                "INSERT INTO {{t}}record (kind, name, made_by, body, made)
                 SELECT ?, ?, ?, ?, {} FROM (SELECT {{now}} AS clock) o",
                retention::counting_time("clock", newest_time, "1")
            )),
            added_record: expand(&format!("SELECT {}, {newest_time}", dialect.last_id)),
            records: expand(&format!(
                "SELECT {record} FROM {{t}}record WHERE {is_readable} AND id > ? ORDER BY id DESC LIMIT ?"
            )),
            records_by_name: records_of_lock(&record, &is_readable),
            record_kinds: records_of_lock("id, substr(kind, 1, 16)", "TRUE"),
            delete_records: template("DELETE FROM {t}record WHERE id IN ([[?|, ]])"),
            schema_version: expand("SELECT version, compatible FROM {t}layout LIMIT 1"),
        }
    }
}
