//! Models leases in a SQL table: requests lock the rows, and expiry uses the server's wall clock, which may
//! jump.
//!
//! A paused client is one that takes no step while time passes.

mod aside;
mod client;
mod config;
mod server;
mod shortcuts;
mod truth;

use leasehold_core::{ClaimId, Token};
use stateright::{Model, Property};

pub use client::{Client, Phase};
pub use config::{Mutant, Table};
pub use server::{Operation, Reading, Request, Response, Rows, Stage};
pub use truth::Truth;

use self::aside::is_withdrawn;
use crate::claims::{Id, claim_id};
use crate::clock::at_millis;

/// Coverage property: a lease is granted after another client's.
pub const GRANTED_TWICE: &str = "a lease is granted after another client's";
/// Coverage property: a lease is renewed.
pub const RENEWED: &str = "a lease is renewed";
/// Coverage property: stored times are rewound after the clock steps back.
pub const REWOUND: &str = "stored times are rewound after the clock steps back";
/// Coverage property: a retry finds a grant whose response was lost.
pub const GRANT_FOUND_BY_RETRY: &str = "a retry finds a grant whose response was lost";
/// Coverage property: fencing rejects a write from an expired holder.
pub const WRITE_FENCED: &str = "fencing rejects a write from an expired holder";

/// Coverage property: a lease is granted after a holder or waiter crashed.
pub const GRANTED_AFTER_CRASH: &str = "a lease is granted after a holder or waiter crashed";

/// Coverage property: one statement grants a first attempt.
pub const GRANTED_BY_STATEMENT: &str = "one statement grants a first attempt";
/// Coverage property: one statement grants a woken waiter the full TTL.
pub const TURN_TAKEN: &str = "one statement grants a woken waiter the full TTL";

/// Coverage flags: the situations reached so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Coverage {
    /// A lease was renewed.
    pub renewed: bool,
    /// A claim was rewound with the clock.
    pub rewound: bool,
    /// A client learned of its grant only by retrying.
    pub found: bool,
    /// Fencing rejected a late write.
    pub write_fenced: bool,
    /// A lease was granted after a client had died with a claim.
    pub granted_after_crash: bool,
    /// One statement granted a first attempt.
    pub granted_by_statement: bool,
    /// One statement granted a woken waiter the full TTL.
    pub turn_taken: bool,
}

/// A fault budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct FaultBudget {
    /// Steps of the server's clock.
    pub steps: u8,
    /// Forward clock steps by the lease's safety margin, which must be harmless.
    pub margin_steps: u8,
    /// Time steps into the safety margin, where a lease has expired for its holder but not for the server.
    pub margin_waits: u8,
    /// Failovers to a lagging standby.
    pub failovers: u8,
    /// Server crashes followed by a restart.
    pub crashes: u8,
    /// Requests or replies that are lost.
    pub losses: u8,
    /// Claims resent while still in flight.
    pub duplicates: u8,
    /// Cancelled claims.
    pub cancels: u8,
    /// Client crashes followed by a restart without state.
    pub deaths: u8,
    /// Releases with a cooldown.
    pub cooldowns: u8,
    /// Writes to the protected resource.
    pub writes: u8,
}

/// The global state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// Elapsed time, in milliseconds.
    pub time: u32,
    /// The offset of the server's clock, in milliseconds.
    pub clock_offset: i32,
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
    pub budget: FaultBudget,
    /// The tokens of all grants, in their order.
    pub granted: Vec<Token>,
    /// The highest token that the protected resource has accepted, and the index of that grant.
    pub fence: Option<(Token, Option<usize>)>,
    /// How often the server's clock has stepped.
    pub steps: u8,
    /// How often the server's clock has stepped back.
    pub backward_steps: u8,
    /// Until this time, two holders are allowed because the clock stepped forward or commits were lost.
    pub overlap_until: u32,
    /// Whether commits may have been lost.
    pub failed_over: bool,
    /// Whether the token counter was lost, so that the clock may be behind its last value.
    pub counter_lost: bool,
    /// Whether tokens decreased because the counter was lost.
    pub tokens_restarted: bool,
    /// Whether a clock step let a claim execute after its tombstone had expired.
    pub has_stray_claim: bool,
    /// A token that should have increased but did not.
    pub token_regression: Option<Token>,
    /// An older write came after a newer one.
    pub overwritten: bool,
    /// A lease or cooldown lasted longer than allowed.
    pub outlasted: bool,
    /// An ended lease became valid again.
    pub revived: bool,
    /// Coverage flags: the situations reached so far.
    pub coverage: Coverage,
}

/// A state transition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// This many milliseconds pass.
    AdvanceTime(u32),
    /// The server's clock steps by this many milliseconds.
    Step(i32),
    /// The server's clock steps forward by the lease's safety margin.
    StepByMargin,
    /// The stand-by has caught up.
    CatchUp,
    /// The stand-by takes over.
    FailOver,
    /// The server crashes and comes back.
    Crash,
    /// The row of an unused lock is deleted.
    DeleteIdleRow,
    /// A request reads before taking the row lock (mutants only).
    ReadEarly(usize),
    /// A first attempt's statement reads its snapshot.
    StartStatement(usize),
    /// That statement commits or declines.
    EndStatement(usize),
    /// The statement of a woken waiter, which has the row lock, grants its claim.
    TakeTurn(usize),
    /// A waiter's refresh reads the rows without locking them.
    Peek(usize),
    /// A withdrawal that was turned away at the gate writes its tombstone, and lets its entry expire.
    StepAside(usize),
    /// That withdrawal reads the queue under the row lock.
    CheckAside(usize),
    /// A waiter is woken, with or without cause, and repeats its claim.
    Wake(u8),
    /// A request takes the row lock.
    LockRow(usize),
    /// A request commits.
    Commit(usize),
    /// A request is lost and rolled back, or its response is lost.
    Lose(usize),
    /// A response arrives.
    Respond(usize),
    /// A client asks for the lock.
    Acquire(u8),
    /// A client retries.
    Retry(u8),
    /// A client renews its lease.
    Renew(u8),
    /// A client releases, cancels, or notices that its lease has expired.
    Release(u8),
    /// A client releases with a cooldown.
    ReleaseWithCooldown(u8),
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
            self.counter_lost = false;
        } else if self.counter_lost && highest.is_some_and(|highest| now * 1000 <= highest.get()) {
            // Allowed: the counter was lost and the clock is behind the highest token.
            self.tokens_restarted = true;
            self.granted.clear();
        } else {
            self.token_regression = Some(token);
        }
        self.granted.push(token);
    }

    fn holders(&self) -> usize {
        self.clients.iter().filter(|client| client.holds(self.time)).count()
    }

    /// Returns whether an orphaned claim remains.
    fn has_orphan(&self) -> bool {
        let known = |id: ClaimId| {
            let mine = self.clients.iter().filter_map(Client::id);
            let sent = self.requests.iter().map(|request| request.id);
            mine.chain(sent).chain(self.dead.iter().copied()).any(|known| claim_id(known) == id)
        };
        !self.failed_over
            && !self.has_stray_claim
            && self.rows.queue.members.iter().any(|member| !known(member.id) && !is_withdrawn(member))
    }
}

impl Table {
    fn server_events(&self, world: &World, events: &mut Vec<Event>) {
        let budget = &world.budget;
        if budget.steps > 0 {
            events.extend(self.clock_steps.iter().copied().map(Event::Step));
        }
        if budget.margin_steps > 0 {
            events.push(Event::StepByMargin);
        }
        if budget.failovers > 0 {
            events.push(Event::FailOver);
            if *world.standby != world.rows {
                events.push(Event::CatchUp);
            }
        }
        if budget.crashes > 0 {
            events.push(Event::Crash);
        }
        if self.may_delete_idle_row(world) {
            events.push(Event::DeleteIdleRow);
        }
        let may_lock_row = self.may_lock_row(world);
        for (index, request) in world.requests.iter().enumerate() {
            if self.has_shortcuts && world.may_peek(request) {
                events.push(Event::Peek(index));
            }
            if self.may_take_turn(world, request) {
                events.push(Event::TakeTurn(index));
            }
            if may_lock_row && self.may_step_aside(request) {
                events.push(Event::StepAside(index));
            }
            match request.stage {
                Stage::Aside if may_lock_row => events.push(Event::CheckAside(index)),
                Stage::Fresh => events.push(Event::StartStatement(index)),
                Stage::Running { .. } => events.push(Event::EndStatement(index)),
                Stage::Sent if self.reads_before_locking() => events.push(Event::ReadEarly(index)),
                Stage::Sent | Stage::ReadEarly(..) if may_lock_row => events.push(Event::LockRow(index)),
                Stage::Sent | Stage::Aside | Stage::ReadEarly(..) => {}
                Stage::Locked(..) => events.push(Event::Commit(index)),
                Stage::Answered(..) => events.push(Event::Respond(index)),
            }
            if budget.losses > 0 {
                events.push(Event::Lose(index));
            }
        }
    }

    fn client_events(&self, world: &World, number: u8, events: &mut Vec<Event>) {
        let client = &world.clients[usize::from(number)];
        let budget = &world.budget;
        if budget.deaths > 0 && client.phase != Phase::Idle {
            events.push(Event::Die(number));
        }
        match client.phase {
            Phase::Idle => {
                if client.claims < self.claims {
                    events.push(Event::Acquire(number));
                }
            }
            Phase::Claiming { answered, .. } => {
                if answered && self.uses_shortcuts(number) {
                    events.push(Event::Wake(number));
                }
                if !world.has_pending_request(number) || budget.duplicates > 0 {
                    events.push(Event::Retry(number));
                }
                if budget.cancels > 0 {
                    events.push(Event::Release(number));
                }
            }
            Phase::Holding { until, .. } => {
                let expired = at_millis(world.time) >= until;
                if !expired && client.renewals < self.renewals {
                    events.push(Event::Renew(number));
                }
                if expired || self.may_release {
                    events.push(Event::Release(number));
                }
                if !expired && budget.cooldowns > 0 {
                    events.push(Event::ReleaseWithCooldown(number));
                }
                if budget.writes > 0 {
                    events.push(Event::Write(number));
                }
            }
            Phase::Releasing { .. } => {
                if !world.has_pending_request(number) {
                    events.push(Event::Retry(number));
                }
            }
        }
    }

    fn allow_overlap(&self, world: &mut World) {
        // By then, earlier grants have expired for their holders too.
        world.overlap_until = world.time + u32::try_from(self.ttl.as_millis()).unwrap_or(u32::MAX);
    }

    fn apply_event(&self, world: &mut World, event: &Event) {
        match *event {
            Event::AdvanceTime(millis) => {
                world.budget.margin_waits -= u8::from(millis != 1000);
                world.time += millis;
                world.abort_idle_transactions();
            }
            Event::Step(by) => {
                world.budget.steps -= 1;
                world.step(by);
                if by > 0 {
                    self.allow_overlap(world);
                }
            }
            Event::StepByMargin => {
                world.budget.margin_steps -= 1;
                world.clock_offset += i32::try_from(self.margin()).unwrap_or(0);
            }
            Event::CatchUp => *world.standby = world.rows.clone(),
            Event::FailOver => {
                world.budget.failovers -= 1;
                world.fail_over();
                self.allow_overlap(world);
            }
            Event::Crash => {
                world.budget.crashes -= 1;
                world.crash();
            }
            Event::DeleteIdleRow => {
                let rows = &mut world.rows;
                rows.exists = false;
                rows.counter = Default::default();
                rows.written = Default::default();
            }
            Event::ReadEarly(index) => {
                let read = Stage::ReadEarly(world.read(), Box::new(world.rows.clone()));
                world.requests[index].stage = read;
            }
            Event::StartStatement(index) => self.start_statement(world, index),
            Event::EndStatement(index) => self.end_statement(world, index),
            Event::TakeTurn(index) => self.take_turn(world, index),
            Event::Peek(index) => world.peek(index),
            Event::StepAside(index) => world.step_aside(index),
            Event::CheckAside(index) => self.check_aside(world, index),
            Event::Wake(client) => self.retry(world, client, true),
            Event::LockRow(index) => self.lock_row(world, index),
            Event::Commit(index) => self.commit(world, index),
            Event::Lose(index) => {
                world.budget.losses -= 1;
                world.requests.remove(index);
            }
            Event::Respond(index) => self.handle_response(world, index),
            Event::Acquire(client) => self.acquire(world, client),
            Event::Retry(client) => {
                world.budget.duplicates -= u8::from(world.has_pending_request(client));
                self.retry(world, client, false);
            }
            Event::Renew(client) => self.send_renewal(world, client),
            Event::Release(client) => {
                let cancels = matches!(world.clients[usize::from(client)].phase, Phase::Claiming { .. });
                world.budget.cancels -= u8::from(cancels);
                self.send_release(world, client, false);
            }
            Event::ReleaseWithCooldown(client) => {
                world.budget.cooldowns -= 1;
                self.send_release(world, client, true);
            }
            Event::Write(client) => {
                world.budget.writes -= 1;
                self.write(world, client);
            }
            Event::Die(client) => {
                world.budget.deaths -= 1;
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
            clock_offset: 0,
            rows: Rows::default(),
            standby: Box::default(),
            clients: vec![Client::default(); self.clients.into()],
            requests: Vec::new(),
            dead: Vec::new(),
            budget: self.faults,
            granted: Vec::new(),
            fence: None,
            steps: 0,
            backward_steps: 0,
            overlap_until: 0,
            failed_over: false,
            counter_lost: false,
            tokens_restarted: false,
            has_stray_claim: false,
            token_regression: None,
            overwritten: false,
            outlasted: false,
            revived: false,
            coverage: Coverage::default(),
        };
        // Clients start connected and know the server's time.
        let read = world.read();
        for client in &mut world.clients {
            client.server = Some((read, 0));
        }
        for event in &self.setup {
            self.apply_event(&mut world, event);
        }
        vec![world]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        if world.time < self.horizon {
            events.push(Event::AdvanceTime(1000));
            if world.budget.margin_waits > 0 {
                events.push(Event::AdvanceTime(1000 - self.margin()));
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
            Property::always("one holds it", |_, world: &World| {
                world.time < world.overlap_until || world.holders() <= 1
            }),
            Property::always("tokens rise", |_, world: &World| world.token_regression.is_none()),
            Property::always("no older write comes after a newer one", |_, world: &World| !world.overwritten),
            Property::always("nothing outlasts its time by a step back", |_, world: &World| !world.outlasted),
            Property::always("what is over never comes back", |_, world: &World| !world.revived),
            Property::always("abandoned claims are released", |_, world: &World| !world.has_orphan()),
            Property::sometimes(GRANTED_TWICE, |_, world: &World| world.granted.len() > 1),
            Property::sometimes(GRANTED_BY_STATEMENT, |_, world: &World| world.coverage.granted_by_statement),
            Property::sometimes(TURN_TAKEN, |_, world: &World| world.coverage.turn_taken),
            Property::sometimes(RENEWED, |_, world: &World| world.coverage.renewed),
            Property::sometimes(REWOUND, |_, world: &World| world.coverage.rewound),
            Property::sometimes(GRANT_FOUND_BY_RETRY, |_, world: &World| world.coverage.found),
            Property::sometimes(WRITE_FENCED, |_, world: &World| world.coverage.write_fenced),
            Property::sometimes(GRANTED_AFTER_CRASH, |_, world: &World| world.coverage.granted_after_crash),
        ]
    }
}
