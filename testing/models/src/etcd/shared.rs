//! Models first attempts on etcd, whose keys share leases and whose grants leave no tombstone.
//!
//! Nobody refreshes or revokes a shared lease, so it is represented by the time at which it ends. Elections only
//! postpone that. Each client has one claim, and a lost message is one that is never delivered.
//!
//! Older clients share the queue. Their release may grant the lock to the next waiter, and their waiters accept that
//! grant without a write.

mod server;

use std::collections::BTreeSet;

use leasehold_core::BootTime;
use stateright::{Model, Property};

use self::server::{Key, Reply, Request, Server};
use crate::clock::{at, holds_until};

/// Coverage property: a first attempt is granted, and released without a tombstone.
pub const SETTLED: &str = "a lease is released without a tombstone";
/// Coverage property: a waiter on a shared lease is granted the lock.
pub const HANDED_OFF: &str = "a waiter on a shared lease is granted the lock";
/// Coverage property: a woken waiter is granted the lock with the full TTL.
pub const WOKEN: &str = "a woken waiter is granted the full TTL";
/// Coverage property: between older clients, a release grants the lock to a waiter, which accepts it without a write.
pub const GRANTED_ON_RELEASE: &str = "a waiter accepts a grant without a write";
/// Coverage property: a grant whose reply was lost is persisted and repeated.
pub const RECOVERED: &str = "a grant is recovered after an unknown outcome";

const TTL: u8 = 3;
const WAITER_TTL: u8 = 2;
const SHORT_GRANT: u8 = 1;
/// How long a shared lease takes new keys.
const WINDOW: u8 = 1;
/// The initial time, at which a lease can already be older than its window.
const START: u8 = WINDOW + 1;

/// A deliberate protocol bug that the model checker must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mutant {
    /// A shared lease takes new keys after its window.
    UsesOldLease,
    /// One transaction has two claims for the same name.
    RepeatsNameInBatch,
    /// A first attempt does not check the tombstone.
    IgnoresTombstone,
    /// A first attempt that the connection sent twice counts as answered.
    TrustsResentRequest,
    /// Persisting writes no tombstone.
    PersistsWithoutTombstone,
    /// A waiter's key uses the lease of holders.
    WaitsOnHolderLease,
    /// A waiter refreshes the shared lease instead of moving its key.
    RefreshesSharedLease,
    /// A waiter's move to its own lease does not check the tombstone.
    MovesWithoutTombstoneCheck,
    /// A release grants the lock to the last waiter instead of the next.
    GrantsToLastWaiter,
    /// A waiter accepts a grant without a write, although its entry is about to expire.
    AcceptsOnOldEntry,
    /// A woken waiter's grant uses the lease of waiters.
    WakesOnWaiterLease,
    /// A waiter takes its own woken grant for one that a release wrote, and moves it to the lease of waiters.
    ShortensWokenGrant,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 12] = [
        Self::UsesOldLease,
        Self::RepeatsNameInBatch,
        Self::IgnoresTombstone,
        Self::TrustsResentRequest,
        Self::PersistsWithoutTombstone,
        Self::WaitsOnHolderLease,
        Self::RefreshesSharedLease,
        Self::MovesWithoutTombstoneCheck,
        Self::GrantsToLastWaiter,
        Self::AcceptsOnOldEntry,
        Self::WakesOnWaiterLease,
        Self::ShortensWokenGrant,
    ];
}

/// The model's configuration and bounds.
#[derive(Debug, Clone)]
pub struct SharedLeases {
    clients: u8,
    /// Maximum refreshes, renewals and requests for a turn, per client.
    requests: u8,
    /// Maximum timeouts, resent requests and cancellations.
    faults: u8,
    horizon: u8,
    /// How many clients have had their first attempt answered in the initial state.
    started: u8,
    /// The TTLs that a waiter may ask for. A woken waiter asks for the full one.
    grants: &'static [u8],
    mutant: Option<Mutant>,
}

impl SharedLeases {
    /// Returns a two-client configuration for breadth-first search.
    #[must_use]
    pub fn small(mutant: Option<Mutant>) -> Self {
        Self {
            clients: 2,
            requests: 2,
            faults: 1,
            horizon: 6,
            started: 0,
            grants: &[SHORT_GRANT, TTL],
            mutant,
        }
    }

    /// Returns a three-client configuration for random walks.
    #[must_use]
    pub fn large() -> Self {
        Self {
            clients: 3,
            requests: 4,
            faults: 3,
            horizon: 12,
            started: 0,
            grants: &[SHORT_GRANT, TTL],
            mutant: None,
        }
    }

    /// Like [`large`](Self::large), but starts with a holder and two waiters.
    #[must_use]
    pub fn queued() -> Self {
        Self { started: 3, ..Self::large() }
    }

    /// Returns a configuration that exposes a mutant quickly.
    #[must_use]
    pub fn for_mutant(mutant: Mutant) -> Self {
        let base = Self { grants: &[SHORT_GRANT], ..Self::small(Some(mutant)) };
        match mutant {
            Mutant::RefreshesSharedLease => Self { clients: 3, faults: 0, horizon: START + 1, ..base },
            Mutant::MovesWithoutTombstoneCheck => Self { requests: 3, faults: 0, horizon: START, ..base },
            Mutant::GrantsToLastWaiter => Self { clients: 3, requests: 1, faults: 0, horizon: START, ..base },
            Mutant::AcceptsOnOldEntry => Self { requests: 1, faults: 0, started: 2, ..base },
            Mutant::WakesOnWaiterLease | Mutant::ShortensWokenGrant => {
                Self { faults: 0, horizon: START, started: 2, ..Self::small(Some(mutant)) }
            }
            _ => base,
        }
    }

    /// Returns the end of the shared lease for a waiter's grant with this TTL, if that lease began at `began`.
    fn lease_end(&self, began: u8, ttl: u8) -> u8 {
        began + if ttl == TTL && !self.is(Mutant::WakesOnWaiterLease) { TTL + WINDOW } else { WAITER_TTL }
    }

    fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Phase {
    Idle,
    /// The first attempt is unanswered.
    Trying {
        resent: bool,
    },
    Persisting,
    Repeating,
    Waiting {
        created: u8,
        /// The end of the entry's shared lease, until a request may have moved the key.
        ends: Option<u8>,
    },
    Holding {
        created: u8,
        until: BootTime,
        settled: bool,
    },
    Ending,
    Done,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Client {
    phase: Phase,
    requests: u8,
    /// When it last sent a request.
    active: u8,
}

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    time: u8,
    server: Server,
    clients: Vec<Client>,
    requests: BTreeSet<(u8, Request)>,
    replies: BTreeSet<(u8, Reply)>,
    faults: u8,
    covered: BTreeSet<&'static str>,
}

/// A state transition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Event(Step);

/// What happens in a transition. The first field, if any, is a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Step {
    /// A second passes.
    Tick,
    /// A client sends its first attempt, on shared leases of this age.
    Acquire(u8, u8),
    /// A client joins the queue even if it is empty, on a shared lease of this age.
    Join(u8, u8),
    /// A waiter asks for its turn, on a shared lease of this age and with this TTL.
    Turn(u8, u8, u8),
    /// An older client's waiter reads its key. The read may be stale, and show a grant whose key has expired.
    Read(u8),
    /// A waiter that a release has granted the lock moves its key to a shared lease of this age, for this TTL.
    Move(u8, u8, u8),
    /// An older client releases the lock and grants it to the waiter that it sees behind it.
    HandOver(u8, Key),
    /// A waiter or holder moves its key to its own lease, or refreshes that.
    Refresh(u8),
    /// The connection sends a first attempt again.
    Resend(u8, Request),
    /// A client stops waiting for the reply to its first attempt.
    TimeOut(u8),
    /// A client releases or cancels its claim.
    End(u8),
    /// A request arrives.
    Execute(u8, Request),
    /// All first attempts in flight arrive as one transaction.
    ExecuteTogether,
    /// A reply arrives.
    Receive(u8, Reply),
}

impl World {
    fn send(&mut self, id: u8, request: Request, phase: Phase) {
        let client = &mut self.clients[usize::from(id)];
        client.phase = phase;
        client.active = self.time;
        self.requests.insert((id, request));
    }

    fn is_reading(&self, id: u8) -> bool {
        self.replies.iter().any(|(to, reply)| *to == id && matches!(reply, Reply::Handed { .. }))
    }

    fn holders(&self) -> usize {
        let holds =
            |client: &&Client| matches!(client.phase, Phase::Holding { until, .. } if at(self.time) < until);
        self.clients.iter().filter(holds).count()
    }
}

impl SharedLeases {
    fn act(&self, world: &mut World, id: u8, event: Step) {
        let sent = world.time;
        let phase = world.clients[usize::from(id)].phase;
        let is_repeat = matches!(event, Step::Turn(..) | Step::Move(..) | Step::Refresh(_));
        world.clients[usize::from(id)].requests += u8::from(is_repeat);
        match (event, phase) {
            (Step::Acquire(_, age) | Step::Join(_, age), _) => {
                let held_until = sent - age + TTL + WINDOW;
                let waits_until =
                    if self.is(Mutant::WaitsOnHolderLease) { held_until } else { sent - age + WAITER_TTL };
                let held_until = matches!(event, Step::Acquire(..)).then_some(held_until);
                let request = Request::Fresh { sent, held_until, waits_until, copy: false };
                world.send(id, request, Phase::Trying { resent: false });
            }
            (Step::Turn(_, age, ttl), Phase::Waiting { created, .. }) => {
                let request = Request::Turn { sent, created, ends: self.lease_end(sent - age, ttl), ttl };
                world.send(id, request, Phase::Waiting { created, ends: None });
            }
            (Step::Refresh(_), Phase::Waiting { created, .. }) => {
                let request = Request::Refresh { created, ends: sent + WAITER_TTL };
                world.send(id, request, Phase::Waiting { created, ends: None });
            }
            (Step::Read(_), Phase::Waiting { created, .. }) => {
                world.clients[usize::from(id)].phase = Phase::Waiting { created, ends: None };
                world.replies.insert((id, Reply::Handed { sent }));
            }
            (Step::Move(_, age, ttl), Phase::Waiting { created, .. }) => {
                let Some(seen) = world.server.granted_key(self, id) else { return };
                let request = Request::Move { sent, seen, ends: self.lease_end(sent - age, ttl), ttl };
                world.send(id, request, Phase::Waiting { created, ends: None });
            }
            (Step::HandOver(_, next), _) => world.send(id, Request::HandOver { next }, Phase::Ending),
            (Step::Refresh(_), Phase::Holding { created, .. }) => {
                world.send(id, Request::Renew { sent, created }, phase);
            }
            (Step::Resend(_, Request::Fresh { sent, held_until, waits_until, .. }), _) => {
                world.faults -= 1;
                let request = Request::Fresh { sent, held_until, waits_until, copy: true };
                world.send(id, request, Phase::Trying { resent: !self.is(Mutant::TrustsResentRequest) });
            }
            (Step::TimeOut(_), _) => {
                world.faults -= 1;
                world.send(id, Request::Persist, Phase::Persisting);
            }
            (Step::End(_), Phase::Holding { settled: true, .. }) => {
                world.covered.insert(SETTLED);
                world.send(id, Request::Delete, Phase::Ending);
            }
            (Step::End(_), _) => {
                world.faults -= u8::from(!matches!(phase, Phase::Holding { .. }));
                world.send(id, Request::Release, Phase::Ending);
            }
            _ => {}
        }
    }

    fn receive(&self, world: &mut World, id: u8, reply: Reply) {
        let phase = world.clients[usize::from(id)].phase;
        let holding =
            |created, sent, ttl, settled| Phase::Holding { created, until: holds_until(sent, ttl), settled };
        world.clients[usize::from(id)].phase = match (phase, reply) {
            (Phase::Trying { resent: true }, _) => {
                world.send(id, Request::Persist, Phase::Persisting);
                return;
            }
            (Phase::Trying { .. }, Reply::Granted { created, sent }) => holding(created, sent, TTL, true),
            (Phase::Trying { .. }, Reply::Queued { created, ends }) => {
                Phase::Waiting { created, ends: Some(ends) }
            }
            (Phase::Persisting, Reply::Persisted) => {
                world.send(id, Request::Repeat, Phase::Repeating);
                return;
            }
            (Phase::Repeating, Reply::Repeated { created, ends }) => {
                world.covered.insert(RECOVERED);
                holding(created, 0, ends, false)
            }
            (Phase::Waiting { created, .. }, Reply::Handed { sent }) => {
                world.covered.insert(GRANTED_ON_RELEASE);
                holding(created, sent, SHORT_GRANT, false)
            }
            (Phase::Waiting { created, .. }, Reply::Turn { sent, ttl }) => {
                world.covered.insert(if ttl == TTL { WOKEN } else { HANDED_OFF });
                holding(created, sent, ttl, false)
            }
            (Phase::Holding { created, settled, .. }, Reply::Renewed { sent }) => {
                holding(created, sent, TTL, settled)
            }
            (Phase::Repeating, Reply::Spent) | (Phase::Ending, Reply::Ended) => Phase::Done,
            _ => phase,
        };
    }
}

impl Model for SharedLeases {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        let mut world = World {
            time: START,
            server: Server::default(),
            clients: vec![Client { phase: Phase::Idle, requests: 0, active: 0 }; self.clients.into()],
            requests: BTreeSet::new(),
            replies: BTreeSet::new(),
            faults: self.faults,
            covered: BTreeSet::new(),
        };
        for id in 0..self.started {
            self.act(&mut world, id, Step::Acquire(id, 0));
            for (id, request) in std::mem::take(&mut world.requests) {
                if let Some(reply) = world.server.execute(self, START, id, request, id == 0) {
                    self.receive(&mut world, id, reply);
                }
            }
        }
        vec![world]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Event>) {
        let mut events = Vec::new();
        events.extend((world.time < self.horizon).then_some(Step::Tick));
        events.extend(world.replies.iter().map(|&(id, reply)| Step::Receive(id, reply)));
        events.extend(self.is(Mutant::RepeatsNameInBatch).then_some(Step::ExecuteTogether));
        let may_fail = world.faults > 0;
        for &(id, request) in &world.requests {
            events.push(Step::Execute(id, request));
            if may_fail && matches!(world.clients[usize::from(id)].phase, Phase::Trying { .. }) {
                events.push(Step::Resend(id, request));
            }
        }
        let ages = 0..=WINDOW + u8::from(self.is(Mutant::UsesOldLease));
        for (id, client) in (0..).zip(&world.clients) {
            let may_repeat = client.requests < self.requests;
            match client.phase {
                Phase::Idle => {
                    events.extend(ages.clone().flat_map(|age| [Step::Acquire(id, age), Step::Join(id, age)]))
                }
                Phase::Trying { .. } if may_fail => events.extend([Step::TimeOut(id), Step::End(id)]),
                // Its requests are sequential, and the read is answered.
                Phase::Waiting { .. } if world.is_reading(id) => {}
                Phase::Waiting { ends, .. } => {
                    let lasts = |ends| world.time + SHORT_GRANT <= ends || self.is(Mutant::AcceptsOnOldEntry);
                    if world.server.handed.contains(&id) && ends.is_some_and(lasts) {
                        events.push(Step::Read(id));
                    }
                    let leases = ages.clone().flat_map(|age| self.grants.iter().map(move |ttl| (age, *ttl)));
                    if may_repeat && world.server.granted_key(self, id).is_some() {
                        events.extend(leases.clone().map(|(age, ttl)| Step::Move(id, age, ttl)));
                    }
                    if may_repeat {
                        events.extend(
                            leases.map(|(age, ttl)| Step::Turn(id, age, ttl)).chain([Step::Refresh(id)]),
                        );
                    }
                    events.extend(may_fail.then_some(Step::End(id)));
                }
                Phase::Holding { .. } => {
                    events.extend(may_repeat.then_some(Step::Refresh(id)).into_iter().chain([Step::End(id)]));
                    events.extend(world.server.successor(self, id).map(|next| Step::HandOver(id, next)));
                }
                _ => {}
            }
        }
        actions.extend(events.into_iter().map(Event));
    }

    fn next_state(&self, world: &World, Event(event): Event) -> Option<World> {
        let mut world = world.clone();
        match event {
            Step::Tick => {
                world.time += 1;
                world.server.expire(world.time);
            }
            Step::Execute(id, request) => {
                world.requests.remove(&(id, request));
                let was_empty = world.server.keys.is_empty();
                let reply = world.server.execute(self, world.time, id, request, was_empty);
                world.replies.extend(reply.map(|reply| (id, reply)));
            }
            Step::ExecuteTogether => {
                let was_empty = world.server.keys.is_empty();
                let is_fresh = |(_, request): &(u8, Request)| matches!(request, Request::Fresh { .. });
                let batch: BTreeSet<_>;
                (batch, world.requests) = world.requests.into_iter().partition(is_fresh);
                for (id, request) in batch {
                    let reply = world.server.execute(self, world.time, id, request, was_empty);
                    world.replies.extend(reply.map(|reply| (id, reply)));
                }
            }
            Step::Receive(id, reply) => {
                world.replies.remove(&(id, reply));
                self.receive(&mut world, id, reply);
            }
            Step::Acquire(id, _)
            | Step::Join(id, _)
            | Step::Turn(id, _, _)
            | Step::Read(id)
            | Step::Move(id, _, _)
            | Step::HandOver(id, _)
            | Step::Refresh(id)
            | Step::Resend(id, _)
            | Step::TimeOut(id)
            | Step::End(id) => self.act(&mut world, id, event),
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one holds it", |_, world: &World| world.holders() <= 1),
            Property::always("a holder's key lasts as long as its lease", |_, world: &World| {
                (0..).zip(&world.clients).all(|(id, client)| match client.phase {
                    Phase::Holding { until, .. } if at(world.time) < until => {
                        world.server.keys.iter().any(|key| key.id == id && until <= at(key.ends))
                    }
                    _ => true,
                })
            }),
            Property::always("tokens rise", |_, world: &World| !world.server.token_fell),
            Property::always("ended claims stay gone", |_, world: &World| {
                world.server.keys.iter().all(|key| world.clients[usize::from(key.id)].phase != Phase::Done)
            }),
            Property::always("a silent waiter's entry expires", |_, world: &World| {
                let mut entries = world.server.keys.iter().filter(|key| !key.granted);
                entries.all(|key| key.ends <= world.clients[usize::from(key.id)].active + WAITER_TTL)
            }),
            Property::sometimes(SETTLED, |_, world: &World| world.covered.contains(SETTLED)),
            Property::sometimes(HANDED_OFF, |_, world: &World| world.covered.contains(HANDED_OFF)),
            Property::sometimes(WOKEN, |_, world: &World| world.covered.contains(WOKEN)),
            Property::sometimes(GRANTED_ON_RELEASE, |_, world: &World| {
                world.covered.contains(GRANTED_ON_RELEASE)
            }),
            Property::sometimes(RECOVERED, |_, world: &World| world.covered.contains(RECOVERED)),
        ]
    }
}
