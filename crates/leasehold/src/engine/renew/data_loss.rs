//! Responds to suspected data loss in the store: renews all leases immediately, and warns their holders if
//! the server was replaced.

use std::rc::Rc;
use std::sync::Arc;

use leasehold_core::{BootTime, Op, SuspectedLoss, fault};

use super::{Inner, Watchdog};
use crate::engine::Engine;
use crate::engine::state::LeaseInner;
use crate::telemetry::event::Event;

/// Handles each suspicion that the store reports, until the engine shuts down.
pub(crate) async fn watch_data_loss(engine: Rc<Engine>) {
    loop {
        // If the store panics here, stop calling it. Regular renewals still detect lost leases.
        let call = engine.guarded(Op::Wait, None, async { Ok(engine.store.doubt().await) });
        let Ok(suspicion) = call.await else { return };
        if fault!("doubts_nothing") {
            continue;
        }
        engine.empty_inbox();
        let now = engine.clock.now();
        let warned = engine.watchdog.renew_all_now(now, suspicion == SuspectedLoss::Replaced);
        for lease in warned {
            let (name, token, remaining) = (lease.name.clone(), lease.token(), lease.remaining());
            engine.emit(&Event::Endangered { name, token, remaining });
        }
    }
}

impl Watchdog {
    /// Schedules an immediate renewal of every lease and, if `warn` is set, marks them endangered. Returns
    /// the leases that became endangered.
    ///
    /// Leases whose renewals are already failing keep their backoff, because each failed retry may raise a
    /// new suspicion.
    fn renew_all_now(&self, now: BootTime, warn: bool) -> Vec<Arc<LeaseInner>> {
        let Inner { entries, schedule, .. } = &mut *self.inner.borrow_mut();
        let mut warned = Vec::new();
        for (_, entry) in entries.iter_mut().filter(|(_, entry)| !entry.lost) {
            entry.catch_up();
            if warn && entry.lease.endanger() {
                warned.push(entry.lease.clone());
            }
            entry.loss_suspected = true;
            if entry.renewal.failures == 0 {
                entry.renew_at = now;
                schedule.plan(entry, Some(now));
            }
        }
        self.changed.notify_one();
        warned
    }
}
