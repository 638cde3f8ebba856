//! The record adapter: clients that change one document by conditional writes.
//!
//! A client may decide on an outdated copy, any write may arrive late or lose its reply, and an idle document may be
//! deleted. Without a store clock, a client ends a lease only after watching it for a whole TTL.

use std::collections::BTreeSet;

use stateright::{Model, Property};

const CLIENTS: usize = 2;
const TTL: u8 = 2;
const LAST_TICK: u8 = 6;
/// The writes that each client may send.
const MAX_WRITES: u8 = 5;
/// Tokens from the clock leave room for the grants of one tick.
const TOKENS_PER_TICK: u8 = 16;

/// A client takes over a lease that has expired.
pub const TAKEN_OVER: &str = "an expired lease is taken over";
/// A client learns of its grant by repeating the claim.
pub const FOUND_BY_REPEAT: &str = "a repeat finds a grant whose reply was lost";
/// A lock is granted after its document was deleted.
pub const GRANTED_AFTER_DELETION: &str = "a lock is granted after a deletion";

/// A broken variant of the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// Versions start again after a deletion.
    VersionRepeats,
    /// Without a store clock, the write that creates a document may grant the lock.
    GrantByCreate,
    /// The release of a claim that holds nothing writes nothing.
    ReleaseWithoutWrite,
    /// Without a store clock, a lease ends by the time that its holder wrote.
    TrustsWallClock,
    /// A renewal does not restart the watch of other clients.
    RenewalUnnoticed,
    /// Without a store clock, a repeated claim reports a whole TTL and does not renew.
    RepeatWithoutRenewal,
    /// With a store clock, a document is deleted as soon as it is free.
    EarlyDeletion,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 7] = [
        Self::VersionRepeats,
        Self::GrantByCreate,
        Self::ReleaseWithoutWrite,
        Self::TrustsWallClock,
        Self::RenewalUnnoticed,
        Self::RepeatWithoutRenewal,
        Self::EarlyDeletion,
    ];
}

/// The model.
#[derive(Debug, Clone, Copy)]
pub struct Adapter {
    /// Whether the store has a clock. Without one, tokens are its revisions.
    pub has_clock: bool,
    /// The injected bug.
    pub mutant: Option<Mutant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Holder {
    client: usize,
    token: u8,
    renewals: u8,
    until: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
struct Document {
    version: u8,
    holder: Option<Holder>,
    last_token: u8,
    written: u8,
    is_spent: [bool; CLIENTS],
}

/// A conditional write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Write {
    client: usize,
    number: u8,
    previous: Option<u8>,
    document: Document,
    /// The client's phase once it has the reply.
    then: Phase,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
enum Phase {
    #[default]
    Claiming,
    Holding {
        until: u8,
    },
    Releasing,
    Ended,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Client {
    phase: Phase,
    copy: Option<Document>,
    /// The holder and its renewals, and when this client first saw them.
    watch: Option<((usize, u8), u8)>,
    writes: u8,
    is_awaiting_reply: bool,
}

/// The state of the store, the network and the clients.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct World {
    now: u8,
    revision: u8,
    document: Option<Document>,
    clients: [Client; CLIENTS],
    in_flight: BTreeSet<Write>,
    highest_token: u8,
    has_token_fallen: bool,
    was_deleted: bool,
    reached: BTreeSet<&'static str>,
}

/// One step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// Time passes.
    Tick,
    /// A client reads the document.
    Read(usize),
    /// A client claims, renews or releases, based on its copy.
    Send(usize),
    /// The store executes a write.
    Apply(Write),
    /// A client stops waiting for a reply.
    GiveUp(usize),
    /// A client no longer wants the lock.
    Abandon(usize),
    /// A sweep deletes the document.
    Delete,
}

impl Adapter {
    /// Returns the configuration in which a mutant shows.
    #[must_use]
    pub fn for_mutant(mutant: Mutant) -> Self {
        Self { has_clock: mutant == Mutant::EarlyDeletion, mutant: Some(mutant) }
    }

    fn is(self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    fn has_expired(self, world: &World, client: usize, holder: Holder) -> bool {
        if self.has_clock {
            return world.now >= holder.until;
        }
        if self.is(Mutant::TrustsWallClock) {
            // The second client's wall clock is ahead.
            return world.now + u8::from(client == 1) >= holder.until;
        }
        world.clients[client].watch.is_some_and(|(_, since)| world.now >= since + TTL)
    }

    fn see(self, world: &mut World, client: usize) {
        let renewals = |holder: Holder| if self.is(Mutant::RenewalUnnoticed) { 0 } else { holder.renewals };
        let seen = world.document.and_then(|it| it.holder).map(|holder| (holder.client, renewals(holder)));
        let me = &mut world.clients[client];
        me.copy = world.document;
        me.watch =
            seen.map(|seen| me.watch.filter(|(earlier, _)| *earlier == seen).unwrap_or((seen, world.now)));
    }

    /// Returns the document that a client writes, and its phase after the reply.
    fn decide(self, world: &mut World, client: usize) -> Option<(Document, Phase)> {
        let (me, now) = (world.clients[client], world.now);
        let mut next = Document { written: now, ..me.copy.unwrap_or_default() };
        let expired = next.holder.take_if(|holder| self.has_expired(world, client, *holder));
        expired.into_iter().for_each(|holder| next.is_spent[holder.client] = true);
        let is_mine = next.holder.is_some_and(|holder| holder.client == client);
        let holding = Phase::Holding { until: now + TTL };
        let then = match (me.phase, &mut next.holder) {
            (Phase::Releasing, _) => {
                next.holder.take_if(|_| is_mine);
                next.is_spent[client] = true;
                Phase::Ended
            }
            (Phase::Claiming, Some(holder)) if is_mine && self.has_clock => {
                world.reached.insert(FOUND_BY_REPEAT);
                Phase::Holding { until: holder.until }
            }
            (Phase::Claiming, Some(_)) if is_mine && self.is(Mutant::RepeatWithoutRenewal) => holding,
            (Phase::Claiming | Phase::Holding { .. }, Some(holder)) if is_mine => {
                world.reached.extend((me.phase == Phase::Claiming).then_some(FOUND_BY_REPEAT));
                (holder.renewals, holder.until) = (holder.renewals + 1, now + TTL);
                holding
            }
            (Phase::Claiming, None) if next.is_spent[client] => return None,
            (Phase::Claiming, None)
                if me.copy.is_none() && !self.has_clock && !self.is(Mutant::GrantByCreate) =>
            {
                Phase::Claiming
            }
            (Phase::Claiming, None) => {
                let floor = if self.has_clock { now * TOKENS_PER_TICK + 1 } else { next.version };
                next.last_token = floor.max(next.last_token + 1);
                next.holder = Some(Holder { client, token: next.last_token, renewals: 0, until: now + TTL });
                world.reached.extend(expired.map(|_| TAKEN_OVER));
                holding
            }
            _ => return None,
        };
        Some((next, then))
    }

    fn apply(self, world: &mut World, write: Write) {
        world.in_flight.remove(&write);
        let me = &mut world.clients[write.client];
        let is_awaited = me.writes == write.number && std::mem::take(&mut me.is_awaiting_reply);
        let before = world.document;
        if before.map(|document| document.version) != write.previous {
            return;
        }
        world.revision += 1;
        let own_count = write.previous.unwrap_or(0) + 1;
        let version = if self.is(Mutant::VersionRepeats) { own_count } else { world.revision };
        world.document = Some(Document { version, ..write.document });
        let holder_of = |document: Document| document.holder.map(|holder| (holder.client, holder.token));
        if let Some(holder) = write.document.holder
            && holder_of(write.document) != before.and_then(holder_of)
            && (!self.has_clock || holder.until > world.now)
        {
            world.has_token_fallen |= holder.token <= world.highest_token;
            world.highest_token = holder.token;
            world.reached.extend(world.was_deleted.then_some(GRANTED_AFTER_DELETION));
        }
        if is_awaited {
            world.clients[write.client].phase = write.then;
            self.see(world, write.client);
        }
    }

    fn may_delete(self, world: &World) -> bool {
        let is_old =
            |document: Document| world.now >= document.written + TTL || self.is(Mutant::EarlyDeletion);
        world
            .document
            .is_some_and(|document| document.holder.is_none() && (!self.has_clock || is_old(document)))
    }
}

impl Model for Adapter {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        // These mutants need a long, calm run, which a random walk would rarely take.
        let is_calm = self.is(Mutant::RenewalUnnoticed) || self.is(Mutant::RepeatWithoutRenewal);
        let is_watched = world.clients.iter().any(|client| client.watch.is_some());
        events.extend((world.now < LAST_TICK && (is_watched || !is_calm)).then_some(Event::Tick));
        events.extend((self.may_delete(world) && !is_calm).then_some(Event::Delete));
        events.extend(world.in_flight.iter().copied().map(Event::Apply));
        for (index, client) in world.clients.iter().enumerate().filter(|(_, it)| it.phase != Phase::Ended) {
            if client.is_awaiting_reply {
                events.extend((!self.is(Mutant::RenewalUnnoticed)).then_some(Event::GiveUp(index)));
                continue;
            }
            events.extend((client.copy != world.document).then_some(Event::Read(index)));
            events.extend((client.writes < MAX_WRITES).then_some(Event::Send(index)));
            events.extend(
                (client.writes > 0 && !is_calm && client.phase != Phase::Releasing)
                    .then_some(Event::Abandon(index)),
            );
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        match event {
            Event::Tick => world.now += 1,
            Event::Read(client) => self.see(&mut world, client),
            Event::Send(client) => {
                let (document, then) = self.decide(&mut world, client)?;
                let me = &mut world.clients[client];
                let holds =
                    me.copy.and_then(|copy| copy.holder).is_some_and(|holder| holder.client == client);
                if self.is(Mutant::ReleaseWithoutWrite)
                    && then == Phase::Ended
                    && !holds
                    && me.copy == world.document
                {
                    me.phase = then;
                    return Some(world);
                }
                (me.writes, me.is_awaiting_reply) = (me.writes + 1, true);
                let previous = me.copy.map(|copy| copy.version);
                world.in_flight.insert(Write { client, number: me.writes, previous, document, then });
            }
            Event::Apply(write) => self.apply(&mut world, write),
            Event::GiveUp(client) => world.clients[client].is_awaiting_reply = false,
            Event::Abandon(client) => world.clients[client].phase = Phase::Releasing,
            Event::Delete => (world.document, world.was_deleted) = (None, true),
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("at most one lease is valid", |_, world: &World| {
                let is_valid =
                    |client: &&Client| matches!(client.phase, Phase::Holding { until } if world.now < until);
                world.clients.iter().filter(is_valid).count() <= 1
            }),
            Property::always("tokens rise", |_, world: &World| !world.has_token_fallen),
            Property::always("a released claim holds nothing", |model: &Self, world: &World| {
                let holder = world.document.and_then(|document| document.holder);
                let holder = holder.filter(|holder| !model.has_clock || holder.until > world.now);
                holder.is_none_or(|holder| world.clients[holder.client].phase != Phase::Ended)
            }),
            Property::sometimes(TAKEN_OVER, |_, world: &World| world.reached.contains(TAKEN_OVER)),
            Property::sometimes(FOUND_BY_REPEAT, |_, world: &World| world.reached.contains(FOUND_BY_REPEAT)),
            Property::sometimes(GRANTED_AFTER_DELETION, |_, world: &World| {
                world.reached.contains(GRANTED_AFTER_DELETION)
            }),
        ]
    }
}
