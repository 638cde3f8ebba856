//! The `db` option, for a binding that runs the statements on its own language's connection.
//!
//! 1. Take the lease as usual, and make a [`Transaction`] from it.
//! 2. [Start](Transaction::start) a [`Phase`]. Answer each [`Step::Run`] with [`Transaction::resume`], until a final step or an
//!    error. After an error, the phase has already rolled back.
//! 3. When the outermost transaction has ended, end the lease as usual. A job or call is then marked as done exactly if its
//!    work has committed, whatever the binding reports.
//!
//! A plain lock whose block ends inside the work is [kept](Transaction::keep) until then too.

mod relay;

use std::future::poll_fn;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Code, ConfigError, Error, LockName, Result};
use leasehold_fence::work::{self, Database as _, OwnTable, ReadsElsewhere, Row, RowAccess, Schema, Stop};
pub use leasehold_fence::work::{
    Control, Dialect, Effects, Failure, InnerTransaction, POSTGRES_PROCESS, Placeholders, Reply,
    SavepointUse, Statement, StatementKind, blockers, done_table, fence_table, isolation_query,
    restore_limits,
};

use self::relay::{DriverError, Relay};
use super::{idempotent, job};
use crate::client::Leasehold;
pub use crate::db::guard::Options;
use crate::db::guard::{self, Guard, Start};
use crate::db::lookup;
use crate::jobs::idempotent::stored::{Replay, Request, Value};
use crate::jobs::idempotent::{Fingerprint, Idempotent};
use crate::jobs::run::row_questions::{RowQuery, RowState};
use crate::lease::Lease;
use crate::mistakes::CommitVeto;
use crate::primitives::kept::Kept;

/// A sequence of statements.
#[derive(Debug)]
pub enum Phase {
    /// Before the work. It ends with [`Step::Work`], [`Step::Replay`] or [`Step::Skip`].
    Open,
    /// In place of [`Open`](Self::Open), if the joined transaction is known to have read nothing.
    OpenFresh,
    /// After work that has succeeded, with the result of an idempotent call.
    Close(Option<Value>),
    /// After work that has failed. It never fails.
    Abort,
    /// Just before the commit of a joined transaction, which must not commit if this fails. A success counts as
    /// [`Confirm`](Self::Confirm).
    Verify,
    /// Just before or after the commit of a joined transaction. It never fails.
    Confirm,
    /// After a joined transaction has committed. That counts only if [`Confirm`](Self::Confirm) has found the work.
    Committed,
    /// After a joined transaction has rolled back.
    RolledBack,
    /// After a statement of the caller has failed in a joined transaction. It runs no statement and never fails, and ends with
    /// a note if the idle limit is the cause. Before `Abort`, it takes the failure of the work's last statement.
    Diagnose(Failure),
    /// When the binding has found the transaction idle for its [limit](Transaction::idle_limit), and is about to end it. It runs
    /// no statement, and fails with the error for the work.
    Idle,
    /// In place of a sweep, tests that a table can be read. It begins no transaction.
    Probe(OwnTable),
    /// The only phase of a [sweep](Transaction::sweep).
    Sweep,
    /// The only phase of the lookup of a [call](Transaction::of_lookup) or a [job](Transaction::of_job_lookup). It yields only
    /// queries, changes and waits.
    Look,
    /// The only phase of a [`forget`](Transaction::forget).
    Forget,
}

impl Phase {
    /// Returns the phase with this name. Only `close` reads its `value`.
    pub fn named(name: &str, value: impl FnOnce() -> Option<Value>) -> Result<Self> {
        Ok(match name {
            "open" => Self::Open,
            "open_fresh" => Self::OpenFresh,
            "close" => Self::Close(value()),
            "abort" => Self::Abort,
            "verify" => Self::Verify,
            "confirm" => Self::Confirm,
            "committed" => Self::Committed,
            "rolled_back" => Self::RolledBack,
            "idle" => Self::Idle,
            "probe_done" => Self::Probe(OwnTable::Done),
            "probe_fence" => Self::Probe(OwnTable::Fence),
            "sweep" => Self::Sweep,
            "look" => Self::Look,
            "forget" => Self::Forget,
            _ => return Err(misuse(&format!("{name} is not a phase"))),
        })
    }
}

/// What the binding must do next.
#[derive(Debug)]
pub enum Step {
    /// Run it, or do the same through the driver's own methods.
    Run(Statement),
    /// Await [`Transaction::wait`].
    Wait,
    /// Do the work.
    Work,
    /// An earlier call has committed the work, with this result.
    Replay(Replay),
    /// An earlier run has committed the job. This is the id of the client that marks it as done.
    Skip(String),
    /// The phase has ended. After an abort or a diagnosis, this may say why the work has failed.
    Ended(Option<String>),
    /// A sweep has deleted this many rows.
    Swept(u64),
    /// A `forget` has ended. It says whether the key was done.
    Forgot(bool),
    /// Raise the driver's error with this index, among those that were reported to this transaction.
    Raise(usize),
}

/// A [`Step`] in the form that other languages receive.
#[derive(Debug, Default)]
pub struct StepFields {
    /// `query`, `change`, `begin`, `commit`, `rollback`, `wait`, `work`, `done`, `ok`, `swept`, `forgot` or `raise`.
    pub kind: &'static str,
    /// The SQL, the result as JSON, the client's id or the reason for a failure.
    pub text: String,
    /// The statement's parameters.
    pub params: Vec<String>,
    /// The number of rows, the index of the error, or 1 if a forgotten key was done.
    pub number: u64,
    /// The result as text.
    pub result_text: String,
}

impl From<Step> for StepFields {
    fn from(step: Step) -> Self {
        let none = Self::default();
        match step {
            Step::Run(statement) => {
                let kind = match statement.kind {
                    StatementKind::Query => "query",
                    StatementKind::Begin => "begin",
                    StatementKind::Commit => "commit",
                    StatementKind::Rollback => "rollback",
                    _ => "change",
                };
                Self { kind, text: statement.sql, params: statement.params, ..none }
            }
            Step::Wait => Self { kind: "wait", ..none },
            Step::Work => Self { kind: "work", ..none },
            Step::Replay(replay) => {
                Self { kind: "done", text: replay.json().to_owned(), result_text: replay.text(), ..none }
            }
            Step::Skip(by) => Self { kind: "done", text: by, ..none },
            Step::Ended(note) => Self { kind: "ok", text: note.unwrap_or_default(), ..none },
            Step::Swept(number) => Self { kind: "swept", number, ..none },
            Step::Forgot(was_done) => Self { kind: "forgot", number: was_done.into(), ..none },
            Step::Raise(index) => Self { kind: "raise", number: index as u64, ..none },
        }
    }
}

/// Returns the dialect with this name, in either case.
pub fn dialect(name: &str) -> Result<Dialect> {
    match name.to_ascii_lowercase().as_str() {
        "postgres" => Ok(Dialect::Postgres),
        "mysql" => Ok(Dialect::MySql),
        "sqlite" => Ok(Dialect::Sqlite),
        _ => Err(ConfigError::new(format!("{name:?} is not a dialect: write postgres, mysql or sqlite"))
            .code(Code::VALUE)
            .into()),
    }
}

/// Returns the placeholders that start with this sign.
pub fn placeholders(sign: &str) -> Result<Placeholders> {
    match sign {
        "?" => Ok(Placeholders::QuestionMark),
        "$" => Ok(Placeholders::Dollar),
        "%" => Ok(Placeholders::Percent),
        ":" => Ok(Placeholders::Colon),
        _ => Err(misuse(&format!("{sign} is not a placeholder"))),
    }
}

/// Returns how long the work of a lock with this `wait` may wait for a connection of a pool.
pub fn connection_wait_of_lock(leases: &[Lease], wait: Option<Duration>) -> Duration {
    guard::connection_wait(wait, leases.first().map(Lease::ttl).unwrap_or_default())
}

/// Returns how long the work of a job may wait for a connection of a pool.
pub fn connection_wait_of_job(run: &job::Run) -> Duration {
    guard::connection_wait(guard::wait_of(&run.0, false), run.0.lease().ttl())
}

/// Returns how long a sweep or a `forget` inside other work may wait for a connection of a pool.
pub fn connection_wait_without_lease() -> Duration {
    guard::connection_wait(None, Duration::ZERO)
}

/// Builds the error for work that has got no connection of its pool in time.
pub fn no_connection(name: &str, waited: Duration) -> Error {
    let fix = "give nested work the connection of the work around it, or enlarge the pool";
    let message = format!("the pool had no free connection for {name} within {waited:.1?}: {fix}");
    ConfigError::new(message).code(Code::DATABASE).help(fix).into()
}

fn misuse(message: &str) -> Error {
    ConfigError::new(message).code(Code::BUG).into()
}

/// The content of a later call's fingerprint and of its canonical form.
pub type Fingerprints<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

/// The statements around one run of the work. Its clones are the same transaction.
#[derive(Clone)]
pub struct Transaction(Arc<Inner>);

struct Inner {
    relay: Relay,
    /// A phase locks it while it runs.
    subject: Arc<tokio::sync::Mutex<Subject>>,
    kept: Arc<Kept>,
    /// Only work under a lock has this, because other work is not promised current data.
    reads: Option<Mutex<ReadsElsewhere>>,
    idle_limit: Option<Duration>,
    /// The schema that an ORM maps the work's tables to.
    schema: OnceLock<Schema>,
    phase: Mutex<Option<BoxFuture<'static, Result<Step>>>>,
}

/// What the statements are for.
enum Subject {
    Work(Box<Guard>),
    Sweep(Placeholders),
    Lookup { access: RowAccess, found: Arc<OnceLock<Option<Row>>> },
    JobLookup { access: RowAccess, query: Box<RowQuery>, found: Arc<OnceLock<RowState>> },
    Forget { access: RowAccess, call: Box<Idempotent> },
}

impl std::fmt::Debug for Transaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transaction").finish_non_exhaustive()
    }
}

impl Transaction {
    fn new(dialect: Dialect, subject: Subject, kept: Arc<Kept>) -> Self {
        let guard = if let Subject::Work(guard) = &subject { Some(guard) } else { None };
        let reads = if guard.is_some_and(|guard| guard.has_fence()) { Some(Mutex::default()) } else { None };
        let idle_limit = guard.and_then(|guard| guard.idle_limit(dialect));
        let subject = Arc::new(tokio::sync::Mutex::new(subject));
        Self(Arc::new(Inner {
            relay: Relay::new(dialect),
            subject,
            kept,
            reads,
            idle_limit,
            schema: OnceLock::new(),
            phase: Mutex::default(),
        }))
    }

    fn of_work(dialect: Dialect, guard: Guard) -> Self {
        let kept = Arc::<Kept>::default();
        Self::new(dialect, Subject::Work(Box::new(guard.keeping(kept.clone()))), kept)
    }

    /// For a lock. `names` have no namespace, and are in the order of `leases`. Without a `wait`, it waits for two TTLs.
    pub fn of_lock(
        names: &[String],
        leases: &[Lease],
        wait: Option<Duration>,
        dialect: Dialect,
        options: Options,
    ) -> Result<Self> {
        let guard = Guard::of_lock(names, &Vec::from_iter(leases), wait, options)?;
        Ok(Self::of_work(dialect, guard))
    }

    /// For a job.
    pub fn of_job(run: &job::Run, dialect: Dialect, options: Options) -> Result<Self> {
        let namespace = run.0.client().namespace();
        let spec = run.0.spec();
        let short_name = |lease: &Lease| {
            let is_its = |name: &&LockName| name.within(namespace).is_ok_and(|full| full == *lease.name());
            spec.names().find(is_its).unwrap_or(lease.name()).to_string()
        };
        let names: Vec<_> = run.0.leases().into_iter().map(short_name).collect();
        let guard = Guard::of_job(&names, &run.0, options)?;
        Ok(Self::of_work(dialect, guard))
    }

    /// For an idempotent call. A later call with the same key in one joined transaction reuses its run `again`.
    pub fn of_call(
        run: &idempotent::Run,
        again: Option<Fingerprints<'_>>,
        dialect: Dialect,
        options: Options,
    ) -> Result<Self> {
        let spec = run.0.run.spec();
        let hash = |content| Fingerprint::new(spec.name().as_str(), content);
        let request = match again {
            Some((fingerprint, canonical)) => {
                Request { fingerprint: fingerprint.map(hash), canonical: canonical.map(hash) }
            }
            None => run.0.request.clone(),
        };
        let guard = Guard::of_call(&run.0.run, request, options)?;
        Ok(Self::of_work(dialect, guard))
    }

    /// For deleting the expired rows.
    pub fn sweep(dialect: Dialect, placeholders: Placeholders) -> Self {
        Self::new(dialect, Subject::Sweep(placeholders), Arc::default())
    }

    /// For reading the row of a call that has no lease yet.
    pub fn of_lookup(
        lookup: &idempotent::Lookup,
        dialect: Dialect,
        placeholders: Placeholders,
    ) -> Result<Self> {
        let access = lookup.lookup.access(placeholders)?;
        Ok(Self::new(dialect, Subject::Lookup { access, found: lookup.found.clone() }, Arc::default()))
    }

    /// For reading the row of a job that has no lease yet.
    pub fn of_job_lookup<T>(
        lookup: &job::Lookup<T>,
        dialect: Dialect,
        placeholders: Placeholders,
    ) -> Result<Self> {
        let query = Box::new(lookup.query().clone());
        let access = query.access(placeholders)?;
        Ok(Self::new(
            dialect,
            Subject::JobLookup { access, query, found: lookup.found.clone() },
            Arc::default(),
        ))
    }

    /// For letting the row of a call expire, and removing its marker. It `is_joined` if the connection has an open transaction.
    pub fn forget(
        client: &Leasehold,
        call: &idempotent::Description,
        dialect: Dialect,
        placeholders: Placeholders,
        is_joined: bool,
    ) -> Result<Self> {
        let call = Box::new(call.bind(client));
        let access = lookup::access(&call, placeholders, is_joined)?;
        Ok(Self::new(dialect, Subject::Forget { access, call }, Arc::default()))
    }

    /// Makes the commit depend on the leases of a lock without `db`, whose block has ended inside the work. The store is asked
    /// about them before the commit. The binding releases them once the outermost transaction has ended.
    pub fn keep(&self, leases: &[Lease]) {
        leases.iter().for_each(|lease| self.0.kept.watch_unfenced(lease));
    }

    /// Returns whether the open work could read data from before a lock without `db`, which must therefore be refused.
    #[must_use]
    pub fn has_snapshot(&self) -> bool {
        self.0.kept.has_snapshot()
    }

    /// Notes the schema that an ORM maps the work's tables to, but not Leasehold's. Call it before the first phase.
    pub fn set_schema(&self, name: String) {
        self.0.schema.get_or_init(|| Schema { name, has_own_table: false });
    }

    /// Makes the commit depend on the leases of a lock that has joined the work.
    pub fn watch(&self, leases: &[Lease]) {
        leases.iter().for_each(|lease| self.0.kept.watch(lease));
    }

    /// Returns what stops the commit after a mistake in the work.
    #[must_use]
    pub fn veto(&self) -> &CommitVeto {
        &self.0.kept.veto
    }

    /// Notes the transactions in whose work this one begins. A mistake that a phase finds then stops their commits too.
    pub fn nest_in(&self, outer: &[Self]) {
        self.0.kept.nest_in(outer.iter().map(|transaction| transaction.0.kept.veto.clone()).collect());
    }

    /// Returns how long the transaction may be idle, if the database has such a limit.
    #[must_use]
    pub fn idle_limit(&self) -> Option<Duration> {
        self.0.idle_limit
    }

    /// Notes a statement of the work, which `is_own` if it runs in this transaction. Returns the name of a table that such a
    /// statement writes, if the work has read that on another connection.
    #[must_use]
    pub fn note_statement(&self, sql: &str, is_own: bool) -> Option<String> {
        let mut reads = self.0.reads.as_ref()?.lock().ignore_poison();
        let dialect = self.0.relay.dialect();
        if is_own {
            return reads.written_by(sql, dialect);
        }
        reads.note(sql, dialect);
        None
    }

    /// Starts a phase, and gives up one that has not ended.
    pub fn start(&self, phase: Phase) -> Result<Step> {
        let Inner { relay, subject, kept: _, reads: _, idle_limit: _, schema, phase: current } = &*self.0;
        drop(current.lock().ignore_poison().take());
        let mut relay = relay.cleared();
        let Ok(mut subject) = subject.clone().try_lock_owned() else {
            return Err(misuse("two threads use one transaction"));
        };
        let schema = schema.get().cloned();
        let future = async move { run(&mut subject, &mut relay, phase, schema).await.or_else(raise) }.boxed();
        *current.lock().ignore_poison() = Some(future);
        self.advance()
    }

    /// Goes on with the result of the last statement.
    pub fn resume(&self, result: Result<Reply, Failure>) -> Result<Step> {
        self.0.relay.answer(result);
        self.advance()
    }

    /// Waits for the step that follows [`Step::Wait`]. Cancel safe.
    pub async fn wait(&self) -> Result<Step> {
        poll_fn(|context| self.poll(context)).await
    }

    /// Returns whether the connection is as it was found. If not, discard it.
    pub fn is_clean(&self) -> bool {
        // A phase that has not ended still has the lock.
        let Ok(subject) = self.0.subject.try_lock() else { return false };
        match &*subject {
            Subject::Work(guard) => guard.is_clean(),
            // A sweep ends with a commit or a rollback.
            Subject::Sweep(_) => !self.0.relay.has_last_failed(),
            Subject::Lookup { access, .. }
            | Subject::JobLookup { access, .. }
            | Subject::Forget { access, .. } => access.is_clean(),
        }
    }

    fn advance(&self) -> Result<Step> {
        match self.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(step) => step,
            Poll::Pending => Ok(Step::Wait),
        }
    }

    fn poll(&self, context: &mut Context<'_>) -> Poll<Result<Step>> {
        let mut phase = self.0.phase.lock().ignore_poison();
        let Some(future) = phase.as_mut() else {
            return Poll::Ready(Err(misuse("no phase has been started")));
        };
        if let Poll::Ready(end) = future.poll_unpin(context) {
            *phase = None;
            return Poll::Ready(end);
        }
        self.0.relay.take_statement().map_or(Poll::Pending, |statement| Poll::Ready(Ok(Step::Run(statement))))
    }
}

async fn run(
    subject: &mut Subject,
    relay: &mut Relay,
    phase: Phase,
    mapped: Option<Schema>,
) -> Result<Step, Stop<DriverError>> {
    match (subject, phase) {
        (Subject::Work(guard), phase) => {
            if let Some(schema) = mapped {
                guard.map_schema(schema);
            }
            run_work(guard, relay, phase).await
        }
        (Subject::Sweep(placeholders), Phase::Sweep) => {
            work::sweep(relay, *placeholders).await.map(Step::Swept)
        }
        (Subject::Sweep(_), Phase::Probe(table)) => {
            work::probe(relay, table).await.map(|()| Step::Ended(None))
        }
        (Subject::Lookup { access, found }, Phase::Look) => {
            let row = access.read(relay).await?;
            drop(found.set(row.map(|row| Row { schema: mapped.or(row.schema), ..row })));
            Ok(Step::Ended(None))
        }
        (Subject::JobLookup { access, query, found }, Phase::Look) => {
            drop(found.set(query.read(access, relay, mapped.as_ref()).await?));
            Ok(Step::Ended(None))
        }
        (Subject::Forget { access, call }, Phase::Forget) => {
            lookup::forget(call, access, relay).await.map(Step::Forgot)
        }
        (
            Subject::Sweep(_) | Subject::Lookup { .. } | Subject::JobLookup { .. } | Subject::Forget { .. },
            _,
        ) => Err(wrong_phase()),
    }
}

fn wrong_phase() -> Stop<DriverError> {
    Stop::Refused(misuse("the transaction has no such phase"))
}

async fn run_work(guard: &mut Guard, relay: &mut Relay, phase: Phase) -> Result<Step, Stop<DriverError>> {
    match phase {
        Phase::Open | Phase::OpenFresh => {
            if matches!(phase, Phase::OpenFresh) {
                guard.note_fresh();
            }
            return Ok(match guard.open(relay).await? {
                Start::Work => Step::Work,
                Start::Done(Some(replay)) => Step::Replay(replay),
                Start::Done(None) => Step::Skip(guard.owner_id().to_owned()),
            });
        }
        Phase::Close(value) => guard.close(relay, value).await?,
        Phase::Abort => return Ok(Step::Ended(guard.abort(relay).await)),
        Phase::Verify => guard.verify(relay).await?,
        Phase::Confirm => guard.confirm(relay).await,
        Phase::Committed => guard.end_joined(relay, true).await,
        Phase::RolledBack => guard.end_joined(relay, false).await,
        Phase::Diagnose(failure) => return Ok(Step::Ended(guard.diagnose(&failure, relay.dialect()))),
        Phase::Idle => return Err(Stop::Refused(guard.end_as_idle())),
        Phase::Probe(_) | Phase::Sweep | Phase::Look | Phase::Forget => return Err(wrong_phase()),
    }
    Ok(Step::Ended(None))
}

fn raise(stop: Stop<DriverError>) -> Result<Step> {
    match stop {
        Stop::Driver(error) => Ok(Step::Raise(error.index)),
        Stop::Refused(error) => Err(error),
    }
}
