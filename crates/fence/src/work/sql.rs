//! Writes a statement for a dialect and a driver.

use std::fmt::Write as _;
use std::sync::LazyLock;

use super::database::Dialect;
use crate::{mysql, postgres, sqlite};

/// How a driver marks parameters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Placeholders {
    /// `?`
    QuestionMark,
    /// `$1`
    Dollar,
    /// `%s`
    Percent,
    /// `:p1`
    Colon,
}

impl Placeholders {
    /// Returns those of the database's own protocol.
    #[must_use]
    pub fn native(dialect: Dialect) -> Self {
        if dialect == Dialect::Postgres { Self::Dollar } else { Self::QuestionMark }
    }
}

/// The table and its index as one statement, for drivers that prepare all that they run. The inner semicolons are escaped,
/// because other programs split their SQL at each one.
static POSTGRES_DONE_TABLE: LazyLock<String> =
    LazyLock::new(|| format!("DO E'BEGIN\n{}END';\n", postgres::DONE_TABLE.replace(';', r"\x3B")));

/// Returns the statement that creates `leasehold_done`.
#[must_use]
pub fn done_table(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Postgres => &POSTGRES_DONE_TABLE,
        Dialect::MySql => mysql::DONE_TABLE,
        Dialect::Sqlite => sqlite::DONE_TABLE,
    }
}

/// Returns the statement that creates `leasehold_fence`.
#[must_use]
pub fn fence_table(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Postgres => postgres::TABLE,
        Dialect::MySql => mysql::TABLE,
        Dialect::Sqlite => sqlite::TABLE,
    }
}

/// Returns the statement that records a token in `leasehold_fence`, unless a higher one is there.
#[must_use]
pub fn show_token(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Postgres => postgres::SHOW_TOKEN,
        Dialect::MySql => mysql::SHOW_TOKEN,
        Dialect::Sqlite => sqlite::SHOW_TOKEN,
    }
}

/// Returns a query for the ids of the sessions that others are waiting for at a fence.
#[must_use]
pub fn blockers(dialect: Dialect) -> Option<&'static str> {
    match dialect {
        Dialect::Postgres => Some(
            "SELECT DISTINCT CAST(blocker AS text) FROM pg_stat_activity, unnest(pg_blocking_pids(pid)) AS blocker \
             WHERE strpos(query, 'INSERT INTO leasehold_fence') > 0",
        ),
        Dialect::MySql => Some(
            "SELECT DISTINCT CAST(blocking_pid AS CHAR) FROM sys.innodb_lock_waits \
             WHERE INSTR(locked_table, 'leasehold_fence') > 0",
        ),
        Dialect::Sqlite => None,
    }
}

/// The isolation level of a session of MySQL or MariaDB. Only MariaDB runs the comment, which has its own name of the variable
/// and makes MySQL's name an alias. Druid's wall refuses a comment that begins with `/*!`, and mysql2 fills in no placeholder
/// behind a `#`.
pub(super) const MYSQL_ISOLATION: &str =
    "CAST((SELECT @@session. /*M! tx_isolation AS */ transaction_isolation) AS CHAR)";
/// The level at which MySQL goes on reading the data of a transaction's first read, and reports no conflict.
pub(super) const MYSQL_SNAPSHOT_LEVEL: &str = "REPEATABLE-READ";

/// Returns a query for the session's isolation level, if a level of this database hides a change from a later lock.
#[must_use]
pub fn isolation_query(dialect: Dialect) -> Option<String> {
    (dialect == Dialect::MySql).then(|| format!("SELECT {MYSQL_ISOLATION} AS isolated"))
}

/// A query for the id of PostgreSQL's process. A pooler that shares sessions has announced another id at the login.
pub const POSTGRES_PROCESS: &str = "SELECT CAST(pg_backend_pid() AS text)";

/// Fills in a template.
///
/// | in the template | stands for |
/// |---|---|
/// | `{text}`, `{number}` | a parameter of that type. Both are bound as text, which every driver can do. |
/// | `{TEXT}` | the type to cast a column to |
/// | `{now}` | the server's time, in milliseconds since 1970 |
pub(super) fn render(template: &str, dialect: Dialect, placeholders: Placeholders) -> String {
    let (text, number, text_type, now) = match dialect {
        Dialect::Postgres => (
            "CAST(? AS text)",
            "CAST(CAST(? AS text) AS bigint)",
            "text",
            "CAST(date_part('epoch', clock_timestamp()) * 1000 AS bigint)",
        ),
        Dialect::MySql => (
            "CONVERT(? USING utf8mb4)",
            "CAST(? AS SIGNED)",
            "CHAR",
            "(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000)",
        ),
        Dialect::Sqlite => {
            ("?", "CAST(? AS INTEGER)", "TEXT", "CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)")
        }
    };
    let words = [("text}", text), ("number}", number), ("TEXT}", text_type), ("now}", now)];
    let mut pieces = template.split('{');
    let mut sql = String::with_capacity(template.len() * 2);
    sql.extend(pieces.next());
    for piece in pieces {
        match words.iter().find(|(word, _)| piece.starts_with(word)) {
            Some((word, meaning)) => sql.extend([*meaning, &piece[word.len()..]]),
            None => sql.extend(["{", piece]),
        }
    }
    mark_parameters(&sql, placeholders)
}

/// Replaces each `?` with the driver's placeholder.
fn mark_parameters(sql: &str, placeholders: Placeholders) -> String {
    let mut pieces = sql.split('?');
    let mut rendered = String::with_capacity(sql.len() * 2);
    rendered.extend(pieces.next());
    for (number, piece) in (1..).zip(pieces) {
        // Writing to a string cannot fail.
        let _ = match placeholders {
            Placeholders::QuestionMark => write!(rendered, "?{piece}"),
            Placeholders::Dollar => write!(rendered, "${number}{piece}"),
            Placeholders::Percent => write!(rendered, "%s{piece}"),
            Placeholders::Colon => write!(rendered, ":p{number}{piece}"),
        };
    }
    rendered
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_numbered_in_order() {
        let render = |placeholders| render("f({text}, {number})", Dialect::Sqlite, placeholders);
        assert_eq!(render(Placeholders::QuestionMark), "f(?, CAST(? AS INTEGER))");
        assert_eq!(render(Placeholders::Dollar), "f($1, CAST($2 AS INTEGER))");
        assert_eq!(render(Placeholders::Percent), "f(%s, CAST(%s AS INTEGER))");
        assert_eq!(render(Placeholders::Colon), "f(:p1, CAST(:p2 AS INTEGER))");
    }
}
