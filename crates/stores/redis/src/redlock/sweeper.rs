//! Removes old history from the nodes of a quorum. A node that is down catches up in a later pass.

use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{Ledger, LockName, Result, Sweeper, Unsupported};

use super::Quorum;

#[async_trait]
impl Sweeper for Quorum {
    /// The positions of Redis nodes are times, and compare as text, so the lowest skips nothing on any node.
    async fn old_records(&self, age: Duration, from: &str) -> Result<(Vec<LockName>, Option<String>)> {
        let responses = self.on_ledgers(None, (age, from.to_owned()), |ledger, (age, from)| {
            Box::pin(async move { sweeper(ledger)?.old_records(*age, from).await })
        });
        let (names, positions): (Vec<_>, Vec<_>) =
            self.gather_ledgers(None, responses).await?.into_iter().unzip();
        Ok((names.concat(), positions.into_iter().flatten().min()))
    }

    async fn remove_records(&self, locks: &[(LockName, Duration)], dry_run: bool) -> Result<u64> {
        let responses = self.on_ledgers(None, (locks.to_vec(), dry_run), |ledger, (locks, dry_run)| {
            Box::pin(async move { sweeper(ledger)?.remove_records(locks, *dry_run).await })
        });
        Ok(self.gather_ledgers(None, responses).await?.into_iter().max().unwrap_or(0))
    }
}

fn sweeper(ledger: &dyn Ledger) -> Result<&dyn Sweeper> {
    Ok(ledger.sweeper().ok_or_else(|| Unsupported::here("pruning"))?)
}
