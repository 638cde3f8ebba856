//! Connections to the database: the pool, transactions and retries.

pub(crate) mod database;
mod migrate;
pub(crate) mod pool;

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Clock, LockName};
use tokio::sync::OnceCell;

use self::database::Database;
use self::pool::{Haste, Lent, Pool};
use crate::error::{Fail, Result, What};
use crate::schema::queries::Texts;
use crate::schema::shedlock::Shedlock;
use crate::schema::statement::{Row, Statement};

/// The delay before retrying after a conflict.
const PAUSE: Duration = Duration::from_millis(5);

/// A connection pool, and the SQL to run on it.
#[derive(Debug)]
pub(crate) struct Client<D: Database> {
    pub(crate) pool: Pool<D>,
    pub(crate) texts: Texts,
    /// The statements for ShedLock's table, if it is shared.
    pub(crate) shedlock: Option<Shedlock>,
    pub(crate) clock: Clock,
    /// Set once the tables are known to exist.
    migrated: OnceCell<()>,
}

impl<D: Database> Client<D> {
    pub(crate) fn new(database: D, clock: Clock) -> Self {
        Self {
            texts: Texts::new(&D::DIALECT, D::SLOW_LINK, database.tables()),
            shedlock: database.shedlock().map(|table| Shedlock::new(&D::DIALECT.shedlock, &table)),
            pool: Pool::new(Arc::new(database), clock.clone()),
            clock,
            migrated: OnceCell::new(),
        }
    }

    /// Returns the store's name for error messages.
    pub(crate) fn label(&self) -> &str {
        self.pool.database.label()
    }

    /// Ensures that the tables exist, and starts the retry deadline.
    pub(crate) async fn patience(&self) -> Result<Patience> {
        self.ready().await?;
        Ok(Patience { until: Clock::system().now().after(self.pool.database.timeout()) })
    }

    /// Runs `attempt`, and runs it again after each conflict until the request timeout has passed.
    pub(crate) async fn retry<T, F>(&self, attempt: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut patience = self.patience().await?;
        loop {
            let fail = match attempt().await {
                Ok(value) => return Ok(value),
                Err(fail) => fail,
            };
            patience.after(fail).await?;
        }
    }

    /// Runs a read-only query, with retries, and returns its rows.
    pub(crate) async fn read(&self, question: Statement) -> Result<Vec<Row>> {
        let mut patience = self.patience().await?;
        loop {
            let mut lent = self.pool.lend(Haste::Usual).await?;
            match lent.run(std::slice::from_ref(&question)).await {
                Ok(answers) => {
                    lent.give_back();
                    return Ok(answers.into_iter().flatten().collect());
                }
                Err(fail) => patience.after(fail).await?,
            }
        }
    }

    /// Returns the server's time in microseconds since 1970.
    pub(crate) async fn server_time<T: TryFrom<i64>>(&self) -> Result<T> {
        let rows = self.read(Statement::new(&self.texts.now, Vec::new())).await?;
        rows.into_iter().next().ok_or_else(|| Fail::garbled("the server time is missing"))?.count()
    }

    /// Returns the statements that begin a transaction.
    pub(crate) fn begin(&self) -> Vec<Statement> {
        let texts = if self.pool.is_slow() { &self.texts.begin_slow } else { &self.texts.begin };
        texts.iter().map(|text| Statement::new(text, Vec::new())).collect()
    }

    /// Returns the statements that lock one queue against other writers.
    pub(crate) fn take_name(&self, name: &LockName) -> impl Iterator<Item = Statement> {
        let take = [&self.texts.make_names, &self.texts.heads];
        take.into_iter().filter_map(|text| text.of_each([name.as_str().into()]))
    }

    /// Runs `writes` and commits.
    pub(crate) async fn commit(
        &self,
        lent: &mut Lent<'_, D>,
        writes: Vec<Statement>,
    ) -> Result<Vec<Vec<Row>>> {
        run_commit(lent, &self.with_commit(writes, Vec::new())).await
    }

    /// Appends the commit, and the wake-ups for databases that do not deliver notifications by themselves.
    pub(crate) fn with_commit(&self, mut writes: Vec<Statement>, mut ears: Vec<Arc<str>>) -> Vec<Statement> {
        writes.extend(self.texts.commit.iter().map(|text| Statement::new(text, Vec::new())));
        if let Some(ring) = &self.texts.ring {
            ears.sort_unstable();
            ears.dedup();
            writes.extend(ears.into_iter().map(|ear| Statement::new(ring, vec![(&*ear).into()])));
        }
        writes
    }

    /// Attributes a missing-table error to ShedLock's table, because Leasehold's own tables exist by now.
    pub(crate) fn explain(&self, fail: Fail) -> Fail {
        if self.shedlock.is_none() || fail.what() != What::Missing {
            return fail;
        }
        fail.to_do(What::Final)
            .help("create the table described in ShedLock's documentation, or remove layout=shedlock")
    }
}

/// Runs a batch that contains a commit.
pub(crate) async fn run_commit<D: Database>(
    lent: &mut Lent<'_, D>,
    batch: &[Statement],
) -> Result<Vec<Vec<Row>>> {
    lent.run(batch).await.map_err(|fail| match fail.what() {
        // The commit may have reached the server.
        What::Away => fail.unknown(),
        _ => fail,
    })
}

/// The deadline for retrying after conflicts.
pub(crate) struct Patience {
    until: BootTime,
}

impl Patience {
    /// Sleeps before the next attempt. Returns `fail` if it is not retryable or the deadline has passed.
    pub(crate) async fn after(&mut self, fail: Fail) -> Result<()> {
        if fail.what() != What::Again || Clock::system().now() >= self.until {
            return Err(fail);
        }
        tokio::time::sleep(PAUSE.mul_f64(0.5 + fastrand::f64())).await;
        Ok(())
    }
}
