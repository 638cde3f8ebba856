//! For how long this client has seen each lease go unrenewed, on its boot clock.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use leasehold_core::BootTime;

/// Beyond this many held locks, the half that was looked at longest ago is forgotten. That only delays a takeover.
const MAX_LOCKS: usize = 100_000;

/// When the last grant or renewal of a lease was written.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Observation {
    /// Identifies that grant or renewal.
    renewal: u64,
    /// It was written no later than this, so the lease has ended one TTL later.
    pub(crate) latest: BootTime,
    /// It was written no earlier than this, so no client ends the lease until one TTL later.
    pub(crate) earliest: Option<BootTime>,
    /// When the last request that saw it was sent.
    looked: BootTime,
    /// When the last one was sent that cannot have been stale.
    confirmed: Option<BootTime>,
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
        renewal: u64,
        sent: BootTime,
        received: BootTime,
        evidence: Evidence,
    ) -> Observation {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (is_own, confirmed) =
            (evidence == Evidence::OwnWrite, (evidence != Evidence::StaleRead).then_some(sent));
        let first = Observation {
            renewal,
            latest: received,
            earliest: is_own.then_some(sent),
            looked: sent,
            confirmed,
        };
        let observation = match all.get(name).copied() {
            Some(known) if known.renewal == renewal => Observation {
                looked: known.looked.max(sent),
                earliest: known.earliest.max(first.earliest),
                confirmed: known.confirmed.max(confirmed),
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
    pub(crate) fn of(&self, name: &str, renewal: u64) -> Option<Observation> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(name).copied().filter(|known| known.renewal == renewal)
    }

    /// Records that a request has found the lock free.
    pub(crate) fn forget(&self, name: &str, sent: BootTime) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.get(name).is_some_and(|known| known.looked <= sent) {
            all.remove(name);
        }
    }
}
