//! The standby and the retries of a run: how its attempt has ended, and what follows.

use std::time::Duration;

use leasehold::config::exact;
use leasehold::jobs::{Attempt, BusyWarning, End, GiveUp, Remedy};
use leasehold::{Busy, Code, Error, Leasehold, Lost, LostReason};
use leasehold_query::format::sanitize;

use super::Bookkeeper;
use crate::context::leases::Leases;
use crate::output::error::Failure;
use crate::output::exit;
use crate::process::supervisor::{Ended, StopReason};
use crate::runner::report::{RunInfo, Skipped};

/// A check that takes longer than this is standing by.
const ANNOUNCE_AFTER: Duration = Duration::from_secs(1);

impl Bookkeeper<'_> {
    /// Awaits `standby`, and tells a user at a terminal why nothing happens. Under cron, standing by is silent.
    pub(super) async fn announcing_standby<T>(&self, mut standby: impl Future<Output = T> + Unpin) -> T {
        let Some(limit) = self.plan.options.job.standby() else { return standby.await };
        if let Ok(output) = tokio::time::timeout(ANNOUNCE_AFTER, &mut standby).await {
            return output;
        }
        let text = format!("{}: standing by for up to {}", self.plan.title(), exact(limit));
        if self.printer.tty && self.printer.level == 0 {
            self.printer.notice("", text);
        } else {
            self.printer.info(text);
        }
        standby.await
    }

    /// Awaits the acquire, and meanwhile watches the marker.
    pub(crate) async fn while_waiting(
        &self,
        client: &Leasehold,
        acquire: impl Future<Output = Result<Leases, Error>>,
    ) -> Result<Leases, Error> {
        self.attempt.while_waiting(client, acquire).await
    }

    /// Returns whether the run goes on standing by after this error.
    pub(crate) fn stays_after(&self, client: &Leasehold, error: &Error) -> bool {
        self.attempt.stays_after(client, error)
    }

    /// Returns the run's steps if `leasehold cron` has started it.
    pub(crate) fn attempt_of_scheduler(&self) -> Option<&Attempt> {
        self.plan.options.firing.as_ref().map(|_| &self.attempt)
    }

    /// Returns whether a scheduler goes on standing by if this run is skipped.
    pub(crate) fn is_provisional(&self) -> bool {
        self.attempt.is_provisional()
    }

    /// Forgets a lease under which nothing ran.
    pub(crate) fn stand_by_again(&self) {
        let requested_at = self.info.borrow().requested_at;
        self.info.replace(RunInfo { requested_at, ..RunInfo::default() });
    }

    pub(super) fn report_gave_up(&self, why: GiveUp) {
        self.skip(Skipped::GaveUp);
        let text = format!("skipped, {}", self.describe_undone(why));
        if self.attempt.warns_of(why) { self.printer.warn(text) } else { self.printer.info(text) }
    }

    /// Warns if this run was the last attempt, and did not succeed. Cron mails output, but not exit codes.
    pub(crate) fn warn_if_final(&self) {
        if let Some(why) = self.attempt.why_it_is_final() {
            self.printer.warn(self.describe_undone(why));
        }
    }

    fn describe_undone(&self, why: GiveUp) -> String {
        let slot = sanitize(self.slot().unwrap_or_default());
        let text = format!("{} is not done for {slot}: {why}", self.plan.name);
        match why {
            GiveUp::NoRetryLeft { .. } | GiveUp::NoTakeoverLeft { .. } | GiveUp::Broken => {
                format!("{text}\n  reset    {}", self.forget_command())
            }
            GiveUp::Superseded | GiveUp::OutOfTime | GiveUp::Unverified => text,
        }
    }

    /// Returns a warning if a skip for this busy lock leaves the work undone, unless `--busy` was chosen.
    pub(crate) async fn busy_warning(&self, client: &Leasehold, busy: &Busy) -> Option<String> {
        if self.plan.expects_busy {
            return None;
        }
        let BusyWarning { cause, remedy } = self.attempt.busy_warning(client, busy).await?;
        let remedy = match remedy {
            Remedy::WaitOrAlso => "Use --wait, or give the enclosing run this lock with --also",
            _ if self.attempt.is_scheduled() => "Let the job fire less often, or shorten that run",
            _ if self.plan.options.job.standby().is_some() => "Use a longer --standby",
            Remedy::Standby if self.slot().is_some() => "Use --standby to take over",
            _ => "Use --wait to run after it",
        };
        Some(sanitize(&format!("skipped, {busy}: {cause}. {remedy}; --busy skip silences this")))
    }

    /// Notes how the attempt has ended if its command could not be started. Without a `failure`, a signal came first.
    pub(crate) fn not_started(&self, client: &Leasehold, failure: Option<&Failure>) {
        let end = match failure {
            None => End::Stopped,
            Some(failure) if failure.code == Code::LOST => End::Lost,
            Some(_) => End::Failed,
        };
        self.attempt.note_end(client, end);
    }

    /// Notes how the attempt has ended, given the state of the lease when its command did.
    pub(crate) fn note_end(
        &self,
        client: &Leasehold,
        ended: &Ended,
        lease: &Result<(), Lost>,
        is_signalled: bool,
    ) {
        let stopped = ended.stopped.map(|(reason, _)| reason);
        let is_broken = stopped == Some(StopReason::Lost(LostReason::Broken))
            || lease.as_ref().is_err_and(|lost| lost.reason == LostReason::Broken);
        let is_lost = lease.is_err() || stopped.is_some_and(StopReason::is_lease_loss);
        let end = match stopped {
            _ if is_broken => End::Broken,
            _ if !is_lost && ended.code() == exit::OK => End::Succeeded,
            Some(StopReason::AtMost) => End::Failed,
            _ if is_signalled || ended.interrupted_by.is_some() => End::Stopped,
            _ if is_lost => End::Lost,
            _ => End::Failed,
        };
        self.attempt.note_end(client, end);
    }

    /// Stores the ending of an attempt whose lease is lost, or about to be.
    pub(crate) async fn store_loss(&self, client: &Leasehold) {
        if self.plan.options.job.recovery.is_some() {
            // If this fails, a standby finds that the attempt has vanished, which has the same effect.
            self.attempt.mark_failed(client, self.plan.store.timeout.value).await;
        }
    }

    /// Returns the bookkeeper of the next attempt, if this one has failed or lost its lease and another is left.
    pub(crate) fn next(&self) -> Option<Self> {
        let attempt = self.attempt.next_attempt()?;
        let delay = exact(self.attempt.retry_delay()?);
        let number = self.attempt.number();
        self.printer.info(format_args!(
            "{}: attempt {number} did not succeed; the next is due in {delay}",
            self.plan.name
        ));
        Some(Self::of(attempt, self.plan, self.clock.clone(), self.printer))
    }
}
