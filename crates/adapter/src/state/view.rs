//! A loaded lock as a [`Queue`], and back. Without a store clock, this is where a client's watch ends a lease.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::time::Duration;

use leasehold_core::store_support::{foreign_entry, foreign_owner};
use leasehold_core::{
    BootTime, ClaimId, Counter, Held, LockDelay, LockMode, LockName, Moment, Note, Queue, QueueEntry,
    QueuePolicy, ServerTime, Snapshot, StoreErrorKind, Token,
};

use super::observed::{Evidence, Observation};
use super::{Client, Loaded, Source, Version};
use crate::backend::{Backend, Connection as _, Foreign, Holder, Timing, Write};
use crate::error::{Failure, Result};
use crate::schema::lock::Lock;
use crate::schema::{self, micros};

/// How far a stored time may be ahead of the store's clock before that counts as a step back.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(2);
/// A waiter with less time left rewrites the lock, so that no refresh revives an entry that others saw expire.
const MIN_REFRESH_TIME: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub(crate) struct View {
    pub(crate) queue: Queue,
    pub(crate) counter: Counter,
    pub(crate) at: Moment,
    /// When the document was last written.
    pub(crate) written: BootTime,
    /// For a holder that seems to be dead, how much longer it must be watched.
    pub(crate) stale_for: Option<Duration>,
    /// How long the holder's lease is certain to last, if this client can tell.
    pub(crate) certain_for: Option<Duration>,
    /// Whether the store's clock has stepped back since the last write.
    is_rewound: bool,
    timing: Timing,
    stored: Lock,
    foreign: Option<ClaimId>,
}

impl View {
    /// The queue is not swept.
    pub(crate) fn load<B: Backend>(
        client: &Client<B>,
        name: &str,
        loaded: &Loaded<Version<B>>,
    ) -> Result<Self> {
        let ((mut stored, mut written), now) = (schema::decode::<Lock>(loaded.text())?, loaded.now);
        stored.forget_expired(now);
        // The store may have read its clock before a write that it then returned.
        let limit = now.after(loaded.received.since(loaded.sent)).after(CLOCK_TOLERANCE);
        stored.refresh(loaded.refreshed(), limit);
        let (mut queue, counter) = stored.to_queue()?;
        let is_rewound = written > limit;
        queue.rewind(&mut written, limit);
        let (at, timing) =
            (Moment { boot: now, wall: ServerTime::from_micros(micros(now)) }, client.link.profile.timing);
        let mut view = Self {
            queue,
            counter,
            at,
            written,
            stale_for: None,
            certain_for: None,
            is_rewound,
            timing,
            stored,
            foreign: None,
        };
        if timing == Timing::Observed {
            view.use_revisions::<B>(loaded)?;
            if let Some(foreign) = loaded.document.as_ref().and_then(|document| document.foreign.as_ref()) {
                view.replace_holder(foreign);
            }
            match (view.renewal(), loaded.source) {
                (Some(renewal), Source::Guess) => {
                    view.expire(client.observations.of(name, renewal), loaded.received)
                }
                (Some(renewal), source) => {
                    let evidence =
                        if source == Source::Current { Evidence::Read } else { Evidence::StaleRead };
                    let seen = client.observations.see(name, renewal, loaded.sent, loaded.received, evidence);
                    view.expire(Some(seen), loaded.received);
                }
                (None, Source::Guess) => {}
                (None, _) => client.observations.forget(name, loaded.sent),
            }
        }
        Ok(view)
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
        self.queue.members.iter_mut().for_each(|entry| entry.aftermath = LockDelay::NONE);
        self.queue.sweep(now, |_| true);
        let Some(token) = Token::new(1).filter(|_| !foreign.identity.is_empty()) else { return };
        let id = ClaimId::from_bytes(u128::from(hash(&foreign.identity)).to_be_bytes());
        let renewed = schema::time(foreign.renewed.map_or(0, ServerTime::as_micros));
        self.queue.members.push(QueueEntry {
            id,
            owner: foreign_owner(foreign.identity.clone()),
            share: LockMode::EXCLUSIVE,
            wanted: None,
            reshape: 0,
            turn: QueuePolicy::Now,
            ttl: foreign.ttl,
            aftermath: LockDelay::NONE,
            note: Note::NONE,
            place: 1,
            since: renewed,
            until: renewed.after(foreign.ttl),
            renewed,
            held: Some(Held { token, first: token, run: 1, since: renewed, renewals: 0, tenure: 0 }),
            anchored: false,
            life: None,
        });
        // The other program does not count its changes, but watchers must notice them.
        self.queue.version = self.queue.version.wrapping_add(version_offset(id));
        self.foreign = Some(id);
    }

    /// Identifies the holder's last grant or renewal.
    pub(crate) fn renewal(&self) -> Option<u64> {
        let holder = self.queue.members.first()?;
        let foreign = (Some(holder.id) == self.foreign).then_some((holder.renewed, holder.ttl));
        Some(hash(&(holder.id, holder.held.as_ref()?.renewals, foreign)))
    }

    /// Sets the end of the lease. It is in the past only if the client has watched it for a whole TTL.
    fn expire(&mut self, seen: Option<Observation>, local: BootTime) {
        let (now, Some(holder)) = (self.at.boot, self.queue.members.first_mut()) else { return };
        let watched = seen.map_or(Duration::ZERO, |seen| local.since(seen.latest));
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

    /// Returns the write that stores the queue, unless nothing has changed and `is_forced` is not set.
    pub(crate) fn to_write(&self, is_forced: bool, refreshed: &[(String, ServerTime)]) -> Option<Write> {
        let mut queue = self.queue.clone();
        let foreign = queue.members.pop_if(|entry| Some(entry.id) == self.foreign);
        queue.version =
            queue.version.wrapping_sub(foreign.as_ref().map_or(0, |entry| version_offset(entry.id)));
        let mut counter = self.counter;
        if self.timing == Timing::Observed {
            queue.members.iter_mut().for_each(|entry| entry.until = entry.renewed.after(entry.ttl));
            counter.last = queue
                .members
                .iter()
                .flat_map(|entry| &entry.held)
                .map(|held| held.token.get())
                .fold(self.stored.token, u64::max);
        }
        let mut lock = Lock::of(&queue, counter);
        if lock == self.stored && !is_forced {
            return None;
        }
        let wakes = lock.version != self.stored.version;
        // A new document must not repeat the cursors of a deleted one.
        if self.stored.version == 0 {
            lock.version = lock.version.wrapping_add(micros(self.at.boot));
        }
        let own = |entry: &QueueEntry| {
            let identity = format!("{}/{}", entry.owner.id(), entry.held.as_ref()?.first);
            Some(Holder::Own {
                identity,
                ttl: entry.ttl,
                renewed: ServerTime::from_micros(micros(entry.renewed)),
            })
        };
        let holder = foreign.map(|_| Holder::Foreign).or_else(|| queue.members.iter().find_map(own));
        let is_active = holder.is_some() || !queue.members.is_empty() || queue.shut.is_some();
        Some(Write {
            text: schema::encode(&lock, self.at.boot),
            holder: holder.unwrap_or(Holder::Nobody),
            wakes,
            is_active,
            departed: lock.departed(refreshed),
        })
    }

    /// Returns how long a refresh would make a waiter's entry last, unless it is too late for one.
    pub(crate) fn refreshable_for(&self, id: ClaimId) -> Option<Duration> {
        let entry = self.queue.members.iter().find(|entry| entry.id == id && entry.held.is_none())?;
        let is_in_time = entry.until.since(self.at.boot) >= MIN_REFRESH_TIME;
        (is_in_time && !self.is_rewound).then(|| self.lifetime_of(id))
    }

    /// Returns the store's time, if it decides expiry.
    pub(crate) fn server_time(&self) -> Option<ServerTime> {
        (self.timing == Timing::StoreClock).then_some(self.at.wall)
    }

    pub(crate) fn snapshot(&self, name: &LockName) -> Snapshot {
        let mut snapshot = Snapshot { server_time: self.server_time(), ..self.queue.snapshot(self.at, name) };
        for holder in &mut snapshot.holders {
            holder.left = if self.stale_for.is_some() { Duration::ZERO } else { holder.left.min(holder.ttl) };
            if Some(holder.id) == self.foreign {
                let shown = foreign_entry(holder.id, holder.owner.tag.clone(), "", holder.left);
                *holder = leasehold_core::Entry { ttl: holder.ttl, renewed: holder.renewed, ..shown };
            }
        }
        for waiter in &mut snapshot.waiters {
            waiter.left = waiter.left.min(self.lifetime_of(waiter.id));
        }
        snapshot
    }

    /// Returns the time that an entry was last given. Its writer's estimate of the clock may have been ahead.
    pub(crate) fn lifetime_of(&self, id: ClaimId) -> Duration {
        let entry = self.queue.members.iter().find(|entry| entry.id == id);
        entry.map_or(Duration::ZERO, |entry| entry.until.since(entry.renewed))
    }
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn version_offset(id: ClaimId) -> u64 {
    (hash(&id) >> 40) + 1
}
