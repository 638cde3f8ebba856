//! The record adapter: clients that change one document by conditional writes.
//!
//! A client may decide on an outdated copy, any write may arrive late or lose its reply, and an idle document may be
//! deleted. Without a store clock, a client ends a lease after watching it for a whole TTL, or if the [coarse
//! clocks](Clocks) agree that it is long over.

mod clocks;

use std::collections::BTreeSet;

use stateright::{Model, Property};

pub use self::clocks::Clocks;
use self::clocks::Renewed;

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

/// A client takes over a lease that it has not watched.
pub const TAKEN_BY_CLOCKS: &str = "a lease is taken over by the clocks alone";
/// A client gets a lock that was deleted under its holder.
pub const TAKEN_AFTER_REMOVAL: &str = "a lock is taken after its removal under a holder";

/// What ends a lease. Without the store's clock, tokens are its revisions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Timing {
    /// The store's clock.
    StoreClock,
    /// A client's watch. An administrator may also remove a held lock, once both clients have seen its holder.
    Observed,
    /// A client's watch, or wall clocks with a margin.
    CoarseClock,
}

impl Timing {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::StoreClock, Self::Observed, Self::CoarseClock];

    /// Returns what a random walk must reach, besides what it reaches with any timing.
    #[must_use]
    pub fn situations(self) -> &'static [&'static str] {
        match self {
            Self::StoreClock => &[],
            Self::Observed => &[TAKEN_AFTER_REMOVAL],
            Self::CoarseClock => &[TAKEN_BY_CLOCKS],
        }
    }
}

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
    /// A lock that was removed under its holder is free at once.
    RemovalIgnored,
    /// Coarse clocks end a lease without a margin.
    NoMargin,
    /// They count only from the holder's time of renewal.
    StampIgnored,
    /// They ignore the time of renewal, which is all that another program writes.
    RenewTimeIgnored,
    /// The holder stores only its estimate of the store's time, so one slow server makes both times of renewal wrong.
    HolderClockIgnored,
    /// Only the client's clock tells the present time.
    DateIgnored,
    /// Only the store's does.
    OwnClockIgnored,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 14] = [
        Self::VersionRepeats,
        Self::GrantByCreate,
        Self::ReleaseWithoutWrite,
        Self::TrustsWallClock,
        Self::RenewalUnnoticed,
        Self::RepeatWithoutRenewal,
        Self::EarlyDeletion,
        Self::RemovalIgnored,
        Self::NoMargin,
        Self::StampIgnored,
        Self::RenewTimeIgnored,
        Self::HolderClockIgnored,
        Self::DateIgnored,
        Self::OwnClockIgnored,
    ];
}

/// The model.
#[derive(Debug, Clone, Copy)]
pub struct Adapter {
    /// What ends a lease.
    pub timing: Timing,
    /// The injected bug.
    pub mutant: Option<Mutant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Holder {
    client: usize,
    token: u8,
    renewals: u8,
    until: u8,
    /// Only coarse clocks use it.
    renewed: Renewed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
struct Document {
    version: u8,
    holder: Option<Holder>,
    last_token: u8,
    written: u8,
    /// When the store executed the write. Only coarse clocks use it.
    stamp: u16,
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
    /// When this client found that the lock was removed under its holder.
    missed: Option<u8>,
    writes: u8,
    is_awaiting_reply: bool,
}

/// The state of the store, the network and the clients.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct World {
    now: u8,
    clocks: Option<Clocks>,
    revision: u8,
    document: Option<Document>,
    clients: [Client; CLIENTS],
    in_flight: BTreeSet<Write>,
    highest_token: u8,
    has_token_fallen: bool,
    was_deleted: bool,
    was_removed: bool,
    reached: BTreeSet<&'static str>,
}

/// One step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// The first step with coarse clocks: one of them is wrong.
    Skew(Clocks),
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
    /// An administrator deletes it under its holder.
    Remove,
}

impl Adapter {
    /// Returns the configuration in which a mutant shows.
    #[must_use]
    pub fn for_mutant(mutant: Mutant) -> Self {
        let timing = match mutant {
            Mutant::EarlyDeletion => Timing::StoreClock,
            Mutant::NoMargin
            | Mutant::StampIgnored
            | Mutant::RenewTimeIgnored
            | Mutant::HolderClockIgnored
            | Mutant::DateIgnored
            | Mutant::OwnClockIgnored => Timing::CoarseClock,
            _ => Timing::Observed,
        };
        Self { timing, mutant: Some(mutant) }
    }

    fn has_clock(self) -> bool {
        self.timing == Timing::StoreClock
    }

    fn is(self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    fn has_expired(self, world: &World, client: usize, holder: Holder) -> bool {
        if self.has_clock() {
            return world.now >= holder.until;
        }
        if self.is(Mutant::TrustsWallClock) {
            // The second client's wall clock is ahead.
            return world.now + u8::from(client == 1) >= holder.until;
        }
        let stamp = world.clients[client].copy.map_or(0, |copy| copy.stamp);
        let is_long_over = world
            .clocks
            .is_some_and(|it| it.is_long_over(client, world.now, stamp, holder.renewed, self.mutant));
        is_long_over || world.has_watched(client)
    }

    fn see(self, world: &mut World, client: usize) {
        let renewals = |holder: Holder| if self.is(Mutant::RenewalUnnoticed) { 0 } else { holder.renewals };
        let seen = world.document.and_then(|it| it.holder).map(|holder| (holder.client, renewals(holder)));
        let me = &mut world.clients[client];
        if world.was_removed && world.document.is_none() && me.watch.is_some() {
            me.missed = Some(world.now);
        }
        me.copy = world.document;
        me.watch =
            seen.map(|seen| me.watch.filter(|(earlier, _)| *earlier == seen).unwrap_or((seen, world.now)));
    }

    /// Returns the document that a client writes, and its phase after the reply.
    fn decide(self, world: &mut World, client: usize) -> Option<(Document, Phase)> {
        let me = world.clients[client];
        let now = world.now;
        let mut next = Document { written: now, ..me.copy.unwrap_or_default() };
        let expired = next.holder.take_if(|holder| self.has_expired(world, client, *holder));
        expired.into_iter().for_each(|holder| next.is_spent[holder.client] = true);
        let is_mine = next.holder.is_some_and(|holder| holder.client == client);
        let renewed = world.clocks.map(|clocks| clocks.renewed(client, now)).unwrap_or_default();
        let holding = Phase::Holding { until: now + TTL };
        let awaits_orphan = me.missed.is_some_and(|at| now < at + TTL) && !self.is(Mutant::RemovalIgnored);
        let then = match (me.phase, &mut next.holder) {
            (Phase::Releasing, _) => {
                next.holder.take_if(|_| is_mine);
                next.is_spent[client] = true;
                Phase::Ended
            }
            (Phase::Claiming, Some(holder)) if is_mine && self.has_clock() => {
                world.reached.insert(FOUND_BY_REPEAT);
                Phase::Holding { until: holder.until }
            }
            (Phase::Claiming, Some(_)) if is_mine && self.is(Mutant::RepeatWithoutRenewal) => holding,
            (Phase::Claiming | Phase::Holding { .. }, Some(holder)) if is_mine => {
                world.reached.extend((me.phase == Phase::Claiming).then_some(FOUND_BY_REPEAT));
                holder.renewals += 1;
                holder.until = now + TTL;
                holder.renewed = renewed;
                holding
            }
            (Phase::Claiming, None) if next.is_spent[client] || awaits_orphan => return None,
            (Phase::Claiming, None)
                if me.copy.is_none() && !self.has_clock() && !self.is(Mutant::GrantByCreate) =>
            {
                Phase::Claiming
            }
            (Phase::Claiming, None) => {
                let floor = if self.has_clock() { now * TOKENS_PER_TICK + 1 } else { next.version };
                next.last_token = floor.max(next.last_token + 1);
                next.holder =
                    Some(Holder { client, token: next.last_token, renewals: 0, until: now + TTL, renewed });
                world.reached.extend(expired.map(|_| TAKEN_OVER));
                let is_unwatched = self.timing == Timing::CoarseClock && !world.has_watched(client);
                world.reached.extend((expired.is_some() && is_unwatched).then_some(TAKEN_BY_CLOCKS));
                world.reached.extend(me.missed.map(|_| TAKEN_AFTER_REMOVAL));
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
        let stamp = world.clocks.map_or(0, |clocks| clocks.stamp(write.client, world.now));
        world.document = Some(Document { version, stamp, ..write.document });
        let holder_of = |document: Document| document.holder.map(|holder| (holder.client, holder.token));
        if let Some(holder) = write.document.holder
            && holder_of(write.document) != before.and_then(holder_of)
            && (!self.has_clock() || holder.until > world.now)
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
            .is_some_and(|document| document.holder.is_none() && (!self.has_clock() || is_old(document)))
    }
}

impl World {
    fn has_watched(&self, client: usize) -> bool {
        self.clients[client].watch.is_some_and(|(_, since)| self.now >= since + TTL)
    }

    /// A client that has never seen the holder cannot know of it, and neither can one that a late write has misled.
    fn may_remove(&self) -> bool {
        let is_held = self.document.is_some_and(|document| document.holder.is_some());
        let is_seen = self.clients.iter().all(|client| client.watch.is_some());
        is_held && is_seen && self.in_flight.is_empty() && !self.was_removed
    }
}

impl Model for Adapter {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        if self.timing == Timing::CoarseClock && world.clocks.is_none() {
            events.extend(Clocks::all().map(Event::Skew));
            return;
        }
        // These mutants need a long, calm run, which a random walk would rarely take.
        let is_calm = [Mutant::RenewalUnnoticed, Mutant::RepeatWithoutRenewal, Mutant::RemovalIgnored]
            .into_iter()
            .any(|mutant| self.is(mutant))
            || self.timing == Timing::CoarseClock && self.mutant.is_some();
        let is_watched = world.clients.iter().any(|client| client.watch.is_some());
        events.extend((world.now < LAST_TICK && (is_watched || !is_calm)).then_some(Event::Tick));
        events.extend((self.may_delete(world) && !is_calm).then_some(Event::Delete));
        let has_removals =
            self.timing == Timing::Observed && self.mutant.is_none_or(|it| it == Mutant::RemovalIgnored);
        events.extend((has_removals && world.may_remove()).then_some(Event::Remove));
        events.extend(world.in_flight.iter().copied().map(Event::Apply));
        for (index, client) in world.clients.iter().enumerate().filter(|(_, it)| it.phase != Phase::Ended) {
            if client.is_awaiting_reply {
                events.extend((!self.is(Mutant::RenewalUnnoticed)).then_some(Event::GiveUp(index)));
                continue;
            }
            events.extend((client.copy != world.document).then_some(Event::Read(index)));
            // Stateright cannot print a random walk that has tried an event without effect.
            let may_send = client.writes < MAX_WRITES && self.decide(&mut world.clone(), index).is_some();
            events.extend(may_send.then_some(Event::Send(index)));
            events.extend(
                (client.writes > 0 && !is_calm && client.phase != Phase::Releasing)
                    .then_some(Event::Abandon(index)),
            );
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut world = world.clone();
        match event {
            Event::Skew(clocks) => world.clocks = Some(clocks),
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
                me.writes += 1;
                me.is_awaiting_reply = true;
                let previous = me.copy.map(|copy| copy.version);
                world.in_flight.insert(Write { client, number: me.writes, previous, document, then });
            }
            Event::Apply(write) => self.apply(&mut world, write),
            Event::GiveUp(client) => world.clients[client].is_awaiting_reply = false,
            Event::Abandon(client) => world.clients[client].phase = Phase::Releasing,
            Event::Delete => {
                world.document = None;
                world.was_deleted = true;
            }
            Event::Remove => {
                world.document = None;
                world.was_removed = true;
            }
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
                let holder = holder.filter(|holder| !model.has_clock() || holder.until > world.now);
                holder.is_none_or(|holder| world.clients[holder.client].phase != Phase::Ended)
            }),
            Property::sometimes(TAKEN_OVER, |_, world: &World| world.reached.contains(TAKEN_OVER)),
            Property::sometimes(FOUND_BY_REPEAT, |_, world: &World| world.reached.contains(FOUND_BY_REPEAT)),
            Property::sometimes(TAKEN_BY_CLOCKS, |_, world: &World| world.reached.contains(TAKEN_BY_CLOCKS)),
            Property::sometimes(TAKEN_AFTER_REMOVAL, |_, world: &World| {
                world.reached.contains(TAKEN_AFTER_REMOVAL)
            }),
            Property::sometimes(GRANTED_AFTER_DELETION, |_, world: &World| {
                world.reached.contains(GRANTED_AFTER_DELETION)
            }),
        ]
    }
}
