//! Creates and migrates the tables on first use, and rejects an incompatible newer schema.

use leasehold_core::{Code, StoreErrorKind};

use crate::conn::Client;
use crate::conn::database::{Connection as _, Database};
use crate::conn::pool::{Haste, Lent};
use crate::error::{Fail, Result, What};
use crate::schema::dialect::Dialect;
use crate::schema::statement::{Row, Statement};
use crate::schema::{split_statements, version_insert};

/// The timeout multiplier for creating the tables, or waiting for another client to create them.
const SLOWER: u32 = 10;

impl<D: Database> Client<D> {
    /// Ensures that the tables exist. Does nothing after the first success.
    pub(crate) async fn ready(&self) -> Result<()> {
        self.migrated.get_or_try_init(|| self.prepare()).await.copied()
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
        let Dialect { build, built, schema, .. } = D::DIALECT;
        let tables = self.pool.database.tables();
        let mut lent = self.pool.lend(Haste::Urgent).await?;
        let lock = lent.connection()?.build_lock_name(tables);
        let statement = |text: &&str| Statement {
            text: D::DIALECT.expand(text, tables).into(),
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
        let steps =
            schema.iter().skip(from).map(|step| D::DIALECT.expand(step.sql, tables)).collect::<Vec<_>>();
        if !steps.is_empty() {
            let mut batch: Vec<Statement> = steps.iter().flat_map(|step| split_statements(step)).collect();
            batch.push(Statement::from(&*format!("DELETE FROM {tables}layout")));
            batch.push(Statement::from(&*version_insert(schema, tables)));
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
