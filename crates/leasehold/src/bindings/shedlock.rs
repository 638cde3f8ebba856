//! Describes a store that is shared with ShedLock.

use leasehold_core::{Health, Result};

use crate::client::Leasehold;

/// Returns whether the client's URL has `layout=shedlock`.
pub fn shares_shedlock(client: &Leasehold) -> bool {
    client.shares_shedlock
}

/// Returns whether ShedLock's table is known to work only with JVMs in UTC, or `None` if the store does not tell.
pub async fn shedlock_needs_utc(client: &Leasehold) -> Result<Option<bool>> {
    let checks = client.check_store().await?;
    // A check that could not run has no code.
    let check =
        checks.iter().find(|it| it.name == "shedlock" && (it.health == Health::Ok || it.code.is_some()));
    Ok(check.map(|check| check.health == Health::Warning))
}
