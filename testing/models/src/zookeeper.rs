//! Models the ZooKeeper lock queue: sessions, ephemeral nodes, and the followers between clients and the
//! leader.
//!
//! One model second is half a tick, the interval at which followers report active sessions to the leader. A
//! paused client is one that takes no step while time passes.

mod client;
mod ensemble;
mod config;
mod takeover;

use leasehold_core::BootTime;
use stateright::{Model, Property};

pub use client::{Client, Phase, Reply, Stage};
pub use ensemble::{Conn, Forward, Health, Node, Server, Session, SessionId, Txn, Write};
pub use config::{Mutant, ZooKeeper};

use crate::clock::at;

/// Coverage property: a waiter is granted the lock.
pub const WON_BY_WAITING: &str = "a lease is granted to who has waited";
/// Coverage property: a client finds its node after a lost create response.
pub const ADOPTED: &str = "a node whose making was not answered is found";
/// Coverage property: a lease is renewed.
pub const RENEWED: &str = "a lease is prolonged";
/// Coverage property: a session moves to another server before its request is processed.
pub const MOVED: &str = "a session has moved before its request is dealt with";
/// Coverage property: a holder is notified that its session expired.
pub const EXPIRED: &str = "a holder is told that its session has ended";
/// Coverage property: another session takes over a lease.
pub const TAKEN: &str = "a lease goes over to another session";
/// Coverage property: the lock's directory is recreated between two grants.
pub const REAPED: &str = "the directory is made anew between two grants";

/// A claim id: client number and claim number.
pub type Id = (u8, u8);

/// Coverage flags: the situations reached so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Seen {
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
    pub taken: bool,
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
    pub left: Trouble,
    /// Whether the leader missed a ping round, or a lease was taken over by a session last touched before the
    /// holder's validity began. After that, only fencing tokens give safety.
    pub stalled: bool,
    /// The deciding transaction and the token of each grant.
    pub granted: Vec<(u8, u8)>,
    /// A token that did not increase, and the token it should have exceeded.
    pub fallen: Option<(u8, u8)>,
    /// Coverage flags: the situations reached so far.
    pub seen: Seen,
}

/// A fault budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Trouble {
    /// Broken connections.
    pub breaks: u8,
    /// Partitioned servers.
    pub cuts: u8,
    /// Server crashes.
    pub deaths: u8,
    /// Leader elections.
    pub elections: u8,
    /// Cancelled claims.
    pub cancels: u8,
    /// Ping rounds that the leader misses.
    pub stalls: u8,
    /// Lease takeovers.
    pub takes: u8,
}

/// A state transition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// Half a tick passes.
    Tick,
    /// Half a tick passes without the leader pinging its followers.
    Stall,
    /// The leader processes this server's next forwarded message.
    Lead(u8),
    /// A server applies the next transaction.
    Apply(u8),
    /// The leader expires a session.
    Expire(u8),
    /// The empty directory is deleted.
    Reap,
    /// A server is partitioned from its leader.
    Cut(u8),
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
    Break(u8),
    /// A client abandons its session.
    Forsake(u8),
    /// A client asks for the lock.
    Ask(u8),
    /// A client touches its session.
    Touch(u8),
    /// A client reads a response.
    Read(u8),
    /// A client reads the queue.
    Look(u8),
    /// A client watches the node ahead.
    Arm(u8),
    /// The first client in the queue confirms its node with a quorum.
    Confirm(u8),
    /// A client looks for its own node.
    Search(u8),
    /// A client renews its lease.
    Renew(u8),
    /// A client starts to renew another client's lease.
    Help(u8, u8),
    /// A client replaces the existing node with its own.
    TakeOver(u8),
    /// A client releases, cancels, or notices that its lease has expired.
    Leave(u8),
    /// A client resends its delete over a new connection.
    Delete(u8),
}

impl World {
    /// Records a grant and checks that tokens are ordered like the deciding transactions.
    fn won(&mut self, zxid: u8, token: u8) {
        let wrong = |(other, of): &&(u8, u8)| (*other < zxid) != (*of < token) || *of == token;
        if let Some((_, of)) = self.granted.iter().find(wrong) {
            self.fallen = self.fallen.or(Some((token, *of)));
        }
        self.granted.push((zxid, token));
    }

    fn holders(&self) -> usize {
        let believe = self.clients.iter().filter(|client| client.holds(self.time));
        believe.map(Client::id).collect::<std::collections::BTreeSet<_>>().len()
    }

    /// Returns whether an orphaned node belongs to a live session, so that it would never be removed.
    fn is_littered(&self) -> bool {
        let idle = self.clients.iter().all(|client| client.phase == Phase::Idle);
        if !idle || self.servers.iter().any(|server| !server.queue.is_empty()) {
            return false;
        }
        let (line, _) = ensemble::line(&self.log);
        let used = |node: &Node| self.clients.iter().any(|client| client.session == Some(node.session));
        line.iter().any(|node| self.sessions[usize::from(node.session)].open && used(node))
    }

    /// Returns whether a client missed a notification and waits for a node that its server knows is deleted.
    fn is_stuck(&self) -> bool {
        self.clients.iter().any(|client| {
            let (Some(server), Phase::Waiting { stage: Stage::Armed(ahead), .. }) =
                (client.link, &client.phase)
            else {
                return false;
            };
            client.replies.is_empty() && !self.seen_by(server).iter().any(|node| node.id == *ahead)
        })
    }

    /// Returns whether another client also believes that it holds this client's lease.
    fn is_shared(&self, client: u8) -> bool {
        let id = self.clients[usize::from(client)].id();
        let believes =
            |(other, number): (&Client, u8)| number != client && other.id() == id && other.holds(self.time);
        self.clients.iter().zip(0..).any(believes)
    }

    /// Returns whether a claim was reinserted after leaving the queue, so that another may have been granted
    /// meanwhile.
    fn was_free_between(&self) -> bool {
        let takes = |txn: &Txn| matches!(txn, Txn::Done { write: Write::Resettle(_), .. });
        let Some(at) = self.log.iter().position(takes) else { return false };
        let Txn::Done { write: Write::Resettle(node), .. } = self.log[at] else { return false };
        !ensemble::line(&self.log[..at]).0.iter().any(|stands| stands.id == node.id)
    }

    fn reaped_between(&self) -> bool {
        let between = |zxid: u8| {
            let (first, last) = (self.granted.iter().min(), self.granted.iter().max());
            first.is_some_and(|first| first.0 < zxid) && last.is_some_and(|last| zxid < last.0)
        };
        self.log.iter().zip(1..).any(|(txn, zxid)| *txn == Txn::Reaped && between(zxid))
    }
}

impl ZooKeeper {
    fn events_of_servers(&self, world: &World, events: &mut Vec<Event>) {
        let left = world.left;
        for (server, number) in world.servers.iter().zip(0..) {
            let follows = server.health == Health::Follows;
            if !server.queue.is_empty() && (follows || server.health == Health::Dead) {
                events.push(Event::Lead(number));
            }
            if follows && usize::from(server.applied) < world.log.len() {
                events.push(Event::Apply(number));
            }
            if follows && left.cuts > 0 {
                events.push(Event::Cut(number));
            }
            if self.heals && matches!(server.health, Health::Cut | Health::Deposed) {
                events.push(Event::Heal(number));
            }
            if server.health != Health::Dead && left.deaths > 0 {
                events.push(Event::Die(number));
            }
            if server.health == Health::Dead && !server.queue.is_empty() {
                events.push(Event::Drop(number));
            }
        }
        for (session, number) in world.sessions.iter().zip(0..) {
            if session.open && world.time >= session.ends {
                events.push(Event::Expire(number));
            }
        }
        let (line, next) = ensemble::line(&world.log);
        if line.is_empty() && next > 0 {
            events.push(Event::Reap);
        }
        if left.elections > 0 {
            events.push(Event::Elect);
        }
    }

    fn events_of_client(&self, world: &World, number: u8, events: &mut Vec<Event>) {
        let client = &world.clients[usize::from(number)];
        let over = |until: &BootTime| at(world.time) >= *until;
        // A lease that another client still relies on is released only after it expires.
        if let Phase::Holding { until, .. } = &client.phase
            && (over(until) || (client.link.is_some() && !world.is_shared(number)))
        {
            events.push(Event::Leave(number));
        }
        if client.link.is_none() {
            for (server, at) in world.servers.iter().zip(0..) {
                let lets_in = matches!(server.health, Health::Follows | Health::Deposed);
                if lets_in && client.session.is_some() && server.applied >= client.zxid {
                    events.push(Event::Connect(number, at));
                }
                let room = world.sessions.len() < usize::from(self.sessions);
                if server.health == Health::Follows && client.session.is_none() && room {
                    events.push(Event::Open(number, at));
                }
            }
            let valid = client.holds(world.time);
            if client.session.is_some() && !valid && world.sessions.len() < usize::from(self.sessions) {
                events.push(Event::Forsake(number));
            }
            return;
        }
        if world.left.breaks > 0 {
            events.push(Event::Break(number));
        }
        if client.touched != Some(world.time) && client.ripe != Some(world.time) {
            events.push(Event::Touch(number));
        }
        if !client.replies.is_empty() {
            events.push(Event::Read(number));
        }
        match &client.phase {
            Phase::Idle => {
                if client.claims < self.claims {
                    events.push(Event::Ask(number));
                }
                let helps = |other: &u8| self.may_help(world, number, *other).is_some();
                events.extend((0..self.clients).filter(helps).map(|other| Event::Help(number, other)));
            }
            Phase::Taking { asked: false, .. } => events.push(Event::TakeOver(number)),
            Phase::Taking { .. } => {}
            Phase::Asking(_) if world.left.cancels > 0 => events.push(Event::Leave(number)),
            Phase::Asking(_) => {}
            Phase::Searching { asked: false, .. } => events.push(Event::Search(number)),
            Phase::Searching { .. } => {}
            Phase::Leaving { asked: false, .. } => events.push(Event::Delete(number)),
            Phase::Leaving { .. } => {}
            Phase::Waiting { stage, .. } => {
                match stage {
                    Stage::Look => events.push(Event::Look(number)),
                    Stage::Arm(_) => events.push(Event::Arm(number)),
                    Stage::First => events.push(Event::Confirm(number)),
                    Stage::Armed(_) | Stage::Confirming => {}
                }
                if world.left.cancels > 0 {
                    events.push(Event::Leave(number));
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
            health: Health::Follows,
            applied: 0,
            queue: std::collections::VecDeque::new(),
            touched: std::collections::BTreeSet::new(),
        };
        let Self { breaks, cuts, deaths, elections, cancels, stalls, takes, .. } = *self;
        let mut world = World {
            time: 1,
            log: Vec::new(),
            sessions: Vec::new(),
            servers: vec![server; self.servers.into()],
            clients: vec![Client::default(); self.clients.into()],
            left: Trouble { breaks, cuts, deaths, elections, cancels, stalls, takes },
            stalled: false,
            granted: Vec::new(),
            fallen: None,
            seen: Seen::default(),
        };
        for client in 0..if self.begun { self.clients } else { 0 } {
            self.open(&mut world, client, client % self.servers);
        }
        for event in &self.before {
            self.happen(&mut world, event);
        }
        vec![world]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        if world.time < self.horizon {
            events.push(Event::Tick);
            if world.left.stalls > 0 {
                events.push(Event::Stall);
            }
        }
        self.events_of_servers(world, events);
        for client in 0..self.clients {
            self.events_of_client(world, client, events);
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        self.happen(&mut world, &event);
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one holds it", |_, world: &World| world.stalled || world.holders() <= 1),
            Property::always("tokens rise", |_, world: &World| world.fallen.is_none()),
            Property::always("no name is free while its lease goes over", |_, world: &World| {
                !world.was_free_between()
            }),
            Property::always("what is given up is given back", |_, world: &World| !world.is_littered()),
            Property::always("whoever waits is told", |_, world: &World| !world.is_stuck()),
            Property::sometimes(WON_BY_WAITING, |_, world: &World| world.seen.waited),
            Property::sometimes(ADOPTED, |_, world: &World| world.seen.adopted),
            Property::sometimes(RENEWED, |_, world: &World| world.seen.renewed),
            Property::sometimes(MOVED, |_, world: &World| world.seen.moved),
            Property::sometimes(EXPIRED, |_, world: &World| world.seen.expired),
            Property::sometimes(TAKEN, |_, world: &World| world.seen.taken),
            Property::sometimes(REAPED, |_, world: &World| world.reaped_between()),
        ]
    }
}

impl ZooKeeper {
    fn happen(&self, world: &mut World, event: &Event) {
        match *event {
            Event::Tick => self.tick(world, false),
            Event::Stall => {
                world.left.stalls -= 1;
                self.tick(world, true);
            }
            Event::Lead(server) => self.lead(world, server),
            Event::Apply(server) => self.apply(world, server),
            Event::Expire(session) => {
                world.sessions[usize::from(session)].open = false;
                world.log.push(Txn::Closed(session));
            }
            Event::Reap => world.log.push(Txn::Reaped),
            Event::Cut(server) => {
                world.left.cuts -= 1;
                world.servers[usize::from(server)].health = Health::Cut;
            }
            Event::Heal(server) => self.heal(world, server),
            Event::Die(server) => {
                world.left.deaths -= 1;
                let it = &mut world.servers[usize::from(server)];
                if it.health != Health::Follows {
                    it.queue.clear();
                }
                it.touched.clear();
                it.health = Health::Dead;
                world.hang_up(server);
            }
            Event::Drop(server) => world.servers[usize::from(server)].queue.clear(),
            Event::Elect => {
                world.left.elections -= 1;
                self.elect(world);
            }
            Event::Open(client, server) => self.open(world, client, server),
            Event::Connect(client, server) => self.connect(world, client, server),
            Event::Break(client) => {
                world.left.breaks -= 1;
                world.clients[usize::from(client)].disconnect();
            }
            Event::Forsake(client) => self.forsake(world, client),
            Event::Ask(client) => self.ask(world, client),
            Event::Touch(client) => self.touch(world, client),
            Event::Read(client) => self.read(world, client),
            Event::Look(client) => self.look(world, client),
            Event::Arm(client) => self.arm(world, client),
            Event::Confirm(client) => self.confirm(world, client),
            Event::Search(client) => self.search(world, client),
            Event::Renew(client) => self.renew(world, client),
            Event::Help(client, other) => self.help(world, client, other),
            Event::TakeOver(client) => self.take_over(world, client),
            Event::Leave(client) => {
                let cancels = !matches!(world.clients[usize::from(client)].phase, Phase::Holding { .. });
                world.left.cancels -= u8::from(cancels);
                self.leave(world, client);
            }
            Event::Delete(client) => self.delete(world, client),
        }
    }
}
