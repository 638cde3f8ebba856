//! The options of an acquire, and the defaults for renewal timing.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    Backoff, BootTime, ClaimId, ConfigError, LockDelay, LockMode, LockName, Note, Owner, QueuePolicy,
};
pub(crate) use leasehold_core::{margin, valid_until};

/// Delays vary by this fraction in either direction.
pub(crate) const JITTER: f64 = 0.2;
/// The delays between retries of a failed store request.
pub(crate) const STORE_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(20), Duration::from_secs(1)).with_jitter(JITTER);

/// The options of one acquire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AcquireOptions {
    pub(crate) name: LockName,
    pub(crate) mode: LockMode,
    pub(crate) policy: QueuePolicy,
    pub(crate) ttl: Duration,
    /// How long before expiry to warn a holder whose renewals are failing.
    pub(crate) grace: Duration,
    /// The maximum hold time. After it, the lease is lost even if it could be renewed.
    pub(crate) max_hold: Option<Duration>,
    /// Whether the lease outlasts its TTL while a process of the holder is known to be alive.
    pub(crate) anchored: bool,
    /// The cooldown: `delay` after an unclean end, and `at_least` from the grant however the lease ends.
    pub(crate) lock_delay: LockDelay,
    pub(crate) note: Note,
    /// The claim whose lease this one takes over.
    pub(crate) predecessor: Option<ClaimId>,
    /// Whether a refusal skips a job. A try then fails only for a confirmed holder or a cooldown, and any wait outlasts an
    /// outage.
    pub(crate) is_job: bool,
    /// Whether the caller has something else to do if the store is down, so that no wait outlasts an outage.
    pub(crate) has_fallback: bool,
    pub(crate) detached: Option<Box<DetachedOptions>>,
}

/// The options of a lease for another program, which renews and releases it by its id, through any client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DetachedOptions {
    pub(crate) owner: Arc<Owner>,
    /// The claim's id, if other clients may send it too.
    pub(crate) id: Option<(ClaimId, Sharing)>,
    /// Whether the program may send the claim again, and not only renew and release it.
    pub(crate) may_repeat_claim: bool,
}

/// What an earlier request has left in the store under a shared id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sharing {
    New,
    /// A queue entry or an unconfirmed grant.
    Listed,
    /// A lease.
    Held,
}

/// The time for which the store has confirmed a lease.
#[derive(Debug, Clone, Copy)]
pub struct Validity {
    /// When the request was sent.
    pub sent: BootTime,
    /// The TTL that the store gave, counted from then.
    pub ttl: Duration,
}

impl Validity {
    /// Returns when the lease must be considered lost, unless it is renewed.
    #[must_use]
    pub fn until(&self) -> BootTime {
        valid_until(self.sent, self.ttl)
    }

    /// Returns when to renew the lease.
    #[must_use]
    pub fn renew_at(&self) -> BootTime {
        self.sent.after(renew_after(self.ttl))
    }
}

/// The time limits that a holder sets for its own tenure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limits {
    pub(crate) grace: Duration,
    pub(crate) max_hold: Option<Duration>,
}

impl AcquireOptions {
    pub(crate) fn limits(&self) -> Limits {
        Limits { grace: self.grace, max_hold: self.max_hold }
    }

    /// Creates the options of a plain exclusive try.
    pub(crate) fn new(name: LockName, ttl: Duration, note: Note) -> Self {
        Self {
            name,
            mode: LockMode::EXCLUSIVE,
            policy: QueuePolicy::Now,
            ttl,
            grace: default_grace(ttl),
            max_hold: None,
            anchored: false,
            lock_delay: LockDelay::NONE,
            note,
            predecessor: None,
            is_job: false,
            has_fallback: false,
            detached: None,
        }
    }

    /// Returns whether other tasks of the client wait behind the lease itself, without a claim in the store.
    pub(crate) fn occupies_name(&self) -> bool {
        self.mode == LockMode::EXCLUSIVE && self.policy == QueuePolicy::Any && self.detached.is_none()
    }

    pub(crate) fn sharing(&self) -> Option<Sharing> {
        Some(self.detached.as_ref()?.id?.1)
    }

    /// Returns whether the first attempt may be a [fresh claim](leasehold_core::Store::claim_fresh). An anchored or
    /// detached lease is shared with other processes from the start, so it would have to be persisted at once.
    pub(crate) fn allows_fresh_claim(&self) -> bool {
        self.allows_direct_claim() && self.detached.is_none()
    }

    /// Returns whether a blocking caller may make the first attempt on its own thread. That saves more than it costs to
    /// persist a detached lease.
    pub(crate) fn allows_direct_claim(&self) -> bool {
        self.allows_combined_claim() && !self.may_repeat_claim()
    }

    /// Returns whether a try may share a request with the check for its marker.
    pub(crate) fn allows_combined_claim(&self) -> bool {
        !self.anchored && self.predecessor.is_none()
    }

    /// Returns whether another program may send the claim again, so that even its first attempt is an ordinary claim.
    pub(crate) fn may_repeat_claim(&self) -> bool {
        self.detached.as_ref().is_some_and(|detached| detached.may_repeat_claim)
    }

    /// Returns whether a lease acquired with these options can be handed off to a waiter with the `other`
    /// options.
    pub(crate) fn is_compatible(&self, other: &Self) -> bool {
        let Self {
            name,
            mode,
            policy,
            ttl,
            grace: _,
            max_hold: _,
            anchored,
            lock_delay,
            note: _,
            predecessor,
            is_job: _,
            has_fallback: _,
            detached,
        } = self;
        let same = (name, mode, policy, predecessor, detached)
            == (&other.name, &other.mode, &other.policy, &other.predecessor, &other.detached);
        same && (ttl, anchored, lock_delay) == (&other.ttl, &other.anchored, &other.lock_delay)
    }
}

/// Returns the default for how long before expiry to warn a holder whose renewals are failing.
pub(crate) fn default_grace(ttl: Duration) -> Duration {
    ttl / 6
}

/// Returns how long after the last successful request a lease is renewed.
pub(crate) fn renew_after(ttl: Duration) -> Duration {
    ttl / 3
}

/// Returns the backoff for a failed renewal that follows `failures` earlier failures.
///
/// For typical TTLs it starts at 0.5 s and doubles up to a twelfth of the TTL, at most 8 s. For TTLs under 30
/// s it starts lower, so that several retries fit before expiry.
pub(crate) fn retry_after(ttl: Duration, failures: u32) -> Duration {
    let first = (ttl / 60).clamp(Duration::from_millis(5), Duration::from_millis(500));
    let max = (ttl / 12).clamp(first, Duration::from_secs(8));
    Backoff::new(first, max).with_jitter(JITTER).delay(failures)
}

/// Returns the timeout for one renewal request.
pub(crate) fn renewal_timeout(ttl: Duration, timeout: Duration) -> Duration {
    (ttl / 4).max(Duration::from_millis(25)).min(timeout)
}

/// Returns how long one renewal may take on a slow link: all that is left of the lease when it is due.
pub(crate) fn longest_renewal(ttl: Duration) -> Duration {
    ttl.saturating_sub(renew_after(ttl))
}

/// Scales a duration by a random factor from 0.8 to 1.2, so that clients that failed together do not retry
/// together.
pub(crate) fn jitter(duration: Duration) -> Duration {
    Backoff::new(duration, duration).with_jitter(JITTER).delay(0)
}

/// Parses a note that the caller supplied.
pub(crate) fn parse_note(text: &str) -> Result<Note, ConfigError> {
    Note::parse(text).map_err(|error| {
        ConfigError::new(error.to_string()).help("write the note as one short line of plain text")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_renewal_retries_fit_before_the_grace_period() {
        for ttl in [100, 1000, 3000, 30_000, 120_000].map(Duration::from_millis) {
            let left = ttl - renew_after(ttl) - margin(ttl) - default_grace(ttl);
            let tries: Duration = (0..3).map(|n| retry_after(ttl, n)).sum();
            assert!(tries < left, "{ttl:?}: {tries:?} of {left:?}");
        }
    }
}
