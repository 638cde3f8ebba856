//! The etcd cluster: a committed log, expiring leases, and leaders that may not know they were deposed.

use super::{Etcd, Id, Mutant, World};

/// A committed log entry. Its position is its revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Entry {
    /// A key is appended to the queue.
    Put(Id),
    /// A key is deleted.
    Delete(Id),
    /// A write outside the queue, which proves that a quorum is reachable.
    Other,
}

/// A lease in the leader's lease table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Lease {
    /// When the leader may expire the lease.
    pub ends: u8,
    /// The lease's sequence number.
    pub number: u8,
}

/// A network message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Message {
    /// Requests a lease.
    Grant {
        /// The claim id.
        id: Id,
        /// When the request was sent.
        sent: u8,
    },
    /// The response to `Grant`.
    Granted {
        /// The claim id.
        id: Id,
        /// When the request was sent.
        sent: u8,
        /// Whether this request created the lease. An existing lease is not extended.
        is_new: bool,
    },
    /// Creates a key under the lease, unless it exists.
    Put {
        /// The claim id.
        id: Id,
    },
    /// The response to `Put`.
    Enqueued {
        /// The claim id.
        id: Id,
        /// The key's create revision, or `None` if the lease is gone.
        created: Option<u8>,
        /// The predecessor in the queue.
        ahead: Option<Id>,
        /// The revision of the response.
        revision: u8,
    },
    /// A keep-alive request.
    KeepAlive {
        /// The claim id.
        id: Id,
        /// When the request was sent.
        sent: u8,
        /// The term of the addressed leader, which may have been deposed.
        to: u8,
    },
    /// The response to `KeepAlive`.
    KeptAlive {
        /// The claim id.
        id: Id,
        /// When the request was sent.
        sent: u8,
        /// The term of the response.
        term: u8,
        /// Whether the keep-alive succeeded.
        ok: bool,
    },
    /// Writes if the key still exists.
    CheckKey {
        /// The claim id.
        id: Id,
        /// When the request was sent.
        sent: u8,
    },
    /// The response to `CheckKey`.
    KeyChecked {
        /// The claim id.
        id: Id,
        /// When the request was sent.
        sent: u8,
        /// The term of the response.
        term: u8,
        /// Whether the key exists.
        ok: bool,
        /// The revision of the response.
        revision: u8,
    },
    /// Reads the queue.
    Read {
        /// The claim id.
        id: Id,
    },
    /// The response to `Read`.
    Queue {
        /// The claim id.
        id: Id,
        /// Whether the claim's key exists.
        exists: bool,
        /// The predecessor in the queue.
        ahead: Option<Id>,
        /// The revision of the response.
        revision: u8,
    },
    /// Revokes the lease, which deletes its key.
    Revoke {
        /// The claim id.
        id: Id,
    },
    /// The response to `Revoke`.
    Revoked {
        /// The claim id.
        id: Id,
    },
}

impl Message {
    /// Returns the claim that the message is about.
    pub(super) fn id(&self) -> Id {
        match *self {
            Self::Grant { id, .. }
            | Self::Granted { id, .. }
            | Self::Put { id }
            | Self::Enqueued { id, .. }
            | Self::KeepAlive { id, .. }
            | Self::KeptAlive { id, .. }
            | Self::CheckKey { id, .. }
            | Self::KeyChecked { id, .. }
            | Self::Read { id }
            | Self::Queue { id, .. }
            | Self::Revoke { id }
            | Self::Revoked { id } => id,
        }
    }
}

/// Replays a log and returns the remaining keys in order, with their revisions.
pub(super) fn replay(log: &[Entry]) -> Vec<(Id, u8)> {
    let mut keys = Vec::new();
    for (entry, revision) in log.iter().zip(1..) {
        match *entry {
            Entry::Put(id) => keys.push((id, revision)),
            Entry::Delete(id) => keys.retain(|(of, _)| *of != id),
            Entry::Other => {}
        }
    }
    keys
}

/// Returns the revision of a claim's key, and its predecessor.
fn locate(keys: &[(Id, u8)], id: Id) -> (Option<u8>, Option<Id>) {
    let mine = keys.iter().position(|(of, _)| *of == id);
    let ahead = mine.and_then(|index| index.checked_sub(1)).map(|index| keys[index].0);
    (mine.map(|index| keys[index].1), ahead)
}

impl World {
    pub(super) fn revision(&self) -> u8 {
        u8::try_from(self.log.len()).unwrap_or(u8::MAX)
    }

    /// Deletes a lease and its key.
    pub(super) fn delete_lease(&mut self, id: Id) {
        self.leases.remove(&id);
        if replay(&self.log).iter().any(|(of, _)| *of == id) {
            self.log.push(Entry::Delete(id));
        }
    }

    /// Builds a read response as of `revision`.
    pub(super) fn queue_at(&self, id: Id, revision: u8) -> Message {
        let (created, ahead) = locate(&replay(&self.log[..usize::from(revision)]), id);
        Message::Queue { id, exists: created.is_some(), ahead, revision }
    }
}

impl Etcd {
    pub(super) fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// Elects a new leader, which restarts every lease's TTL.
    pub(super) fn elect(&self, world: &mut World) {
        world.term += 1;
        for lease in world.leases.values_mut() {
            lease.ends = world.time + self.ttl;
        }
    }

    /// Executes a request and returns the response.
    pub(super) fn execute(&self, world: &mut World, message: Message) -> Option<Message> {
        let time = world.time;
        let term = world.term;
        Some(match message {
            Message::Grant { id, sent } => {
                let is_new = !world.leases.contains_key(&id);
                if is_new {
                    world.grants += 1;
                    world.leases.insert(id, Lease { ends: time + self.ttl, number: world.grants });
                }
                Message::Granted { id, sent, is_new }
            }
            Message::Put { id } => {
                let exists = replay(&world.log).iter().any(|(of, _)| *of == id);
                if world.leases.contains_key(&id) && !exists {
                    world.log.push(Entry::Put(id));
                }
                let (created, ahead) = locate(&replay(&world.log), id);
                Message::Enqueued { id, created, ahead, revision: world.revision() }
            }
            // A deposed leader answers without checking that it is still the leader.
            Message::KeepAlive { id, sent, to } if to < term => {
                Message::KeptAlive { id, sent, term: to, ok: true }
            }
            Message::KeepAlive { id, sent, .. } => {
                let ends = time + self.ttl;
                let ok = world.leases.get_mut(&id).map(|lease| lease.ends = lease.ends.max(ends)).is_some();
                Message::KeptAlive { id, sent, term, ok }
            }
            Message::CheckKey { id, sent } => {
                let ok = replay(&world.log).iter().any(|(of, _)| *of == id);
                if ok {
                    world.log.push(Entry::Other);
                }
                Message::KeyChecked { id, sent, term, ok, revision: world.revision() }
            }
            Message::Read { id } => world.queue_at(id, world.revision()),
            Message::Revoke { id } => {
                if self.is(Mutant::DeletesKeyOnly) {
                    if replay(&world.log).iter().any(|(of, _)| *of == id) {
                        world.log.push(Entry::Delete(id));
                    }
                } else {
                    world.delete_lease(id);
                }
                Message::Revoked { id }
            }
            _ => return None,
        })
    }
}
