//! Ends a run under this library's leases: for its caller, at its time limit, or after it was dropped.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{BoxFuture, Either, OptionFuture, join, select};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    BootTime, Code, Error, LockMode, LockName, Lost, LostReason, Op, Result, StoreError, StoreErrorKind,
    Token,
};
use tokio_util::sync::CancellationToken;

use super::attempt::{Attempt, Runner};
use super::finish::Finished;
use super::leases::{DroppedLeases, EndingLeases, OwnLeases};
use super::record::PendingRecord;
use crate::client::Leasehold;
use crate::config::OnceAfter;
use crate::history::{RecordText, millis, utc};
use crate::jobs::decide::settle::MarkerChange;
use crate::jobs::facts::{marker, replace};
use crate::jobs::outcome::{Ending, RunEnd, Warning, WorkResult};
use crate::jobs::policy::FailedRelease;
use crate::lease::Lease;
use crate::primitives::run::first_lost;

/// How long work may take to stop at its time limit, before it is recorded without waiting for it.
const LIMIT_GRACE: Duration = Duration::from_secs(5);
/// How long the caller of committed work waits for the store. Its transaction has already settled the matter.
const COMMITTED_WAIT: Duration = Duration::from_secs(3);

/// A run whose work has begun.
#[derive(Debug, Clone)]
pub(super) struct Running {
    pub(super) client: Leasehold,
    pub(super) attempt: Arc<Attempt>,
    pub(super) token: Token,
    pub(super) waited: Duration,
    /// When the work started, on the boot clock and in wall-clock microseconds.
    pub(super) started: (BootTime, u64),
    /// Limits the writes of its ending to one TTL.
    pub(super) stop: CancellationToken,
    /// Keeps a client open that closes when it is idle.
    pub(super) _run: Arc<()>,
}

impl Running {
    fn runner(&self, retry_for: Duration) -> Runner<'_> {
        Runner { owner: self.client.owner(), token: self.token, retry_for }
    }

    fn end(&self, work: WorkResult, error: Option<String>) -> RunEnd {
        let details = RecordText {
            started_at: utc(self.started.1),
            waited_ms: Some(millis(self.waited)),
            error,
            ..RecordText::default()
        };
        RunEnd { details, ..RunEnd::new(work, self.client.clock().now().since(self.started.0)) }
    }

    /// Fails the attempt at its time limit, even if its work cannot be interrupted. Its lease expires some time after
    /// that, and a standby would take an attempt without an ending for one that has died.
    pub(super) fn watch_limit(&self, leases: &[Lease], working: &CancellationToken) {
        if self.attempt.settings().at_most.is_none() {
            return;
        }
        let run = self.clone();
        let leases: Vec<_> = leases.iter().map(Lease::view).collect();
        let working = working.clone();
        let watch = async move {
            let Self { client, attempt, .. } = &run;
            let overrun = async {
                let lost = first_lost(&Vec::from_iter(&leases)).await;
                (lost.reason == LostReason::HeldTooLong).then_some(())?;
                let end = run.end(WorkResult::AtMost, None);
                attempt.settle(client, &end);
                warn(
                    attempt.name(),
                    attempt.store_end(attempt.patience(client, leases.first()?.ttl())).await,
                );
                client.client.sleep(LIMIT_GRACE).await.ok().map(|()| end)
            };
            if let Some(Some(end)) = working.run_until_cancelled(overrun).await {
                let record = attempt.record_end(client, run.runner(Duration::ZERO), &end, (None, false));
                write_record(attempt.name(), record).await;
            }
        };
        // A closed client has released the leases.
        drop(self.client.client.call(move |engine| drop(engine.spawn(watch))));
    }

    /// Runs `task` where the process's exit waits for it. A closed client records nothing.
    fn in_background(&self, task: impl Future<Output = ()> + Send + 'static) {
        let run = self.clone();
        let task = async move {
            task.await;
            drop(run);
        };
        drop(self.client.client.call(move |engine| engine.spawn_until_exit(task)));
    }

    /// Keeps the leases until the marker, or the ending of the attempt, is stored.
    fn finish_in_background(&self, end: RunEnd, mut leases: Vec<Lease>) {
        if self.attempt.settle(&self.client, &end).is_expiring || !self.attempt.has_unfinished_writes() {
            leases.clear();
        }
        let leases = DroppedLeases(Mutex::new(Some(EndingLeases::new(&self.client, leases))));
        let run = self.clone();
        self.in_background(async move {
            let Self { client, attempt, .. } = &run;
            let finished = attempt.finish(client, run.runner(client.client.shared.timeout), &end, &leases).await;
            if finished.marked.is_err() {
                tracing::warn!(target: "leasehold::job", "{} is done, but could not be marked as done", attempt.name());
            }
            // A cancelled write may have been repeated under another text.
            warn(attempt.name(), finished.warning.filter(|warning| !matches!(warning, Warning::RanTwice(_))));
            write_record(attempt.name(), finished.record).await;
        });
    }

    /// Finishes a run whose work has committed. If the store is slow or down, that goes on in the background.
    async fn finish_committed(&self, end: RunEnd, leases: OwnLeases, lease: Lease) {
        let run = self.clone();
        let finish = async move {
            let Self { client, attempt, .. } = &run;
            let finished = attempt.finish(client, run.runner(lease.ttl()), &end, &leases).await;
            // A caller that got an error would take its work for undone.
            if let Err(error) = run.report(finished, &lease, Ok(())).await {
                let name = attempt.name();
                tracing::warn!(target: "leasehold::job", %name, %error, "the work is committed, and its row keeps it from being repeated");
            }
        };
        let mut detachable = Detachable { run: self, task: Some(Box::pin(finish)) };
        let Some(task) = &mut detachable.task else { return };
        match select(task, pin!(self.client.client.sleep(COMMITTED_WAIT))).await {
            Either::Left(((), _)) => {}
            Either::Right((Ok(()), _)) => return,
            // The client is closed, which ends the task.
            Either::Right((Err(_), task)) => task.await,
        }
        detachable.task = None;
    }

    /// Records a finished run, and returns the error for its caller. `lease` is a view of the job's own.
    async fn report(&self, finished: Finished, lease: &Lease, held: Result<(), Lost>) -> Result<()> {
        let Self { client, attempt, .. } = self;
        let Finished { marked, warning, cooldown: _, released, lost, record } = finished;
        let name = attempt.name().clone();
        let marked = match (marked, warning) {
            (Err(error), _) => {
                Err(marker_error(client, attempt, error, lease.check().err().filter(is_real_loss)))
            }
            (Ok(_), Some(Warning::RanTwice(other))) => Err(ran_twice_error(client, lease, &other.by)),
            (Ok(is_marked), warning) => {
                warn(&name, warning);
                if is_marked && lost.is_some() && held.is_ok() {
                    tracing::warn!(target: "leasehold::job", "{name} lost its lease as it ended, but is marked as done");
                }
                Ok(())
            }
        };
        if matches!(released, Some(Ok(()) | Err(Error::Lost(_)))) {
            let was_ended = |lost: &Lost| matches!(lost.reason, LostReason::StoreForgot | LostReason::Broken);
            if lease.shared().mode() == LockMode::EXCLUSIVE && lost.as_ref().is_some_and(was_ended) {
                // The cooldown ends by itself if this fails.
                drop(replace::report_stopped(client, &name).await);
            }
            let may_warn = attempt.has_marker() && tracing::enabled!(tracing::Level::WARN);
            let eviction = OptionFuture::from(may_warn.then(|| marker::eviction_warning(client)));
            if let ((), Some(Some(warning))) = join(write_record(&name, record), eviction).await {
                tracing::warn!(%name, "{warning}");
            }
        } else {
            let name = name.clone();
            self.in_background(async move { write_record(&name, record).await });
        }
        self.warn_if_final();
        held?;
        marked?;
        match (released, lost, attempt.settings().policy.failed_release) {
            (Some(Err(error)), _, FailedRelease::Fail) => Err(error),
            (_, Some(lost), FailedRelease::FailIfLost) => Err(lost.into()),
            (Some(Err(error)), ..) => {
                tracing::warn!(target: "leasehold::once", %name, %error, "the work is done, but its lease could not be released");
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn warn_if_final(&self) {
        if let Some(why) = self.attempt.why_it_is_final() {
            let why = self.attempt.explain(why);
            tracing::warn!(target: "leasehold::job", "{} is not done: {why}", self.attempt.name());
        }
    }
}

/// A task that goes on in the background once its caller stops waiting for it.
struct Detachable<'a> {
    run: &'a Running,
    task: Option<BoxFuture<'static, ()>>,
}

impl Drop for Detachable<'_> {
    fn drop(&mut self) {
        // A task that has panicked cannot be polled again.
        if let Some(task) = self.task.take()
            && !std::thread::panicking()
        {
            self.run.in_background(task);
        }
    }
}

/// Finishes a run in the background if it is dropped before its caller has done so.
#[derive(Debug)]
pub(super) struct Unfinished {
    running: Running,
    leases: OwnLeases,
    /// How the work has ended, once it has. Cancelling the steps that follow does not change that.
    end: Option<RunEnd>,
    is_finished: bool,
}

impl Unfinished {
    pub(super) fn new(running: Running) -> Self {
        let leases = OwnLeases { leases: Mutex::default(), stop: running.stop.clone() };
        Self { running, leases, end: None, is_finished: false }
    }

    pub(super) fn client(&self) -> &Leasehold {
        &self.running.client
    }

    pub(super) fn stopper(&self) -> CancellationToken {
        self.running.stop.clone()
    }

    /// Takes over the leases once the work no longer uses them.
    pub(super) fn hold(&self, leases: Vec<Lease>) {
        self.leases.leases.lock().ignore_poison().extend(leases);
    }

    /// `held` is the state of the leases when the work ended.
    pub(super) async fn finish(
        &mut self,
        ending: &Ending,
        held: Result<(), Lost>,
        remembered: Option<String>,
    ) -> Result<()> {
        let run = &self.running;
        let end = run.end(ending.work(), ending.failure.clone());
        let end = RunEnd { lease: held, cooldown: ending.cooldown, remembered, ..end };
        let end = &*self.end.insert(run.attempt.as_committed(end));
        let held = end.lease.clone();
        let lease = self.leases.leases.lock().ignore_poison().first().map(Lease::view);
        let lease = lease.ok_or_else(|| Lost::new(LostReason::Released))?;
        let settlement = run.attempt.settle(&run.client, end);
        if settlement.is_expiring && settlement.marker != MarkerChange::Write {
            // The caller must learn of the loss at once, so dropping this finishes the run.
            run.warn_if_final();
            return Ok(held?);
        }
        if run.attempt.is_committed() {
            self.is_finished = true;
            let leases = OwnLeases { leases: Mutex::new(self.leases.take()), stop: run.stop.clone() };
            Box::pin(run.finish_committed(end.clone(), leases, lease)).await;
            return Ok(());
        }
        let finished =
            Box::pin(run.attempt.finish(&run.client, run.runner(lease.ttl()), end, &self.leases)).await;
        self.is_finished = true;
        run.report(finished, &lease, held).await
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if self.is_finished {
            return;
        }
        let cancelled = || self.running.end(WorkResult::Stopped, Some("cancelled".to_owned()));
        let end = self.end.take().unwrap_or_else(|| self.running.attempt.as_committed(cancelled()));
        self.running.finish_in_background(end, self.leases.take());
    }
}

/// A lease that the run has given up itself was not lost.
fn is_real_loss(lost: &Lost) -> bool {
    lost.reason != LostReason::Released
}

pub(super) fn warn(job: &LockName, warnings: impl IntoIterator<Item = Warning>) {
    for warning in warnings {
        tracing::warn!(target: "leasehold::job", "{job} {warning}");
    }
}

/// Only logs a failure.
pub(super) async fn write_record(job: &LockName, record: PendingRecord) {
    match record.write().await {
        Ok(warnings) => warn(job, warnings),
        Err(Error::Unsupported(_)) => {}
        Err(error) => {
            tracing::warn!(target: "leasehold::job", name = %job, %error, "this run may be missing from the history");
        }
    }
}

/// Builds the error for a job that finished here after another client had already marked it as done.
fn ran_twice_error(client: &Leasehold, lease: &Lease, by: &str) -> Error {
    StoreError::new(StoreErrorKind::Unavailable, Op::Ledger, client.store())
        .about(lease.name())
        .with_message(format!("the work is done, but {by} had already marked it as done, so it ran twice"))
        .code(Code::LOST)
        .help("check for duplicate effects; a resource that checks fencing tokens would have rejected one of the runs")
        .into()
}

/// Builds the error for a marker write that failed or has an unknown outcome.
pub(super) fn marker_error(
    client: &Leasehold,
    attempt: &Attempt,
    failed: Error,
    lost: Option<Lost>,
) -> Error {
    let (what, help) = if attempt.settings().marks_after(OnceAfter::Start) {
        (
            "the work was not started: it could not be marked as started",
            "try again; if the work is then reported as done by this client, call forget",
        )
    } else {
        (
            "the work is done, but could not be marked as done, so it may run again",
            "check whether the work took effect before running it again",
        )
    };
    let why = lost.as_ref().map_or_else(String::new, |lost| format!("{lost}: "));
    let error = StoreError::new(StoreErrorKind::Unavailable, Op::Ledger, client.store())
        .about(&attempt.name().within(client.namespace()).unwrap_or_else(|_| attempt.name().clone()))
        .with_message(format!("{what}: {why}{failed}"))
        .code(if lost.is_some() { Code::LOST } else { failed.code() })
        .help(help);
    if failed.outcome_unknown() { error.unknown() } else { error }.because(failed).into()
}
