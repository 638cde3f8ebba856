//! What a closed client still owes to those who hold leases: nobody renews for them any more, and they hear of it, at
//! once that the end is near, and at the end that it is there.

use std::collections::BTreeMap;
use std::rc::Rc;

use leasehold_core::{LostReason, fault};

use crate::engine::Engine;
use crate::event::Event;
use crate::watchdog;

/// Returns once the last lease that was held at the close has run out.
pub(crate) async fn run_out(engine: &Rc<Engine>) {
    if fault!("closes_in_silence") {
        return;
    }
    let mut ends = BTreeMap::new();
    for (hold, _) in engine.watchdog.holds(|_| true).await {
        if hold.endanger() {
            let (name, token, remaining) = (hold.name.clone(), hold.token(), hold.remaining());
            engine.emit(&Event::Endangered { name, token, remaining });
        }
        ends.insert((hold.until(), hold.id), hold);
    }
    while let Some(((end, id), hold)) = ends.pop_first() {
        // It is not waited for if it has ended otherwise.
        engine.clock.sleep_until(end.min(hold.until())).await;
        if engine.clock.now() < hold.until() {
            // By a renewal that was under way.
            ends.insert((hold.until(), id), hold);
        } else if hold.reason().is_none() {
            watchdog::lose(engine, hold.watch, LostReason::Expired);
        }
    }
}
