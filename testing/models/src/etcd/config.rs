//! Bounds and mutants of the etcd model.

use super::{Event, Message};

/// A deliberate protocol bug that the model checker must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mutant {
    /// A keep-alive alone renews the lease.
    KeepAliveAlone,
    /// A keep-alive is confirmed by a later quorum write in any term.
    TermsNotCompared,
    /// The quorum write is sent concurrently with the keep-alive, so it may commit first.
    Together,
    /// An existing lease is counted from the retried grant request.
    CountsFoundLease,
    /// Validity is counted from the reply.
    CountsFromReply,
    /// A waiter is granted the lock without a quorum check that its key exists.
    ConfirmsByRead,
    /// A waiter counts validity from the moment it became first.
    CountsFromEvent,
    /// A watch starts at the current revision.
    WatchesFromNow,
    /// A watch starts at the current revision if unseen events were compacted.
    ForgetsCompaction,
    /// Release and cancel leave the lease to expire.
    LeaseNotRevoked,
    /// A failed revoke is not retried.
    RevokesOnce,
    /// Release deletes only the key, so an in-flight put can still use the lease.
    DeletesKeyOnly,
    /// The token is the lease's number.
    TokenIsLease,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 13] = [
        Self::KeepAliveAlone,
        Self::TermsNotCompared,
        Self::Together,
        Self::CountsFoundLease,
        Self::CountsFromReply,
        Self::ConfirmsByRead,
        Self::CountsFromEvent,
        Self::WatchesFromNow,
        Self::ForgetsCompaction,
        Self::LeaseNotRevoked,
        Self::RevokesOnce,
        Self::DeletesKeyOnly,
        Self::TokenIsLease,
    ];
}

/// The model's configuration and bounds.
#[derive(Debug, Clone)]
pub struct Etcd {
    /// Number of clients.
    pub clients: u8,
    /// Maximum claims per client.
    pub claims: u8,
    /// Maximum renewals per client.
    pub renewals: u8,
    /// The lease TTL, in seconds.
    pub ttl: u8,
    /// The time bound.
    pub horizon: u8,
    /// Maximum elections while the previous leader is paused.
    pub elections: u8,
    /// Maximum live leases revoked by a deposed leader.
    pub betrayals: u8,
    /// Maximum keep-alives that succeed although the lease is gone.
    pub lies: u8,
    /// Maximum stale reads.
    pub stale: u8,
    /// Maximum compactions.
    pub compactions: u8,
    /// Maximum watch disconnects.
    pub breaks: u8,
    /// Maximum lost messages.
    pub losses: u8,
    /// Maximum cancelled claims.
    pub cancels: u8,
    /// Whether a holder may release before its lease expires.
    pub finishes: bool,
    /// Events applied to the initial state.
    pub before: Vec<Event>,
    /// The active mutant, if any.
    pub mutant: Option<Mutant>,
}

impl Etcd {
    /// Returns a two-client configuration for breadth-first search.
    #[must_use]
    pub fn small(mutant: Option<Mutant>) -> Self {
        Self {
            clients: 2,
            claims: 1,
            renewals: 1,
            ttl: 2,
            horizon: 5,
            elections: 1,
            betrayals: 0,
            lies: 1,
            stale: 1,
            compactions: 1,
            breaks: 1,
            losses: 1,
            cancels: 1,
            finishes: true,
            before: Vec::new(),
            mutant,
        }
    }

    /// Returns a three-client configuration for random walks.
    #[must_use]
    pub fn large(mutant: Option<Mutant>) -> Self {
        Self {
            clients: 3,
            claims: 2,
            renewals: 2,
            ttl: 3,
            horizon: 12,
            elections: 2,
            lies: 2,
            stale: 2,
            breaks: 2,
            losses: 3,
            ..Self::small(mutant)
        }
    }

    /// Returns a configuration in which a deposed leader revokes a live lease.
    #[must_use]
    pub fn betrayed() -> Self {
        Self { clients: 2, betrayals: 1, losses: 0, lies: 0, stale: 0, cancels: 0, ..Self::large(None) }
    }

    /// Returns the smallest configuration that exposes a mutant, so that it is detected quickly.
    #[must_use]
    pub fn for_mutant(mutant: Mutant) -> Self {
        let still = Self {
            renewals: 0,
            horizon: 4,
            elections: 0,
            lies: 0,
            stale: 0,
            compactions: 0,
            breaks: 0,
            losses: 0,
            cancels: 0,
            ..Self::small(Some(mutant))
        };
        match mutant {
            Mutant::KeepAliveAlone | Mutant::TermsNotCompared => {
                let before = [second_watches(), vec![Event::Elect, Event::Tick, Event::Prove(0, 1)]].concat();
                Self { renewals: 1, elections: 1, horizon: 3, finishes: false, before, ..still }
            }
            Mutant::CountsFoundLease => Self { losses: 1, ..still },
            Mutant::CountsFromReply => still,
            Mutant::CountsFromEvent | Mutant::Together => {
                let gone = Event::Deliver(Message::Revoke { id: (0, 1) });
                let before = [second_watches(), vec![Event::Leave(0), gone, Event::Tick]].concat();
                Self { claims: 2, lies: 1, horizon: 3, before, ..still }
            }
            Mutant::ConfirmsByRead => Self { claims: 2, lies: 1, ..still },
            Mutant::WatchesFromNow => Self { horizon: 1, ..still },
            Mutant::ForgetsCompaction => Self { horizon: 1, compactions: 1, ..still },
            Mutant::LeaseNotRevoked => Self { clients: 1, horizon: 1, ..still },
            Mutant::RevokesOnce => Self { clients: 1, horizon: 1, losses: 1, ..still },
            Mutant::DeletesKeyOnly => Self { clients: 1, horizon: 1, cancels: 1, ..still },
            Mutant::TokenIsLease => Self { horizon: 1, ..still },
        }
    }
}

/// Returns the events after which the first client holds the lock and the second watches it.
fn second_watches() -> Vec<Event> {
    let stands = |client, revision, ahead| {
        let id = (client, 1);
        let placed = Message::Placed { id, created: Some(revision), ahead, revision };
        vec![
            Event::Ask(client),
            Event::Deliver(Message::Grant { id, sent: 1 }),
            Event::Deliver(Message::Granted { id, sent: 1, made: true }),
            Event::Deliver(Message::Put { id }),
            Event::Deliver(placed),
        ]
    };
    [stands(0, 1, None), stands(1, 2, Some((0, 1))), vec![Event::Watch(1)]].concat()
}
