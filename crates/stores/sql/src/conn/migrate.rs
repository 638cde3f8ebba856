//! Creates and migrates the tables on first use, and rejects an incompatible newer schema.

use std::sync::Mutex;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Code, StoreErrorKind};
use tokio::sync::oneshot;

use crate::conn::Client;
use crate::conn::database::{Connection as _, Database};
use crate::conn::pool::{PooledConnection, Priority};
use crate::error::{Failure, Recovery, Result};
use crate::schema::arrays::{Part, Plan};
use crate::schema::dialect::Dialect;
use crate::schema::statement::{Row, Statement};
use crate::schema::{split_statements, version_insert};

/// The timeout multiplier for creating the tables, or waiting for another client to create them.
const TIMEOUT_FACTOR: u32 = 10;
const ADMINISTRATOR_HELP: &str =
    "have an administrator run the output of `leasehold init --print schema.sql` for this store";

/// The queries of one caller, and the channel for their rows.
type Read = (Vec<Part>, oneshot::Sender<Vec<Vec<Row>>>);

/// The reads that wait for the first connection. They travel with the check of the schema.
#[derive(Debug, Default)]
pub(super) struct FirstReads(Mutex<Vec<Read>>);

impl<D: Database> Client<D> {
    /// Ensures that the tables exist. Does nothing after the first success.
    pub(crate) async fn ensure_schema(&self) -> Result<()> {
        self.migrated.get_or_try_init(|| self.prepare()).await.copied()
    }

    /// Runs a request. If the tables have been dropped since the first use, it creates them as a new client would, and runs the
    /// request again. Tokens still rise, because none is lower than the server's time.
    ///
    /// Renewals and releases do not use this: their leases are gone, and a migration tool may need the schema to stay empty.
    pub(crate) async fn with_tables<T, F>(&self, request: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut may_create = true;
        loop {
            match request().await {
                Err(failure)
                    if may_create && failure.recovery() == Recovery::Missing && self.has_connected() => {}
                result => return result,
            }
            may_create = false;
            Box::pin(self.prepare()).await?;
        }
    }

    /// Creates the schema that will hold the tables, if it is missing.
    pub(crate) async fn create_schema(&self) -> Result<()> {
        let Some(statement) = self.pool.database.create_schema_sql() else { return Ok(()) };
        let mut conn = self.pool.checkout(Priority::Urgent).await?;
        conn.run(&[Statement::from(&*statement)])
            .await
            .map_err(|failure| failure.help(ADMINISTRATOR_HELP))?;
        conn.recycle();
        Ok(())
    }

    /// Returns whether the tables have been found. No request has an effect before that.
    pub(crate) fn has_connected(&self) -> bool {
        self.migrated.initialized()
    }

    /// Ensures that the tables exist. Returns the rows of each query if it could be sent with that check.
    pub(super) async fn read_with_schema_check(&self, queries: &[Part]) -> Result<Option<Vec<Vec<Row>>>> {
        if self.has_connected() {
            return Ok(None);
        }
        let (reply, mut response) = oneshot::channel();
        {
            let mut reads = self.first_reads.0.lock().ignore_poison();
            reads.retain(|(_, reply)| !reply.is_closed());
            reads.push((queries.to_vec(), reply));
        }
        self.ensure_schema().await?;
        Ok(response.try_recv().ok())
    }

    async fn prepare(&self) -> Result<()> {
        let mut conn = self.pool.checkout_first().await?;
        let reads = std::mem::take(&mut *self.first_reads.0.lock().ignore_poison());
        let mut batch = vec![Statement::new(&self.queries.schema_version, Vec::new())];
        let (plan, statements) = Plan::of(reads.iter().flat_map(|(queries, _)| queries));
        batch.extend(statements);
        let (results, version) = match conn.run(&batch).await {
            Ok(results) => {
                let mut results = results.into_iter();
                let version = Self::decode_version(results.next().unwrap_or_default());
                (Some(results), version)
            }
            Err(failure)
                if reads.is_empty() || matches!(failure.recovery(), Recovery::Away | Recovery::Missing) =>
            {
                (None, Err(failure))
            }
            // One of the reads may be the cause.
            Err(_) => {
                drop(conn);
                conn = self.pool.checkout_first().await?;
                (None, self.schema_version(&mut conn).await)
            }
        };
        match version {
            Ok(Some(version)) if version >= D::DIALECT.migrations.len() => conn.recycle(),
            // A pooler may refuse a login only at its first query.
            Err(failure) if failure.recovery() != Recovery::Missing => return Err(failure.at_login()),
            _ => {
                drop(conn);
                return self.migrate().await;
            }
        }
        if let Some(results) = results {
            let mut results = plan.split(results)?.into_iter();
            for (queries, reply) in reads {
                drop(reply.send(results.by_ref().take(queries.len()).collect()));
            }
        }
        Ok(())
    }

    /// Returns the schema version, or `None` if the tables are still being created.
    async fn schema_version(&self, conn: &mut PooledConnection<'_, D>) -> Result<Option<usize>> {
        let mut rows = conn.run(&[Statement::new(&self.queries.schema_version, Vec::new())]).await?;
        Self::decode_version(rows.pop().unwrap_or_default())
    }

    fn decode_version(rows: Vec<Row>) -> Result<Option<usize>> {
        let Some(mut row) = rows.into_iter().next() else { return Ok(None) };
        let read = |row: &mut Row| Ok::<_, Failure>((row.count::<usize>()?, row.count::<usize>()?));
        let (version, compatible) = read(&mut row)?;
        let supported = D::DIALECT.migrations.len();
        if compatible > supported {
            let message = format!(
                "the tables require schema version {compatible}, but this program supports {supported}"
            );
            return Err(Failure::new(StoreErrorKind::Protocol, message)
                .code(Code::NEWER_SCHEMA)
                .help("a newer Leasehold uses this database: update this program too"));
        }
        Ok(Some(version))
    }

    /// Returns the schema version, or 0 without tables. A failed query on `conn` would close it, and release its lock.
    async fn version_under_lock(&self, conn: &mut PooledConnection<'_, D>) -> Result<usize> {
        if let Some(query) = D::FIND_LAYOUT_TABLE {
            let query = D::DIALECT.expand(query, self.pool.database.table_prefix());
            if conn.run(&[Statement::from(&*query)]).await?.iter().all(Vec::is_empty) {
                return Ok(0);
            }
            return Ok(self.schema_version(conn).await?.unwrap_or(0));
        }
        let mut other = self.pool.checkout(Priority::Normal).await?;
        match self.schema_version(&mut other).await {
            Ok(version) => {
                other.recycle();
                Ok(version.unwrap_or(0))
            }
            Err(failure) if failure.recovery() == Recovery::Missing => Ok(0),
            Err(failure) => Err(failure),
        }
    }

    /// Creates or migrates the tables under a lock. If several clients start at once, one does the work and
    /// the rest wait for it.
    async fn migrate(&self) -> Result<()> {
        let Dialect { lock_schema, unlock_schema, migrations, .. } = D::DIALECT;
        let tables = self.pool.database.table_prefix();
        let mut conn = self.pool.checkout(Priority::Urgent).await?;
        let lock = conn.connection()?.schema_lock_name(tables);
        let statement = |text: &&str| Statement {
            text: D::DIALECT.expand(text, tables).into(),
            values: vec![lock.as_str().into(); text.matches('?').count()],
        };
        let begin: Vec<_> = lock_schema.iter().map(statement).collect();
        let end: Vec<_> = unlock_schema.iter().map(statement).collect();
        conn.extend_timeout(TIMEOUT_FACTOR);
        conn.run(&begin).await?;
        let from = self.version_under_lock(&mut conn).await?;
        let pending = migrations
            .iter()
            .skip(from)
            .map(|migration| D::DIALECT.expand(migration.sql, tables))
            .collect::<Vec<_>>();
        if !pending.is_empty() {
            let mut batch: Vec<Statement> =
                pending.iter().flat_map(|migration| split_statements(migration)).collect();
            batch.push(Statement::from(&*format!("DELETE FROM {tables}layout")));
            batch.push(Statement::from(&*version_insert(migrations, tables)));
            conn.run(&batch).await.map_err(|failure| match failure.kind() {
                // The schema is missing, and the error says how to create it.
                StoreErrorKind::Protocol if failure.recovery() == Recovery::Final => failure,
                _ => failure.help(ADMINISTRATOR_HELP),
            })?;
            if self.has_connected() {
                tracing::warn!(
                    store = self.label(),
                    "the lock tables were dropped, with their leases and markers, and have been created again"
                );
            }
        }
        conn.run(&end).await?;
        conn.recycle();
        Ok(())
    }
}
