//! Runs the steps of one caller.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use leasehold::{JobRun, Lease, Leasehold};
use leasehold_core::poison::IgnorePoison as _;

use super::connection::DriverError;
use super::pool::{PooledDatabase, Pools};
use super::protocol::{Outcome, Settings, Step};

const TTL: Duration = Duration::from_secs(2 * 60);
const WAIT: Duration = Duration::from_secs(5 * 60);

/// A step's value is a receipt, if it has one.
type StepResult = Result<Option<String>, StepError>;

#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error("planned failure")]
    Planned,
    #[error("the account has no balance")]
    NoBalance,
    #[error("{}: {}", .0.code(), .0)]
    Leasehold(#[from] leasehold::Error),
    #[error("{}", .0.describe().message)]
    Driver(#[from] DriverError),
}

pub(super) struct Caller {
    client: Leasehold,
    pools: Arc<Pools>,
    settings: Settings,
    response: Mutex<Option<String>>,
}

impl Caller {
    pub(super) fn new(client: Leasehold, pools: Arc<Pools>, settings: Settings) -> Self {
        Self { client, pools, settings, response: Mutex::default() }
    }

    pub(super) async fn serve(self, steps: Vec<Step>) -> Outcome {
        let mut db = self.pools.database(&self.settings, "public");
        match self.run(&steps, &mut db).await {
            Ok(_) => Outcome { response: self.response.lock().ignore_poison().take(), error: None },
            Err(error) => Outcome { response: None, error: Some(error.to_string()) },
        }
    }

    /// Returns the last value that one of the steps has given.
    fn run<'a>(&'a self, body: &'a [Step], db: &'a mut PooledDatabase) -> BoxFuture<'a, StepResult> {
        Box::pin(async move {
            let mut value = None;
            for step in body {
                value = self.step(step, db).await?.or(value);
            }
            Ok(value)
        })
    }

    async fn step(&self, step: &Step, db: &mut PooledDatabase) -> StepResult {
        match step {
            Step::Call { name, body } => return Box::pin(self.call(name, body, db)).await,
            Step::Job { name, body } => return Box::pin(self.job(name, body, db)).await,
            Step::Lock { name, db: true, body } => return Box::pin(self.lock(name, body, db)).await,
            Step::Lock { name, db: false, body } => return Box::pin(self.plain_lock(name, body, db)).await,
            Step::Savepoint { body } => return self.savepoint(body, db).await,
            Step::Book { payment, receipt } => {
                db.change("INSERT INTO bookings VALUES ($1, $2)", &[receipt.clone(), payment.clone()])
                    .await?;
                return Ok(Some(receipt.clone()));
            }
            Step::Fail => return Err(StepError::Planned),
            Step::Respond { body } => {
                let response = self.run(body, db).await?;
                *self.response.lock().ignore_poison() = response;
            }
            Step::Debit { account } => debit(account, db).await?,
            Step::Read => drop(db.query("SELECT name FROM settings", &[]).await?),
            Step::Note { name } => note(name, db).await?,
            Step::NoteElsewhere { name } => {
                let mut other = db.elsewhere();
                note(name, &mut other).await?;
            }
            Step::Tenant { name } => *db = self.pools.database(&self.settings, name),
            Step::SwallowError => drop(db.query("SELECT * FROM missing", &[]).await),
            Step::Commit => db.change("COMMIT", &[]).await?,
        }
        Ok(None)
    }

    async fn call(&self, name: &str, body: &[Step], db: &mut PooledDatabase) -> StepResult {
        let call = self.client.idempotent(name).ttl(TTL).wait(WAIT);
        call.run_in(db, async |_: &Lease, db: &mut PooledDatabase| self.run(body, db).await).await?
    }

    async fn job(&self, name: &str, body: &[Step], db: &mut PooledDatabase) -> StepResult {
        let job = self.client.job(name).key("k").ttl(TTL);
        let outcome =
            job.run_in(db, async |_: &JobRun, db: &mut PooledDatabase| self.run(body, db).await).await?;
        Ok(outcome.into_result()?.flatten())
    }

    async fn lock(&self, name: &str, body: &[Step], db: &mut PooledDatabase) -> StepResult {
        let lock = self.client.lock(name).ttl(TTL);
        lock.run_in(WAIT, db, async |_: &Lease, db: &mut PooledDatabase| self.run(body, db).await).await?
    }

    async fn plain_lock(&self, name: &str, body: &[Step], db: &mut PooledDatabase) -> StepResult {
        let lock = self.client.lock(name).ttl(TTL);
        lock.run_within(WAIT, async |_: &Lease| self.run(body, db).await).await?
    }

    async fn savepoint(&self, body: &[Step], db: &mut PooledDatabase) -> StepResult {
        db.change("SAVEPOINT own", &[]).await?;
        match self.run(body, db).await {
            Ok(value) => {
                db.change("RELEASE SAVEPOINT own", &[]).await?;
                Ok(value)
            }
            Err(StepError::Planned) => {
                db.change("ROLLBACK TO SAVEPOINT own", &[]).await?;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

async fn debit(account: &str, db: &mut PooledDatabase) -> Result<(), StepError> {
    let params = [account.to_owned()];
    // `concat` makes text of a number in all three dialects.
    let rows = db.query("SELECT concat(balance) FROM accounts WHERE name = $1", &params).await?;
    let cell = rows.into_iter().flatten().flatten().next();
    let balance: i32 = cell.and_then(|text| text.parse().ok()).ok_or(StepError::NoBalance)?;
    tokio::time::sleep(Duration::from_millis(1)).await;
    Ok(db.change(&format!("UPDATE accounts SET balance = {} WHERE name = $1", balance - 1), &params).await?)
}

async fn note(name: &str, db: &mut PooledDatabase) -> Result<(), DriverError> {
    db.change("INSERT INTO notes VALUES ($1)", &[name.to_owned()]).await
}
