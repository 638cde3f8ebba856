//! Finds out which schema a connection has selected, because that usually chooses the tenant.

use leasehold_core::Error;

use super::failure::unusable;

/// Returns the text that [`Schema::parse`] reads.
pub(super) const POSTGRES_SCHEMA: &str = "\
concat_ws(' ', CAST(to_regclass(quote_ident(current_schema()) || '.leasehold_done') IS NOT NULL AS text), \
current_schema())";
pub(super) const MYSQL_DATABASE: &str = "CAST(DATABASE() AS CHAR)";

/// The schema in which a statement has run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schema {
    /// PostgreSQL's `current_schema()`, or MySQL's `DATABASE()`.
    pub name: String,
    /// False if its `leasehold_done` is in another schema, such as a later one of PostgreSQL's `search_path`.
    pub has_own_table: bool,
}

impl Schema {
    /// Reads the value of [`POSTGRES_SCHEMA`].
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (has_own_table, name) = text.split_once(' ')?;
        Some(Self { name: name.to_owned(), has_own_table: has_own_table == "true" })
    }

    /// Each database of MySQL has its own table.
    pub(super) fn of_mysql(database: String) -> Self {
        Self { name: database, has_own_table: true }
    }
}

/// Returns the error for work that has selected a schema in which its row does not exist.
pub(super) fn left_behind(first: &str, second: &str) -> Error {
    let problem = format!(
        "the work has changed its schema from {first} to {second}, which has another leasehold_done than the one with its key"
    );
    unusable(&problem, "choose the tenant before the call or job begins")
}
