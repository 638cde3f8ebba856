//! Decides how often the first waiter behind a third-party holder polls.
//!
//! Third-party clients do not queue, so the first client to poll after a release gets the lock, and a client's share of the
//! turns follows its poll rate. Theirs is unknown. A waiter therefore starts at redis-py's default, and polls faster for
//! each turn that it sees go to another.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Backoff, BootTime, ClaimId, LockName};

const MAX_INTERVAL: Duration = Duration::from_millis(100);
const MIN_INTERVAL: Duration = Duration::from_millis(4);
/// Each new wait starts this many times slower than the last one ended, which undoes two missed turns.
const RELIEF: u32 = 4;
/// Keeps the polls from falling into step with those of other clients.
const JITTER: f64 = 0.2;
/// All names are forgotten when there are this many.
const MAX_NAMES: usize = 1024;

#[derive(Debug)]
struct Pace {
    claim: ClaimId,
    /// A hash of the holder's value, which may be a secret, and when that was first seen.
    holder: (u64, BootTime),
    interval: Duration,
    due: Option<BootTime>,
}

/// The pace of each lock that this client has recently found with a third-party holder.
#[derive(Debug, Default)]
pub(crate) struct ForeignPolls(Mutex<HashMap<LockName, Pace>>);

impl ForeignPolls {
    fn lock(&self) -> MutexGuard<'_, HashMap<LockName, Pace>> {
        self.0.lock().ignore_poison()
    }

    /// Plans the next poll of a claim that has found `value` in the lock's key.
    pub(crate) fn plan(&self, name: &LockName, claim: ClaimId, value: &str, now: BootTime) {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        let holder = (hasher.finish(), now);
        let mut paces = self.lock();
        if paces.len() >= MAX_NAMES && !paces.contains_key(name) {
            paces.clear();
        }
        let pace =
            paces.entry(name.clone()).or_insert(Pace { claim, holder, interval: MAX_INTERVAL, due: None });
        if pace.claim != claim {
            pace.claim = claim;
            pace.holder = holder;
            pace.interval = (pace.interval * RELIEF).min(MAX_INTERVAL);
        } else if pace.holder.0 != holder.0 {
            pace.holder = holder;
            pace.interval = (pace.interval / 2).max(MIN_INTERVAL);
        }
        // A long hold is not worth many polls, so the interval grows with each second of it.
        let seconds = u32::try_from(now.since(pace.holder.1).as_secs()).unwrap_or(u32::MAX);
        let delay = pace.interval.saturating_mul(seconds.max(1)).min(MAX_INTERVAL);
        pace.due = Some(now.after(Backoff::new(delay, delay).with_jitter(JITTER).delay(0)));
    }

    /// Returns when the claim should be sent again, once for each [`plan`](Self::plan).
    pub(crate) fn take(&self, name: &LockName, claim: ClaimId) -> Option<BootTime> {
        self.lock().get_mut(name).filter(|pace| pace.claim == claim)?.due.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polls_faster_for_each_missed_turn_and_slower_afterwards() {
        let polls = ForeignPolls::default();
        let name = LockName::parse("job").unwrap();
        for (claim, value, second, millis) in [
            (1, "a", 0, 100.0),
            (1, "a", 0, 100.0),
            (1, "b", 0, 50.0),
            (1, "c", 0, 25.0),
            (1, "d", 0, 12.5),
            (1, "e", 0, 6.25),
            (1, "f", 0, 4.0),
            (1, "f", 5, 20.0),
            (1, "f", 3600, 100.0),
            (2, "g", 3600, 16.0),
            (3, "h", 3600, 64.0),
            (4, "i", 3600, 100.0),
        ] {
            let claim = ClaimId::from_bytes([claim; 16]);
            let now = BootTime::from_nanos(second * 1_000_000_000);
            polls.plan(&name, claim, value, now);
            assert_eq!(polls.take(&name, ClaimId::from_bytes([0; 16])), None);
            let ratio = polls.take(&name, claim).unwrap().since(now).as_secs_f64() * 1000.0 / millis;
            assert!((0.79..=1.21).contains(&ratio), "{value} at {second} s: {ratio} times {millis} ms");
            assert_eq!(polls.take(&name, claim), None);
        }
    }
}
