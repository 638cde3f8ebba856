//! Models the ZooKeeper lock queue: sessions, ephemeral nodes, and the followers between clients and the
//! leader.
//!
//! One model second is half a tick, the interval at which followers report active sessions to the leader. A
//! paused client is one that takes no step while time passes.

mod client;
mod config;
mod ensemble;
mod sharing;
mod short_grant;
mod takeover;

use std::collections::BTreeSet;

use leasehold_core::BootTime;
use stateright::{Model, Property};

pub use client::{Client, Phase, Reply, Stage};
pub use config::{Mutant, ZooKeeper};
pub use ensemble::{Conn, Forward, Health, Node, Server, Session, SessionId, Txn, Write};

use crate::clock::at;

/// Coverage property: a waiter is granted the lock.
pub const GRANTED_TO_WAITER: &str = "a waiter is granted the lock";
/// Coverage property: a client finds its node after a lost create response.
pub const ADOPTED: &str = "a client finds its node after a lost create response";
/// Coverage property: a lease is renewed.
pub const RENEWED: &str = "a lease is renewed";
/// Coverage property: a session moves to another server before its request is processed.
pub const MOVED: &str = "a session moves to another server before its request is processed";
/// Coverage property: a holder is notified that its session expired.
pub const EXPIRED: &str = "a holder is notified that its session expired";
/// Coverage property: another session takes over a lease.
pub const TAKEN_OVER: &str = "another session takes over a lease";
/// Coverage property: a takeover finds the node in its own session after a lost response.
pub const MOVED_AGAIN: &str = "a takeover finds the node in its own session after a lost response";
/// Coverage property: a waiter is granted the lock without a write.
pub const GRANTED_SHORT: &str = "a waiter is granted the lock without a write";
/// Coverage property: the lock's directory is recreated between two grants.
pub const REAPED: &str = "the lock's directory is recreated between two grants";
/// Coverage property: a sharer holds the lease during the cooldown of its release.
pub const CLOSED_FOR_SHARER: &str = "a sharer holds the lease during the cooldown of its release";

/// A claim id: client number and claim number.
pub type Id = (u8, u8);

/// Coverage flags: the situations reached so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Coverage {
    /// A waiter was granted the lock.
    pub waited: bool,
    /// A node was found after a lost create response.
    pub adopted: bool,
    /// A lease was renewed.
    pub renewed: bool,
    /// A request was refused since its session had moved.
    pub moved: bool,
    /// A holder was told that its session had ended.
    pub expired: bool,
    /// Another session took over a lease.
    pub taken_over: bool,
    /// A takeover found the node in its own session.
    pub moved_again: bool,
}

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// Elapsed time, in half ticks.
    pub time: u8,
    /// The committed log.
    pub log: Vec<Txn>,
    /// The leader's session table.
    pub sessions: Vec<Session>,
    /// The servers.
    pub servers: Vec<Server>,
    /// The clients.
    pub clients: Vec<Client>,
    /// The remaining fault budget.
    pub budget: FaultBudget,
    /// Whether the leader missed a ping round, or a lease was taken over by a session last touched before the
    /// holder's validity began. After that, only fencing tokens give safety.
    pub stalled: bool,
    /// The leases whose release has seen a sharer.
    pub closing: BTreeSet<Id>,
    /// The lease that has left a cooldown, and when that ends.
    pub cooldown: Option<(Id, u8)>,
    /// The deciding transaction and the token of each grant.
    pub granted: Vec<(u8, u8)>,
    /// A token that did not increase, and the token it should have exceeded.
    pub token_regression: Option<(u8, u8)>,
    /// Coverage flags: the situations reached so far.
    pub coverage: Coverage,
}

/// A fault budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct FaultBudget {
    /// Broken connections.
    pub disconnects: u8,
    /// Partitioned servers.
    pub partitions: u8,
    /// Server crashes.
    pub deaths: u8,
    /// Leader elections.
    pub elections: u8,
    /// Cancelled claims.
    pub cancels: u8,
    /// Ping rounds that the leader misses.
    pub stalls: u8,
    /// Lease takeovers.
    pub takeovers: u8,
}

/// A state transition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// Half a tick passes.
    Tick,
    /// Half a tick passes without the leader pinging its followers.
    Stall,
    /// The leader processes this server's next forwarded message.
    Process(u8),
    /// A server applies the next transaction.
    Apply(u8),
    /// The leader expires a session.
    Expire(u8),
    /// The empty directory is deleted.
    Reap,
    /// The cooldown is deleted.
    EndCooldown,
    /// A server is partitioned from its leader.
    Partition(u8),
    /// A server's partition heals.
    Heal(u8),
    /// A server dies.
    Die(u8),
    /// A dead server's forwarded messages are lost.
    Drop(u8),
    /// The remaining servers elect a leader.
    Elect,
    /// A client opens a session on a server.
    Open(u8, u8),
    /// A client connects to a server.
    Connect(u8, u8),
    /// A client's connection breaks.
    Disconnect(u8),
    /// A client abandons its session.
    AbandonSession(u8),
    /// A client asks for the lock.
    Acquire(u8),
    /// A client touches its session.
    Touch(u8),
    /// A client reads a response.
    Read(u8),
    /// A client reads the queue.
    ReadQueue(u8),
    /// A client watches the node ahead.
    Watch(u8),
    /// The first client in the queue confirms its node with a quorum.
    Confirm(u8),
    /// The first client in the queue takes the lock without a write.
    GrantShort(u8),
    /// A client makes a write to learn how long its session lives.
    Prove(u8),
    /// A client starts the first renewal of another client's short grant.
    Move(u8, u8),
    /// A client looks for its own node.
    Search(u8),
    /// A client renews its lease.
    Renew(u8),
    /// A client starts to renew another client's lease.
    StartTakeover(u8, u8),
    /// A client replaces the existing node with its own.
    TakeOver(u8),
    /// A client does not repeat a takeover that has failed.
    GiveUp(u8),
    /// A client releases, cancels, or notices that its lease has expired.
    Release(u8),
    /// A client resends its delete over a new connection.
    Delete(u8),
}

impl World {
    /// Records a grant and checks that tokens are ordered like the deciding transactions.
    fn record_grant(&mut self, zxid: u8, token: u8) {
        let wrong = |(other, of): &&(u8, u8)| (*other < zxid) != (*of < token) || *of == token;
        if let Some((_, of)) = self.granted.iter().find(wrong) {
            self.token_regression = self.token_regression.or(Some((token, *of)));
        }
        self.granted.push((zxid, token));
    }

    fn holders(&self) -> usize {
        let holders = self.clients.iter().filter(|client| client.holds(self.time));
        holders.map(Client::id).collect::<BTreeSet<_>>().len()
    }

    /// Returns whether an orphaned node belongs to a live session, so that it would never be removed.
    fn has_orphan(&self) -> bool {
        let idle = self.clients.iter().all(|client| client.phase == Phase::Idle);
        if !idle || self.servers.iter().any(|server| !server.queue.is_empty()) {
            return false;
        }
        let (queue, _) = ensemble::replay(&self.log);
        let used = |node: &Node| self.clients.iter().any(|client| client.session == Some(node.session));
        queue.iter().any(|node| used(node) && self.sessions[usize::from(node.session)].open)
    }

    /// Returns whether a client missed a notification and waits for a node that its server knows is deleted.
    fn has_missed_wakeup(&self) -> bool {
        self.clients.iter().any(|client| {
            let (Some(server), Phase::Waiting { stage: Stage::Watching(ahead), .. }) =
                (client.server, &client.phase)
            else {
                return false;
            };
            client.replies.is_empty() && !self.seen_by(server).iter().any(|node| node.id == *ahead)
        })
    }

    /// Returns whether a claim was reinserted after leaving the queue, so that another may have been granted
    /// meanwhile.
    fn was_free_between(&self) -> bool {
        let is_recreate = |txn: &Txn| matches!(txn, Txn::Done { write: Write::Recreate(_), .. });
        let Some(at) = self.log.iter().position(is_recreate) else { return false };
        let Txn::Done { write: Write::Recreate(node), .. } = self.log[at] else { return false };
        !ensemble::replay(&self.log[..at]).0.iter().any(|exists| exists.id == node.id)
    }

    fn reaped_between(&self) -> bool {
        let between = |zxid: u8| {
            let first = self.granted.iter().min();
            let last = self.granted.iter().max();
            first.is_some_and(|first| first.0 < zxid) && last.is_some_and(|last| zxid < last.0)
        };
        self.log.iter().zip(1..).any(|(txn, zxid)| *txn == Txn::Reaped && between(zxid))
    }
}

impl ZooKeeper {
    fn server_events(&self, world: &World, events: &mut Vec<Event>) {
        let budget = world.budget;
        for (server, number) in world.servers.iter().zip(0..) {
            let is_following = server.health == Health::Following;
            if !server.queue.is_empty() && (is_following || server.health == Health::Dead) {
                events.push(Event::Process(number));
            }
            if is_following && usize::from(server.applied) < world.log.len() {
                events.push(Event::Apply(number));
            }
            if is_following && budget.partitions > 0 {
                events.push(Event::Partition(number));
            }
            if self.heals && matches!(server.health, Health::Partitioned | Health::Deposed) {
                events.push(Event::Heal(number));
            }
            if server.health != Health::Dead && budget.deaths > 0 {
                events.push(Event::Die(number));
            }
            if server.health == Health::Dead && !server.queue.is_empty() {
                events.push(Event::Drop(number));
            }
        }
        for (session, number) in world.sessions.iter().zip(0..) {
            if session.open && world.time >= session.expires_at {
                events.push(Event::Expire(number));
            }
        }
        let (queue, next) = ensemble::replay(&world.log);
        if queue.is_empty() && next > 0 {
            events.push(Event::Reap);
        }
        if world.may_end_cooldown() {
            events.push(Event::EndCooldown);
        }
        if budget.elections > 0 {
            events.push(Event::Elect);
        }
    }

    fn client_events(&self, world: &World, number: u8, events: &mut Vec<Event>) {
        let client = &world.clients[usize::from(number)];
        let expired = |until: &BootTime| at(world.time) >= *until;
        if let Phase::Holding { until, .. } = &client.phase
            && (expired(until) || client.server.is_some())
        {
            events.push(Event::Release(number));
        }
        let has_failed = matches!(client.phase, Phase::TakingOver { in_flight: false, .. });
        if has_failed && !client.moves && world.budget.cancels > 0 {
            events.push(Event::GiveUp(number));
        }
        if client.server.is_none() {
            for (server, at) in world.servers.iter().zip(0..) {
                let accepts = matches!(server.health, Health::Following | Health::Deposed);
                if accepts && client.session.is_some() && server.applied >= client.zxid {
                    events.push(Event::Connect(number, at));
                }
                let room = world.sessions.len() < usize::from(self.sessions);
                if server.health == Health::Following && client.session.is_none() && room {
                    events.push(Event::Open(number, at));
                }
            }
            let valid = client.holds(world.time);
            if client.session.is_some() && !valid && world.sessions.len() < usize::from(self.sessions) {
                events.push(Event::AbandonSession(number));
            }
            return;
        }
        if world.budget.disconnects > 0 {
            events.push(Event::Disconnect(number));
        }
        if client.touched != Some(world.time) && client.propagated_touch != Some(world.time) {
            events.push(Event::Touch(number));
        }
        if !client.replies.is_empty() {
            events.push(Event::Read(number));
        }
        self.short_grant_events(world, number, events);
        match &client.phase {
            Phase::Idle => {
                if client.claims < self.claims {
                    events.push(Event::Acquire(number));
                }
                let can_take_over = |other: &u8| self.takeover_target(world, number, *other).is_some();
                events.extend(
                    (0..self.clients).filter(can_take_over).map(|other| Event::StartTakeover(number, other)),
                );
            }
            Phase::TakingOver { in_flight: false, .. } => events.push(Event::TakeOver(number)),
            Phase::TakingOver { .. } => {}
            Phase::GivenUp { due, in_flight: false, .. } if world.time >= *due => {
                events.push(Event::Search(number))
            }
            Phase::GivenUp { .. } => {}
            Phase::Creating(_) if world.budget.cancels > 0 => events.push(Event::Release(number)),
            Phase::Creating(_) => {}
            Phase::Searching { in_flight: false, .. } => events.push(Event::Search(number)),
            Phase::Searching { .. } => {}
            Phase::Releasing { in_flight: false, .. } => events.push(Event::Delete(number)),
            Phase::Releasing { .. } => {}
            Phase::Waiting { stage, .. } => {
                match stage {
                    Stage::ReadQueue => events.push(Event::ReadQueue(number)),
                    Stage::Watch(_) => events.push(Event::Watch(number)),
                    Stage::First => events.push(Event::Confirm(number)),
                    Stage::Watching(_) | Stage::Confirming => {}
                }
                if world.budget.cancels > 0 {
                    events.push(Event::Release(number));
                }
            }
            Phase::Holding { .. } => {
                if self.may_renew(world, number) {
                    events.push(Event::Renew(number));
                }
            }
        }
    }
}

impl Model for ZooKeeper {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        let server = Server {
            health: Health::Following,
            applied: 0,
            queue: std::collections::VecDeque::new(),
            touched: BTreeSet::new(),
        };
        let Self { disconnects, partitions, deaths, elections, cancels, stalls, takeovers, .. } = *self;
        let mut world = World {
            time: 1,
            log: Vec::new(),
            sessions: Vec::new(),
            servers: vec![server; self.servers.into()],
            clients: vec![Client::default(); self.clients.into()],
            budget: FaultBudget { disconnects, partitions, deaths, elections, cancels, stalls, takeovers },
            stalled: false,
            closing: BTreeSet::new(),
            cooldown: None,
            granted: Vec::new(),
            token_regression: None,
            coverage: Coverage::default(),
        };
        for client in 0..if self.start_connected { self.clients } else { 0 } {
            self.open(&mut world, client, client % self.servers);
        }
        for event in &self.setup {
            self.apply_event(&mut world, event);
        }
        vec![world]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        if world.time < self.horizon {
            events.push(Event::Tick);
            if world.budget.stalls > 0 {
                events.push(Event::Stall);
            }
        }
        self.server_events(world, events);
        for client in 0..self.clients {
            self.client_events(world, client, events);
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        self.apply_event(&mut world, &event);
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one holds it", |_, world: &World| world.stalled || world.holders() <= 1),
            Property::always("tokens rise", |_, world: &World| world.token_regression.is_none()),
            Property::always("the lock is never free during a takeover", |_, world: &World| {
                !world.was_free_between()
            }),
            Property::always("abandoned claims are released", |_, world: &World| !world.has_orphan()),
            Property::always("waiters are notified", |_, world: &World| !world.has_missed_wakeup()),
            Property::sometimes(GRANTED_TO_WAITER, |_, world: &World| world.coverage.waited),
            Property::sometimes(GRANTED_SHORT, |_, world: &World| {
                world.clients.iter().any(|client| client.short)
            }),
            Property::sometimes(ADOPTED, |_, world: &World| world.coverage.adopted),
            Property::sometimes(RENEWED, |_, world: &World| world.coverage.renewed),
            Property::sometimes(MOVED, |_, world: &World| world.coverage.moved),
            Property::sometimes(EXPIRED, |_, world: &World| world.coverage.expired),
            Property::sometimes(TAKEN_OVER, |_, world: &World| world.coverage.taken_over),
            Property::sometimes(MOVED_AGAIN, |_, world: &World| world.coverage.moved_again),
            Property::sometimes(CLOSED_FOR_SHARER, |_, world: &World| {
                world.cooldown.is_some() && world.holders() > 0
            }),
            Property::sometimes(REAPED, |_, world: &World| world.reaped_between()),
        ]
    }
}

impl ZooKeeper {
    fn apply_event(&self, world: &mut World, event: &Event) {
        match *event {
            Event::Tick => self.tick(world, false),
            Event::Stall => {
                world.budget.stalls -= 1;
                self.tick(world, true);
            }
            Event::Process(server) => self.process(world, server),
            Event::Apply(server) => self.apply(world, server),
            Event::Expire(session) => {
                world.sessions[usize::from(session)].open = false;
                world.log.push(Txn::Closed(session));
            }
            Event::Reap => world.log.push(Txn::Reaped),
            Event::EndCooldown => world.end_cooldown(),
            Event::Partition(server) => {
                world.budget.partitions -= 1;
                world.servers[usize::from(server)].health = Health::Partitioned;
            }
            Event::Heal(server) => self.heal(world, server),
            Event::Die(server) => {
                world.budget.deaths -= 1;
                let state = &mut world.servers[usize::from(server)];
                if state.health != Health::Following {
                    state.queue.clear();
                }
                state.touched.clear();
                state.health = Health::Dead;
                world.disconnect_clients(server);
            }
            Event::Drop(server) => world.servers[usize::from(server)].queue.clear(),
            Event::Elect => {
                world.budget.elections -= 1;
                self.elect(world);
            }
            Event::Open(client, server) => self.open(world, client, server),
            Event::Connect(client, server) => self.connect(world, client, server),
            Event::Disconnect(client) => {
                world.budget.disconnects -= 1;
                world.clients[usize::from(client)].disconnect();
            }
            Event::AbandonSession(client) => self.abandon_session(world, client),
            Event::Acquire(client) => self.acquire(world, client),
            Event::Touch(client) => self.touch(world, client),
            Event::Read(client) => self.read(world, client),
            Event::ReadQueue(client) => self.read_queue(world, client),
            Event::Watch(client) => self.watch(world, client),
            Event::Confirm(client) => self.confirm(world, client),
            Event::GrantShort(client) => self.grant_short(world, client),
            Event::Prove(client) => self.prove(world, client),
            Event::Move(client, other) => self.start_move(world, client, other),
            Event::Search(client) => self.search(world, client),
            Event::Renew(client) => self.renew(world, client),
            Event::StartTakeover(client, other) => self.start_takeover(world, client, other),
            Event::TakeOver(client) => self.take_over(world, client),
            Event::GiveUp(client) => self.give_up(world, client),
            Event::Release(client) => match world.clients[usize::from(client)].phase {
                Phase::Holding { id, until, .. } if at(world.time) < until => {
                    self.release_for_owner(world, client, id)
                }
                Phase::Holding { .. } => self.release(world, client),
                _ => {
                    world.budget.cancels -= 1;
                    self.release(world, client);
                }
            },
            Event::Delete(client) => self.delete(world, client),
        }
    }
}
