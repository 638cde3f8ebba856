//! Reads the state that a waiter is waiting on.

use std::sync::Arc;

use leasehold_core::{LockName, Readiness, Watch};

use crate::conn::retry::Cancelled;
use crate::error::Result;
use crate::state::db::Db;
use crate::state::excerpt::{Purpose, Reader};

/// Maximum number of liveness files that one waiter watches. A timer covers the rest.
const MAX_WATCHED: usize = 8;
/// The result of one poll by a waiter.
#[derive(Debug)]
pub(crate) struct PollResult {
    pub(crate) readiness: Readiness,
    /// The liveness ids of clients whose death could end the wait.
    pub(crate) blockers: Vec<Arc<str>>,
    /// Whether the claim is detached from any process, so that no notification can reach it.
    pub(crate) detached: bool,
}

impl Db {
    /// Polls the state that a waiter is waiting on.
    pub(crate) fn poll(
        &mut self,
        name: &LockName,
        watch: Watch,
        cancelled: Cancelled<'_>,
    ) -> Result<PollResult> {
        self.read(cancelled, |db, at| {
            let (queue, starts_cooldown) = match watch {
                Watch::Turn(id) | Watch::Hold(id) => {
                    let reader = Reader {
                        connection: &db.connection,
                        liveness: &db.liveness,
                        name,
                        tombstone: None,
                        now: at.boot,
                    };
                    let excerpt = reader.read(Purpose::Poll(id))?;
                    (excerpt.queue, excerpt.starts_cooldown)
                }
                Watch::Any(_) => (db.read_queue(name, at)?, false),
            };
            let mut blockers: Vec<Arc<str>> = Vec::new();
            let position = match watch {
                Watch::Turn(id) | Watch::Hold(id) => queue.members.iter().position(|entry| entry.id == id),
                Watch::Any(_) => Some(queue.members.len()),
            };
            // Watch the holders and the entry directly ahead. Each waiter is watched by the one behind it, so
            // some waiter notices every death that matters.
            let before = position.and_then(|index| index.checked_sub(1));
            for (index, entry) in queue.members.iter().enumerate() {
                let matters = Some(index) != position && (entry.held.is_some() || Some(index) == before);
                if let Some(life) =
                    entry.liveness_id.as_ref().filter(|_| matters && blockers.len() < MAX_WATCHED)
                    && !db.liveness.is_mine(life)
                    && !blockers.contains(life)
                {
                    blockers.push(life.clone());
                }
            }
            let detached = position
                .and_then(|index| queue.members.get(index))
                .is_some_and(|entry| entry.liveness_id.is_none());
            let readiness = match watch {
                // Make the waiter claim again, which stores the cooldown. Otherwise every poll would restart
                // it.
                Watch::Turn(_) if starts_cooldown => Readiness::Ready,
                watch => queue.readiness(at.boot, watch),
            };
            Ok(PollResult { readiness, blockers, detached })
        })
    }
}
