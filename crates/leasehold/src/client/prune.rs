//! Removes all expired data and old history now, instead of in the background.

use std::collections::BTreeSet;

use futures_util::FutureExt as _;
use leasehold_core::{LockName, Result, Swept, Unsupported};

use crate::client::Leasehold;
use crate::engine::ops::sweep::{Pass, Sweep};

/// What [`Leasehold::prune`] has found.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pruned {
    /// The number of items that were examined.
    pub examined: u64,
    /// The number of expired claims, tombstones, cooldowns, markers and counters that were removed, and of records
    /// beyond the store's own limit.
    pub expired: u64,
    /// The number of history records that were removed because of their age.
    pub records: u64,
}

impl Leasehold {
    /// Removes the store's expired data, and this namespace's history beyond [`history_keep`](crate::Builder::history_keep).
    /// With `dry_run`, it only counts them. It calls `on_progress` after each step.
    ///
    /// Clients do the same in the background, a little at a time. This is for catching up.
    ///
    /// # Errors
    ///
    /// Fails if the store does not respond, or has no way to remove records. Calling it again is safe.
    ///
    /// # Cancel safety
    ///
    /// The current step continues in the background.
    pub async fn prune(&self, dry_run: bool, mut on_progress: impl FnMut(Pruned) + Send) -> Result<Pruned> {
        let mut total = Pruned::default();
        for pass in [Pass::History, Pass::Expired] {
            let mut position = Some(String::new());
            let mut seen = BTreeSet::new();
            while let Some(from) = position {
                let swept;
                (swept, seen) = self.prune_step(pass, from, seen, dry_run).await?;
                total.examined += swept.examined;
                *(if pass == Pass::History { &mut total.records } else { &mut total.expired }) +=
                    swept.removed;
                on_progress(total);
                position = swept.next;
            }
        }
        Ok(total)
    }

    async fn prune_step(
        &self,
        pass: Pass,
        from: String,
        mut seen: BTreeSet<LockName>,
        dry_run: bool,
    ) -> Result<(Swept, BTreeSet<LockName>)> {
        let step = self.client.on_engine(move |engine| {
            async move {
                let sweep = Sweep::new(&engine).ok_or_else(|| Unsupported::here("pruning"))?;
                Ok((sweep.step(pass, &from, &mut seen, dry_run).await?, seen))
            }
            .boxed_local()
        });
        step.await?
    }
}
