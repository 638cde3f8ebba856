//! Runs templates on a [`Database`].

use super::database::{Database, Dialect, Reply, Statement, StatementKind};
use super::failure::{Cause, Fault};
use super::sql::{Placeholders, render};

pub(super) type Outcome<T, D> = Result<T, Fault<<D as Database>::Error>>;

/// The cells of a row.
pub(super) type Cells = Vec<Option<String>>;

pub(super) struct Session<'a, D> {
    pub(super) database: &'a mut D,
    pub(super) placeholders: Placeholders,
}

impl<D: Database> Session<'_, D> {
    pub(super) fn dialect(&self) -> Dialect {
        self.database.dialect()
    }

    pub(super) async fn run(
        &mut self,
        kind: StatementKind,
        template: &str,
        params: &[&str],
    ) -> Outcome<Reply, D> {
        let dialect = self.dialect();
        let sql = render(template, dialect, self.placeholders);
        let params = params.iter().map(|param| (*param).to_owned()).collect();
        let statement = Statement { kind, sql, params };
        self.database.execute(&statement).await.map_err(|error| {
            let cause = Cause::of(&D::describe(&error), dialect);
            // A commit may run the user's own deferred constraints and hooks.
            let explained = cause.explain(template).filter(|_| kind != StatementKind::Commit);
            explained.map_or_else(|| Fault::Driver(error, cause), Fault::Refused)
        })
    }

    /// Begins a transaction that will write. SQLite takes its lock at once, because it cannot wait for it after a read.
    pub(super) async fn begin_writing(&mut self) -> Outcome<(), D> {
        let begin = if self.dialect() == Dialect::Sqlite { "BEGIN IMMEDIATE" } else { "BEGIN" };
        self.run(StatementKind::Begin, begin, &[]).await.map(drop)
    }

    /// Returns the number of affected rows.
    pub(super) async fn change(&mut self, template: &str, params: &[&str]) -> Outcome<u64, D> {
        Ok(match self.run(StatementKind::Change, template, params).await? {
            Reply::Changed(count) => count,
            Reply::Rows(_) => 0,
        })
    }

    pub(super) async fn rows(&mut self, template: &str, params: &[&str]) -> Outcome<Vec<Cells>, D> {
        Ok(match self.run(StatementKind::Query, template, params).await? {
            Reply::Rows(rows) => rows,
            Reply::Changed(_) => Vec::new(),
        })
    }

    /// Returns the first cell of the first row.
    pub(super) async fn value(&mut self, template: &str, params: &[&str]) -> Outcome<Option<String>, D> {
        Ok(self.rows(template, params).await?.into_iter().flatten().next().flatten())
    }
}
