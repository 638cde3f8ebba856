//! What a store supports, and the check of each claim against it before the claim is sent.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::queue::{duplicate_name_error, first_duplicate};
use crate::store_support::durations::exact;
use crate::{Claim, LockDelay, LockMode, QueuePolicy, Result, Unsupported};

/// The strength of a store's fencing tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Fencing {
    /// Tokens increase unless the store loses its counter while its clock is behind.
    BestEffort,
    /// Tokens increase as long as the store keeps the data that it has committed. A restore can lower them.
    Strong,
}

/// The source of a store's tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum TokenSource {
    /// The store's own revision number, one per grant.
    Revision,
    /// A [`Counter`](crate::Counter), which supports reserved ranges and proposed tokens.
    Counter,
}

/// The lock modes that a store supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LockModeSupport {
    /// Only exclusive locks.
    Exclusive,
    /// All lock modes.
    Any,
}

/// Whether a store keeps a queue of waiters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Queueing {
    /// The store has no queue.
    Never,
    /// The store queues the claims that request it.
    OnRequest,
    /// The store queues every claim that may wait, because its locks are built on a queue.
    Always,
}

/// What ends a lease whose holder died.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Expiry {
    /// The claim's TTL.
    PerClaim,
    /// The end of a session that several claims may share.
    Session,
}

/// How a waiter learns that its turn has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Wake {
    /// The store notifies the waiter.
    Push,
    /// The waiter polls.
    Poll,
}

/// The scope within which a store's locks exclude each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Reach {
    /// One process.
    Process,
    /// All processes of one host.
    Host,
    /// All hosts that use the store.
    Fleet,
}

/// The features and limits of a store.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Capabilities {
    /// The strength of the fencing tokens.
    pub fencing: Fencing,
    /// The source of the tokens.
    pub token_source: TokenSource,
    /// The supported lock modes.
    pub lock_modes: LockModeSupport,
    /// Whether waiters are queued.
    pub queueing: Queueing,
    /// What ends the lease of a dead holder.
    pub expiry: Expiry,
    /// How waiters are woken.
    pub wake: Wake,
    /// Whether a release can start a cooldown.
    pub cooldown: bool,
    /// Whether several locks can be claimed atomically ([`Store::claim_all`](crate::Store::claim_all)).
    pub atomic_batch: bool,
    /// Whether a held claim can be upgraded or downgraded without releasing the lock ([`Claim::mode_sequence`]).
    pub conversion: bool,
    /// Whether a lease can pass to another owner without the lock becoming free ([`Claim::succeeds`]).
    pub transfer: bool,
    /// Whether a lease that ends uncleanly can start a cooldown ([`LockDelay`]).
    pub lock_delay: bool,
    /// The scope of the locks.
    pub reach: Reach,
    /// The supported range of TTLs.
    pub ttl: RangeInclusive<Duration>,
}

impl Capabilities {
    /// Checks that the store supports this batch: each claim is supported, and no name appears twice.
    ///
    /// # Errors
    ///
    /// The error names the unsupported feature or the duplicate lock.
    pub fn check_all(&self, claims: &[Claim]) -> Result<()> {
        if !self.atomic_batch {
            return Err(Unsupported::here("acquiring several locks atomically").into());
        }
        if let Some(index) = first_duplicate(claims.iter().map(|claim| &claim.name)) {
            return Err(duplicate_name_error(&claims[index].name).into());
        }
        claims.iter().try_for_each(|claim| self.check(claim))
    }

    /// Checks that the store supports this claim, so that stores never receive one that they cannot handle.
    ///
    /// # Errors
    ///
    /// The error names the unsupported feature.
    pub fn check(&self, claim: &Claim) -> Result<()> {
        let Self { token_source, lock_modes, queueing, ttl, transfer, lock_delay, .. } = self;
        let unsupported = |what: &str| Err(Unsupported::here(what).into());
        if *lock_modes == LockModeSupport::Exclusive && claim.lock_mode != LockMode::EXCLUSIVE {
            return unsupported("shared locks and permits");
        }
        if *queueing == Queueing::Never && claim.queue_policy == QueuePolicy::Fifo {
            return unsupported("FIFO queueing (fair locks and write locks)");
        }
        if *token_source == TokenSource::Revision && claim.proposed.is_some() {
            return unsupported("proposed tokens");
        }
        if !transfer && claim.succeeds.is_some() {
            return unsupported("handing a lease to another owner");
        }
        if !lock_delay && claim.lock_delay != LockDelay::NONE {
            return unsupported("a cooldown after an unclean exit");
        }
        if !ttl.contains(&claim.ttl) {
            let low = exact(*ttl.start());
            let high = exact(*ttl.end());
            let ttl = exact(claim.ttl);
            let what = format!("a TTL of {ttl}: expected {low} to {high}");
            return Err(Unsupported::new(what).help("choose a TTL within that range").into());
        }
        Ok(())
    }
}
