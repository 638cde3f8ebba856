//! A loaded lock as a [`Queue`], and back.

mod expiry;
mod own_times;

use std::time::Duration;

use leasehold_core::store_support::foreign_entry;
use leasehold_core::{BootTime, ClaimId, Counter, LockName, Moment, Queue, QueueEntry, ServerTime, Snapshot};

use self::expiry::version_offset;
use self::own_times::OwnTimes;
use super::{Client, Loaded, Version};
use crate::backend::{Backend, Holder, Timing, Write};
use crate::clocks::CLOCK_TOLERANCE;
use crate::error::Result;
use crate::schema::lock::Lock;
use crate::schema::{self, micros};

/// A waiter with less time left rewrites the lock, so that no refresh revives an entry that others saw expire.
const MIN_REFRESH_TIME: Duration = Duration::from_millis(300);
/// How many waiters may change the lifetimes of their entries at one time.
const REWRITERS: usize = 4;
/// After a lease has lasted this long, the queue counts as standing still. Until then waiters must keep up with it.
const LONG_HOLD: Duration = Duration::from_secs(1);
/// The number of claims, present or just ended, that make a crowd. Fewer leave a holder enough gaps by themselves.
const CROWD: usize = 8;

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
    own_times: Option<OwnTimes>,
    foreign: Option<ClaimId>,
}

impl View {
    /// The queue is not swept.
    pub(crate) fn load<B: Backend>(
        client: &Client<B>,
        name: &str,
        loaded: &Loaded<Version<B>>,
    ) -> Result<Self> {
        let (mut stored, mut written) = schema::decode::<Lock>(loaded.text())?;
        let now = loaded.now;
        stored.forget_expired(now);
        // The store may have read its clock before a write that it then returned.
        let limit = now.after(loaded.received.since(loaded.sent)).after(CLOCK_TOLERANCE);
        stored.refresh(loaded.refreshed(), limit);
        let (mut queue, counter) = stored.to_queue()?;
        let is_rewound = written > limit;
        queue.rewind(&mut written, limit);
        let own_times = loaded.reading().map(|now| OwnTimes::load(now, &stored, &mut queue));
        let at = Moment { boot: now, wall: ServerTime::from_micros(micros(now)) };
        let timing = client.link.profile.timing;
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
            own_times,
            foreign: None,
        };
        if timing.is_observed() {
            view.observe(client, name, loaded)?;
        }
        Ok(view)
    }

    /// Returns the write that stores the queue, unless nothing has changed and `is_forced` is not set.
    pub(crate) fn to_write(&self, is_forced: bool, refreshed: &[(String, ServerTime)]) -> Option<Write> {
        let mut queue = self.queue.clone();
        let foreign = queue.members.pop_if(|entry| Some(entry.id) == self.foreign);
        queue.version =
            queue.version.wrapping_sub(foreign.as_ref().map_or(0, |entry| version_offset(entry.id)));
        let mut counter = self.counter;
        if self.timing.is_observed() {
            queue.members.iter_mut().for_each(|entry| entry.until = entry.renewed.after(entry.ttl));
            counter.last = queue
                .members
                .iter()
                .flat_map(|entry| &entry.held)
                .map(|held| held.token.get())
                .fold(self.stored.token, u64::max);
        }
        let mut lock = match &self.own_times {
            Some(own_times) => own_times.save(&mut queue, counter, &self.stored),
            None => Lock::of(&queue, counter),
        };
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
        let is_active = holder.is_some() || !queue.members.is_empty() || queue.cooldown.is_some();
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

    /// Returns whether so many claims come and go beside a long holder that their writes could starve it.
    pub(crate) fn is_crowded(&self) -> bool {
        let mut leases = self.queue.members.iter().flat_map(|entry| &entry.held);
        let claims = self.queue.members.len() + self.queue.tombstones.iter().count();
        claims >= CROWD && leases.any(|held| self.at.boot.since(held.since) >= LONG_HOLD)
    }

    /// Returns how many waiters are ahead of this one.
    pub(crate) fn position_of(&self, id: ClaimId) -> Option<usize> {
        self.queue.members.iter().filter(|entry| entry.held.is_none()).position(|entry| entry.id == id)
    }

    /// Returns whether a waiter may rewrite its entry now. They take turns, because on a busy server all of them want to.
    pub(crate) fn may_rewrite(&self, id: ClaimId) -> bool {
        let waiters = self.queue.members.iter().filter(|entry| entry.held.is_none()).count();
        let shift = usize::try_from(micros(self.at.boot) / 1000 % 1_000_000).unwrap_or(0);
        self.position_of(id).is_some_and(|position| (position + shift) % waiters < REWRITERS)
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
