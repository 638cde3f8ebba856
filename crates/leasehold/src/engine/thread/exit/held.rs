//! Releases the leases that are still held at the very end of the process, so that others need not wait for a TTL.

use std::rc::Rc;
use std::time::Duration;

use leasehold_core::{BootTime, LockDelay, LockMode, Note, Reach, ReleaseMode};

use crate::engine::context::Engine;
use crate::engine::ops::release;
use crate::engine::state::LeaseInner;
use crate::engine::state::renewal::RenewalState;

/// Covers the threads that run until the process is gone, and the writes that are still on their way.
pub(super) const COOLDOWN: Duration = Duration::from_secs(3);
const COOLDOWN_NOTE: &str = "its holder has exited";

/// Ends each lease that ends with the process for its holder, and begins its release.
///
/// That includes a lease that its holder counts as lost, because the store may still have it.
pub(super) fn release_all(engine: &Rc<Engine>) {
    let capabilities = engine.store.capabilities();
    // On one host, the kernel frees the lock as soon as the process is gone.
    if engine.shared.is_detached || !capabilities.cooldown || capabilities.reach == Reach::Host {
        return;
    }
    for lease in engine.watchdog.final_holders(ends_with_process) {
        let mode = cooldown(&lease, engine.clock.now());
        release::lease(engine, lease, mode, None);
    }
}

fn ends_with_process(lease: &LeaseInner, renewal: &RenewalState) -> bool {
    // A cooldown closes the whole name, so it would keep out other readers and permits.
    let is_exclusive = lease.mode() == LockMode::EXCLUSIVE;
    let is_detached = lease.reports().is_some();
    let is_shared = renewal.has_ticket || renewal.transferring || lease.terms.claim.anchored;
    let expires_sooner = lease.ttl() <= COOLDOWN;
    is_exclusive && !is_detached && !is_shared && !expires_sooner
}

/// Returns a cooldown that keeps the lease's lock delay. The release itself extends it to the rest of `at_least`.
fn cooldown(lease: &LeaseInner, now: BootTime) -> ReleaseMode {
    let LockDelay { delay, at_least } = lease.terms.claim.lock_delay;
    let lasting = delay.max(COOLDOWN);
    let note = if lease.since.after(at_least).since(now) > lasting {
        // As after a death. Jobs take a cooldown without a note for the `at_least` of another run.
        Note::NONE
    } else {
        Note::parse(COOLDOWN_NOTE).unwrap_or(Note::NONE)
    };
    ReleaseMode::Closed { lasting, note }
}
