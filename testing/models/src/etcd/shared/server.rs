//! The transactions on one lock's keys and tombstones.

use std::collections::BTreeSet;

use super::{Mutant, SharedLeases, TTL};

/// A transaction. Times named `ends` or `until` are the end of the lease that it puts the key on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Request {
    /// A first attempt, which takes a free lock if it has `held_until`, and otherwise joins the queue.
    Fresh {
        sent: u8,
        held_until: Option<u8>,
        waits_until: u8,
        copy: bool,
    },
    /// Grants the lock to the first waiter.
    Turn {
        sent: u8,
        created: u8,
        ends: u8,
        ttl: u8,
    },
    /// Moves a waiter's key to its own lease.
    Refresh {
        created: u8,
        ends: u8,
    },
    /// Moves a holder's key to its own lease.
    Renew {
        sent: u8,
        created: u8,
    },
    /// Moves a key that a release has granted to a newer lease, if it is as it was `seen`.
    Move {
        sent: u8,
        seen: Key,
        ends: u8,
        ttl: u8,
    },
    /// An older client's release, which also grants the lock to the `next` key, if that is unchanged.
    HandOver {
        next: Key,
    },
    Persist,
    /// Repeats a persisted claim.
    Repeat,
    /// A settled release.
    Delete,
    Release,
}

/// The reply to a transaction whose conditions held.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Reply {
    Granted { created: u8, sent: u8 },
    Queued { created: u8, ends: u8 },
    Handed { sent: u8 },
    Turn { sent: u8, ttl: u8 },
    Renewed { sent: u8 },
    Persisted,
    Repeated { created: u8, ends: u8 },
    Spent,
    Ended,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) id: u8,
    created: u8,
    pub(super) granted: bool,
    /// The end of its lease.
    pub(super) ends: u8,
    /// Whether it has been written since it was created or granted by a release.
    moved: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Server {
    /// The queue, in order of creation.
    pub(super) keys: Vec<Key>,
    tombstones: BTreeSet<u8>,
    /// The clients that a release has granted the lock.
    pub(super) handed: BTreeSet<u8>,
    revision: u8,
    last_token: u8,
    pub(super) token_fell: bool,
}

impl Server {
    pub(super) fn expire(&mut self, time: u8) {
        self.keys.retain(|key| time < key.ends);
    }

    /// Returns a client's key, if a release has granted it the lock.
    pub(super) fn granted_key(&self, model: &SharedLeases, id: u8) -> Option<Key> {
        let own = self.keys.iter().copied().find(|key| key.id == id && key.granted);
        own.filter(|key| !key.moved || model.is(Mutant::ShortensWokenGrant))
    }

    /// Returns the key behind a holder's, if it is still on its shared lease.
    pub(super) fn successor(&self, model: &SharedLeases, id: u8) -> Option<Key> {
        let (first, rest) = self.keys.split_first()?;
        let next = if model.is(Mutant::GrantsToLastWaiter) { rest.last() } else { rest.first() };
        next.copied().filter(|next| first.id == id && !next.moved)
    }

    fn record_grant(&mut self, token: u8) {
        self.token_fell |= token <= self.last_token;
        self.last_token = token;
    }

    /// Executes a request. `was_empty` tells whether the queue was empty before the enclosing transaction.
    pub(super) fn execute(
        &mut self,
        model: &SharedLeases,
        time: u8,
        id: u8,
        request: Request,
        was_empty: bool,
    ) -> Option<Reply> {
        let is_spent = self.tombstones.contains(&id);
        let index = self.keys.iter().position(|key| key.id == id);
        let own = index.map(|index| self.keys[index]);
        let created_at = |created| index.filter(|_| own.is_some_and(|key| key.created == created));
        match request {
            Request::Fresh { sent, held_until, waits_until, .. } => {
                let held_until = held_until.filter(|_| was_empty);
                let granted = held_until.is_some();
                let ends = held_until.unwrap_or(waits_until);
                if own.is_some() || ends <= time || (is_spent && !model.is(Mutant::IgnoresTombstone)) {
                    return None;
                }
                self.revision += 1;
                let created = self.revision;
                self.keys.push(Key { id, created, granted, ends, moved: false });
                if !granted {
                    return Some(Reply::Queued { created, ends });
                }
                self.record_grant(created);
                Some(Reply::Granted { created, sent })
            }
            Request::Turn { sent, created, ends, ttl } => {
                let key = &mut self.keys
                    [created_at(created).filter(|index| *index == 0 && !is_spent && time < ends)?];
                key.granted = true;
                key.ends = ends;
                key.moved = true;
                self.tombstones.insert(id);
                self.record_grant(created);
                Some(Reply::Turn { sent, ttl })
            }
            Request::Refresh { created, ends } => {
                let allowed = time < ends && (!is_spent || model.is(Mutant::MovesWithoutTombstoneCheck));
                let old = self.keys[created_at(created).filter(|_| allowed)?];
                let shares = |key: &Key| {
                    !key.granted && key.ends == old.ends && model.is(Mutant::RefreshesSharedLease)
                };
                self.keys.iter_mut().filter(|key| key.id == id || shares(key)).for_each(|key| {
                    key.ends = ends;
                    key.moved = true;
                });
                None
            }
            Request::Move { sent, seen, ends, ttl } => {
                let key = self.keys.iter_mut().find(|key| **key == seen && time < ends)?;
                key.ends = ends;
                key.moved = true;
                Some(Reply::Turn { sent, ttl })
            }
            Request::HandOver { next } => {
                if let Some(key) = self.keys.iter_mut().find(|key| own.is_some() && **key == next) {
                    key.granted = true;
                    self.tombstones.insert(next.id);
                    self.handed.insert(next.id);
                    self.record_grant(next.created);
                }
                self.execute(model, time, id, Request::Release, was_empty)
            }
            Request::Renew { sent, created } => {
                // Every renewal refreshes the same lease, so a late one cannot shorten it.
                let key = &mut self.keys[created_at(created).filter(|_| time < sent + TTL)?];
                key.ends = if is_spent { key.ends.max(sent + TTL) } else { sent + TTL };
                key.moved = true;
                self.tombstones.insert(id);
                Some(Reply::Renewed { sent })
            }
            Request::Persist => {
                self.keys.retain(|key| key.id != id || key.granted);
                self.keys.iter_mut().filter(|key| key.id == id).for_each(|key| {
                    key.ends = time + TTL;
                    key.moved = true;
                });
                self.tombstones.extend((!model.is(Mutant::PersistsWithoutTombstone)).then_some(id));
                Some(Reply::Persisted)
            }
            Request::Repeat => {
                Some(own.map_or(Reply::Spent, |Key { created, ends, .. }| Reply::Repeated { created, ends }))
            }
            Request::Delete | Request::Release => {
                self.keys.retain(|key| key.id != id);
                self.tombstones.extend((request == Request::Release).then_some(id));
                Some(Reply::Ended)
            }
        }
    }
}
