//! Waits for a lock to change. A release is announced on the lock's channel; an expiry and a grant are not.

use std::future::pending;
use std::time::Duration;

use leasehold_core::{Cursor, Watch};
use tokio::time::{sleep, timeout};

use crate::error::Result;
use crate::ops::Context;
use crate::ops::wait::POLL_INTERVAL;
use crate::schema::redisson::channel;
use crate::state::redisson::{HashLock, OBSERVER_CURSOR, WAITER_CURSOR};
use crate::watch::channels::Listener;

/// How often a subscribed waiter polls, in case the key was deleted without a message.
const SUBSCRIBED_POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Context {
    pub(in crate::ops) async fn wait_for_hash(&self, key: &str, since: &Cursor) -> Result<()> {
        let kind = since.as_bytes().first().copied().unwrap_or_default();
        let holder = match Watch::parse(since) {
            Some(Watch::Hold(id)) => Some(id),
            None if [WAITER_CURSOR, OBSERVER_CURSOR].contains(&kind) => None,
            _ => return Ok(()),
        };
        let has_changed =
            |lock: &HashLock| holder.map_or_else(|| lock.cursor(kind) != *since, |id| !lock.is_held_by(id));
        loop {
            // Subscribe before reading, so that no release falls between the two.
            let mut listener = self.listen(key).await?;
            let sent = self.clock.now();
            let (lock, _) = self.read_hash(key).await?;
            if has_changed(&lock) {
                return Ok(());
            }
            let polls = kind != WAITER_CURSOR || listener.is_none();
            let next_read = lock.left().unwrap_or(Duration::MAX).min(SUBSCRIBED_POLL_INTERVAL);
            tokio::select! {
                // A waiter claims at once, because another read would let it lose the race to the other waiters.
                () = next_message(&mut listener) => if kind == WAITER_CURSOR { return Ok(()) },
                () = self.clock.sleep_until(sent.after(next_read)) => {}
                () = sleep(POLL_INTERVAL), if polls => {}
            }
        }
    }

    /// Returns `None` if the subscription is refused or slow. A slow one serves a later call.
    async fn listen(&self, key: &str) -> Result<Option<Listener>> {
        let node = self.router.node_for(key).await?;
        Ok(timeout(POLL_INTERVAL, self.channels.listen(node, channel(key))).await.ok().flatten())
    }
}

/// Also returns when the subscription ends, because a message may have been missed.
async fn next_message(listener: &mut Option<Listener>) {
    match listener {
        Some(listener) => drop(listener.changed().await),
        None => pending().await,
    }
}
