//! The lease of a run while the library begins it. Signals and the command's timeouts limit each phase.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use leasehold::config::{OnBusy, Wait};
use leasehold::jobs::{AfterFailedWatch, Claimant, Grant, Halt, Phase, Runner, Step, Terms, Warning};
use leasehold::{Error, Leasehold, Lost, Op, Result, StoreError, StoreErrorKind};
use leasehold_query::deadlines::Deadline;
use tokio::sync::Mutex;

use super::Run;
use crate::context::leases::Leases;
use crate::context::{connect, store_activity};
use crate::output::log::Log;
use crate::process::guard::{Guard, orphans};
use crate::runner::wait::{self, WaitResult};
use crate::runner::{acquire, store_timeout};
use crate::sys::signals::Signals;

/// The delay before a read is repeated, if the server had no connection for it.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// It stops the run with the number of a signal.
pub(super) struct RunClaimant<'a> {
    run: &'a Run<'a>,
    client: &'a Leasehold,
    signals: Mutex<&'a mut Signals>,
    /// The signal that has interrupted a phase.
    signal: Cell<Option<i32>>,
}

impl<'a> RunClaimant<'a> {
    pub(super) fn new(run: &'a Run<'a>, client: &'a Leasehold, signals: &'a mut Signals) -> Self {
        Self { run, client, signals: Mutex::new(signals), signal: Cell::default() }
    }

    /// Awaits `work`, unless a termination signal comes first.
    async fn unless_signalled<T>(&self, work: impl Future<Output = T>) -> Result<T, i32> {
        let mut signals = self.signals.lock().await;
        tokio::select! {
            biased;
            signal = signals.next_termination() => {
                self.signal.set(Some(signal));
                Err(signal)
            }
            done = work => Ok(done),
        }
    }

    /// Awaits `work`, and meanwhile reaps orphans if this process is the init of a container.
    async fn reaping<T>(&self, work: impl Future<Output = T>) -> T {
        let guard = self.run.guard.borrow().as_ref().and_then(Guard::pid);
        orphans::reaping_as_init(guard, work).await
    }

    /// Awaits the reads before a claim, or a standby.
    async fn watch<T>(&self, requests: impl Future<Output = Result<T>>) -> Result<T, Halt<i32>> {
        let Run { plan, bookkeeper, .. } = self.run;
        // Clear what an earlier try, or an earlier term of `lead`, has left.
        Log::global().set_lease(plan.title(), None, None);
        bookkeeper.forget_try();
        self.run.cleanup_deadline.set(None);
        let requests = bookkeeper.announcing_standby(Box::pin(requests));
        let requests = store_timeout::within_wait(plan, self.run.start, plan.wait, requests);
        Ok(self.unless_signalled(self.reaping(Box::pin(requests))).await.map_err(Halt::Stop)??)
    }

    /// Awaits the withdrawal of a start. A signal does not end it, but leaves it only the shared timeout.
    async fn withdraw<T>(&self, requests: impl Future<Output = Result<T>>) -> Result<T, Halt<i32>> {
        let mut requests = pin!(requests);
        let signal = match self.signal.get() {
            Some(signal) => signal,
            None => match self.unless_signalled(&mut requests).await {
                Ok(withdrawn) => return Ok(withdrawn?),
                Err(signal) => signal,
            },
        };
        if self.run.cleanup(requests).await.is_none() {
            self.run.bookkeeper.warn_of_interrupted(Step::StoreFailure);
        }
        Err(Halt::Stop(signal))
    }

    /// Prepares for a start under a lease that has just been granted. The error is a signal that came first.
    async fn accept(&self, lease: &Leases) -> Result<(), i32> {
        if let Some(signal) = self.signals.lock().await.termination_signal() {
            return Err(signal);
        }
        connect::warn_about_store(self.client, self.run.printer);
        self.unless_signalled(self.run.warn_about_capped_ttl(self.client, lease)).await?;
        self.run.bookkeeper.granted(lease);
        Ok(())
    }
}

impl Claimant for RunClaimant<'_> {
    type Lease = Leases;
    type Stop = i32;

    async fn take_lease(&self, terms: &Terms<'_>) -> Result<Leases, Halt<i32>> {
        let Self { run, client, .. } = *self;
        let plan = run.plan;
        let gives_up = match plan.wait {
            // The wait is suspended while a replaced command stops.
            Some(Wait::For(wait)) if plan.busy != OnBusy::Replace => Some((client, run.start.after(wait))),
            Some(Wait::For(_) | Wait::Forever) | None => None,
        };
        let acquire = run.showing(Deadline::Wait, gives_up, Box::pin(run.acquire(client, terms)));
        let acquire = Box::pin(self.reaping(Box::pin(acquire)));
        let waited =
            wait::acquire(client, plan, acquire, *self.signals.lock().await, run.observer, run.printer).await;
        match waited {
            WaitResult::Signalled(signal) => Err(Halt::Stop(signal)),
            WaitResult::Refused(error) => {
                if let Error::Busy(busy) | Error::TimedOut { busy, .. } = &error {
                    run.bookkeeper.held_by(busy);
                }
                Err(Halt::Error(error))
            }
            WaitResult::Held(lease, seen) => {
                run.bookkeeper.set_seen_holder(seen);
                if let Err(signal) = self.accept(&lease).await {
                    drop(lease.unused());
                    return Err(Halt::Stop(signal));
                }
                Ok(lease)
            }
        }
    }

    fn grant(&self, lease: &Leases) -> Grant {
        Grant { runner: Runner::of(self.client, lease.token(), self.run.plan.ttl), held_for: None }
    }

    fn check(&self, lease: &Leases) -> Result<(), Lost> {
        lease.check().map(drop)
    }

    /// The guard checks the lease itself, just before it starts the command.
    async fn hand_over(&self, lease: &mut Leases) -> Result<()> {
        let plan = self.run.plan;
        if plan.is_leader && plan.options.job.writes_history {
            self.run.bookkeeper.record_term_start(self.client, lease).await;
        }
        Ok(())
    }

    async fn give_back(&self, lease: Leases, error: Option<&Error>) {
        if let Some(error) = error {
            self.run.note_failure(error);
        }
        self.run.release_unused(lease).await;
    }

    fn abandon(&self, lease: Leases) -> Box<dyn Send> {
        Box::new(lease.unused())
    }

    fn warn(&self, warning: Warning) {
        self.run.bookkeeper.warn(warning);
    }

    async fn supervise<T>(
        &self,
        phase: Phase,
        requests: impl Future<Output = Result<T>>,
    ) -> Result<T, Halt<i32>> {
        match phase {
            Phase::Watch => self.watch(requests).await,
            Phase::Withdraw => self.withdraw(requests).await,
            Phase::Recheck => match self.run.cleanup(requests).await {
                Some(checked) => Ok(checked?),
                None => {
                    let error = StoreError::new(StoreErrorKind::Unavailable, Op::Ledger, self.client.store());
                    let unrecognized = store_activity::last_outage().filter(Error::is_unrecognized);
                    Err(Halt::Error(unrecognized.unwrap_or_else(|| error.with_message("no response").into())))
                }
            },
            Phase::Claim | Phase::Confirm | Phase::HandOver => {
                Ok(self.unless_signalled(requests).await.map_err(Halt::Stop)??)
            }
        }
    }

    async fn after_failed_watch(&self, error: &Error) -> AfterFailedWatch {
        let run = self.run;
        let left = run.plan.wait.map(|wait| acquire::remaining(wait, run.clock.now().since(run.start)));
        if error.is_server_full() && left.is_some_and(|left| left != Wait::For(Duration::ZERO)) {
            tokio::time::sleep(RETRY_DELAY).await;
            AfterFailedWatch::Repeat
        } else if Box::pin(run.can_lock_despite(self.client, error)).await {
            AfterFailedWatch::Claim
        } else {
            AfterFailedWatch::Fail
        }
    }
}
