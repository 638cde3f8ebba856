//! Remembers the locks in whose queues this client last saw other claims, so that it tries no shortcut in vain.

use std::collections::HashMap;
use std::sync::Mutex;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{ClaimId, LockMode, LockName, Queue};

/// Maximum locks remembered.
const MAX_REMEMBERED: usize = 10_000;

/// What a lock's queue contains besides one claim of this client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contention {
    /// Nothing.
    None,
    /// Exclusive claims.
    Exclusive,
    /// Any other claims, or a cooldown.
    Mixed,
}

impl Contention {
    pub(crate) fn of(queue: &Queue, own: ClaimId) -> Self {
        match queue.cooldown {
            None if queue.members.iter().all(|entry| entry.id == own) => Self::None,
            None if queue.members.iter().all(|entry| entry.lock_mode == LockMode::EXCLUSIVE) => {
                Self::Exclusive
            }
            _ => Self::Mixed,
        }
    }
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
