//! The replaced job's side of `leasehold run --busy replace`, which turns the lease that it breaks into a cooldown.

use leasehold_core::{Cooldown, LockName, Result};

use crate::client::Leasehold;
use crate::lease::stopping::awaits_holder;

/// The note of the cooldown, and of the history record of each lease that is ended.
pub const NOTE: &str = crate::lease::break_marker::REPLACE_NOTE;

/// Whether a cooldown was started by `--busy replace`.
#[must_use]
pub fn is_replacement(cooldown: &Cooldown) -> bool {
    cooldown.note.text() == Some(NOTE)
}

/// Ends the cooldown that a replacement or `break --wait` put on this client's exclusive lock, now that its work has stopped. This needs
/// no history records, and works even if the replacing run has died.
pub async fn report_stopped(client: &Leasehold, name: &LockName) -> Result<()> {
    if client.inspect(name).await?.closed.as_ref().is_some_and(awaits_holder) {
        client.end_cooldown(name, client.owner()).await?;
    }
    Ok(())
}
