//! The SQL of sweeping. Each query reads one page of a primary key, so it needs no other index and takes bounded time.

use std::sync::Arc;

use leasehold_core::store_support::retention::MAX_RECORDS_IN_ALL;

use crate::schema::dialect::Dialect;

/// The names or records that one step reads. It may send a statement for each.
pub(crate) const PAGE: usize = 250;
/// The rows that one step reads if it deletes them with one statement.
pub(crate) const LARGE_PAGE: usize = 2000;
const DAY_AGO: &str = "{now} - 86400000000";

#[derive(Debug)]
pub(crate) struct SweepQueries {
    /// Selects names, each with the numbers of its claims and of the expired ones.
    pub(crate) claims: Arc<str>,
    /// Selects the last name of a page, and the size of the page.
    pub(crate) names_end: Arc<str>,
    /// Selects the names in a range that have work, each with whether that is an expired cooldown.
    pub(crate) names: Arc<str>,
    pub(crate) delete_name: Arc<str>,
    /// Selects ids, each with whether it has expired.
    pub(crate) tombstones: Arc<str>,
    pub(crate) delete_tombstones: Arc<str>,
    /// Selects names, each with the numbers of its markers of one kind and of the expired ones.
    pub(crate) markers: Arc<str>,
    pub(crate) delete_markers: Arc<str>,
    /// Selects the newest run or event that the limit on all records allows to go.
    pub(crate) newest_excess: Arc<str>,
    /// Selects ids that enough records follow, each with whether it can go.
    pub(crate) excess: Arc<str>,
    pub(crate) delete_excess: Arc<str>,
    /// Selects ids and names, each with whether it has a given age.
    pub(crate) oldest_records: Arc<str>,
    pub(crate) count_records: Arc<str>,
    pub(crate) delete_records: Arc<str>,
}

impl SweepQueries {
    pub(crate) fn new(dialect: &Dialect, tables: &str) -> Self {
        let expand = |text: &str| -> Arc<str> { dialect.expand(text, tables).into() };
        let count = |condition: &str| format!("count(CASE WHEN {condition} THEN 1 END)");
        let flag = |condition: &str| format!("CASE WHEN {condition} THEN 1 ELSE 0 END");
        let expired = "until_at <= {now}";
        let by_name = |rows: &str| {
            let expired = count(expired);
            expand(&format!(
                "SELECT name, count(*), {expired} FROM {rows} GROUP BY name ORDER BY name LIMIT {PAGE}"
            ))
        };
        // A counter goes after a day without use, but only if the clock is past its last token. After a backward
        // clock step that may take a year, and dropping it sooner would make tokens decrease.
        let unused = format!(
            "used <= {DAY_AGO} AND last_token <= {DAY_AGO} AND shut_until IS NULL
             AND NOT EXISTS (SELECT 1 FROM {{t}}claim WHERE {{t}}claim.name = {{t}}name.name)"
        );
        let cooled = "shut_until <= {now}";
        // Skips do not count, so that they cannot displace runs.
        let excess = format!("made <= {DAY_AGO} AND (kind = 'skip' OR id <= ?)");
        let old = "FROM {t}record WHERE name = ? AND made <= {now} - ?";
        Self {
            claims: by_name("{t}claim WHERE name > ?"),
            names_end: expand(&format!(
                "SELECT max(name), count(*) FROM (SELECT name FROM {{t}}name WHERE name > ? ORDER BY name LIMIT {LARGE_PAGE}) page"
            )),
            names: expand(&format!(
                "SELECT name, {} FROM {{t}}name WHERE name > ? AND name <= ? AND ({cooled} OR {unused})
                 ORDER BY name LIMIT {PAGE}",
                flag(cooled)
            )),
            delete_name: expand(&format!("DELETE FROM {{t}}name WHERE name = ? AND {unused}")),
            tombstones: expand(&format!(
                "SELECT id, {} FROM {{t}}ended WHERE id > ? ORDER BY id LIMIT {LARGE_PAGE}",
                flag(expired)
            )),
            delete_tombstones: expand(&format!(
                "DELETE FROM {{t}}ended WHERE id > ? AND id <= ? AND {expired}"
            )),
            markers: by_name("{t}mark WHERE kind = ? AND name > ?"),
            delete_markers: expand(&format!(
                "DELETE FROM {{t}}mark WHERE kind = ? AND name = ? AND {expired}"
            )),
            newest_excess: expand(&format!(
                "SELECT id FROM {{t}}record WHERE kind <> 'skip' ORDER BY id DESC LIMIT 1 OFFSET {MAX_RECORDS_IN_ALL}"
            )),
            excess: expand(&format!(
                "SELECT id, {} FROM {{t}}record
                 WHERE id > ? AND id <= (SELECT max(id) FROM {{t}}record) - {MAX_RECORDS_IN_ALL}
                 ORDER BY id LIMIT {LARGE_PAGE}",
                flag(&excess)
            )),
            delete_excess: expand(&format!("DELETE FROM {{t}}record WHERE {excess} AND id > ? AND id <= ?")),
            oldest_records: expand(&format!(
                "SELECT id, name, {} FROM {{t}}record WHERE id > ? ORDER BY id LIMIT {PAGE}",
                flag("made <= {now} - ?")
            )),
            count_records: expand(&format!("SELECT count(*) {old}")),
            delete_records: expand(&format!("DELETE {old}")),
        }
    }
}
