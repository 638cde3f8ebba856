//! Reads as much of a queue as a request needs. "Long queues" in DESIGN.md explains why the rest cannot change its result.

use leasehold_core::store_support::row_limits::MAX_QUEUE_ENTRIES;
use leasehold_core::{
    BootTime, Claim, ClaimId, LONG_WAIT, LockMode, LockName, Queue, QueueEntry, State, Verdict, admit,
};
use rusqlite::Connection;

use crate::conn::liveness::Liveness;
use crate::error::Result;
use crate::schema::long_queue::{LongQueue, Selection, Totals, load_members_if_few};
use crate::schema::rows::{self, has_no_rows};

/// The request for which a queue is read.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Purpose<'a> {
    Claim(&'a Claim),
    Renewal(ClaimId),
    Release(ClaimId),
    /// A poll for the claim's turn, or for the end of its lease.
    Poll(ClaimId),
    /// A request that may concern any entry.
    Other,
}

/// A queue, or the part of it that decides a request.
#[derive(Debug)]
pub(crate) struct Excerpt {
    /// The entries as they are stored.
    pub(crate) stored: Queue,
    /// The same after a sweep.
    pub(crate) queue: Queue,
    /// Whether a holder's death has started a cooldown that is not yet stored.
    pub(crate) starts_cooldown: bool,
    /// The number of unread entries ahead of a claim.
    unread_ahead: usize,
}

impl Excerpt {
    /// Adds the unread entries to the number of those that a claim waits behind.
    pub(crate) fn count_unread(&self, state: &mut State) {
        if let State::Waiting { ahead: Some(ahead), retry_after: _ } = state {
            *ahead = ahead.saturating_add(u32::try_from(self.unread_ahead).unwrap_or(u32::MAX));
        }
    }
}

/// Reads one lock in an open transaction.
pub(crate) struct Reader<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) liveness: &'a Liveness,
    pub(crate) name: &'a LockName,
    /// The claim whose tombstone is needed.
    pub(crate) tombstone: Option<ClaimId>,
    pub(crate) now: BootTime,
}

impl Reader<'_> {
    pub(crate) fn read(&self, purpose: Purpose<'_>) -> Result<Excerpt> {
        if let Some(mut stored) = load_members_if_few(self.connection, self.name)? {
            rows::load_cooldown_and_tombstone(self.connection, self.name, self.tombstone, &mut stored)?;
            if has_no_rows(&stored) {
                stored.version = self.now.as_nanos();
            }
            return Ok(self.sweep(stored));
        }
        let part = match purpose {
            Purpose::Renewal(id) => self.read_own(id)?,
            Purpose::Claim(claim) if claim.succeeds.is_none() => self.read_part(claim.id, purpose)?,
            Purpose::Release(id) | Purpose::Poll(id) => self.read_part(id, purpose)?,
            Purpose::Claim(_) | Purpose::Other => None,
        };
        match part {
            Some(part) => Ok(part),
            None => Ok(self.sweep(rows::load(self.connection, self.name, self.tombstone)?)),
        }
    }

    fn sweep(&self, stored: Queue) -> Excerpt {
        let mut queue = stored.clone();
        let starts_cooldown = self.liveness.sweep(&mut queue, self.now);
        Excerpt { stored, queue, starts_cooldown, unread_ahead: 0 }
    }

    fn rows_for(&self, id: ClaimId) -> LongQueue<'_> {
        LongQueue { connection: self.connection, name: self.name, id, now: self.now }
    }

    /// Reads only the claim's own entry, unless that has ended.
    fn read_own(&self, id: ClaimId) -> Result<Option<Excerpt>> {
        let excerpt = self.sweep(self.rows_for(id).load_own()?);
        Ok((!excerpt.queue.members.is_empty()).then_some(excerpt))
    }

    /// Reads the queue without most of its waiters or, if it has none, without most of its holders. Returns `None` if
    /// those could matter.
    fn read_part(&self, id: ClaimId, purpose: Purpose<'_>) -> Result<Option<Excerpt>> {
        let rows = self.rows_for(id);
        let totals = rows.totals()?;
        let front_end = if totals.has_waiters { rows.front_end()? } else { None };
        if totals.entries >= MAX_QUEUE_ENTRIES || (front_end.is_none() && needs_all_holders(&totals, purpose))
        {
            return Ok(None);
        }
        let Some(last) = rows.last_before(u64::MAX)? else { return Ok(None) };
        let before_own = match (purpose, totals.own) {
            (Purpose::Poll(_), Some(own)) => rows.last_before(own)?,
            _ => None,
        };
        let mut stored = rows.load_selection(&Selection { own: totals.own, before_own, last, front_end })?;
        stored.version = totals.version;
        rows::load_cooldown_and_tombstone(self.connection, self.name, self.tombstone, &mut stored)?;
        let mut excerpt = self.sweep(stored);

        let members = &excerpt.queue.members;
        // A new entry takes its position from the last one, whose row can also store a new version.
        if members.iter().all(|entry| entry.position != last) {
            return Ok(None);
        }
        let is_claim = matches!(purpose, Purpose::Claim(_));
        let Some(front_end) = front_end else {
            let is_closed = is_claim && excerpt.queue.cooldown.is_some();
            return Ok((!is_closed).then_some(excerpt));
        };
        let own = members.iter().find(|entry| entry.id == id);
        let can_overtake = is_claim && own.is_none();
        let is_in_the_way = |entry: &&QueueEntry| {
            let keeps_its_turn = !can_overtake || self.now.since(entry.since) >= LONG_WAIT;
            entry.id != id && (entry.held.is_some() || (entry.position <= front_end && keeps_its_turn))
        };
        let front: Vec<LockMode> =
            members.iter().filter(is_in_the_way).map(QueueEntry::reserved_mode).collect();
        let has_next_waiter =
            members.iter().any(|entry| entry.id != id && entry.held.is_none() && entry.position <= front_end);
        if !has_next_waiter || admit(&front, LockMode::SHARED) == Verdict::Admit {
            return Ok(None);
        }
        let read = &excerpt.stored.members;
        excerpt.unread_ahead = match own {
            None => totals.entries - read.len(),
            Some(own) if is_claim && own.held.is_none() => {
                rows.count_before(own.position)? - read.partition_point(|entry| entry.position < own.position)
            }
            Some(_) => 0,
        };
        Ok(Some(excerpt))
    }
}

/// Returns `false` if nobody waits, and the request is a release, or a new claim that fits even if all holders are alive.
fn needs_all_holders(totals: &Totals, purpose: Purpose<'_>) -> bool {
    if totals.has_waiters || totals.has_upgrades {
        return true;
    }
    match purpose {
        Purpose::Release(_) | Purpose::Renewal(_) => false,
        Purpose::Claim(claim) => {
            let fits = totals.share.is_some_and(|share| admit(&[share], claim.lock_mode) == Verdict::Admit);
            totals.own.is_some() || !fits
        }
        Purpose::Poll(_) | Purpose::Other => true,
    }
}
