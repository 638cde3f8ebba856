//! A write transaction: updates queues and collects the notifications to send.

use std::sync::Arc;

use leasehold_core::{
    Claim, ClaimId, Counter, LockName, Moment, Notification, Queue, QueueEntry, Release, ReleaseMode,
    WaiterTag,
};
use rusqlite::Connection;

use crate::conn::liveness::Liveness;
use crate::conn::socket::Message;
use crate::error::{Failure, Result};
use crate::schema::rows;
use crate::schema::time::HostTime;
use crate::state::excerpt::{Excerpt, Purpose, Reader};

/// The state of one write transaction.
pub(crate) struct Transaction<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) time: &'a HostTime,
    pub(crate) at: Moment,
    pub(crate) liveness: &'a Liveness,
    pub(crate) counter: Counter,
    pub(crate) messages: Vec<Message>,
    /// Set by work that turns out to need a durable transaction.
    pub(crate) needs_sync: bool,
}

impl Transaction<'_> {
    /// Returns this client's liveness id, which must already exist.
    pub(crate) fn life(&self) -> Result<Arc<str>> {
        let none =
            || Failure::new(leasehold_core::StoreErrorKind::Unexpected, "this client has no liveness id");
        self.liveness.id().ok_or_else(none)
    }

    /// Sweeps a lock's queue, runs `apply` on it and saves the result. Waiters are notified after the commit.
    pub(crate) fn update<T>(
        &mut self,
        name: &LockName,
        id: Option<ClaimId>,
        apply: impl FnOnce(&mut Queue, Moment, &mut Counter) -> T,
    ) -> Result<T> {
        self.update_for(Purpose::Other, name, id, |excerpt, at, counter| {
            apply(&mut excerpt.queue, at, counter)
        })
    }

    /// Like `update`, but reads only what the request needs of a long queue.
    pub(crate) fn update_for<T>(
        &mut self,
        purpose: Purpose<'_>,
        name: &LockName,
        id: Option<ClaimId>,
        apply: impl FnOnce(&mut Excerpt, Moment, &mut Counter) -> T,
    ) -> Result<T> {
        let mut excerpt = self.read(purpose, name, id)?;
        let result = apply(&mut excerpt, self.at, &mut self.counter);
        self.save(name, &excerpt.stored, &excerpt.queue)?;
        Ok(result)
    }

    pub(crate) fn release(&mut self, name: &LockName, id: ClaimId, mode: ReleaseMode) -> Result<Release> {
        self.update_for(Purpose::Release(id), name, Some(id), |excerpt, at, _| {
            excerpt.queue.release(at.boot, id, mode)
        })
    }

    /// Releases a lease without reading or writing its tombstone.
    pub(crate) fn release_settled(&mut self, name: &LockName, id: ClaimId) -> Result<Release> {
        self.update_for(Purpose::Release(id), name, None, |excerpt, at, _| {
            let queue = &mut excerpt.queue;
            let release = queue.release(at.boot, id, ReleaseMode::Open);
            let all = std::mem::take(&mut queue.tombstones);
            for (other, until) in all.iter().filter(|(other, _)| *other != id) {
                queue.tombstones.insert(other, until);
            }
            release
        })
    }

    /// Like `update`, for the queues of several locks.
    pub(crate) fn update_all<T>(
        &mut self,
        claims: &[Claim],
        apply: impl FnOnce(&mut [(Queue, &Claim)], Moment, &mut Counter) -> T,
    ) -> Result<T> {
        let mut originals = Vec::with_capacity(claims.len());
        let mut pairs = Vec::with_capacity(claims.len());
        for claim in claims {
            let excerpt = self.read(Purpose::Other, &claim.name, Some(claim.id))?;
            originals.push(excerpt.stored);
            pairs.push((excerpt.queue, claim));
        }
        let result = apply(&mut pairs, self.at, &mut self.counter);
        for (before, (queue, claim)) in originals.iter().zip(&pairs) {
            self.save(&claim.name, before, queue)?;
        }
        Ok(result)
    }

    fn read(&self, purpose: Purpose<'_>, name: &LockName, tombstone: Option<ClaimId>) -> Result<Excerpt> {
        Reader { connection: self.connection, liveness: self.liveness, name, tombstone, now: self.at.boot }
            .read(purpose)
    }

    fn save(&mut self, name: &LockName, before: &Queue, queue: &Queue) -> Result<()> {
        rows::save(self.connection, name, before, queue, self.time)?;
        self.collect_messages(name, before, queue);
        Ok(())
    }

    fn collect_messages(&mut self, name: &LockName, before: &Queue, after: &Queue) {
        let message = |(entry, kind): (&QueueEntry, Notification)| {
            let to = entry.liveness_id.clone()?;
            let tag = WaiterTag::of(entry.id);
            Some(Message { to, tag, kind, name: name.clone() })
        };
        self.messages.extend(after.concerns(before).filter_map(message));
    }
}
