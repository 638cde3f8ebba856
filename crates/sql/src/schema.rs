//! Creates and migrates the tables on first use, and rejects an incompatible newer schema.

use leasehold_core::{Code, StoreErrorKind, UrlError};

use crate::database::{Connection as _, Database, Dialect, Step};
use crate::fail::{Fail, Result, What};
use crate::pool::{Haste, Lent};
use crate::statement::{Row, Statement};
use crate::store::Core;

/// The timeout multiplier for creating the tables, or waiting for another client to create them.
const SLOWER: u32 = 10;

/// The SQL that prepares a database for locks, for an administrator to review and run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setup {
    /// The statements that create the tables.
    pub schema: String,
    /// The minimal grants that a user of locks needs.
    pub grants: String,
}

/// Returns the SQL that creates the tables and grants `user` access to them.
///
/// # Errors
///
/// Returns an error if the user name is empty or cannot be quoted safely.
pub(crate) fn setup<D: Database>(database: &D, user: &str) -> Result<Setup, UrlError> {
    if user.is_empty() || user.contains(|c: char| c.is_control() || "\"'`\\;".contains(c)) {
        let help = "write the grants by hand, quoting the user name as this database requires";
        return Err(UrlError::new(format!("cannot safely quote user {user:?} in SQL"), help));
    }
    let Dialect { schema, grants, now, .. } = D::DIALECT;
    let steps = schema.iter().map(|step| worded(step.sql, database.tables(), now));
    let marks = mark(schema, database.tables());
    let namespace = database.tables().rsplit_once('.').map_or("", |(namespace, _)| namespace);
    Ok(Setup {
        schema: steps.chain([format!("{marks};\n")]).collect::<Vec<_>>().join("\n"),
        grants: worded(grants, database.tables(), now).replace("{schema}", namespace).replace("{user}", user),
    })
}

fn worded(text: &str, tables: &str, now: &str) -> String {
    text.replace("{now}", now).replace("{t}", tables)
}

/// Returns the statement that records the schema version.
fn mark(schema: &[Step], tables: &str) -> String {
    let (version, compatible) = (schema.len(), schema.last().map_or(1, |step| step.compatible));
    format!("INSERT INTO {tables}layout (version, compatible) VALUES ({version}, {compatible})")
}

/// Splits a script into statements at each `;` that ends a line.
fn statements(text: &str) -> impl Iterator<Item = Statement> {
    let whole = text.split(";\n").map(str::trim);
    whole.filter(|statement| statement.lines().any(|line| !line.starts_with("--"))).map(Statement::from)
}

impl<D: Database> Core<D> {
    /// Ensures that the tables exist. Does nothing after the first success.
    pub(crate) async fn ready(&self) -> Result<()> {
        self.prepared.get_or_try_init(|| self.prepare()).await.copied()
    }

    async fn prepare(&self) -> Result<()> {
        let mut lent = self.pool.lend(Haste::Urgent).await?;
        match self.layout(&mut lent).await {
            Ok(Some(version)) if version >= D::DIALECT.schema.len() => lent.give_back(),
            Err(fail) if fail.what() != What::Missing => return Err(fail),
            _ => {
                drop(lent);
                self.build().await?;
            }
        }
        Ok(())
    }

    /// Returns the schema version, or `None` if the tables are still being created.
    async fn layout(&self, lent: &mut Lent<'_, D>) -> Result<Option<usize>> {
        let rows = lent.run(&[Statement::new(&self.texts.layout, Vec::new())]).await?;
        let Some(mut row) = rows.into_iter().flatten().next() else { return Ok(None) };
        let read = |row: &mut Row| Ok::<_, Fail>((row.count::<usize>()?, row.count::<usize>()?));
        let (version, compatible) = read(&mut row)?;
        let known = D::DIALECT.schema.len();
        if compatible > known {
            let message =
                format!("the tables require schema version {compatible}, but this program supports {known}");
            return Err(Fail::new(StoreErrorKind::Protocol, message)
                .code(Code::NEWER_SCHEMA)
                .help("a newer Leasehold uses this database: update this program too"));
        }
        Ok(Some(version))
    }

    /// Creates or migrates the tables under a lock. If several clients start at once, one does the work and
    /// the rest wait for it.
    async fn build(&self) -> Result<()> {
        let Dialect { build, built, schema, now, .. } = D::DIALECT;
        let tables = self.pool.database.tables();
        let mut lent = self.pool.lend(Haste::Urgent).await?;
        let lock = lent.connection()?.build_lock_name(tables);
        let statement = |text: &&str| Statement {
            text: worded(text, tables, now).into(),
            values: vec![lock.as_str().into(); text.matches('?').count()],
        };
        let begin: Vec<_> = build.iter().map(statement).collect();
        let end: Vec<_> = built.iter().map(statement).collect();
        lent.wait_longer(SLOWER);
        lent.run(&begin).await?;
        // Use another connection, because a failed query would abort this transaction.
        let mut other = self.pool.lend(Haste::Usual).await?;
        let from = match self.layout(&mut other).await {
            Ok(version) => {
                other.give_back();
                version.unwrap_or(0)
            }
            Err(fail) if fail.what() == What::Missing => 0,
            Err(fail) => return Err(fail),
        };
        let steps = schema.iter().skip(from).map(|step| worded(step.sql, tables, now)).collect::<Vec<_>>();
        if !steps.is_empty() {
            let mut batch: Vec<Statement> = steps.iter().flat_map(|step| statements(step)).collect();
            batch.push(Statement::from(&*format!("DELETE FROM {tables}layout")));
            batch.push(Statement::from(&*mark(schema, tables)));
            lent.run(&batch).await.map_err(|fail| {
                let help = "have an administrator run the output of `leasehold init --print schema.sql` for this store";
                fail.help(help)
            })?;
        }
        lent.run(&end).await?;
        lent.give_back();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_falls_into_its_statements() {
        let text =
            "-- one; two\nCREATE TABLE a (\n  b int -- c;d\n);\n\nCREATE TABLE e (f int);\n-- the end\n";
        let found: Vec<_> = statements(text).map(|statement| statement.text.lines().count()).collect();
        assert_eq!(found, [4, 1]);
    }
}
