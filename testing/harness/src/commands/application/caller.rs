//! Runs the steps of one caller.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use leasehold::db::{Database as _, Dialect};
use leasehold::{JobRun, Lease, LeaseSet, Leasehold, Lock, LockAll, Scope};
use leasehold_core::poison::IgnorePoison as _;

use super::connection::DriverError;
use super::pool::{PooledDatabase, Pools};
use super::protocol::{Form, Kind, Outcome, Settings, Step, Take, Value};

const TTL: Duration = Duration::from_secs(2 * 60);
const WAIT: Duration = Duration::from_secs(5 * 60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
// `concat` makes text of a number in all three dialects.
const SELECT_BALANCE: &str = "SELECT concat(balance) FROM accounts WHERE name = $1";
const SELECT_VERSION: &str = "SELECT concat(version) FROM accounts WHERE name = $1";

tokio::task_local! {
    static USER: String;
}

type StepResult = Result<Option<Value>, StepError>;

#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error("planned failure")]
    Planned,
    #[error("the account has no row")]
    NoAccount,
    #[error("stale version")]
    StaleVersion,
    #[error("{}: {}", .0.code(), .0)]
    Leasehold(#[from] leasehold::Error),
    #[error("{}", .0.describe().message)]
    Driver(#[from] DriverError),
}

/// What a request has read before its work.
#[derive(Debug, Clone, Copy, Default)]
struct Versioned {
    version: i32,
    balance: i32,
}

pub(super) struct Caller {
    client: Leasehold,
    /// A second client, which stands for another process.
    prober: Leasehold,
    scope: Scope,
    pools: Arc<Pools>,
    settings: Settings,
    /// Whether plain transactions take the place of Leasehold.
    is_plain: bool,
    versioned: Mutex<Versioned>,
    response: Mutex<Option<String>>,
    events: Mutex<Vec<String>>,
}

impl Caller {
    pub(super) fn new(
        client: Leasehold,
        prober: Leasehold,
        pools: Arc<Pools>,
        settings: Settings,
        is_plain: bool,
    ) -> Self {
        let scope = client.scope("caller");
        Self {
            client,
            prober,
            scope,
            pools,
            settings,
            is_plain,
            versioned: Mutex::default(),
            response: Mutex::default(),
            events: Mutex::default(),
        }
    }

    pub(super) async fn serve(self, steps: Vec<Step>) -> Outcome {
        let mut db = self.pools.database(&self.settings, "public");
        let result = self.run(&steps, &mut db).await;
        let events = self.events.lock().ignore_poison().clone();
        match result {
            Ok(_) => Outcome { response: self.response.lock().ignore_poison().take(), error: None, events },
            Err(error) => Outcome { response: None, error: Some(error.to_string()), events },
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
            Step::Call { body, .. } | Step::Job { body, .. } | Step::Lock { db: true, body, .. }
                if self.is_plain =>
            {
                return Box::pin(self.plain_transaction(body, db)).await;
            }
            Step::Lock { db: false, body, .. } if self.is_plain => return self.run(body, db).await,
            Step::Call { name, body } => return Box::pin(self.call(name, body, db)).await,
            Step::Job { name, period, body } => {
                return Box::pin(self.job(name, period.as_deref(), body, db)).await;
            }
            Step::PlainCall { body, .. } | Step::PlainJob { body, .. } if self.is_plain => {
                self.run(body, db).await?;
            }
            Step::PlainCall { name, unrelated, body } => {
                let call = self.client.idempotent(name).ttl(TTL).wait(WAIT);
                let call = if *unrelated { call.without_db() } else { call };
                Box::pin(call.run(async |_: &Lease| self.run(body, db).await)).await??;
            }
            Step::PlainJob { name, unrelated, body } => {
                let job = self.client.job(name).key("k").ttl(TTL).wait(WAIT);
                let job = if *unrelated { job.without_db() } else { job };
                Box::pin(job.run(async |_: &JobRun| self.run(body, db).await)).await?.into_result()?;
            }
            Step::Lock { name, db: true, body } => return Box::pin(self.lock(name, body, db)).await,
            Step::Lock { name, db: false, body } => return Box::pin(self.plain_lock(name, body, db)).await,
            Step::Take(take) => return Box::pin(self.take(take, db)).await,
            Step::Savepoint { body } => return self.savepoint(body, db).await,
            Step::Book { payment, receipt } => {
                db.change("INSERT INTO bookings VALUES ($1, $2)", &[receipt.clone(), payment.clone()])
                    .await?;
                return Ok(Some(Value::Receipt(receipt.clone())));
            }
            Step::Fail => return Err(StepError::Planned),
            Step::Respond { body } => {
                let response = self.run(body, db).await?;
                *self.response.lock().ignore_poison() = response.as_ref().map(Value::describe);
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
            Step::Catch { body } => {
                if let Err(error) = self.run(body, db).await {
                    self.record(format!("error {error}"));
                }
            }
            Step::Elsewhere { body } => return self.run(body, &mut db.elsewhere()).await,
            Step::Together { branches } => self.together(branches, db).await?,
            Step::Probe { name } => Box::pin(self.probe(name)).await?,
            Step::Mark { name } => self.record(name.clone()),
            Step::WaitFor { name } => {
                while !self.events.lock().ignore_poison().contains(name) {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
            Step::Sleep { millis } => tokio::time::sleep(Duration::from_millis(*millis)).await,
            Step::Give { form, receipt } => return Ok(Some(Value::new(*form, receipt))),
            Step::Duplicate { account } => {
                db.change("INSERT INTO accounts VALUES ($1, 0, 0)", std::slice::from_ref(account)).await?;
            }
            Step::LoadVersioned { account } => self.load_versioned(account, db).await?,
            Step::StoreVersioned { account } => self.store_versioned(account, db).await?,
            Step::Rival { statement } => db.elsewhere().change(statement, &[]).await?,
            Step::AsUser { name, body } => return USER.scope(name.clone(), self.run(body, db)).await,
            Step::ShowUser => self.record(USER.try_get().unwrap_or_default()),
            Step::ShowSettings => self.record(settings_of(db).await?),
            Step::NoteInDriverTransaction { name, commits } => {
                Box::pin(note_in_sqlx_transaction(name, *commits, db)).await?;
            }
        }
        Ok(None)
    }

    fn record(&self, event: String) {
        self.events.lock().ignore_poison().push(event);
    }

    async fn load_versioned(&self, account: &str, db: &mut PooledDatabase) -> Result<(), StepError> {
        let version = number_of(SELECT_VERSION, account, db).await?;
        let balance = number_of(SELECT_BALANCE, account, db).await?;
        *self.versioned.lock().ignore_poison() = Versioned { version, balance };
        Ok(())
    }

    async fn store_versioned(&self, account: &str, db: &mut PooledDatabase) -> Result<(), StepError> {
        let Versioned { version, balance } = *self.versioned.lock().ignore_poison();
        if number_of(&format!("{SELECT_VERSION} FOR UPDATE"), account, db).await? != version {
            return Err(StepError::StaleVersion);
        }
        let update =
            format!("UPDATE accounts SET balance = {}, version = version + 1 WHERE name = $1", balance - 1);
        Ok(db.change(&update, &[account.to_owned()]).await?)
    }

    async fn probe(&self, name: &str) -> leasehold::Result<()> {
        let Some(lease) = self.prober.lock(name).without_db().try_acquire().await? else {
            self.record("held".to_owned());
            return Ok(());
        };
        self.record("free".to_owned());
        lease.release().await
    }

    /// Only one branch could borrow the work's connection, so each gets another.
    async fn together(&self, branches: &[Vec<Step>], db: &mut PooledDatabase) -> Result<(), StepError> {
        let mut others: Vec<_> = branches.iter().map(|_| db.elsewhere()).collect();
        let running: Vec<_> = branches.iter().zip(&mut others).map(|(body, db)| self.run(body, db)).collect();
        join_all(running).await.into_iter().try_for_each(|result| result.map(drop))
    }

    async fn take(&self, take: &Take, db: &mut PooledDatabase) -> StepResult {
        let ttl = Duration::from_millis(take.ttl);
        let name = &take.names[0];
        let mut lock = match take.kind {
            Kind::Mutex => self.client.lock(name),
            Kind::Read => self.client.rwlock(name).read(),
            Kind::Write => self.client.rwlock(name).write(),
            Kind::Semaphore => self.client.semaphore(name, 1),
            Kind::All => {
                return Box::pin(self.take_all(self.client.lock_all(&take.names).ttl(ttl), take, db)).await;
            }
        };
        if matches!(take.form, Form::Unrelated) {
            lock = lock.without_db();
        }
        if take.reentrant {
            lock = lock.within(&self.scope);
        }
        Box::pin(self.take_one(lock.ttl(ttl), take, db)).await
    }

    async fn take_one(&self, lock: Lock, take: &Take, db: &mut PooledDatabase) -> StepResult {
        let body = &take.body;
        let lease = match (take.form, take.wait.map(Duration::from_millis)) {
            (Form::Db, wait) => {
                let work = async |_: &Lease, db: &mut PooledDatabase| self.run(body, db).await;
                return Box::pin(lock.run_in(wait.unwrap_or(WAIT), db, work)).await?;
            }
            (Form::Block | Form::Unrelated, Some(Duration::ZERO)) => {
                return result_of(lock.try_run(async |_: &Lease| self.run(body, db).await).await?);
            }
            (Form::Block | Form::Unrelated, None) => {
                return lock.run(async |_: &Lease| self.run(body, db).await).await?;
            }
            (Form::Block | Form::Unrelated, Some(wait)) => {
                return lock.run_within(wait, async |_: &Lease| self.run(body, db).await).await?;
            }
            (Form::Acquire, Some(Duration::ZERO)) => lock.attempt().await?,
            (Form::Acquire, None) => lock.acquire().await?,
            (Form::Acquire, Some(wait)) => lock.acquire_within(wait).await?,
        };
        let result = self.run(body, db).await;
        lease.release().await?;
        result
    }

    async fn take_all(&self, lock: LockAll, take: &Take, db: &mut PooledDatabase) -> StepResult {
        let body = &take.body;
        let leases = match (take.form, take.wait.map(Duration::from_millis)) {
            (Form::Db, wait) => {
                let work = async |_: &LeaseSet, db: &mut PooledDatabase| self.run(body, db).await;
                return Box::pin(lock.run_in(wait.unwrap_or(WAIT), db, work)).await?;
            }
            (Form::Block | Form::Unrelated, Some(Duration::ZERO)) => {
                return result_of(lock.try_run(async |_: &LeaseSet| self.run(body, db).await).await?);
            }
            (Form::Block | Form::Unrelated, None) => {
                return lock.run(async |_: &LeaseSet| self.run(body, db).await).await?;
            }
            (Form::Block | Form::Unrelated, Some(wait)) => {
                return lock.run_within(wait, async |_: &LeaseSet| self.run(body, db).await).await?;
            }
            (Form::Acquire, Some(Duration::ZERO)) => lock.attempt().await?,
            (Form::Acquire, None) => lock.acquire().await?,
            (Form::Acquire, Some(wait)) => lock.acquire_within(wait).await?,
        };
        let result = self.run(body, db).await;
        leases.release().await?;
        result
    }

    async fn call(&self, name: &str, body: &[Step], db: &mut PooledDatabase) -> StepResult {
        let call = self.client.idempotent(name).ttl(TTL).wait(WAIT);
        call.run_in(db, async |_: &Lease, db: &mut PooledDatabase| self.run(body, db).await).await?
    }

    async fn job(
        &self,
        name: &str,
        period: Option<&str>,
        body: &[Step],
        db: &mut PooledDatabase,
    ) -> StepResult {
        let job = self.client.job(name).ttl(TTL);
        let job = match period {
            Some(period) => job.period(period),
            None => job.key("k"),
        };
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

    async fn plain_transaction(&self, body: &[Step], db: &mut PooledDatabase) -> StepResult {
        if db.is_in_transaction() {
            db.change("SAVEPOINT plain", &[]).await?;
            let result = self.run(body, db).await;
            let end = if result.is_ok() { "RELEASE SAVEPOINT plain" } else { "ROLLBACK TO SAVEPOINT plain" };
            let ended = db.change(end, &[]).await;
            return result.and_then(|value| Ok(ended.map(|()| value)?));
        }
        db.connection().await?.begin().await?;
        let result = self.run(body, db).await;
        let ended = db.change(if result.is_ok() { "COMMIT" } else { "ROLLBACK" }, &[]).await;
        db.release(false);
        result.and_then(|value| Ok(ended.map(|()| value)?))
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

fn result_of(tried: leasehold::Outcome<StepResult>) -> StepResult {
    match tried {
        leasehold::Outcome::Ran(result) => result,
        leasehold::Outcome::Skipped(busy) => Err(leasehold::Error::Busy(busy).into()),
    }
}

async fn number_of(query: &str, account: &str, db: &mut PooledDatabase) -> Result<i32, StepError> {
    let rows = db.query(query, &[account.to_owned()]).await?;
    let cell = rows.into_iter().flatten().flatten().next();
    cell.and_then(|text| text.parse().ok()).ok_or(StepError::NoAccount)
}

async fn debit(account: &str, db: &mut PooledDatabase) -> Result<(), StepError> {
    let params = [account.to_owned()];
    let balance = number_of(SELECT_BALANCE, account, db).await?;
    tokio::time::sleep(Duration::from_millis(1)).await;
    Ok(db.change(&format!("UPDATE accounts SET balance = {} WHERE name = $1", balance - 1), &params).await?)
}

/// Returns the settings that the work's own statements depend on.
async fn settings_of(db: &mut PooledDatabase) -> Result<String, DriverError> {
    let query = if db.dialect() == Dialect::Postgres {
        "SELECT current_setting('transaction_isolation'), current_setting('lock_timeout')"
    } else {
        "SELECT concat(@@innodb_lock_wait_timeout), concat(@@lock_wait_timeout)"
    };
    Ok(format!("{:?}", db.query(query, &[]).await?))
}

async fn note_in_sqlx_transaction(
    name: &str,
    commits: bool,
    db: &mut PooledDatabase,
) -> Result<(), DriverError> {
    let connection = db.connection().await?;
    Ok(connection
        .change_in_sqlx_transaction("INSERT INTO notes VALUES (?)", &[name.to_owned()], commits)
        .await?)
}

async fn note(name: &str, db: &mut PooledDatabase) -> Result<(), DriverError> {
    db.change("INSERT INTO notes VALUES ($1)", &[name.to_owned()]).await
}
