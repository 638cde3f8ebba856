//! One transaction of a lock, a job or an idempotent call. It tells the run whether its work has committed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Code, ConfigError, Error, LockMode, Result};
use leasehold_fence::work::{
    Database, Dialect, Failure, Fence, Limits, Opened, Placeholders, Plan, Schema, Stop, Transaction,
};

use super::holder::{Holder, Run};
use crate::config::Wait;
use crate::jobs::idempotent::stored::{Replay, Request, Value};
use crate::jobs::outcome::{Commit, Committed, Remembered};
use crate::jobs::run::job_run::JobRun;
use crate::lease::Lease;
use crate::mistakes::Mistake;
use crate::primitives::kept::Kept;
use crate::primitives::kept::machine::default_limit;

/// The lowest default of `max_idle`, so that a short TTL does not end healthy work.
const MIN_DEFAULT_IDLE: Duration = Duration::from_secs(60);
/// The shortest wait for a connection of a pool, so that a short `wait` does not fail a burst.
const MIN_CONNECTION_WAIT: Duration = Duration::from_secs(10);

/// How the work uses its connection.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The driver's form of a parameter.
    pub placeholders: Placeholders,
    /// Whether the caller has begun the transaction, and will end it.
    pub is_joined: bool,
    /// How long the transaction may be idle. Defaults to the TTL, and to at least a minute.
    pub max_idle: Option<Duration>,
}

/// The result of [`Guard::open`].
#[derive(Debug)]
pub(crate) enum Start {
    Work,
    /// An earlier run has committed the work. An idempotent call gets its result.
    Done(Option<Replay>),
}

#[derive(Debug)]
pub(crate) struct Guard {
    transaction: Transaction,
    holder: Holder,
    /// What is done if the caller's transaction commits.
    pending: Option<Committed>,
    is_confirmed: bool,
    has_reported_idle: bool,
}

impl Guard {
    /// For a lock. See [`fences`] for `aliases`.
    pub(crate) fn of_lock(
        aliases: &[String],
        leases: &[&Lease],
        wait: Option<Duration>,
        options: Options,
    ) -> Result<Self> {
        let fences = fences(leases, aliases);
        let leases = leases.iter().map(|lease| lease.view()).collect();
        Self::new(Holder::new(leases, None), fences, wait, options)
    }

    /// For a job. See [`fences`] for `aliases`.
    pub(crate) fn of_job(aliases: &[String], run: &JobRun, options: Options) -> Result<Self> {
        run.spec().settings().check_db()?;
        Self::of_run(run, None, fences(&run.leases(), aliases), options)
    }

    /// For an idempotent call. It has no fence, because its row already excludes every other run.
    pub(crate) fn of_call(run: &JobRun, request: Request, options: Options) -> Result<Self> {
        Self::of_run(run, Some(request), Vec::new(), options)
    }

    fn of_run(run: &JobRun, request: Option<Request>, fences: Vec<Fence>, options: Options) -> Result<Self> {
        run.commit().note(Commit::Pending);
        let wait = wait_of(run, request.is_some());
        let leases = run.leases().into_iter().map(Lease::view).collect();
        let run = Run {
            client: run.client().clone(),
            spec: run.spec().clone(),
            commit: run.commit().clone(),
            request,
        };
        Self::new(Holder::new(leases, Some(run)), fences, wait, options)
    }

    fn new(holder: Holder, fences: Vec<Fence>, wait: Option<Duration>, options: Options) -> Result<Self> {
        if holder.leases.iter().any(|lease| lease.shared().mode() != LockMode::EXCLUSIVE) {
            let error = ConfigError::new(
                "db needs an exclusive lock, because the holders of a shared one would fence each other out",
            );
            return Err(error
                .code(Code::DATABASE)
                .help("use a plain lock or a write lock, or leave out db")
                .into());
        }
        let Options { placeholders, is_joined, max_idle } = options;
        if max_idle == Some(Duration::ZERO) {
            let error = ConfigError::new("max_idle cannot be zero");
            return Err(error.code(Code::DATABASE).help("give it a duration, such as 5m").into());
        }
        let ttl = holder.lease().ttl();
        let limits = Limits {
            wait: wait.unwrap_or(default_limit(ttl)),
            max_idle: max_idle.unwrap_or(ttl.max(MIN_DEFAULT_IDLE)),
        };
        let name = holder.lease().name().clone();
        let plan =
            Plan { name, row: holder.row_key()?, fences, run: random_id()?, is_joined, limits, placeholders };
        Ok(Self {
            transaction: Transaction::new(plan),
            holder,
            pending: None,
            is_confirmed: false,
            has_reported_idle: false,
        })
    }

    /// Makes its commit depend on these leases, and on the mistakes of their transaction's work.
    pub(crate) fn keeping(mut self, kept: Arc<Kept>) -> Self {
        if self.is_strict() {
            kept.veto.make_strict();
        }
        self.holder.kept = kept;
        self
    }

    /// Notes the schema that an ORM maps the work's tables to. It takes the place of the connection's own.
    pub(crate) fn map_schema(&self, schema: Schema) {
        self.holder.schema.get_or_init(|| schema);
    }

    fn is_strict(&self) -> bool {
        self.holder.lease().client().shared.is_strict
    }

    /// Returns the text that joined work leaves to remember, if its caller's transaction commits.
    pub(crate) fn pending_text(&self) -> Option<Remembered> {
        self.pending.as_ref()?.remembered.clone()
    }

    /// Returns whether joined work has either succeeded or left nothing in its caller's transaction.
    pub(crate) fn is_settled(&self) -> bool {
        self.pending.is_some() || self.is_clean()
    }

    /// Returns whether the connection can be used again.
    pub(crate) fn is_clean(&self) -> bool {
        self.transaction.is_clean()
    }

    /// Returns the id of the client that restores a marker.
    pub(crate) fn owner_id(&self) -> &str {
        self.holder.lease().owner_id()
    }

    /// Returns how long the transaction may be idle, if the database has such a limit.
    pub(crate) fn idle_limit(&self, dialect: Dialect) -> Option<Duration> {
        self.transaction.plan().limits.idle_limit(dialect)
    }

    /// Returns whether the work is that of a lock or a job.
    pub(crate) fn has_fence(&self) -> bool {
        !self.transaction.plan().fences.is_empty()
    }

    /// Notes that the caller's transaction has read nothing so far.
    pub(crate) fn note_fresh(&mut self) {
        self.transaction.note_fresh();
    }

    /// Notes that nobody will pass the work's error to [`diagnose`](Self::diagnose).
    pub(crate) fn note_opaque_errors(&mut self) {
        self.transaction.note_opaque_errors();
    }

    /// Begins the transaction. After an error, it is rolled back.
    pub(crate) async fn open<D: Database>(&mut self, database: &mut D) -> Result<Start, Stop<D::Error>> {
        let opened = self.transaction.open(database, &self.holder).await;
        if let Err(Stop::Refused(Error::Busy(_))) = &opened {
            self.note(Commit::Blocked);
        }
        let Opened::Done(row) = opened? else {
            if self.transaction.has_snapshot() {
                self.holder.kept.note_snapshot();
            }
            if self.transaction.repeats_part() {
                // An error would block the key for good.
                let text = Mistake::RepeatedPart.text(&[]);
                tracing::warn!(target: "leasehold::db", name = %self.holder.lease().name(), "{text}");
            }
            self.holder.restart_time_limit();
            return Ok(Start::Work);
        };
        let replay = self.holder.replay(&row).map_err(Stop::Refused)?;
        self.pending = self.transaction.plan().row.as_ref().map(|key| self.holder.recover(key, row));
        self.end_own(database).await;
        Ok(Start::Done(replay))
    }

    /// Commits work that has succeeded. `value` is the result of a call, or what a job remembers.
    pub(crate) async fn close<D: Database>(
        &mut self,
        database: &mut D,
        value: Option<Value>,
    ) -> Result<(), Stop<D::Error>> {
        if let Err(error) = self.check_mistakes(value.as_ref()) {
            if !self.transaction.has_committed(database).await {
                self.abort(database).await;
                return Err(Stop::Refused(error.into()));
            }
            // An error would make the caller repeat the part that has committed.
            tracing::warn!(target: "leasehold::db", name = %self.holder.lease().name(), "{error}");
        }
        let remembered = self.holder.remembered(value);
        let result = match self.holder.result(remembered.clone()) {
            Ok(result) => result,
            Err(error) => {
                self.abort(database).await;
                return Err(Stop::Refused(error));
            }
        };
        self.holder.kept.confirm().await;
        let closed = self.transaction.close(database, &self.holder, &result).await;
        if closed.is_err() {
            self.report_split_failure();
            self.report_idle();
        }
        if closed?.was_split {
            self.report_split_success(database.dialect());
        }
        let plan = self.transaction.plan();
        let row = plan.row.as_ref().map(|_| plan.run.clone());
        self.pending = Some(Committed { row, remembered: remembered.map(Remembered), recovered_for: None });
        self.end_own(database).await;
        Ok(())
    }

    /// Fails if the work has made a mistake that is an error, which includes a result that a strict call cannot store.
    fn check_mistakes(&self, value: Option<&Value>) -> Result<(), ConfigError> {
        self.holder.kept.veto.check()?;
        let is_call = self.holder.run.as_ref().is_some_and(|run| run.request.is_some());
        if is_call
            && self.is_strict()
            && let Some(why) = value.unwrap_or(&Value::Unencodable).why_unstorable()
        {
            let details = [("cause", &*why.to_string())];
            self.holder.kept.refuse(self.holder.lease(), Mistake::MissingResult, &details)?;
        }
        Ok(())
    }

    /// Rolls back work that has failed. Returns what may have caused that.
    pub(crate) async fn abort<D: Database>(&mut self, database: &mut D) -> Option<String> {
        let cause = self.transaction.abort(database, &self.holder).await.map(|cause| cause.to_string());
        self.report_split_failure();
        self.report_idle();
        cause
    }

    /// Takes the failure of a statement of the caller's transaction. Returns a note if the idle limit has caused that.
    pub(crate) fn diagnose(&mut self, failure: &Failure, dialect: Dialect) -> Option<String> {
        let cause = self.transaction.diagnose(failure, dialect, &self.holder);
        self.report_idle();
        cause.map(|cause| cause.to_string())
    }

    /// Notes that the binding is ending the transaction because it is idle. Returns the error for the work.
    pub(crate) fn end_as_idle(&mut self) -> Error {
        let error = self.transaction.end_as_idle();
        self.report_idle();
        error
    }

    /// Logs once that the idle limit has ended the transaction. The error may reach nobody, as after a response was sent.
    fn report_idle(&mut self) {
        if !self.transaction.was_idle() || self.has_reported_idle {
            return;
        }
        self.has_reported_idle = true;
        let Plan { name, limits, .. } = self.transaction.plan();
        let limit = limits.idle_text();
        let mut details = vec![("name", name.as_str())];
        details.extend(limit.as_deref().map(|limit| ("limit", limit)));
        let text = Mistake::IdleLimit.text(&details);
        tracing::warn!(target: "leasehold::db", %name, "{text}");
    }

    /// Logs an error if work that has failed has ended its transaction by itself.
    fn report_split_failure(&self) {
        if self.transaction.was_split() {
            let text = Mistake::FailureAfterCommitInWork.text(&[]);
            tracing::error!(target: "leasehold::db", name = %self.holder.lease().name(), "{text}");
        }
    }

    fn report_split_success(&self, dialect: Dialect) {
        let name = self.holder.lease().name();
        if dialect == Dialect::MySql {
            tracing::warn!(target: "leasehold::db", %name, "{}", Mistake::ImplicitCommit.text(&[]));
        } else {
            tracing::error!(target: "leasehold::db", %name, "{}", Mistake::CommitInWork.text(&[]));
        }
    }

    /// Fails unless the caller's transaction, which is about to commit, can commit the joined work.
    pub(crate) async fn verify<D: Database>(&mut self, database: &mut D) -> Result<(), Stop<D::Error>> {
        self.is_confirmed = false;
        if !self.transaction.was_split() {
            self.holder.kept.veto.check().map_err(|error| Stop::Refused(error.into()))?;
        }
        self.holder.kept.confirm().await;
        let verified = self.transaction.verify(database, &self.holder).await;
        self.report_idle();
        verified?;
        self.is_confirmed = true;
        Ok(())
    }

    /// Reads back what a joined transaction has done, just before or after its commit.
    pub(crate) async fn confirm<D: Database>(&mut self, database: &mut D) {
        // A lock has no marker and no record that could be wrong.
        self.is_confirmed = self.holder.run.is_some() && self.transaction.confirm(database).await;
    }

    /// Notes how the caller's transaction has ended, and restores the session.
    pub(crate) async fn end_joined<D: Database>(&mut self, database: &mut D, is_committed: bool) {
        self.holder.kept.veto.end();
        self.note_end(is_committed);
        self.transaction.leave(database).await;
        if !is_committed && !self.is_clean() {
            // Restoring MySQL's limits has failed, so the connection is closed.
            self.diagnose(&Failure::default(), database.dialect());
        }
    }

    /// Notes how the caller's transaction has ended.
    pub(crate) fn note_end(&mut self, is_committed: bool) {
        if let Some(committed) = self.pending.take()
            && is_committed
            && self.is_confirmed
        {
            self.note(Commit::Done(committed));
        }
    }

    async fn end_own<D: Database>(&mut self, database: &mut D) {
        if !self.transaction.plan().is_joined {
            self.is_confirmed = true;
            self.end_joined(database, true).await;
        }
    }

    fn note(&self, commit: Commit) {
        if let Some(run) = &self.holder.run {
            run.commit.note(commit);
        }
    }
}

/// Returns the wait of a job or a call. A call without one has asked for none, where a job has merely not set one.
pub(crate) fn wait_of(run: &JobRun, is_call: bool) -> Option<Duration> {
    match run.spec().settings().wait {
        Some(Wait::For(wait)) => Some(wait),
        Some(Wait::Forever) | None if is_call => Some(Duration::ZERO),
        Some(Wait::Forever) | None => None,
    }
}

/// Returns how long work with this `wait` waits for a connection of a pool, which the work around it may have used up.
pub(crate) fn connection_wait(wait: Option<Duration>, ttl: Duration) -> Duration {
    wait.unwrap_or(default_limit(ttl)).max(MIN_CONNECTION_WAIT)
}

/// Returns the fences of `leases`, in the order of their names.
///
/// Each lease has one under its name with the namespace, so that holders in different languages fence each other.
/// `aliases` are the names without it, in the order of `leases`. The bindings pass them, because their older `fence`
/// functions use only those. Rust passes none, so two namespaces can share a database without making each other's
/// tokens stale.
fn fences(leases: &[&Lease], aliases: &[String]) -> Vec<Fence> {
    let short = aliases.iter().cloned().zip(leases);
    let full = leases.iter().map(|lease| (lease.name().to_string(), lease));
    let by_name: BTreeMap<_, _> = short.chain(full).collect();
    by_name.into_iter().map(|(resource, lease)| Fence { resource, token: lease.token() }).collect()
}

/// Not from a generator in this process, whose state a fork would copy.
fn random_id() -> Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| ConfigError::new(format!("cannot get random bytes: {error}")).code(Code::BUG))?;
    Ok(format!("{:032x}", u128::from_ne_bytes(bytes)))
}
