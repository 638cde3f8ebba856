//! The requests that follow the outcome of a run. On a store that is down they share one `--timeout`.

use std::time::Duration;

use leasehold::{BootTime, Error, Leasehold, Token};
use leasehold_query::breaks;

use super::Run;
use crate::context::leases::Leases;
use crate::context::{connect, store_activity};
use crate::output::error::Failure;
use crate::output::printer::Printer;
use crate::runner::args::Nested;
use crate::runner::replace;
use crate::runner::report::Skipped;

/// How often an overdue request checks whether the store has been found down.
const OUTAGE_POLL: Duration = Duration::from_millis(50);
/// The part of the timeout that is left for closing the client, which tries a release for another 1.25 s.
const CLOSING: Duration = Duration::from_millis(1500);

impl Run<'_> {
    /// Returns when the requests are given up. The shared timeout starts with the first call.
    pub(super) fn cleanup_deadline(&self) -> BootTime {
        let timeout = self.plan.store.timeout.value;
        let fresh = || self.clock.now().after(timeout - CLOSING.min(timeout / 2));
        let deadline = self.cleanup_deadline.get().unwrap_or_else(fresh);
        self.cleanup_deadline.set(Some(deadline));
        deadline
    }

    /// Counts the shared timeout as spent if `error` is an outage, which has taken one timeout already.
    pub(super) fn note_failure(&self, error: &Error) {
        if error.may_be_outage() {
            self.cleanup_deadline.set(Some(self.clock.now()));
        }
    }

    /// Runs a request under the shared timeout. `None` if it was abandoned.
    pub(super) async fn cleanup<T>(&self, request: impl Future<Output = T>) -> Option<T> {
        let silent_after = store_activity::SILENT_AFTER.min(self.plan.store.timeout.value);
        let deadline = self.cleanup_deadline();
        // A store that is down need not be silent: a minority of its nodes may keep responding.
        let down = async {
            tokio::time::sleep(deadline.since(self.clock.now())).await;
            while !store_activity::is_failing() {
                tokio::time::sleep(OUTAGE_POLL).await;
            }
        };
        tokio::select! {
            biased;
            done = store_activity::bounded(deadline, silent_after, request) => done,
            () = down => None,
        }
    }

    /// Releases a lease under which no command ran.
    pub(super) async fn release_unused(&self, lease: Leases) {
        if self.plan.nested == Nested::Borrowed {
            lease.keep();
            return;
        }
        self.warn_if_unreleased(self.cleanup(lease.unused().release()).await);
    }

    /// Reports the failed release of an unused lease. If it was abandoned, closing the client tries again and warns.
    pub(super) fn warn_if_unreleased(&self, released: Option<leasehold::Result<()>>) {
        if let Some(Err(error)) = released {
            self.printer.warn(format_args!("{}: the lease could not be released: {error}", self.plan.name));
        }
    }

    /// Ends the cooldown after a lost lease, in case `--busy replace` broke it.
    pub(super) async fn report_stopped(&self, client: &Leasehold) {
        if let Some(Err(error)) = self.cleanup(replace::report_stopped(client, self.plan)).await {
            self.printer.debug(format_args!("cannot report that the command has stopped: {error}"));
        }
    }

    /// Describes who broke one of the leases, if that was recorded.
    pub(super) async fn broken_by(&self, client: &Leasehold, tokens: &[Token]) -> Option<String> {
        for (name, token) in self.plan.names().zip(tokens) {
            if let Some(text) = self.cleanup(breaks::broken_by(client, name, *token)).await? {
                return Some(text);
            }
        }
        None
    }

    /// Closes the client. A store that is down and holds nothing of ours is not waited for.
    pub(crate) async fn close(&self, client: Leasehold) {
        if !self.requested.get() && store_activity::is_failing() {
            // Dropping it would start to close it, and the process would wait for that at exit.
            std::mem::forget(client);
            return;
        }
        // A store that never completed a handshake was sent no claim, and `--store-down skip` is silent.
        let skipped = self.bookkeeper.info().skipped == Some(Skipped::StoreDown);
        let quiet = skipped && self.printer.level == 0 && store_activity::was_never_reached();
        let printer = if quiet { Printer { level: -1, ..self.printer } } else { self.printer };
        connect::close(client, self.cleanup_deadline().since(self.clock.now()), printer).await;
    }

    /// Writes the history record and the kept output, and withdraws the deadlines of the run.
    pub(crate) async fn record_outcome(&self, client: &Leasehold, result: &Result<u8, Failure>) {
        let limit = self.plan.store.timeout.value + store_activity::MAX_OVERRUN;
        let (written, _) = tokio::join!(
            self.cleanup(self.bookkeeper.record_outcome(client, result, limit)),
            self.cleanup(self.bookkeeper.keep_output(client, result))
        );
        // A failure has been reported already.
        if written.is_none() && result.is_ok() && self.bookkeeper.info().status.is_some() {
            self.printer.warn(format_args!(
                "{}: this run may be missing from the history: the store did not respond",
                self.plan.name
            ));
        }
        // If this fails, they expire by themselves.
        self.cleanup(self.published.withdraw(client)).await;
    }
}
