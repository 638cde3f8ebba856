//! The SQL statements, expanded once for the database's dialect.

use std::sync::Arc;

use crate::schema::dialect::Dialect;
use crate::schema::template::Many;

/// The columns of a claim other than its name, position and id, in parameter order.
const COLUMNS: &str = "ear, host, login, pid, program, tag, take, whole, wants, reshape, turn, ttl, delay, at_least, \
                       note, since, until_at, renewed, token, first_token, run, held_since, renewals, tenure";
const SHUT: &str =
    "shut_made, shut_until, shut_host, shut_login, shut_pid, shut_program, shut_tag, shut_note";
const MARK: &str = "kind, name, mark_key, made_by, body, made, until_at";

#[derive(Debug)]
pub(crate) struct Texts {
    pub(crate) begin: Vec<Arc<str>>,
    /// Like `begin`, with an idle timeout that allows for a one-second round trip.
    pub(crate) begin_slow: Vec<Arc<str>>,
    pub(crate) lightly: Vec<Arc<str>>,
    pub(crate) make_names: Many,
    pub(crate) make_free_names: Many,
    pub(crate) heads: Many,
    pub(crate) free_heads: Many,
    pub(crate) claims: Many,
    pub(crate) free_claims: Many,
    pub(crate) ended: Many,
    pub(crate) refresh: Arc<str>,
    pub(crate) now: Arc<str>,
    pub(crate) commit: Vec<Arc<str>>,
    pub(crate) line: Arc<str>,
    pub(crate) drop_claims: Many,
    pub(crate) add_claims: Many,
    pub(crate) change_claim: Arc<str>,
    pub(crate) change_name: Arc<str>,
    pub(crate) move_names: Many,
    pub(crate) bury: Many,
    pub(crate) say: Arc<str>,
    pub(crate) ring: Option<Arc<str>>,
    pub(crate) names: Arc<str>,
    pub(crate) mark: Arc<str>,
    pub(crate) marks: Arc<str>,
    pub(crate) put_mark: Arc<str>,
    pub(crate) drop_mark: Arc<str>,
    pub(crate) one_by_one: Arc<str>,
    pub(crate) put_record: Arc<str>,
    pub(crate) number: Arc<str>,
    pub(crate) records: Arc<str>,
    pub(crate) records_of: Arc<str>,
    pub(crate) trim: Arc<str>,
    pub(crate) lapsed: Arc<str>,
    pub(crate) tidy: Vec<Arc<str>>,
    pub(crate) layout: Arc<str>,
}

impl Texts {
    pub(crate) fn new(dialect: &Dialect, slow_link: &[&str], tables: &str) -> Self {
        let worded = |text: &str| -> Arc<str> { dialect.expand(text, tables).into() };
        let many = |text: &str| Many::new(&worded(text));
        let all = |texts: &[&str]| texts.iter().map(|text| worded(text)).collect();
        let columns = |from: &str| {
            COLUMNS.split(", ").map(|name| format!("{from}.{name}")).collect::<Vec<_>>().join(", ")
        };
        let values = |columns: &str| vec!["?"; columns.split(", ").count()].join(", ");
        let set = |columns: &str| {
            columns.split(", ").map(|name| format!("{name} = ?")).collect::<Vec<_>>().join(", ")
        };
        let shut = SHUT.split(", ").map(|name| format!("n.{name}")).collect::<Vec<_>>().join(", ");
        let heads = format!(
            "SELECT n.name, n.version, n.last_token, n.used, {shut} FROM {{t}}name n
             WHERE n.name IN ([[?|, ]]) ORDER BY n.name FOR UPDATE"
        );
        let record = "SELECT id, kind, name, made_by, body, made, {now} FROM {t}record";
        Self {
            begin: all(dialect.begin),
            begin_slow: all(&[dialect.begin, slow_link].concat()),
            lightly: all(dialect.lightly),
            make_names: many(dialect.make),
            make_free_names: many(dialect.make_free),
            heads: many(&heads),
            free_heads: many(&format!("{heads} {}", dialect.free)),
            // Read the clock here, after the rows are locked. A time from before that wait would make expired
            // leases look valid.
            claims: many(&format!(
                "SELECT {{now}}, c.name, c.place, c.id, {} FROM (SELECT 1 AS one) o
                 LEFT JOIN {{t}}claim c ON c.name IN ([[?|, ]])",
                columns("c")
            )),
            free_claims: many(&format!(
                "SELECT name FROM {{t}}claim WHERE name IN ([[?|, ]]) FOR UPDATE {}",
                dialect.free
            )),
            ended: many("SELECT name, id, until_at FROM {t}ended WHERE id IN ([[?|, ]])"),
            refresh: worded(
                "UPDATE {t}claim SET renewed = {now}, until_at = {now} + ?, ear = ?
                 WHERE name = ? AND id = ? AND token IS NULL AND until_at > {now}",
            ),
            now: worded("SELECT {now}"),
            commit: all(dialect.commit),
            // A single statement, so that it reads a consistent snapshot.
            line: worded(&format!(
                "SELECT {{now}}, n.version, n.last_token, n.used, {shut}, c.place, c.id, {} FROM (SELECT 1 AS one) o
                 LEFT JOIN {{t}}name n ON n.name = ? LEFT JOIN {{t}}claim c ON c.name = ?",
                columns("c")
            )),
            drop_claims: many("DELETE FROM {t}claim WHERE [[name = ? AND place = ?| OR ]]"),
            add_claims: many(&format!(
                "INSERT INTO {{t}}claim (name, place, id, {COLUMNS}) VALUES [[(?, ?, ?, {})|, ]]",
                values(COLUMNS)
            )),
            change_claim: worded(&format!(
                "UPDATE {{t}}claim SET {} WHERE name = ? AND place = ? AND id = ?",
                set(COLUMNS)
            )),
            change_name: worded(&format!(
                "UPDATE {{t}}name SET version = ?, last_token = ?, used = ?, {} WHERE name = ?",
                set(SHUT)
            )),
            move_names: many(&format!(
                "INSERT INTO {{t}}name (name, version, last_token, used) VALUES [[(?, ?, ?, ?)|, ]] {}",
                dialect.moved
            )),
            bury: many(&format!(
                "INSERT INTO {{t}}ended (id, name, until_at) VALUES [[(?, ?, ?)|, ]] {}",
                dialect.later
            )),
            say: worded(dialect.say),
            ring: dialect.ring.map(worded),
            // An expired lease may imply a cooldown that has not been stored yet.
            names: worded(
                "SELECT DISTINCT name FROM (
                   SELECT name FROM {t}claim WHERE name > ? AND name >= ?
                     AND (until_at > ? OR token IS NOT NULL AND (delay > 0 AND until_at + delay > ?
                                                                 OR at_least > 0 AND held_since + at_least > ?))
                   UNION ALL SELECT name FROM {t}name WHERE name > ? AND name >= ? AND shut_until > ?
                 ) taken ORDER BY name LIMIT ?",
            ),
            mark: worded(&format!(
                "SELECT {MARK}, {{now}} FROM {{t}}mark WHERE kind = ? AND name = ? AND mark_key = ? AND until_at > {{now}}"
            )),
            marks: worded(&format!(
                "SELECT {MARK}, {{now}} FROM {{t}}mark WHERE kind = ? AND name = ? AND until_at > {{now}}
                 ORDER BY made DESC, mark_key"
            )),
            put_mark: worded(&format!(
                "INSERT INTO {{t}}mark ({MARK}) VALUES (?, ?, ?, ?, ?, {{now}}, {{now}} + ?) {}",
                dialect.anew
            )),
            drop_mark: worded("DELETE FROM {t}mark WHERE kind = ? AND name = ? AND mark_key = ?"),
            // Serialize record inserts. Concurrent ids can commit out of order, and a reader that resumes
            // from the highest id would miss one.
            one_by_one: worded("SELECT version FROM {t}layout FOR UPDATE"),
            put_record: worded(
                "INSERT INTO {t}record (kind, name, made_by, body, made) VALUES (?, ?, ?, ?, {now})",
            ),
            number: worded(dialect.number),
            records: worded(&format!("{record} WHERE id > ? ORDER BY id DESC LIMIT ?")),
            records_of: worded(&format!("{record} WHERE id > ? AND name = ? ORDER BY id DESC LIMIT ?")),
            trim: worded(
                "DELETE FROM {t}record WHERE name = ? AND id <= (SELECT id FROM (
                   SELECT id FROM {t}record WHERE name = ? ORDER BY id DESC LIMIT 1 OFFSET ?) old)",
            ),
            lapsed: worded(
                "SELECT name FROM (SELECT DISTINCT name FROM {t}claim WHERE until_at <= {now}
                   UNION SELECT name FROM {t}name WHERE shut_until <= {now}) lapsed LIMIT ?",
            ),
            tidy: all(&[
                "DELETE FROM {t}ended WHERE until_at <= {now}",
                "DELETE FROM {t}mark WHERE until_at <= {now}",
                // Drop the counter of a lock that was unused for a day, but only if the clock is past its
                // last token. After a backward clock step that may take a year, and dropping it sooner would
                // make tokens decrease.
                "DELETE FROM {t}name WHERE used <= {now} - 86400000000 AND last_token <= {now} - 86400000000
                   AND shut_until IS NULL
                   AND NOT EXISTS (SELECT 1 FROM {t}claim WHERE {t}claim.name = {t}name.name)",
                "DELETE FROM {t}record WHERE made <= {now} - 86400000000
                   AND id <= (SELECT most FROM (SELECT max(id) - 100000 AS most FROM {t}record) newest)",
            ]),
            layout: worded("SELECT version, compatible FROM {t}layout"),
        }
    }
}
