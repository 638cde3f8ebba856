//! Bounds and mutants of the ZooKeeper model.

use super::Event;

/// A deliberate protocol bug that the model checker must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mutant {
    /// A read response renews a lease.
    RenewsByRead,
    /// Validity is counted from the send time of the quorum write.
    CountsOwnSending,
    /// Validity is counted from a touch that may not have reached the leader.
    CountsUnripe,
    /// Validity is counted from the reply.
    CountsFromReply,
    /// A successful reconnect renews a lease.
    ReconnectCounts,
    /// A client adopts a node that another session created.
    AdoptsAnothers,
    /// A client does not search for its node after a lost create response.
    NeverSearches,
    /// A client searches for its node on a server that may be stale.
    SearchesByRead,
    /// The token is the node's sequence number.
    TokenIsSequence,
    /// A grant without a write counts from a touch that no write has confirmed.
    ConfirmsByRead,
    /// A waiter is granted the lock when the watched node is deleted, without reading the queue.
    GrantsOnEvent,
    /// A short grant moves to a session that may end before the grant does.
    MovesToUnproven,
    /// A node is watched without checking that it still exists.
    WatchesFromNow,
    /// A takeover deletes and recreates the node in separate steps.
    TakesOverApart,
    /// A takeover succeeds although the node is gone.
    TakesOverWhatIsGone,
    /// A takeover assigns a new token.
    TokenOfNewNode,
    /// A takeover that finds the node in its own session, after a lost response, takes the lease for lost and releases it.
    DisownsOwnMove,
    /// A client that gives up a takeover forgets that the node may have moved.
    ForgetsMove,
    /// A client that gives up a takeover deletes the moved node at once.
    DeletesMoveEarly,
    /// A release frees the lock although another process shares the lease.
    ReleasesUnderSharer,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 20] = [
        Self::RenewsByRead,
        Self::CountsOwnSending,
        Self::CountsUnripe,
        Self::CountsFromReply,
        Self::ReconnectCounts,
        Self::AdoptsAnothers,
        Self::NeverSearches,
        Self::SearchesByRead,
        Self::TokenIsSequence,
        Self::ConfirmsByRead,
        Self::GrantsOnEvent,
        Self::MovesToUnproven,
        Self::WatchesFromNow,
        Self::TakesOverApart,
        Self::TakesOverWhatIsGone,
        Self::TokenOfNewNode,
        Self::DisownsOwnMove,
        Self::ForgetsMove,
        Self::DeletesMoveEarly,
        Self::ReleasesUnderSharer,
    ];
}

/// The model's configuration and bounds.
#[derive(Debug, Clone)]
pub struct ZooKeeper {
    /// Number of servers that clients can connect to, excluding the leader.
    pub servers: u8,
    /// Number of clients.
    pub clients: u8,
    /// Maximum claims per client.
    pub claims: u8,
    /// Maximum sessions in total.
    pub sessions: u8,
    /// Whether each client starts with a session.
    pub start_connected: bool,
    /// Events applied to the initial state.
    pub setup: Vec<Event>,
    /// Maximum renewals per client.
    pub renewals: u8,
    /// The session timeout, in halves of a tick.
    pub timeout: u8,
    /// The time bound.
    pub horizon: u8,
    /// Maximum broken connections.
    pub disconnects: u8,
    /// Maximum server partitions.
    pub partitions: u8,
    /// Whether partitions may heal.
    pub heals: bool,
    /// Maximum server crashes.
    pub deaths: u8,
    /// Maximum leader elections.
    pub elections: u8,
    /// Maximum cancelled claims.
    pub cancels: u8,
    /// Maximum ping rounds that the leader misses.
    pub stalls: u8,
    /// Maximum lease takeovers.
    pub takeovers: u8,
    /// The active mutant, if any.
    pub mutant: Option<Mutant>,
}

impl ZooKeeper {
    /// Returns a configuration for breadth-first search: two servers and two clients.
    #[must_use]
    pub fn small(mutant: Option<Mutant>) -> Self {
        Self {
            servers: 2,
            clients: 2,
            claims: 1,
            sessions: 3,
            start_connected: true,
            setup: Vec::new(),
            renewals: 1,
            timeout: 4,
            horizon: 8,
            disconnects: 1,
            partitions: 1,
            heals: true,
            deaths: 1,
            elections: 1,
            cancels: 1,
            stalls: 0,
            takeovers: 0,
            mutant,
        }
    }

    /// Returns a configuration for random walks: three servers and three clients.
    #[must_use]
    pub fn large(mutant: Option<Mutant>) -> Self {
        Self {
            servers: 3,
            clients: 3,
            claims: 2,
            sessions: 6,
            start_connected: false,
            renewals: 3,
            horizon: 14,
            disconnects: 3,
            partitions: 2,
            elections: 2,
            cancels: 1,
            stalls: 1,
            ..Self::small(mutant)
        }
    }

    /// Returns a three-client configuration with lease takeovers, for random walks.
    #[must_use]
    pub fn with_takeovers(mutant: Option<Mutant>) -> Self {
        let large = Self::large(mutant);
        Self {
            start_connected: true,
            setup: first_holds(),
            takeovers: 2,
            claims: 1,
            disconnects: 2,
            stalls: 0,
            ..large
        }
    }

    /// Returns a configuration that starts with a short grant, which a third client may move. For random walks.
    #[must_use]
    pub fn with_short_grant() -> Self {
        Self { setup: second_has_short_grant(), servers: 2, claims: 2, ..Self::with_takeovers(None) }
    }

    /// Returns a configuration that starts with a takeover whose response is lost, and a waiter. For random walks.
    #[must_use]
    pub fn with_lost_move(mutant: Option<Mutant>) -> Self {
        Self { setup: third_moves_without_response(), servers: 2, ..Self::with_takeovers(mutant) }
    }

    /// Returns the smallest configuration that exposes a mutant, so that it is detected quickly.
    #[must_use]
    pub fn for_mutant(mutant: Mutant) -> Self {
        let base = Self {
            sessions: 2,
            renewals: 0,
            disconnects: 0,
            partitions: 0,
            heals: false,
            deaths: 0,
            elections: 0,
            cancels: 0,
            ..Self::small(Some(mutant))
        };
        match mutant {
            Mutant::RenewsByRead => {
                let setup = [first_holds(), vec![Event::Partition(0), Event::Tick]].concat();
                Self { partitions: 1, horizon: 6, setup, ..base }
            }
            Mutant::CountsOwnSending | Mutant::CountsUnripe => Self { deaths: 1, horizon: 6, ..base },
            Mutant::CountsFromReply => Self { horizon: 6, ..base },
            Mutant::ReconnectCounts => {
                let setup = [first_holds(), vec![Event::Partition(0), Event::Elect]].concat();
                Self { disconnects: 1, partitions: 1, elections: 1, horizon: 7, setup, ..base }
            }
            // The first client's create response was lost, and the second client is queued behind it.
            Mutant::AdoptsAnothers => {
                let created = vec![Event::Acquire(0), Event::Process(0)];
                let setup = [created, second_watches(), vec![Event::Disconnect(0)]].concat();
                Self { disconnects: 1, sessions: 3, horizon: 6, setup, ..base }
            }
            Mutant::NeverSearches | Mutant::SearchesByRead => {
                Self { clients: 1, sessions: 1, disconnects: 1, horizon: 2, ..base }
            }
            Mutant::TokenIsSequence => Self { horizon: 3, ..base },
            // The second client is first in the queue of a server that is then cut off.
            Mutant::ConfirmsByRead => {
                let cut_off = vec![Event::Partition(1), Event::Tick];
                let setup = [first_holds(), second_watches(), second_is_first(), cut_off, touch(0), touch(1)];
                let setup =
                    [&setup.concat()[..], &[Event::Tick, Event::Process(0), Event::Process(0)]].concat();
                Self { claims: 2, partitions: 1, horizon: 6, setup, ..base }
            }
            Mutant::GrantsOnEvent => {
                let setup = [first_holds(), second_watches()].concat();
                Self { clients: 3, sessions: 3, takeovers: 1, horizon: 1, setup, ..base }
            }
            Mutant::MovesToUnproven => {
                let moves = vec![Event::Move(2, 1), Event::Process(0), Event::Tick, Event::Tick];
                let setup = [second_has_short_grant(), moves].concat();
                Self { clients: 3, claims: 2, sessions: 3, takeovers: 1, horizon: 5, setup, ..base }
            }
            Mutant::ReleasesUnderSharer => {
                let shares = vec![Event::StartTakeover(2, 0), Event::Process(0)];
                let setup = [first_holds(), second_watches(), shares].concat();
                Self { clients: 3, sessions: 3, takeovers: 1, horizon: 6, setup, ..base }
            }
            Mutant::DisownsOwnMove | Mutant::DeletesMoveEarly => {
                let catches_up = vec![Event::Apply(0), Event::Apply(0), Event::Connect(2, 0)];
                let waits = vec![Event::Apply(1), Event::Read(1), Event::ReadQueue(1), Event::Watch(1)];
                let mut setup = [third_moves_without_response(), catches_up, waits].concat();
                if mutant == Mutant::DeletesMoveEarly {
                    setup.push(Event::GiveUp(2));
                }
                Self {
                    clients: 3,
                    sessions: 3,
                    disconnects: 1,
                    cancels: 1,
                    takeovers: 1,
                    horizon: 1,
                    setup,
                    ..base
                }
            }
            // The first client's lease expires after the second has given up.
            Mutant::ForgetsMove => {
                let moves = vec![Event::Apply(1), Event::StartTakeover(1, 0), Event::Process(1)];
                let gives_up = vec![Event::Disconnect(1), Event::GiveUp(1)];
                let setup = [first_holds(), moves, gives_up, vec![Event::Tick; 4]].concat();
                Self { disconnects: 1, cancels: 1, takeovers: 1, horizon: 5, setup, ..base }
            }
            Mutant::WatchesFromNow => Self { horizon: 3, ..base },
            // The third client is ready to take over the first one's lease, and the second to acquire the
            // lock.
            Mutant::TakesOverApart | Mutant::TakesOverWhatIsGone | Mutant::TokenOfNewNode => {
                let setup = first_holds();
                Self { clients: 3, sessions: 3, takeovers: 1, horizon: 6, setup, ..base }
            }
        }
    }
}

/// Returns the events that grant the lock to the first client.
fn first_holds() -> Vec<Event> {
    vec![Event::Acquire(0), Event::Process(0), Event::Apply(0), Event::Read(0)]
}

/// Returns the events that queue the second client behind the first.
fn second_watches() -> Vec<Event> {
    let enqueued =
        vec![Event::Acquire(1), Event::Process(1), Event::Apply(1), Event::Apply(1), Event::Read(1)];
    [enqueued, vec![Event::Watch(1)]].concat()
}

/// Returns the events by which the third client moves the first one's node and loses the response. The second waits.
fn third_moves_without_response() -> Vec<Event> {
    let lost = vec![Event::StartTakeover(2, 0), Event::Process(0), Event::Disconnect(2)];
    [first_holds(), second_watches(), lost].concat()
}

/// Returns the events that pass the lock to the second client without a write. The third client's session is not
/// touched meanwhile.
fn second_has_short_grant() -> Vec<Event> {
    let tick = || vec![Event::Tick, Event::Process(0), Event::Process(1)];
    let granted = vec![Event::GrantShort(1)];
    [first_holds(), tick(), touch(0), touch(1), tick(), second_watches(), second_is_first(), granted].concat()
}

/// Returns the events by which the first client releases the lock and the second notices.
fn second_is_first() -> Vec<Event> {
    let released = [Event::Release(0), Event::Process(0), Event::Apply(0), Event::Apply(0), Event::Read(0)];
    [&released[..], &[Event::Apply(1), Event::Read(1), Event::ReadQueue(1)]].concat()
}

fn touch(client: u8) -> Vec<Event> {
    vec![Event::Touch(client), Event::Read(client)]
}
