//! Remembers the locks in whose queues this client last saw other claims, so that it tries no shortcut in vain.

use std::collections::HashMap;
use std::sync::Mutex;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{ClaimId, LockMode, LockName, Queue, Verdict, admit};

/// Maximum locks remembered.
const MAX_REMEMBERED: usize = 10_000;

/// What a lock's queue contains besides one claim of this client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contention {
    /// Nothing.
    None,
    /// Exclusive claims.
    Exclusive,
    /// Holders that leave room for the claim, and no waiter or pending upgrade.
    Shared,
    /// Any other claims, or a cooldown.
    Mixed,
}

impl Contention {
    /// `wanted` is the mode that the claim `own` asks for, unless it has ended.
    pub(crate) fn of(queue: &Queue, own: ClaimId, wanted: Option<LockMode>) -> Self {
        match queue.cooldown {
            None if queue.members.iter().all(|entry| entry.id == own) => Self::None,
            None if queue.members.iter().all(|entry| entry.lock_mode == LockMode::EXCLUSIVE) => {
                Self::Exclusive
            }
            None if has_only_holders(queue) && wanted.is_none_or(|mode| has_room(queue, own, mode)) => {
                Self::Shared
            }
            _ => Self::Mixed,
        }
    }
}

fn has_only_holders(queue: &Queue) -> bool {
    queue.members.iter().all(|entry| entry.held.is_some() && entry.upgrade_to.is_none())
}

fn has_room(queue: &Queue, own: ClaimId, wanted: LockMode) -> bool {
    let others: Vec<_> = queue.members.iter().filter(|it| it.id != own).map(|it| it.lock_mode).collect();
    admit(&others, wanted) == Verdict::Admit
}

/// The contention of each lock when this client last claimed or released it. It is only a hint.
#[derive(Debug, Default)]
pub(crate) struct ContendedLocks(Mutex<HashMap<LockName, Contention>>);

impl ContendedLocks {
    pub(crate) fn get(&self, name: &LockName) -> Contention {
        self.0.lock().ignore_poison().get(name).copied().unwrap_or(Contention::None)
    }

    pub(crate) fn set(&self, name: &LockName, contention: Contention) {
        let mut locks = self.0.lock().ignore_poison();
        if contention == Contention::None {
            locks.remove(name);
            return;
        }
        if locks.len() >= MAX_REMEMBERED {
            locks.clear();
        }
        locks.insert(name.clone(), contention);
    }
}
