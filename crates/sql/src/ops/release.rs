//! Releases claims and ends cooldowns.

use std::sync::Arc;

use leasehold_core::{ClaimId, LockName, Owner, Release, ReleaseMode};

use crate::conn::database::Database;
use crate::conn::pool::Haste;
use crate::error::Result;
use crate::ops::Context;
use crate::ops::group_commit::{Answer, Order};

impl<D: Database> Context<D> {
    pub(crate) async fn release(
        self: &Arc<Self>,
        name: &LockName,
        id: ClaimId,
        leave: ReleaseMode,
    ) -> Result<Release> {
        self.watcher.places.forget(id);
        match self.clone().ask(Order::Release(name.clone(), id, leave)).await? {
            Answer::Released(released) => Ok(released),
            Answer::Stands(_) => Ok(Release::NotHeld),
        }
    }

    pub(crate) async fn end_cooldown(&self, name: &LockName, by: &Owner) -> Result<bool> {
        let asked = [(name.clone(), None)];
        let ended = self.step(Haste::Usual, &asked, |lines, _, _| {
            lines.first_mut().is_some_and(|line| line.end_cooldown(by))
        });
        ended.await
    }
}
