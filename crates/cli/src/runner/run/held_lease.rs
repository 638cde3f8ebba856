//! The lease of a run while the library finishes it. Signals and the shared timeout limit each step.

use std::cell::RefCell;
use std::time::Duration;

use leasehold::jobs::{HeldLease, RunEnd, Step, Warning};
use leasehold::{Leasehold, LockName, Result};
use tokio::sync::Mutex;

use super::Run;
use crate::context::leases::Leases;
use crate::context::store_activity;
use crate::runner::bookkeeping::finish::Released;
use crate::sys::signals::Signals;

struct RunLease<'a> {
    run: &'a Run<'a>,
    /// `None` once it has ended.
    lease: RefCell<Option<Leases>>,
    has_started: bool,
    /// Whether a termination signal has come before the command ended.
    is_signalled: bool,
    signals: Mutex<&'a mut Signals>,
}

impl Run<'_> {
    /// Stores how the run has ended, and releases its lease.
    pub(super) async fn finish(
        &self,
        client: &Leasehold,
        lease: Option<Leases>,
        end: &RunEnd,
        signals: &mut Signals,
    ) -> Released {
        // The shared timeout counts from here, so the retries of a marker use it up.
        self.cleanup_deadline();
        let has_started = end.took.is_some();
        let is_signalled = signals.termination_signal().is_some();
        let lease = if has_started { lease } else { lease.map(Leases::unused) };
        let lease = RunLease {
            run: self,
            lease: RefCell::new(lease),
            has_started,
            is_signalled,
            signals: Mutex::new(signals),
        };
        Box::pin(self.bookkeeper.finish(client, end, &lease)).await
    }
}

impl RunLease<'_> {
    /// Returns once a signal has asked the run to end.
    async fn interrupted(&self) {
        self.signals.lock().await.next_termination().await;
        // The signal may be the one that ended the command, so the write under way gets to finish.
        tokio::time::sleep(store_activity::slow_request().max(Duration::from_secs(1))).await;
    }
}

impl HeldLease for RunLease<'_> {
    async fn release_with(&self, cooldown: Option<(Duration, String)>) -> Result<()> {
        let Some(lease) = self.lease.take() else { return Ok(()) };
        let (cooldown, note) = cooldown.unwrap_or_default();
        // `unused` skips the cooldown that applies if the run is killed.
        lease.unused().release_with_cooldown(cooldown, &note).await
    }

    fn abandon(&self) {
        drop(self.lease.take());
    }

    fn is_stopping(&self) -> bool {
        self.is_signalled
    }

    fn warn(&self, _job: &LockName, warning: Warning) {
        self.run.bookkeeper.warn(warning);
    }

    async fn supervise<T>(&self, step: Step, requests: impl Future<Output = T>) -> Option<T> {
        if matches!(step, Step::StoreLoss | Step::Release) || !self.has_started {
            let done = self.run.cleanup(requests).await;
            if done.is_none() && step != Step::Release && !self.has_started {
                self.run.bookkeeper.warn_of_interrupted(step);
            }
            return done;
        }
        // These writes are retried beyond the shared timeout.
        let done = tokio::select! {
            biased;
            done = requests => Some(done),
            () = self.interrupted() => None,
        };
        if done.is_none() {
            self.run.bookkeeper.warn_of_interrupted(step);
        } else if !store_activity::is_failing() {
            // The store is back, so the release and the record get their own timeout.
            self.run.cleanup_deadline.set(None);
        }
        done
    }
}
