//! For how long this client has seen each lease go unrenewed, on its boot clock.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use leasehold_core::BootTime;
use leasehold_core::poison::IgnorePoison as _;

/// Beyond this many held locks, the half that was looked at longest ago is forgotten. That only delays a takeover.
const MAX_LOCKS: usize = 100_000;
/// How long an unused lock is kept if tokens are revisions. One that is gone sooner was not removed by a sweep.
pub(crate) const KEEP_IDLE: Duration = Duration::from_secs(600);

/// The last grant or renewal of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Renewal {
    /// Differs for each of them.
    pub(crate) id: u64,
    pub(crate) ttl: Duration,
}

/// When the last grant or renewal of a lease was written.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Observation {
    renewal: Renewal,
    /// It was written no later than this, so the lease has ended one TTL later.
    pub(crate) latest: BootTime,
    /// It was written no earlier than this, so no client ends the lease until one TTL later.
    pub(crate) earliest: Option<BootTime>,
    /// When the last request that saw it was sent.
    looked: BootTime,
    /// When the last one was sent that cannot have been stale.
    confirmed: Option<BootTime>,
    /// When the lock was first found to be deleted.
    deleted: Option<BootTime>,
}

/// How a renewal was seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Evidence {
    StaleRead,
    Read,
    OwnWrite,
}

#[derive(Debug, Default)]
pub(crate) struct Observations(Mutex<HashMap<String, Observation>>);

impl Observations {
    /// Records what a request has seen.
    pub(crate) fn see(
        &self,
        name: &str,
        renewal: Renewal,
        sent: BootTime,
        received: BootTime,
        evidence: Evidence,
    ) -> Observation {
        let mut all = self.0.lock().ignore_poison();
        let is_own = evidence == Evidence::OwnWrite;
        let confirmed = (evidence != Evidence::StaleRead).then_some(sent);
        let first = Observation {
            renewal,
            latest: received,
            earliest: is_own.then_some(sent),
            looked: sent,
            confirmed,
            deleted: None,
        };
        let observation = match all.get(name).copied() {
            Some(known) if known.renewal == renewal => Observation {
                looked: known.looked.max(sent),
                earliest: known.earliest.max(first.earliest),
                confirmed: known.confirmed.max(confirmed),
                deleted: None,
                ..known
            },
            // The response was overtaken by a newer one.
            Some(known) if sent < known.looked && !is_own => return first,
            Some(known) => Observation { earliest: first.earliest.or(known.confirmed), ..first },
            None => first,
        };
        if all.len() >= MAX_LOCKS {
            let mut looks: Vec<_> = all.values().map(|known| known.looked).collect();
            let median = *looks.select_nth_unstable(MAX_LOCKS / 2).1;
            all.retain(|_, known| known.looked > median);
        }
        all.insert(name.to_owned(), observation);
        observation
    }

    /// Returns what is known of a renewal, without a new look.
    pub(crate) fn of(&self, name: &str, renewal: Renewal) -> Option<Observation> {
        let all = self.0.lock().ignore_poison();
        all.get(name).copied().filter(|known| known.renewal == renewal)
    }

    /// Returns whether the lock had a holder when it was last looked at.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.lock().ignore_poison().contains_key(name)
    }

    /// Records that a request has found no document. A holder may have renewed its lease until just before.
    pub(crate) fn miss(&self, name: &str, sent: BootTime, received: BootTime) {
        let mut all = self.0.lock().ignore_poison();
        let Some(known) = all.get_mut(name) else { return };
        let was_live = known.looked.since(known.latest) < known.renewal.ttl;
        if was_live && sent.since(known.looked) < KEEP_IDLE {
            known.deleted.get_or_insert(received);
        }
    }

    /// Returns the TTL of the holder of a deleted lock, and how much longer it may believe that it holds the lock.
    pub(crate) fn orphan(&self, name: &str, now: BootTime) -> Option<(Duration, Duration)> {
        let known = *self.0.lock().ignore_poison().get(name)?;
        let left = known.deleted?.after(known.renewal.ttl).since(now);
        (!left.is_zero()).then_some((known.renewal.ttl, left))
    }

    /// Records that a request has found the lock free.
    pub(crate) fn forget(&self, name: &str, sent: BootTime) {
        let mut all = self.0.lock().ignore_poison();
        if all.get(name).is_some_and(|known| known.looked <= sent) {
            all.remove(name);
        }
    }
}
