//! Reads the state that a waiter is waiting on.

use std::sync::Arc;

use leasehold_core::{LockName, Readiness, Watch};

use crate::conn::retry::Gone;
use crate::error::Result;
use crate::state::db::Db;

/// Maximum number of liveness FIFOs that one waiter watches. A timer covers the rest.
const MOST_WATCHED: usize = 8;
/// The result of one poll by a waiter.
#[derive(Debug)]
pub(crate) struct View {
    pub(crate) ruling: Readiness,
    /// The liveness ids of clients whose death could end the wait.
    pub(crate) lives: Vec<Arc<str>>,
    /// Whether the claim is detached from any process, so that no notification can reach it.
    pub(crate) alone: bool,
}

impl Db {
    /// Polls the state that a waiter is waiting on.
    pub(crate) fn look(&mut self, name: &LockName, watch: Watch, gone: Gone<'_>) -> Result<View> {
        self.read(gone, |db, at| {
            let (line, begins) = db.line_and_news(name, at)?;
            let mut lives: Vec<Arc<str>> = Vec::new();
            let mine = match watch {
                Watch::Turn(id) | Watch::Hold(id) => line.members.iter().position(|member| member.id == id),
                Watch::Any(_) => Some(line.members.len()),
            };
            // Watch the holders and the entry directly ahead. Each waiter is watched by the one behind it, so
            // some waiter notices every death that matters.
            let before = mine.and_then(|index| index.checked_sub(1));
            for (index, member) in line.members.iter().enumerate() {
                let matters = Some(index) != mine && (member.held.is_some() || Some(index) == before);
                if let Some(life) = member.life.as_ref().filter(|_| matters && lives.len() < MOST_WATCHED)
                    && !db.lives.is_mine(life)
                    && !lives.contains(life)
                {
                    lives.push(life.clone());
                }
            }
            let alone =
                mine.and_then(|index| line.members.get(index)).is_some_and(|member| member.life.is_none());
            let ruling = match watch {
                // Make the waiter claim again, which stores the cooldown. Otherwise every poll would restart
                // it.
                Watch::Turn(_) if begins => Readiness::Ready,
                watch => line.rule(at.boot, watch),
            };
            Ok(View { ruling, lives, alone })
        })
    }
}
