//! Checks of a store's health and settings.

use std::time::Duration;

use leasehold_core::{Check, Result};

use crate::client::Leasehold;

/// Returns the warnings about the store's settings that were logged when the client opened it.
pub fn store_warnings(client: &Leasehold) -> Vec<String> {
    client.store_warning_lines()
}

/// Runs those checks of [`Leasehold::checkup`] that write nothing and do not scan the store.
pub async fn read_only_checkup(client: &Leasehold, ttl: Duration) -> Result<Vec<Check>> {
    let mut checks = client.check_link(ttl).await?;
    checks.push(crate::doctor::check_scope(client.capabilities().reach));
    Ok(checks)
}
