//! The blocking leader watch.

use std::time::Duration;

use leasehold_core::{Holder, Result};

use super::mirror::{conversions, mirror};
use super::wait_within;

/// Observes the leader of an election. Blocking version of [`crate::LeaderWatch`], created by
/// [`Election::watch`](super::Election::watch).
#[derive(Debug, Clone)]
pub struct LeaderWatch(crate::LeaderWatch);

impl LeaderWatch {
    mirror! { "LeaderWatch"
        getter latest() -> Option<Holder>;
        block_mut changed() -> Result<Option<Holder>>;
    }

    /// Like [`changed`](Self::changed), but waits up to `timeout` and returns whether the leader changed. Get
    /// the new leader from [`latest`](Self::latest).
    ///
    /// # Errors
    ///
    /// Same as [`changed`](Self::changed).
    pub fn changed_within(&mut self, timeout: Duration) -> Result<bool> {
        let client = self.0.client().clone();
        wait_within(&client, timeout, self.0.changed()).map_or(Ok(false), |changed| changed.map(|_| true))
    }
}

conversions!(LeaderWatch);
