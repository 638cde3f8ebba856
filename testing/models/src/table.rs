//! Models leases in a SQL table: requests lock the rows, and expiry uses the server's wall clock, which may
//! jump.
//!
//! A paused client is one that takes no step while time passes.

mod client;
mod server;
mod config;
mod truth;

use leasehold_core::{ClaimId, Token};
use stateright::{Model, Property};

pub use client::{Client, Phase};
pub use server::{Reading, Request, Rows, Said, Stage, Verb};
pub use config::{Mutant, Table};
pub use truth::Truth;

use crate::clock::at_millis;
use crate::claims::{Id, claim_id};

/// Coverage property: a lease is granted after another client's.
pub const HANDED_OVER: &str = "a lease is granted after another one's";
/// Coverage property: a lease is renewed.
pub const RENEWED: &str = "a lease is prolonged";
/// Coverage property: stored times are rewound after the clock steps back.
pub const REWOUND: &str = "what was written before a step back goes back with the clock";
/// Coverage property: a retry finds a grant whose response was lost.
pub const FOUND: &str = "a claim that was not answered is found to hold";
/// Coverage property: fencing rejects a write from an expired holder.
pub const REFUSED: &str = "a writer is refused whose lease is long over";

/// Coverage property: a lease is granted after a holder or waiter crashed.
pub const OUTLIVED: &str = "a lease is granted although a client has died that wanted or held it";

/// Coverage flags: the situations reached so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Seen {
    /// A lease was renewed.
    pub renewed: bool,
    /// A claim was rewound with the clock.
    pub rewound: bool,
    /// A client learned of its grant only by retrying.
    pub found: bool,
    /// Fencing rejected a late write.
    pub refused: bool,
    /// A lease was granted after a client had died with a claim.
    pub outlived: bool,
}

/// A fault budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Trouble {
    /// Steps of the server's clock.
    pub steps: u8,
    /// Forward clock steps by the lease's safety margin, which must be harmless.
    pub slips: u8,
    /// Time steps into the safety margin, where a lease has expired for its holder but not for the server.
    pub margins: u8,
    /// Failovers to a lagging standby.
    pub failovers: u8,
    /// Server crashes followed by a restart.
    pub crashes: u8,
    /// Requests or replies that are lost.
    pub losses: u8,
    /// Claims resent while still in flight.
    pub repeats: u8,
    /// Cancelled claims.
    pub cancels: u8,
    /// Client crashes followed by a restart without state.
    pub deaths: u8,
    /// Releases with a cooldown.
    pub closures: u8,
    /// Writes to the protected resource.
    pub writes: u8,
}

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// Elapsed time, in milliseconds.
    pub time: u32,
    /// The offset of the server's clock, in milliseconds.
    pub ahead: i32,
    /// The primary's rows.
    pub rows: Rows,
    /// The standby's rows.
    pub standby: Box<Rows>,
    /// The clients.
    pub clients: Vec<Client>,
    /// Requests in flight or executing.
    pub requests: Vec<Request>,
    /// Claims of crashed clients, which will never be released.
    pub dead: Vec<Id>,
    /// The remaining fault budget.
    pub left: Trouble,
    /// The tokens of all grants, in their order.
    pub granted: Vec<Token>,
    /// The highest token that the protected resource has accepted, and the index of that grant.
    pub fence: Option<(Token, Option<usize>)>,
    /// How often the server's clock has stepped.
    pub steps: u8,
    /// How often the server's clock has stepped back.
    pub backs: u8,
    /// Until this time, two holders are allowed because the clock stepped forward or commits were lost.
    pub doubtful: u32,
    /// Whether commits may have been lost.
    pub failed_over: bool,
    /// Whether the token counter was lost, so that the clock may be behind its last value.
    pub forgot: bool,
    /// Whether tokens decreased because the counter was lost.
    pub fell: bool,
    /// Whether a clock step let a claim execute after its tombstone had expired.
    pub strays: bool,
    /// A token that should have increased but did not.
    pub fallen: Option<Token>,
    /// An older write came after a newer one.
    pub overwritten: bool,
    /// A lease or cooldown lasted longer than allowed.
    pub outlasted: bool,
    /// An ended lease became valid again.
    pub came_back: bool,
    /// Coverage flags: the situations reached so far.
    pub seen: Seen,
}

/// A state transition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// This many milliseconds pass.
    Pass(u32),
    /// The server's clock steps by this many milliseconds.
    Step(i32),
    /// The server's clock steps forward by the lease's safety margin.
    Slip,
    /// The stand-by has caught up.
    CatchUp,
    /// The stand-by takes over.
    FailOver,
    /// The server crashes and comes back.
    Crash,
    /// The row of an unused lock is deleted.
    Tidy,
    /// A request reads before taking the row lock (mutants only).
    Haste(usize),
    /// A request takes the row lock.
    Take(usize),
    /// A request commits.
    Commit(usize),
    /// A request is lost and rolled back, or its response is lost.
    Lose(usize),
    /// A response arrives.
    Hear(usize),
    /// A client asks for the lock.
    Ask(u8),
    /// A client retries.
    AskAgain(u8),
    /// A client renews its lease.
    Prolong(u8),
    /// A client releases, cancels, or notices that its lease has expired.
    Leave(u8),
    /// A client releases with a cooldown.
    Shut(u8),
    /// A client writes to the protected resource, even if its lease has expired.
    Write(u8),
    /// A client crashes and restarts.
    Die(u8),
}

impl World {
    /// Records a grant at server time `now`.
    fn grant(&mut self, token: Token, now: u64) {
        let highest = self.granted.iter().max().copied();
        if Some(token) > highest {
            self.forgot = false;
        } else if self.forgot && highest.is_some_and(|highest| now * 1000 <= highest.get()) {
            // Allowed: the counter was lost and the clock is behind the highest token.
            self.fell = true;
            self.granted.clear();
        } else {
            self.fallen = Some(token);
        }
        self.granted.push(token);
    }

    fn holders(&self) -> usize {
        self.clients.iter().filter(|client| client.holds(self.time)).count()
    }

    /// Returns whether an orphaned claim remains.
    fn is_littered(&self) -> bool {
        let known = |id: ClaimId| {
            let mine = self.clients.iter().filter_map(Client::id);
            let sent = self.requests.iter().map(|request| request.id);
            mine.chain(sent).chain(self.dead.iter().copied()).any(|known| claim_id(known) == id)
        };
        !self.failed_over && !self.strays && self.rows.line.members.iter().any(|member| !known(member.id))
    }
}

impl Table {
    fn events_of_server(&self, world: &World, events: &mut Vec<Event>) {
        let left = &world.left;
        if left.steps > 0 {
            events.extend(self.widths.iter().copied().map(Event::Step));
        }
        if left.slips > 0 {
            events.push(Event::Slip);
        }
        if left.failovers > 0 {
            events.push(Event::FailOver);
            if *world.standby != world.rows {
                events.push(Event::CatchUp);
            }
        }
        if left.crashes > 0 {
            events.push(Event::Crash);
        }
        if self.may_tidy(world) {
            events.push(Event::Tidy);
        }
        let may_take = self.may_take(world);
        for (index, request) in world.requests.iter().enumerate() {
            match request.stage {
                Stage::Sent if self.is_hasty() => events.push(Event::Haste(index)),
                Stage::Sent | Stage::Hasty(..) if may_take => events.push(Event::Take(index)),
                Stage::Sent | Stage::Hasty(..) => {}
                Stage::Rules(..) => events.push(Event::Commit(index)),
                Stage::Answered(..) => events.push(Event::Hear(index)),
            }
            if left.losses > 0 {
                events.push(Event::Lose(index));
            }
        }
    }

    fn events_of_client(&self, world: &World, number: u8, events: &mut Vec<Event>) {
        let (client, left) = (&world.clients[usize::from(number)], &world.left);
        if left.deaths > 0 && client.phase != Phase::Idle {
            events.push(Event::Die(number));
        }
        match client.phase {
            Phase::Idle => {
                if client.claims < self.claims {
                    events.push(Event::Ask(number));
                }
            }
            Phase::Claiming { .. } => {
                if !world.is_asking(number) || left.repeats > 0 {
                    events.push(Event::AskAgain(number));
                }
                if left.cancels > 0 {
                    events.push(Event::Leave(number));
                }
            }
            Phase::Holding { until, .. } => {
                let over = at_millis(world.time) >= until;
                if !over && client.renewals < self.renewals {
                    events.push(Event::Prolong(number));
                }
                if over || self.finishes {
                    events.push(Event::Leave(number));
                }
                if !over && left.closures > 0 {
                    events.push(Event::Shut(number));
                }
                if left.writes > 0 {
                    events.push(Event::Write(number));
                }
            }
            Phase::Leaving { .. } => {
                if !world.is_asking(number) {
                    events.push(Event::AskAgain(number));
                }
            }
        }
    }

    fn doubt(&self, world: &mut World) {
        // By then, earlier grants have expired for their holders too.
        world.doubtful = world.time + u32::try_from(self.ttl.as_millis()).unwrap_or(u32::MAX);
    }

    fn happen(&self, world: &mut World, event: &Event) {
        match *event {
            Event::Pass(millis) => {
                world.left.margins -= u8::from(millis != 1000);
                world.time += millis;
                world.throw_out();
            }
            Event::Step(by) => {
                world.left.steps -= 1;
                world.step(by);
                if by > 0 {
                    self.doubt(world);
                }
            }
            Event::Slip => {
                world.left.slips -= 1;
                world.ahead += i32::try_from(self.margin()).unwrap_or(0);
            }
            Event::CatchUp => *world.standby = world.rows.clone(),
            Event::FailOver => {
                world.left.failovers -= 1;
                world.fail_over();
                self.doubt(world);
            }
            Event::Crash => {
                world.left.crashes -= 1;
                world.crash();
            }
            Event::Tidy => {
                let rows = &mut world.rows;
                (rows.stands, rows.counter, rows.written) = Default::default();
            }
            Event::Haste(index) => {
                let read = Stage::Hasty(world.read(), Box::new(world.rows.clone()));
                world.requests[index].stage = read;
            }
            Event::Take(index) => self.take(world, index),
            Event::Commit(index) => self.commit(world, index),
            Event::Lose(index) => {
                world.left.losses -= 1;
                world.requests.remove(index);
            }
            Event::Hear(index) => self.hear(world, index),
            Event::Ask(client) => self.ask(world, client),
            Event::AskAgain(client) => {
                world.left.repeats -= u8::from(world.is_asking(client));
                self.ask_again(world, client);
            }
            Event::Prolong(client) => self.prolong(world, client),
            Event::Leave(client) => {
                let cancels = matches!(world.clients[usize::from(client)].phase, Phase::Claiming { .. });
                world.left.cancels -= u8::from(cancels);
                self.leave(world, client, false);
            }
            Event::Shut(client) => {
                world.left.closures -= 1;
                self.leave(world, client, true);
            }
            Event::Write(client) => {
                world.left.writes -= 1;
                self.write(world, client);
            }
            Event::Die(client) => {
                world.left.deaths -= 1;
                self.die(world, client);
            }
        }
    }
}

impl Model for Table {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        let mut world = World {
            time: 0,
            ahead: 0,
            rows: Rows::default(),
            standby: Box::default(),
            clients: vec![Client::default(); self.clients.into()],
            requests: Vec::new(),
            dead: Vec::new(),
            left: self.trouble,
            granted: Vec::new(),
            fence: None,
            steps: 0,
            backs: 0,
            doubtful: 0,
            failed_over: false,
            forgot: false,
            fell: false,
            strays: false,
            fallen: None,
            overwritten: false,
            outlasted: false,
            came_back: false,
            seen: Seen::default(),
        };
        // Clients start connected and know the server's time.
        let read = world.read();
        for client in &mut world.clients {
            client.server = Some((read, 0));
        }
        for event in &self.before {
            self.happen(&mut world, event);
        }
        vec![world]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        if world.time < self.horizon {
            events.push(Event::Pass(1000));
            if world.left.margins > 0 {
                events.push(Event::Pass(1000 - self.margin()));
            }
        }
        self.events_of_server(world, events);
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
            Property::always("one holds it", |_, world: &World| {
                world.time < world.doubtful || world.holders() <= 1
            }),
            Property::always("tokens rise", |_, world: &World| world.fallen.is_none()),
            Property::always("no older write comes after a newer one", |_, world: &World| !world.overwritten),
            Property::always("nothing outlasts its time by a step back", |_, world: &World| !world.outlasted),
            Property::always("what is over never comes back", |_, world: &World| !world.came_back),
            Property::always("what is given up is given back", |_, world: &World| !world.is_littered()),
            Property::sometimes(HANDED_OVER, |_, world: &World| world.granted.len() > 1),
            Property::sometimes(RENEWED, |_, world: &World| world.seen.renewed),
            Property::sometimes(REWOUND, |_, world: &World| world.seen.rewound),
            Property::sometimes(FOUND, |_, world: &World| world.seen.found),
            Property::sometimes(REFUSED, |_, world: &World| world.seen.refused),
            Property::sometimes(OUTLIVED, |_, world: &World| world.seen.outlived),
        ]
    }
}
