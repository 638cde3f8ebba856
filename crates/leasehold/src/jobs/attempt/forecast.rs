//! Tells a dry run what a job with a standby would do, without taking its lock.

use std::time::Duration;

use leasehold_core::Result;

use super::standby::Look;
use super::{Attempt, Refusal};
use crate::client::Leasehold;
use crate::jobs::series::GiveUp;

/// What a standby would do instead of trying its lock.
#[derive(Debug, Clone, Copy)]
pub enum Forecast {
    /// It would wait for the lock, or for the time of the next attempt.
    StandBy,
    /// It would end without starting.
    GiveUp(GiveUp),
}

impl Attempt {
    /// Returns what a run would do now. Returns `None` if it would try its lock, or is paused or done.
    pub async fn forecast(self, client: &Leasehold, ttl: Duration) -> Result<Option<Forecast>> {
        let Some(standby) = self.settings.standby() else { return Ok(None) };
        let now = client.clock().now();
        Ok(match Box::pin(self.look(client, ttl)).await? {
            Look::NotBefore(time) if time > now.after(standby) => Some(Forecast::GiveUp(GiveUp::OutOfTime)),
            Look::NotBefore(_) | Look::Blocked => Some(Forecast::StandBy),
            Look::Refuse(Refusal::GaveUp(why)) | Look::AcquireToGiveUp(why) => Some(Forecast::GiveUp(why)),
            Look::Refuse(_) | Look::Acquire => None,
        })
    }
}
