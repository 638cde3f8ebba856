//! Finds out which schema a connection has selected, because that usually chooses the tenant.

use leasehold_core::Error;

use super::failure::unusable;

/// Returns the text that [`Schema::parse`] reads.
pub(super) const POSTGRES_SCHEMA: &str = "\
concat_ws(chr(10), current_schema(), current_database(), \
(pg_identify_object(CAST('pg_class' AS regclass), CAST('leasehold_done' AS regclass), 0)).identity)";
pub(super) const MYSQL_DATABASE: &str = "CAST(DATABASE() AS CHAR)";

/// The schema in which a statement has run, and the `leasehold_done` that it has reached from there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schema {
    /// PostgreSQL's `current_schema()`, or MySQL's `DATABASE()`.
    pub name: String,
    /// Identifies the table. On PostgreSQL, that may be in a later schema of the `search_path`.
    pub table: String,
}

impl Schema {
    /// Reads the value of [`POSTGRES_SCHEMA`].
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (name, table) = text.split_once('\n')?;
        Some(Self { name: name.to_owned(), table: table.to_owned() })
    }

    /// Each database of MySQL has its own table.
    pub(super) fn of_mysql(database: String) -> Self {
        Self { table: database.clone(), name: database }
    }
}

/// Returns the error for work that has selected a schema in which its row does not exist.
pub(super) fn left_behind(first: &str, second: &str) -> Error {
    let problem = format!(
        "the work has changed its schema from {first} to {second}, which has another leasehold_done than the one with its key"
    );
    unusable(&problem, "choose the tenant before the call or job begins")
}
