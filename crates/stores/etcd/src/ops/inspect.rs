//! Builds the snapshot of a lock.

use leasehold_core::{LockName, Snapshot};

use crate::conn::client::lease_ttls;
use crate::error::Result;
use crate::state::Context;
use crate::state::queue::read_queue;

/// A snapshot fetches the remaining TTL of at most this many waiters.
const MAX_WAITERS_WITH_TTL: usize = 32;

pub(crate) async fn read_snapshot(cx: &Context, name: &LockName) -> Result<Snapshot> {
    let view = read_queue(&cx.conn, &cx.keys(name)).await?;
    let (holders, waiters): (Vec<_>, Vec<_>) = view.holders().partition(|(_, holds)| *holds);
    let shown = holders.into_iter().chain(waiters.into_iter().take(MAX_WAITERS_WITH_TTL));
    let leases =
        shown.map(|(entry, _)| entry.lease).chain(view.cooldowns.iter().map(|cooldown| cooldown.lease));
    let ttls = lease_ttls(&cx.conn, leases.collect()).await?;
    Ok(view.snapshot(name, |lease| ttls.get(&lease).copied()))
}
