//! Removes expired claims whose session is still alive.
//!
//! The client keeps a session alive whether or not its claims are in use. An unrenewed lease, or the queue
//! entry of a future that is no longer polled, would therefore last as long as the process. A background task
//! deletes them when they expire.

use std::sync::{Arc, Weak};
use std::time::Duration;

use leasehold_core::{ClaimId, TOMBSTONE_TTL, fault};
use tokio::time::sleep;

use crate::fail::Result;
use crate::holds::Hold;
use crate::node::is_of;
use crate::session::Session;
use crate::store::{Shared, ZooKeeperStore};

/// The interval between checks.
const PAUSE: Duration = Duration::from_millis(250);

impl ZooKeeperStore {
    /// Starts the background task, unless it is already running.
    pub(crate) fn watch_over(&self) {
        let watch = |shared: Weak<Shared>| async move {
            loop {
                sleep(PAUSE).await;
                let Some(shared) = shared.upgrade() else { return };
                Self(shared).take_lapsed().await;
            }
        };
        self.0.lapses.get_or_init(|| tokio::spawn(watch(Arc::downgrade(&self.0))).abort_handle());
    }

    async fn take_lapsed(&self) {
        if fault!("zookeeper_nothing_lapses") {
            return;
        }
        for (id, hold) in self.0.holds.lapsed(self.0.clock.now()) {
            // A failed deletion is retried in the next round.
            drop(self.take_one(id, hold).await);
        }
    }

    async fn take_one(&self, id: ClaimId, hold: Hold) -> Result<()> {
        let Hold { session: last, from, node, granted, sent, line, .. } = hold;
        let life = last.life;
        let lives = |session: &Arc<Session>| !session.has_ended();
        // If the outcome of a move is unknown, the node may still belong to the previous session.
        if let Some(session) = Some(last).filter(lives).or(from.filter(lives)) {
            if let Some(node) = &node {
                self.take_away(&session, &node.path).await?;
            } else if sent {
                // The response was lost. Find the node by id, after a write that ensures the server is up to
                // date.
                self.stands(&session, self.0.paths.root()).await?;
                for node in self.children(&session, &line).await? {
                    if is_of(&node, id) {
                        self.take_away(&session, &format!("{line}/{node}")).await?;
                    }
                }
            }
        }
        if self.0.holds.lapsing(id).is_none() {
            // The lease lived on in another process, and this client has taken it back.
            return Ok(());
        }
        if granted.is_some() {
            self.0.holds.end(id, self.0.clock.now(), life + TOMBSTONE_TTL);
        }
        self.0.holds.lapse_done(id);
        self.0.sessions.forget(id);
        Ok(())
    }
}
