//! Logs one line when the store begins to fail, and one when it works again.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold::bindings::IgnorePoison as _;
use leasehold::{BootTime, Clock};
use leasehold_query::format::humanize;

use crate::options::Log;

/// An outage is over once nothing has failed for this long, so that a store that comes and goes does not fill the log.
const QUIET: Duration = Duration::from_secs(3);
/// A failure after this long without one is a new outage, even if the end of the last one was never seen.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// A use of the store. One can fail while the others work, as on a read-only replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Use {
    Probe,
    Sample,
    Jobs,
    Read,
    Write,
}

#[derive(Debug)]
struct Outage {
    began: BootTime,
    last_failure: BootTime,
    failing: BTreeSet<Use>,
    /// When the last of them worked again.
    ended: BootTime,
}

#[derive(Debug)]
pub(crate) struct OutageLog {
    log: Arc<dyn Log>,
    clock: Clock,
    current: Mutex<Option<Outage>>,
}

impl OutageLog {
    pub(crate) fn new(log: Arc<dyn Log>, clock: Clock) -> Self {
        Self { log, clock, current: Mutex::default() }
    }

    fn current(&self) -> MutexGuard<'_, Option<Outage>> {
        self.current.lock().ignore_poison()
    }

    pub(crate) fn is_open(&self) -> bool {
        self.current().is_some()
    }

    pub(crate) fn failed(&self, what: Use, error: &str) {
        let now = self.clock.now();
        let mut current = self.current();
        current.take_if(|outage| now.since(outage.last_failure) > FORGET_AFTER);
        let outage = current.get_or_insert_with(|| {
            self.log.warn(&format!("the store is failing: {error}"));
            Outage { began: now, last_failure: now, failing: BTreeSet::new(), ended: now }
        });
        outage.last_failure = now;
        outage.failing.insert(what);
    }

    pub(crate) fn worked(&self, what: Use) {
        let mut current = self.current();
        let Some(outage) = current.as_mut() else { return };
        let now = self.clock.now();
        if outage.failing.remove(&what) {
            outage.ended = now;
            // The store was unreachable, which explains the other failures.
            if what == Use::Probe {
                outage.failing.clear();
            }
        }
        if outage.failing.is_empty() && now.since(outage.last_failure) >= QUIET {
            let lasted = humanize(outage.ended.since(outage.began));
            self.log.notice(&format!("the store works again, after {lasted}"));
            *current = None;
        }
    }
}
