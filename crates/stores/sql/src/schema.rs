//! The tables, the SQL that reads and writes them, and the encoding of their rows. Nothing here does I/O.

pub(crate) mod arrays;
pub(crate) mod dialect;
pub(crate) mod queries;
pub(crate) mod rows;
pub(crate) mod shedlock;
pub(crate) mod shortcuts;
pub(crate) mod statement;
pub(crate) mod sweep;
pub(crate) mod template;

use leasehold_core::UrlError;

use self::dialect::{Dialect, Migration};
use self::statement::Statement;
use crate::error::Result;

/// The SQL that prepares a database for locks, for an administrator to review and run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setup {
    /// The statements that create the tables.
    pub schema: String,
    /// The minimal grants that a user of locks needs.
    pub grants: String,
}

/// Returns the SQL that creates the tables and grants `user` access to them, and to the `shedlock` table if any.
///
/// # Errors
///
/// Returns an error if the user name is empty or cannot be quoted safely.
pub(crate) fn setup(
    dialect: &Dialect,
    tables: &str,
    shedlock: Option<&str>,
    user: &str,
) -> Result<Setup, UrlError> {
    if user.is_empty() || user.contains(|c: char| c.is_control() || "\"'`\\;".contains(c)) {
        let help = "write the grants by hand, quoting the user name as this database requires";
        return Err(UrlError::new(format!("cannot safely quote user {user:?} in SQL"), help));
    }
    let Dialect { migrations, grants, .. } = *dialect;
    let record_version = version_insert(migrations, tables);
    let migrations = migrations.iter().map(|migration| dialect.expand(migration.sql, tables));
    let namespace = tables.rsplit_once('.').map_or("", |(namespace, _)| namespace);
    let mut grants = dialect.expand(grants, tables).replace("{schema}", namespace);
    // Every grant ends with the user, in the dialect's syntax.
    if let (Some(table), Some((_, grantee))) = (shedlock, dialect.grants.rsplit_once(" TO ")) {
        grants = format!("{grants}GRANT SELECT, INSERT, UPDATE ON {table} TO {grantee}");
    }
    Ok(Setup {
        schema: migrations.chain([format!("{record_version};\n")]).collect::<Vec<_>>().join("\n"),
        grants: grants.replace("{user}", user),
    })
}

/// Returns the statement that records the schema version, unless it is recorded already.
pub(crate) fn version_insert(schema: &[Migration], tables: &str) -> String {
    let version = schema.len();
    let compatible = schema.last().map_or(1, |migration| migration.oldest_compatible);
    format!(
        "INSERT INTO {tables}layout (version, compatible) SELECT {version}, {compatible} FROM (SELECT 1) AS one\n\
         WHERE NOT EXISTS (SELECT 1 FROM {tables}layout WHERE version >= {version})"
    )
}

/// Splits a script into statements at each `;` that ends a line.
pub(crate) fn split_statements(text: &str) -> impl Iterator<Item = Statement> {
    let whole = text.split(";\n").map(str::trim);
    whole.filter(|statement| statement.lines().any(|line| !line.starts_with("--"))).map(Statement::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_is_split_into_statements() {
        let text =
            "-- one; two\nCREATE TABLE a (\n  b int -- c;d\n);\n\nCREATE TABLE e (f int);\n-- the end\n";
        let found: Vec<_> = split_statements(text).map(|statement| statement.text.lines().count()).collect();
        assert_eq!(found, [4, 1]);
    }
}
