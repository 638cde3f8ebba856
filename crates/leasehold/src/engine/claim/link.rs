//! Tracks whether the store responds to the requests of one acquire.

use leasehold_core::{BootTime, Error, StoreError};

use super::policy::Outage;

#[derive(Debug, Clone, Default)]
enum Health {
    /// No request has failed since the last success.
    #[default]
    Responding,
    /// A first attempt was abandoned without a response. Its time counts towards the timeout of its repeat.
    Silent { since: BootTime },
    /// Every request since the last success has failed.
    Failing(Outage),
}

/// A request that has just failed.
pub(super) struct FailedRequest {
    pub(super) error: Error,
    pub(super) sent: BootTime,
    pub(super) has_timed_out: bool,
    /// Whether this or an earlier copy of the claim may still be executed.
    pub(super) is_claim_uncertain: bool,
    pub(super) is_renewal: bool,
}

/// What has happened since the last successful request.
#[derive(Debug, Clone, Default)]
pub(super) struct Link {
    health: Health,
    renewals_fail: bool,
    has_restarted_timeout: bool,
    /// Whether this process was stopped, and no request has failed since.
    was_stopped: bool,
}

impl Link {
    pub(super) fn outage(&self) -> Option<&Outage> {
        match &self.health {
            Health::Failing(outage) => Some(outage),
            Health::Responding | Health::Silent { .. } => None,
        }
    }

    /// Returns when the first request that did not succeed was sent.
    pub(super) fn silent_since(&self) -> Option<BootTime> {
        match &self.health {
            Health::Responding => None,
            Health::Silent { since } => Some(*since),
            Health::Failing(outage) => Some(outage.sent),
        }
    }

    /// Returns whether renewals are what fails, so that a further grant does not end the outage.
    pub(super) fn renewals_fail(&self) -> bool {
        self.renewals_fail
    }

    /// Returns, once, whether the connection may have died while this process was stopped.
    pub(super) fn take_stop(&mut self) -> bool {
        std::mem::take(&mut self.was_stopped)
    }

    /// Records that this process was stopped during a step, which may have failed. Restarts the timeout once per outage,
    /// and returns whether it did.
    pub(super) fn on_stopped(&mut self, has_failed: bool) -> bool {
        self.was_stopped = true;
        let has_outage = has_failed || self.silent_since().is_some();
        if !has_outage || self.has_restarted_timeout {
            return false;
        }
        self.has_restarted_timeout = true;
        self.health = Health::Responding;
        true
    }

    /// Leaves the time before `since` out of the timeout, for a caller that began to wait then.
    pub(super) fn count_from(&mut self, since: BootTime) {
        match &mut self.health {
            Health::Responding | Health::Silent { .. } => self.health = Health::Responding,
            Health::Failing(outage) => {
                outage.sent = outage.sent.max(since);
                outage.failed = outage.failed.max(since);
            }
        }
    }

    pub(super) fn on_abandoned(&mut self, sent: BootTime) {
        if self.outage().is_none() {
            self.health = Health::Silent { since: sent };
        }
    }

    /// Starts or continues an outage, and returns the error that describes it best.
    pub(super) fn on_failed(&mut self, request: FailedRequest, now: BootTime) -> Error {
        let FailedRequest { error, sent, has_timed_out, is_claim_uncertain, is_renewal } = request;
        let mut outage = match std::mem::take(&mut self.health) {
            Health::Responding => Outage { sent, failed: now, error },
            Health::Silent { since } => Outage { sent: since, failed: now, error },
            // A request that the deadline has cut short says less than the failure before it.
            Health::Failing(earlier) if has_timed_out && error.outcome_unknown() => earlier,
            Health::Failing(earlier) => Outage { error, ..earlier },
        };
        if let Error::Store(error) = &outage.error
            && error.is_retryable()
            && is_claim_uncertain
        {
            outage.error = StoreError::clone(error).unknown().into();
        }
        let error = outage.error.clone();
        self.health = Health::Failing(outage);
        self.renewals_fail |= is_renewal;
        self.was_stopped = false;
        error
    }
}
