//! Reads who is in the way of a run.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_core::{Holder, LockName, Result, Snapshot};

use super::target::Target;
use crate::client::Leasehold;
use crate::lease::outer;

/// The state of a job's locks.
#[derive(Debug, Clone, Default)]
pub(crate) enum LockState {
    /// The run is about to find out, by trying them.
    #[default]
    Unread,
    /// The run holds them, with this token.
    Own(u64),
    Free,
    /// One is held by a run that has started this program, so no wait can end.
    Enclosing,
    /// Another client holds the job's own lock.
    Held(Box<Holder>),
    /// Another client holds one of its other locks.
    OtherHeld,
    /// One is in cooldown for this much longer.
    Cooldown(Duration),
}

impl LockState {
    pub(crate) async fn read(client: &Leasehold, target: &Target) -> Result<Self> {
        let locks = try_join_all(target.names().map(|name| snapshot(client, name))).await?;
        let holders: Vec<_> = locks.iter().map(|lock| live_holder(lock, client)).collect();
        let cooldown = locks.iter().filter_map(|lock| Some(lock.closed.as_ref()?.left)).max();
        Ok(match holders.as_slice() {
            all if all.iter().flatten().any(|holder| outer::has_started_this(holder, client)) => {
                Self::Enclosing
            }
            [Some(holder), ..] => Self::Held(Box::new(holder.clone())),
            all if all.iter().any(Option::is_some) => Self::OtherHeld,
            _ => cooldown.map_or(Self::Free, Self::Cooldown),
        })
    }

    /// Returns the other client that holds the job's own lock.
    pub(crate) fn holder(&self) -> Option<&Holder> {
        if let Self::Held(holder) = self { Some(holder) } else { None }
    }

    pub(crate) fn is_blocked(&self) -> bool {
        matches!(self, Self::Held(_) | Self::OtherHeld | Self::Cooldown(_))
    }
}

/// Reads one lock. Its name has no namespace.
pub(crate) async fn snapshot(client: &Leasehold, name: &LockName) -> Result<Snapshot> {
    client.inspect(name).await
}

/// Returns the holder of a lock. A store without a clock also shows one whose lease has expired.
fn live_holder(lock: &Snapshot, client: &Leasehold) -> Option<Holder> {
    lock.holders
        .iter()
        .filter(|entry| !entry.has_expired())
        .find_map(|entry| Holder::of(entry, client.owner()))
}
