//! Claims: requests by one owner for a share of a lock, identified by id.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::{
    Error, LockMode, LockName, Note, Op, Owner, Result, ServerTime, StoreError, StoreErrorKind, Token,
};

/// A claim's id: 128 unguessable bits.
///
/// The id makes every request idempotent and authorises renewal and release, so it is never logged or passed
/// to a child process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClaimId(u128);

impl ClaimId {
    /// Generates an id from the operating system's random number generator.
    ///
    /// # Errors
    ///
    /// Fails if the generator fails, which happens only very early in boot.
    pub fn random() -> Result<Self> {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes).map_err(|error| {
            Error::from(
                StoreError::new(StoreErrorKind::Unexpected, Op::Claim, "getrandom")
                    .with_message(format!("cannot generate a random claim id: {error}")),
            )
        })?;
        Ok(Self(u128::from_be_bytes(bytes)))
    }

    /// Restores an id from its stored bytes.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(u128::from_be_bytes(bytes))
    }

    /// Returns the id as bytes for storage.
    #[must_use]
    pub const fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }
}

impl fmt::Debug for ClaimId {
    /// Prints a prefix that tells ids apart in a log but is too short to release the claim with.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClaimId({:04x}..)", self.0 >> 112)
    }
}

/// A claim's queue policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum QueuePolicy {
    /// Tries once: the claim is granted now or leaves nothing in the store.
    Now,
    /// May wait. A new claim may take a free lock, but not ahead of a waiter that has waited long.
    Any,
    /// Waits in strict arrival order.
    Fifo,
}

/// The lock delay: how long a lock stays in cooldown after its lease ends *uncleanly*, by expiry or the
/// holder's death. A release (even by another client) and a handover to another owner are clean.
///
/// A holder that was paused may still write when it resumes. For resources that cannot check tokens, the
/// delay gives such writes time to arrive before the next holder starts, like Chubby's *lock-delay*.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct LockDelay {
    /// The cooldown, counted from the end of the lease.
    pub delay: Duration,
    /// The cooldown, counted from the grant. Keeps a job's minimum interval even if a run dies.
    pub at_least: Duration,
}

impl LockDelay {
    /// No delay: the lock is free immediately.
    pub const NONE: Self = Self { delay: Duration::ZERO, at_least: Duration::ZERO };
}

/// A request by one owner for a share of a lock.
///
/// Claims with the same id are the same claim, so a client recovers from a lost response by resending it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The lock's name.
    pub name: LockName,
    /// The claim's id.
    pub id: ClaimId,
    /// The client that submits the claim.
    pub owner: Arc<Owner>,
    /// How much of the lock the claim takes.
    pub lock_mode: LockMode,
    /// 0 for the first request, and incremented whenever the owner changes the lock mode,
    /// including back to an earlier one.
    ///
    /// Of two requests with different modes, the one with the higher number wins, whichever arrives first. A
    /// delayed request therefore cannot downgrade a writer or revive a cancelled upgrade.
    pub mode_sequence: u32,
    /// Whether and in which order the claim waits.
    pub queue_policy: QueuePolicy,
    /// How long the store keeps the lease without a renewal.
    pub ttl: Duration,
    /// A message that other users of the lock can read.
    pub note: Note,
    /// Whether the lease outlasts its TTL while a process of the holder is known to be alive. Applies to
    /// stores that learn this from the kernel ([`Store::liveness_handle`](crate::Store::liveness_handle)); other stores ignore
    /// it.
    pub anchored: bool,
    /// The lock delay that applies if the lease ends without being released.
    pub lock_delay: LockDelay,
    /// The claim whose lease this one takes over without the lock becoming free. Knowing its id proves that
    /// the holder agreed. This claim must have the same share as the held one.
    pub succeeds: Option<ClaimId>,
    /// How many consecutive tokens to reserve, at least 1. A range lets a process hand the lease from task to
    /// task, each with a higher token. A store may grant fewer.
    pub tokens: u32,
    /// The highest token that the client has seen. A store with a counter grants a higher one, provided this
    /// is at most a day ahead of the store's clock. This keeps tokens increasing after a store loses its
    /// data.
    pub seen: Option<Token>,
    /// The token that the claim must get. A quorum node grants the claim only if this exceeds its own
    /// counter.
    pub proposed: Option<Token>,
    /// The deadline for executing the claim, by the store's clock. A claim that arrives later is rejected,
    /// because its client has long since abandoned it.
    pub not_after: Option<ServerTime>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_unique_and_redacted() {
        let one = ClaimId::random().unwrap();
        let two = ClaimId::random().unwrap();
        assert_ne!(one, two);
        assert_eq!(ClaimId::from_bytes(one.to_bytes()), one);
        assert!(format!("{one:?}").len() < 20, "a debug print must not carry the whole id");
    }
}
