//! Decides whether a lease has ended, in a database that expires nothing itself.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::time::Duration;

use leasehold_core::store_support::foreign_owner;
use leasehold_core::{
    BootTime, ClaimId, Held, LockDelay, LockMode, Note, QueueEntry, QueuePolicy, ServerTime, StoreErrorKind,
    Token,
};

use super::View;
use crate::backend::{Backend, Connection as _, Foreign, Timing};
use crate::clocks::{CLOCK_TOLERANCE, LeaseTimes, MAX_LAG, Reading};
use crate::error::{Failure, Result};
use crate::schema;
use crate::state::observed::{Evidence, Observation, Renewal};
use crate::state::{Client, Loaded, Source, Version};

/// The name under which the holder of a deleted lock is shown.
const ORPHAN: &str = "the holder of the deleted lock";

impl View {
    /// Records what was loaded, and sets the end of the lease by what the client knows.
    pub(super) fn observe<B: Backend>(
        &mut self,
        client: &Client<B>,
        name: &str,
        loaded: &Loaded<Version<B>>,
    ) -> Result<()> {
        let observations = &client.observations;
        self.use_revisions::<B>(loaded)?;
        match &loaded.document {
            Some(document) => document.foreign.iter().for_each(|foreign| self.replace_holder(foreign)),
            None if loaded.source == Source::Guess => {}
            None => observations.miss(name, loaded.sent, loaded.received),
        }
        let Some(renewal) = self.renewal() else {
            match observations.orphan(name, loaded.received) {
                Some((ttl, left)) => self.add_orphan(ttl, left),
                None if loaded.source == Source::Guess => {}
                None => observations.forget(name, loaded.sent),
            }
            return Ok(());
        };
        let evidence = match loaded.source {
            Source::Guess => {
                self.expire(observations.of(name, renewal), loaded.received);
                return Ok(());
            }
            Source::Stale => Evidence::StaleRead,
            Source::Current => Evidence::Read,
        };
        if self.is_long_over(client, loaded) {
            // Its stored end is in the past, so the queue counts it as expired.
            self.postpone_lock_delay();
            observations.forget(name, loaded.sent);
            return Ok(());
        }
        let seen = observations.see(name, renewal, loaded.sent, loaded.received, evidence);
        self.expire(Some(seen), loaded.received);
        Ok(())
    }

    /// Returns whether both clocks say that the lease ended more than the margin ago, by all times of its renewal.
    fn is_long_over<B: Backend>(&self, client: &Client<B>, loaded: &Loaded<Version<B>>) -> bool {
        let (Some(document), Some(holder), Some(now)) =
            (&loaded.document, self.queue.members.first(), loaded.reading())
        else {
            return false;
        };
        let is_dated = document.foreign.as_ref().is_none_or(|foreign| foreign.renewed.is_some());
        let stamp = B::Connection::stamp(&document.version);
        let Some(stamp) = stamp.filter(|_| is_dated && self.timing == Timing::CoarseClock) else {
            return false;
        };
        let wall = |time| ServerTime::from_micros(schema::micros(time));
        let times = LeaseTimes {
            stamp,
            renewed: wall(holder.renewed),
            own_renewed: self.own_renewed().map(wall),
            now: wall(now.store),
            own_now: wall(now.own),
        };
        times.is_long_over(holder.ttl, client.link.profile.margin)
    }

    /// Returns the time of renewal by the holder's own clock, unless another program has replaced that holder.
    fn own_renewed(&self) -> Option<BootTime> {
        self.stored.own_renewed.filter(|_| self.foreign.is_none()).map(schema::time)
    }

    /// Moves the times of a lease that has ended to where the clients' clocks put them, if that is later.
    fn postpone_lock_delay(&mut self) {
        let Some(own) = self.own_renewed() else { return };
        let (Some(own_times), Some(holder)) = (&self.own_times, self.queue.members.first_mut()) else {
            return;
        };
        let lag = own_times.now.lag(Reading { store: holder.renewed, own }, MAX_LAG);
        holder.until = holder.until.after(lag);
        holder.held.iter_mut().for_each(|held| held.since = held.since.after(lag));
    }

    /// Keeps the lock busy for the holder of a deleted lock, who has not noticed yet.
    fn add_orphan(&mut self, ttl: Duration, left: Duration) {
        self.replace_holder(&Foreign { identity: ORPHAN.to_owned(), ttl, renewed: None });
        let until = self.at.boot.after(left);
        for holder in &mut self.queue.members {
            holder.until = until;
            holder.renewed = until.before(ttl);
        }
        self.stale_for = Some(left);
    }

    /// Makes the next token the revision that its grant replaces, which is known before the write.
    fn use_revisions<B: Backend>(&mut self, loaded: &Loaded<Version<B>>) -> Result<()> {
        self.at.wall = ServerTime::from_micros(0);
        let Some(document) = &loaded.document else { return Ok(()) };
        let revision = B::Connection::revision(&document.version).and_then(Token::new).ok_or_else(|| {
            Failure::new(
                StoreErrorKind::Protocol,
                "the store's version is no number below 2^53, so it cannot be a token",
            )
        })?;
        self.counter.last = self.counter.last.max(revision.get() - 1);
        Ok(())
    }

    fn replace_holder(&mut self, foreign: &Foreign) {
        let now = self.at.boot;
        self.queue.members.iter_mut().for_each(|entry| entry.lock_delay = LockDelay::NONE);
        self.queue.sweep(now, |_| true);
        let Some(token) = Token::new(1).filter(|_| !foreign.identity.is_empty()) else { return };
        let id = ClaimId::from_bytes(u128::from(hash(&foreign.identity)).to_be_bytes());
        let renewed = schema::time(foreign.renewed.map_or(0, ServerTime::as_micros));
        self.queue.members.push(QueueEntry {
            id,
            owner: foreign_owner(foreign.identity.clone()),
            lock_mode: LockMode::EXCLUSIVE,
            upgrade_to: None,
            mode_sequence: 0,
            queue_policy: QueuePolicy::Now,
            ttl: foreign.ttl,
            lock_delay: LockDelay::NONE,
            note: Note::NONE,
            position: 1,
            since: renewed,
            until: renewed.after(foreign.ttl),
            renewed,
            held: Some(Held { token, first: token, tokens: 1, since: renewed, renewals: 0, tenure: 0 }),
            anchored: false,
            liveness_id: None,
        });
        // The other program does not count its changes, but watchers must notice them.
        self.queue.version = self.queue.version.wrapping_add(version_offset(id));
        self.foreign = Some(id);
    }

    /// Identifies the holder's last grant or renewal.
    pub(crate) fn renewal(&self) -> Option<Renewal> {
        let holder = self.queue.members.first()?;
        let foreign = (Some(holder.id) == self.foreign).then_some((holder.renewed, holder.ttl));
        let id = hash(&(holder.id, holder.held.as_ref()?.renewals, foreign));
        Some(Renewal { id, ttl: holder.ttl })
    }

    /// Sets the end of the lease. It is in the past only if the client has watched it for a whole TTL.
    fn expire(&mut self, seen: Option<Observation>, local: BootTime) {
        let watched = seen.map_or(Duration::ZERO, |seen| local.since(seen.latest));
        if self.queue.members.first().is_some_and(|holder| watched >= holder.ttl) {
            self.postpone_lock_delay();
        }
        let (now, Some(holder)) = (self.at.boot, self.queue.members.first_mut()) else { return };
        let Some(at_most) = holder.ttl.checked_sub(watched).filter(|left| !left.is_zero()) else {
            // A lock delay counts from the earlier time, so that a short-lived client sees its end.
            holder.until = holder.until.min(now.before(watched - holder.ttl));
            return;
        };
        let certain =
            seen.and_then(|seen| seen.earliest).map(|earliest| earliest.after(holder.ttl).since(local));
        self.certain_for = certain.filter(|left| !left.is_zero());
        let is_plausible = holder.renewed <= now.after(CLOCK_TOLERANCE * 2) && holder.until > now;
        let probable = is_plausible.then(|| holder.until.since(now)).or(self.certain_for);
        self.stale_for = probable.is_none().then_some(at_most);
        holder.until = now.after(probable.map_or(at_most, |left| left.min(at_most)));
    }
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

pub(super) fn version_offset(id: ClaimId) -> u64 {
    (hash(&id) >> 40) + 1
}
