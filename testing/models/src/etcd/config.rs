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
    pub wrong_revokes: u8,
    /// Maximum keep-alives that succeed although the lease is gone.
    pub false_acks: u8,
    /// Maximum stale reads.
    pub stale_reads: u8,
    /// Maximum compactions.
    pub compactions: u8,
    /// Maximum watch disconnects.
    pub disconnects: u8,
    /// Maximum lost messages.
    pub losses: u8,
    /// Maximum cancelled claims.
    pub cancels: u8,
    /// Whether a holder may release before its lease expires.
    pub may_release: bool,
    /// Events applied to the initial state.
    pub setup: Vec<Event>,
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
            wrong_revokes: 0,
            false_acks: 1,
            stale_reads: 1,
            compactions: 1,
            disconnects: 1,
            losses: 1,
            cancels: 1,
            may_release: true,
            setup: Vec::new(),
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
            false_acks: 2,
            stale_reads: 2,
            disconnects: 2,
            losses: 3,
            ..Self::small(mutant)
        }
    }

    /// Returns a configuration in which a deposed leader revokes a live lease.
    #[must_use]
    pub fn with_wrong_revoke() -> Self {
        Self {
            clients: 2,
            wrong_revokes: 1,
            losses: 0,
            false_acks: 0,
            stale_reads: 0,
            cancels: 0,
            ..Self::large(None)
        }
    }

    /// Returns the smallest configuration that exposes a mutant, so that it is detected quickly.
    #[must_use]
    pub fn for_mutant(mutant: Mutant) -> Self {
        let base = Self {
            renewals: 0,
            horizon: 4,
            elections: 0,
            false_acks: 0,
            stale_reads: 0,
            compactions: 0,
            disconnects: 0,
            losses: 0,
            cancels: 0,
            ..Self::small(Some(mutant))
        };
        match mutant {
            Mutant::KeepAliveAlone | Mutant::TermsNotCompared => {
                let setup =
                    [second_watches(), vec![Event::Elect, Event::Tick, Event::Confirm(0, 1)]].concat();
                Self { renewals: 1, elections: 1, horizon: 3, may_release: false, setup, ..base }
            }
            Mutant::CountsFoundLease => Self { losses: 1, ..base },
            Mutant::CountsFromReply => base,
            Mutant::CountsFromEvent | Mutant::Together => {
                let revoke = Event::Deliver(Message::Revoke { id: (0, 1) });
                let setup = [second_watches(), vec![Event::Release(0), revoke, Event::Tick]].concat();
                Self { claims: 2, false_acks: 1, horizon: 3, setup, ..base }
            }
            Mutant::ConfirmsByRead => Self { claims: 2, false_acks: 1, ..base },
            Mutant::WatchesFromNow => Self { horizon: 1, ..base },
            Mutant::ForgetsCompaction => Self { horizon: 1, compactions: 1, ..base },
            Mutant::LeaseNotRevoked => Self { clients: 1, horizon: 1, ..base },
            Mutant::RevokesOnce => Self { clients: 1, horizon: 1, losses: 1, ..base },
            Mutant::DeletesKeyOnly => Self { clients: 1, horizon: 1, cancels: 1, ..base },
            Mutant::TokenIsLease => Self { horizon: 1, ..base },
        }
    }
}

/// Returns the events after which the first client holds the lock and the second watches it.
fn second_watches() -> Vec<Event> {
    let enqueue = |client, revision, ahead| {
        let id = (client, 1);
        let enqueued = Message::Enqueued { id, created: Some(revision), ahead, revision };
        vec![
            Event::Acquire(client),
            Event::Deliver(Message::Grant { id, sent: 1 }),
            Event::Deliver(Message::Granted { id, sent: 1, is_new: true }),
            Event::Deliver(Message::Put { id }),
            Event::Deliver(enqueued),
        ]
    };
    [enqueue(0, 1, None), enqueue(1, 2, Some((0, 1))), vec![Event::Watch(1)]].concat()
}
