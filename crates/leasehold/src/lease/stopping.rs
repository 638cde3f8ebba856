//! The cooldown that keeps everybody out after a lease was ended, while its holder may still be at work.
//!
//! It lasts as long as the holder could consider its lease valid, and ends early once the work has stopped. Its note says
//! who may end it.

use std::time::Duration;

use leasehold_core::{Cooldown, Entry};

use crate::lease::break_marker::REPLACE_NOTE;

/// The shortest cooldown: the time that a command gets to stop, plus one second.
pub const MIN_COOLDOWN: Duration = Duration::from_secs(3);
/// The note of `break --wait`.
pub(super) const BREAK_NOTE: &str = "break --wait";
/// The note of a run's lease that its own command has released.
pub(super) const COMMAND_NOTE: &str = "released by the command of its run";
/// The note of a script's lease that was released while others [shared](super::sharing) it.
pub(super) const SHARED_NOTE: &str = "released while a run shares the lease";

/// Returns whether the former holder ends this cooldown once its work has stopped.
#[must_use]
pub fn awaits_holder(cooldown: &Cooldown) -> bool {
    matches!(cooldown.note.text(), Some(REPLACE_NOTE | BREAK_NOTE | COMMAND_NOTE))
}

/// Returns whether work under the former lease may still be going on during this cooldown.
#[must_use]
pub fn covers_work(cooldown: &Cooldown) -> bool {
    awaits_holder(cooldown) || cooldown.note.text() == Some(SHARED_NOTE)
}

/// Returns how long a holder's work can go on. A partitioned holder never learns that its lease has ended, and runs until
/// that expires. A healthy holder may have renewed since the snapshot.
#[must_use]
pub fn cooldown_for(holder: &Entry) -> Duration {
    let lease = if holder.never_ends() {
        Duration::ZERO
    } else if holder.is_late() || holder.ttl == Duration::MAX {
        holder.left
    } else {
        holder.left.max(holder.ttl)
    };
    lease.max(MIN_COOLDOWN)
}
