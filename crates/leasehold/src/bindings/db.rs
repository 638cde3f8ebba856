//! The `db` option, for a binding that runs the statements on its own language's connection.
//!
//! 1. Take the lease as usual, and make a [`Transaction`] from it.
//! 2. [Start](Transaction::start) a [`Phase`]. Answer each [`Step::Run`] with [`Transaction::resume`], until a final step or an
//!    error. After an error, the phase has already rolled back.
//! 3. When the outermost transaction has ended, end the lease as usual. A job or call is then marked as done exactly if its
//!    work has committed, whatever the binding reports.

mod relay;

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Code, ConfigError, Error, LockName, Result};
use leasehold_fence::work::{self, Stop};
pub use leasehold_fence::work::{
    Dialect, Failure, Placeholders, Reply, Statement, StatementKind, blockers, done_table, fence_table,
};

use self::relay::{DriverError, Relay};
use super::{idempotent, job};
pub use crate::db::guard::Options;
use crate::db::guard::{Guard, Start};
use crate::jobs::idempotent::Fingerprint;
use crate::jobs::idempotent::stored::{Replay, Request, Value};
use crate::lease::Lease;

/// A sequence of statements.
#[derive(Debug)]
pub enum Phase {
    /// Before the work. It ends with [`Step::Work`], [`Step::Replay`] or [`Step::Skip`].
    Open,
    /// After work that has succeeded, with the result of an idempotent call.
    Close(Option<Value>),
    /// After work that has failed. It never fails.
    Abort,
    /// Just before or after the commit of a joined transaction. It never fails.
    Confirm,
    /// After a joined transaction has committed. That counts only if [`Confirm`](Self::Confirm) has found the work.
    Committed,
    /// After a joined transaction has rolled back.
    RolledBack,
    /// The only phase of a [sweep](Transaction::sweep).
    Sweep,
}

impl Phase {
    /// Returns the phase with this name. Only `close` reads its `value`.
    pub fn named(name: &str, value: impl FnOnce() -> Option<Value>) -> Result<Self> {
        Ok(match name {
            "open" => Self::Open,
            "close" => Self::Close(value()),
            "abort" => Self::Abort,
            "confirm" => Self::Confirm,
            "committed" => Self::Committed,
            "rolled_back" => Self::RolledBack,
            "sweep" => Self::Sweep,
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
    /// The phase has ended. After an abort, this may say why the work has failed.
    Ended(Option<String>),
    /// A sweep has deleted this many rows.
    Swept(u64),
    /// Raise the driver's error with this index, among those that were reported to this transaction.
    Raise(usize),
}

/// A [`Step`] in the form that other languages receive.
#[derive(Debug, Default)]
pub struct StepFields {
    /// `query`, `change`, `begin`, `commit`, `rollback`, `wait`, `work`, `done`, `ok`, `swept` or `raise`.
    pub kind: &'static str,
    /// The SQL, the result as JSON, the client's id or the reason for a failure.
    pub text: String,
    /// The statement's parameters.
    pub params: Vec<String>,
    /// The number of rows, or the index of the error.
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
    placeholders: Placeholders,
    /// A phase locks it while it runs. A sweep has none.
    guard: Option<Arc<tokio::sync::Mutex<Guard>>>,
    phase: Mutex<Option<BoxFuture<'static, Result<Step>>>>,
}

impl std::fmt::Debug for Transaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transaction").finish_non_exhaustive()
    }
}

impl Transaction {
    fn new(dialect: Dialect, placeholders: Placeholders, guard: Option<Guard>) -> Self {
        let guard = guard.map(|guard| Arc::new(tokio::sync::Mutex::new(guard)));
        Self(Arc::new(Inner { relay: Relay::new(dialect), placeholders, guard, phase: Mutex::default() }))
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
        Ok(Self::new(dialect, options.placeholders, Some(guard)))
    }

    /// For a job.
    pub fn of_job(run: &job::Run, dialect: Dialect, options: Options) -> Result<Self> {
        let namespace = run.0.client().namespace();
        let attempt = run.0.steps();
        let short_name = |lease: &Lease| {
            let is_its = |name: &&LockName| name.within(namespace).is_ok_and(|full| full == *lease.name());
            attempt.names().find(is_its).unwrap_or(lease.name()).to_string()
        };
        let names: Vec<_> = run.0.leases().into_iter().map(short_name).collect();
        let guard = Guard::of_job(&names, &run.0, options)?;
        Ok(Self::new(dialect, options.placeholders, Some(guard)))
    }

    /// For an idempotent call. A later call with the same key in one joined transaction reuses its run `again`.
    pub fn of_call(
        run: &idempotent::Run,
        again: Option<Fingerprints<'_>>,
        dialect: Dialect,
        options: Options,
    ) -> Result<Self> {
        let steps = run.0.run.steps();
        let hash = |content| Fingerprint::new(steps.name().as_str(), content);
        let request = match again {
            Some((fingerprint, canonical)) => {
                Request { fingerprint: fingerprint.map(hash), canonical: canonical.map(hash) }
            }
            None => run.0.request.clone(),
        };
        let guard = Guard::of_call(&run.0.run, request, options)?;
        Ok(Self::new(dialect, options.placeholders, Some(guard)))
    }

    /// For deleting the expired rows.
    pub fn sweep(dialect: Dialect, placeholders: Placeholders) -> Self {
        Self::new(dialect, placeholders, None)
    }

    /// Starts a phase, and gives up one that has not ended.
    pub fn start(&self, phase: Phase) -> Result<Step> {
        let Inner { relay, placeholders, guard, phase: current } = &*self.0;
        drop(current.lock().ignore_poison().take());
        let mut relay = relay.cleared();
        let placeholders = *placeholders;
        let future = match guard.clone().map(tokio::sync::Mutex::try_lock_owned) {
            Some(Ok(mut guard)) => {
                async move { run(&mut guard, &mut relay, phase).await.or_else(raise) }.boxed()
            }
            Some(Err(_)) => return Err(misuse("two threads use one transaction")),
            None => {
                async move { work::sweep(&mut relay, placeholders).await.map(Step::Swept).or_else(raise) }
                    .boxed()
            }
        };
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
        let Inner { relay, guard, phase, .. } = &*self.0;
        let is_idle = phase.lock().ignore_poison().is_none();
        match guard {
            Some(guard) => guard.try_lock().is_ok_and(|guard| guard.is_clean()),
            // A sweep ends with a commit or a rollback.
            None => is_idle && !relay.has_last_failed(),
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

async fn run(guard: &mut Guard, relay: &mut Relay, phase: Phase) -> Result<Step, Stop<DriverError>> {
    match phase {
        Phase::Open => {
            return Ok(match guard.open(relay).await? {
                Start::Work => Step::Work,
                Start::Done(Some(replay)) => Step::Replay(replay),
                Start::Done(None) => Step::Skip(guard.owner_id().to_owned()),
            });
        }
        Phase::Close(value) => guard.close(relay, value).await?,
        Phase::Abort => return Ok(Step::Ended(guard.abort(relay).await)),
        Phase::Confirm => guard.confirm(relay).await,
        Phase::Committed => guard.end_joined(relay, true).await,
        Phase::RolledBack => guard.end_joined(relay, false).await,
        Phase::Sweep => return Err(Stop::Refused(misuse("this is not a sweep"))),
    }
    Ok(Step::Ended(None))
}

fn raise(stop: Stop<DriverError>) -> Result<Step> {
    match stop {
        Stop::Driver(error) => Ok(Step::Raise(error.index)),
        Stop::Refused(error) => Err(error),
    }
}
