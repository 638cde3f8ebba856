//! Ends a run under this library's leases: for its caller, at its time limit, or after it was dropped.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{BoxFuture, Either, OptionFuture, join, select};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    BootTime, Code, Error, LockMode, LockName, Lost, LostReason, Op, Result, StoreError, StoreErrorKind,
};
use tokio_util::sync::CancellationToken;

use super::finish::{FinishedRun, Finishing, HeldLease};
use super::leases::{DroppedLeases, EndingLeases, OwnLeases};
use super::record::{self, PendingRecord};
use super::started::{FollowUp, Started};
use super::writes::marker_error;
use crate::client::Leasehold;
use crate::history::{RecordText, millis, utc};
use crate::jobs::decide::settle::MarkerChange;
use crate::jobs::facts::{marker, replace};
use crate::jobs::kind::RunKind;
use crate::jobs::outcome::{Commit, Committed, Ending, RunEnd, Warning, WorkResult};
use crate::lease::Lease;
use crate::primitives::run::first_lost;

/// How long work may take to stop at its time limit, before it is recorded without waiting for it.
const LIMIT_GRACE: Duration = Duration::from_secs(5);
/// How long the caller of committed work waits for the store. Its transaction has already settled the matter.
const COMMITTED_WAIT: Duration = Duration::from_secs(3);

/// A run whose work has begun. Its caller, its time limit and its drop may each end it, so they share it.
#[derive(Debug, Clone)]
pub(super) struct Running {
    pub(super) client: Leasehold,
    pub(super) started: Arc<Started>,
    waited: Duration,
    started_at: BootTime,
    /// The same time in wall-clock microseconds.
    started_at_wall: u64,
    /// Limits the writes of its ending to one TTL.
    stop: CancellationToken,
    /// Keeps a client open that closes when it is idle.
    _open: Arc<()>,
}

/// How a run has ended, and what its transaction has committed.
#[derive(Debug, Clone)]
struct EndAndCommit {
    end: RunEnd,
    committed: Option<Committed>,
}

impl Running {
    pub(super) fn new(
        client: &Leasehold,
        started: Arc<Started>,
        waited: Duration,
        stop: CancellationToken,
        open: Arc<()>,
    ) -> Self {
        let started_at = client.clock().now();
        let started_at_wall = client.clock().wall_micros();
        Self { client: client.for_run(), started, waited, started_at, started_at_wall, stop, _open: open }
    }

    fn name(&self) -> &LockName {
        self.started.spec().name()
    }

    /// Concludes the run. With `db`, only the `commit` says whether the work has succeeded.
    fn conclude(
        &self,
        ending: Ending,
        commit: Option<Commit>,
        held: Result<(), Lost>,
        remembered: Option<String>,
    ) -> EndAndCommit {
        let (work, error) = match commit {
            Some(Commit::Done(committed)) => {
                // The fence has protected the commit, even if the lease has ended since.
                let remembered = committed.remembered.clone().map(|remembered| remembered.0);
                let end =
                    RunEnd { cooldown: ending.cooldown, remembered, ..self.end(WorkResult::Succeeded, None) };
                return EndAndCommit { end, committed: Some(committed) };
            }
            // A stopped run uses no retry.
            Some(Commit::Blocked) => (WorkResult::Stopped, Some("blocked by an open transaction".to_owned())),
            Some(Commit::Pending) if ending.failure.is_none() => {
                (WorkResult::Failed, Some("its transaction was rolled back".to_owned()))
            }
            Some(Commit::Pending) | None => (ending.work(&held), ending.failure),
        };
        let end = RunEnd { lease: held, cooldown: ending.cooldown, remembered, ..self.end(work, error) };
        EndAndCommit { end, committed: None }
    }

    async fn finish(&self, ended: &EndAndCommit, retry_for: Duration, lease: &impl HeldLease) -> FinishedRun {
        let EndAndCommit { end, committed } = ended;
        let finishing = Finishing {
            run: &self.started,
            client: &self.client,
            end,
            committed: committed.as_ref(),
            retry_for,
            lease,
        };
        Box::pin(finishing.run()).await
    }

    fn end(&self, work: WorkResult, error: Option<String>) -> RunEnd {
        let details = RecordText {
            started_at: utc(self.started_at_wall),
            waited_ms: Some(millis(self.waited)),
            error,
            ..RecordText::default()
        };
        RunEnd { details, ..RunEnd::new(work, self.client.clock().now().since(self.started_at)) }
    }

    /// Fails the attempt at its time limit, even if its work cannot be interrupted. Its lease expires some time after
    /// that, and a standby would take an attempt without an ending for one that has died.
    pub(super) fn watch_limit(&self, leases: &[Lease], working: &CancellationToken) {
        if self.started.spec().settings.max_hold().is_none() {
            return;
        }
        let run = self.clone();
        let leases: Vec<_> = leases.iter().map(Lease::view).collect();
        let working = working.clone();
        let watch = async move {
            let Self { client, started, .. } = &run;
            let overrun = async {
                let lost = first_lost(&Vec::from_iter(&leases)).await;
                if lost.reason != LostReason::HeldTooLong {
                    return None;
                }
                let end = run.end(WorkResult::AtMost, None);
                started.settle(client, &end);
                let budget = started.spec().retry_budget(client, started.writes.runner.retry_for);
                warn(run.name(), started.writes.store_end(budget, &|| true).await);
                client.client.sleep(LIMIT_GRACE).await.ok().map(|()| end)
            };
            if let Some(Some(end)) = working.run_until_cancelled(overrun).await {
                // If the work ends now, its caller leaves the record to this task, and may close the client.
                run.in_background(run.clone().record_at_limit(end));
            }
        };
        // A closed client has released the leases.
        drop(self.client.client.call(move |engine| drop(engine.spawn(watch))));
    }

    async fn record_at_limit(self, end: RunEnd) {
        let text = record::text_of_end(&end, None, false);
        write_record(self.name(), self.started.record(&self.client, text, None)).await;
    }

    /// Runs `task` in the background, and counts the run as unfinished until then.
    fn in_background(&self, task: impl Future<Output = ()> + Send + 'static) {
        let run = self.clone();
        self.client.client.in_background(async move {
            task.await;
            drop(run);
        });
    }

    /// Keeps the leases until the marker, or the ending of the attempt, is stored.
    fn finish_in_background(&self, ended: EndAndCommit, mut leases: Vec<Lease>) {
        if self.started.settle(&self.client, &ended.end).is_expiring || !self.started.writes.is_unsettled() {
            leases.clear();
        }
        let leases = DroppedLeases(Mutex::new(Some(EndingLeases::new(&self.client, leases))));
        let run = self.clone();
        self.in_background(async move {
            let finished = run.finish(&ended, run.client.client.shared.timeout, &leases).await;
            if finished.marked.is_err() {
                tracing::warn!(target: "leasehold::job", "{} is done, but could not be marked as done", run.name());
            }
            // A cancelled write may have been repeated under another text.
            warn(run.name(), finished.warning.filter(|warning| !matches!(warning, Warning::RanTwice(_))));
            let recorded = match finished.unstored_loss {
                Some(loss) => Box::pin(loss.record(finished.record)).await,
                None => finished.record.write().await,
            };
            log_record(run.name(), recorded);
        });
    }

    /// Finishes a run whose work has committed. If the store is slow or down, that goes on in the background.
    async fn finish_committed(&self, ended: EndAndCommit, leases: OwnLeases, lease: Lease) {
        let run = self.clone();
        let finish = async move {
            let finished = run.finish(&ended, lease.ttl(), &leases).await;
            // A caller that got an error would take its work for undone.
            if let Err(error) = run.report(finished, &lease, Ok(())).await {
                let name = run.name();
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
    async fn report(&self, finished: FinishedRun, lease: &Lease, held: Result<(), Lost>) -> Result<()> {
        let client = &self.client;
        let spec = self.started.spec();
        let FinishedRun { marked, has_marker, warning, released, lost, record, .. } = finished;
        let name = spec.name().clone();
        let marked = match (marked, warning) {
            (Err(error), _) => {
                Err(marker_error(client, spec, error, lease.check().err().filter(is_real_loss)))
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
            let may_warn = has_marker && tracing::enabled!(tracing::Level::WARN);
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
        match (released, lost) {
            // The caller of a call gets its result, as every later one will.
            (_, Some(lost)) if spec.settings.kind != RunKind::Call => Err(lost.into()),
            (Some(Err(error)), _) => {
                tracing::warn!(target: "leasehold::job", %name, %error, "the work is done, but its lease could not be released");
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn warn_if_final(&self) {
        if let FollowUp::Final(why) = self.started.follow_up() {
            let why = self.started.spec().explain(why, self.client.clock().wall_micros());
            tracing::warn!(target: "leasehold::job", "{} is not done: {why}", self.name());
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
    ended: Option<EndAndCommit>,
    pub(super) commit: SharedCommit,
    is_finished: bool,
}

impl Unfinished {
    pub(super) fn new(running: Running) -> Self {
        let leases = OwnLeases { leases: Mutex::default(), stop: running.stop.clone() };
        Self { running, leases, ended: None, commit: SharedCommit::default(), is_finished: false }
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
        ending: Ending,
        held: Result<(), Lost>,
        remembered: Option<String>,
    ) -> Result<()> {
        let run = &self.running;
        let ended = &*self.ended.insert(run.conclude(ending, self.commit.get(), held, remembered));
        let held = ended.end.lease.clone();
        let lease = self.leases.leases.lock().ignore_poison().first().map(Lease::view);
        let lease = lease.ok_or_else(|| Lost::new(LostReason::Released))?;
        let final_writes = run.started.settle(&run.client, &ended.end);
        if final_writes.is_expiring && final_writes.marker != MarkerChange::Write {
            // The caller must learn of the loss at once, so dropping this finishes the run.
            run.warn_if_final();
            return Ok(held?);
        }
        if ended.committed.is_some() {
            self.is_finished = true;
            let leases = OwnLeases { leases: Mutex::new(self.leases.take()), stop: run.stop.clone() };
            Box::pin(run.finish_committed(ended.clone(), leases, lease)).await;
            return Ok(());
        }
        let finished = run.finish(ended, lease.ttl(), &self.leases).await;
        self.is_finished = true;
        run.report(finished, &lease, held).await
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if self.is_finished {
            return;
        }
        let ended = self.ended.take().unwrap_or_else(|| {
            let cancelled = Ending { is_stopped: true, ..Ending::failed("cancelled") };
            self.running.conclude(cancelled, self.commit.get(), Ok(()), None)
        });
        self.running.finish_in_background(ended, self.leases.take());
    }
}

/// How far the transaction of a run with `db` has got. The transaction and the run each have a clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedCommit(Arc<Mutex<Option<Commit>>>);

impl SharedCommit {
    /// Returns `None` for a run without `db`.
    pub(crate) fn get(&self) -> Option<Commit> {
        self.0.lock().ignore_poison().clone()
    }

    /// Notes how far the transaction has got. Committed work stays so.
    pub(crate) fn note(&self, commit: Commit) {
        let mut current = self.0.lock().ignore_poison();
        if !matches!(*current, Some(Commit::Done(_))) {
            *current = Some(commit);
        }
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
    log_record(job, record.write().await);
}

fn log_record(job: &LockName, recorded: Result<Vec<Warning>>) {
    match recorded {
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
