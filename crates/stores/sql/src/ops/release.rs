//! Releases claims and ends cooldowns.

use std::sync::Arc;

use leasehold_core::{ClaimId, LockName, Owner, Release, ReleaseMode};

use crate::conn::database::Database;
use crate::error::Result;
use crate::ops::Context;
use crate::ops::request::{Request, Response};
use crate::ops::transaction::Role;

impl<D: Database> Context<D> {
    /// Releases a claim. One that `is_settled` needs no tombstone.
    pub(crate) async fn release(
        self: &Arc<Self>,
        name: &LockName,
        id: ClaimId,
        mode: ReleaseMode,
        is_settled: bool,
    ) -> Result<Release> {
        self.watcher.waiters.forget(id);
        let is_withdrawal = mode == ReleaseMode::Open && self.ungranted.contains(id);
        let role = if is_withdrawal { Role::Waiter } else { Role::Holder };
        let request = Request::Release { name: name.clone(), id, mode, is_settled, role };
        let response = self.clone().submit(request).await;
        if let Some(shortcuts) = &self.shortcuts {
            shortcuts.shared_leases.remove(id);
        }
        let response = response?;
        self.ungranted.remove(id);
        match response {
            Response::Released(released) => Ok(released),
            Response::Claimed(_) => Ok(Release::NotHeld),
        }
    }

    pub(crate) async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        let targets = [(name.clone(), None)];
        let ended = self.transact(Role::Holder, &targets, |queues, _, _| {
            queues.first_mut().is_some_and(|queue| queue.end_cooldown(by))
        });
        ended.await
    }
}
