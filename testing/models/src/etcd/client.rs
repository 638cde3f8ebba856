//! An etcd client. It has one claim at a time, each with its own lease.
//!
//! A keep-alive counts from its send time, and only if a quorum write on the key commits in the same term.

use leasehold_core::BootTime;

use super::cluster::{Entry, Message};
use super::{Etcd, Id, Mutant, World};
use crate::clock::{at, holds_until};

/// The client's current phase.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub enum Phase {
    /// No active claim.
    #[default]
    Idle,
    /// Waiting for the lease to be created.
    Granting(Id),
    /// Waiting for the key to be created.
    Enqueuing(Id),
    /// The key is in the queue.
    Waiting {
        /// The claim id.
        id: Id,
        /// The key's create revision.
        created: u8,
        /// The waiter's progress.
        stage: Stage,
    },
    /// The lock was granted.
    Holding {
        /// The claim id.
        id: Id,
        /// The fencing token.
        token: u8,
        /// The client's validity deadline.
        until: BootTime,
        /// Whether a renewal is in flight.
        renewing: bool,
    },
    /// Revoking the lease.
    Releasing(Id),
}

/// The waiter's progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Stage {
    /// About to read the queue.
    ReadQueue,
    /// Waiting for the read response.
    ReadingQueue,
    /// About to open a watch from the last seen revision.
    OpenWatch {
        /// The predecessor in the queue.
        ahead: Id,
        /// The last revision seen.
        at: u8,
    },
    /// Watching the predecessor.
    Watching {
        /// The predecessor in the queue.
        ahead: Id,
        /// The last revision seen.
        at: u8,
    },
    /// First in the queue.
    First,
    /// Waiting for confirmation of the lease and key.
    Confirming,
}

/// The send time and term of a response that confirms a lease or key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Ack {
    /// When the request was sent.
    pub sent: u8,
    /// The term of the response.
    pub term: u8,
}

/// A client.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// The client's current phase.
    pub phase: Phase,
    /// When the lease was requested, if that request created it.
    pub lease_created: Option<u8>,
    /// The latest keep-alive response.
    pub keep_alive: Option<Ack>,
    /// The quorum's confirmation of the key, if it arrived before the keep-alive response.
    pub key_check: Option<Ack>,
    /// Number of claims so far.
    pub claims: u8,
    /// Number of renewals so far.
    pub renewals: u8,
}

impl Client {
    /// Returns the current claim id.
    pub(super) fn id(&self) -> Option<Id> {
        match self.phase {
            Phase::Idle => None,
            Phase::Granting(id)
            | Phase::Enqueuing(id)
            | Phase::Waiting { id, .. }
            | Phase::Holding { id, .. }
            | Phase::Releasing(id) => Some(id),
        }
    }

    /// Returns whether the client believes that it holds the lock.
    pub(super) fn holds(&self, time: u8) -> bool {
        matches!(self.phase, Phase::Holding { until, .. } if at(time) < until)
    }

    fn reset(&mut self) {
        self.phase = Phase::Idle;
        self.lease_created = None;
        self.keep_alive = None;
        self.key_check = None;
    }
}

impl Etcd {
    pub(super) fn acquire(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        me.claims += 1;
        let id = (client, me.claims);
        me.phase = Phase::Granting(id);
        world.network.insert(Message::Grant { id, sent: world.time });
    }

    /// Retries an unanswered request.
    pub(super) fn retry(&self, world: &mut World, client: u8) {
        let sent = world.time;
        let me = &mut world.clients[usize::from(client)];
        match &mut me.phase {
            Phase::Granting(id) => _ = world.network.insert(Message::Grant { id: *id, sent }),
            Phase::Enqueuing(id) => _ = world.network.insert(Message::Put { id: *id }),
            Phase::Releasing(id) => _ = world.network.insert(Message::Revoke { id: *id }),
            Phase::Waiting { stage, .. } => match stage {
                Stage::ReadingQueue => *stage = Stage::ReadQueue,
                Stage::Confirming => *stage = Stage::First,
                _ => {}
            },
            Phase::Holding { renewing, .. } => *renewing = false,
            Phase::Idle => {}
        }
    }

    /// Returns whether the client is waiting for a response.
    pub(super) fn awaits_response(&self, world: &World, client: u8) -> bool {
        match world.clients[usize::from(client)].phase {
            Phase::Granting(_) | Phase::Enqueuing(_) | Phase::Releasing(_) => true,
            Phase::Waiting { stage, .. } => matches!(stage, Stage::ReadingQueue | Stage::Confirming),
            Phase::Holding { renewing, .. } => renewing,
            Phase::Idle => false,
        }
    }

    pub(super) fn read_queue(&self, world: &mut World, client: u8) {
        if let Phase::Waiting { id, stage, .. } = &mut world.clients[usize::from(client)].phase {
            *stage = Stage::ReadingQueue;
            world.network.insert(Message::Read { id: *id });
        }
    }

    /// Opens the client's watch at its last seen revision.
    pub(super) fn watch(&self, world: &mut World, client: u8) {
        let now = world.revision();
        let compacted = world.compacted;
        if let Phase::Waiting { stage, .. } = &mut world.clients[usize::from(client)].phase
            && let Stage::OpenWatch { ahead, at } = *stage
        {
            let is_compacted = at < compacted;
            *stage =
                if self.is(Mutant::WatchesFromNow) || (is_compacted && self.is(Mutant::ForgetsCompaction)) {
                    Stage::Watching { ahead, at: now }
                } else if is_compacted {
                    Stage::ReadQueue
                } else {
                    Stage::Watching { ahead, at }
                };
        }
    }

    /// Delivers the client's next watch event.
    pub(super) fn receive_event(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        let Phase::Waiting { id, stage, .. } = &mut me.phase else { return };
        let Stage::Watching { ahead, at } = stage else { return };
        let entry = world.log[usize::from(*at)];
        *at += 1;
        if entry == Entry::Delete(*ahead) {
            *stage = Stage::ReadQueue;
        } else if entry == Entry::Delete(*id) {
            me.reset();
        }
    }

    /// Sends a keep-alive to the presumed leader, and confirms with a quorum that the key exists.
    pub(super) fn confirm(&self, world: &mut World, client: u8, to: u8) {
        let sent = world.time;
        let me = &mut world.clients[usize::from(client)];
        let id = match &mut me.phase {
            Phase::Waiting { id, stage, .. } => {
                *stage = Stage::Confirming;
                *id
            }
            Phase::Holding { id, renewing, .. } => {
                *renewing = true;
                me.renewals += 1;
                *id
            }
            _ => return,
        };
        let confirms = matches!(me.phase, Phase::Waiting { .. });
        if confirms && self.is(Mutant::CountsFromEvent) {
            world.network.insert(Message::CheckKey { id, sent });
            return;
        }
        me.keep_alive = None;
        me.key_check = None;
        world.network.insert(Message::KeepAlive { id, sent, to });
        if self.is(Mutant::Together) {
            world.network.insert(Message::CheckKey { id, sent });
        }
    }

    /// Releases or cancels the client's claim.
    pub(super) fn release(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        let Some(id) = me.id() else { return };
        me.phase = Phase::Releasing(id);
        if self.is(Mutant::LeaseNotRevoked) {
            me.reset();
            return;
        }
        world.network.insert(Message::Revoke { id });
        if self.is(Mutant::RevokesOnce) {
            me.reset();
        }
    }

    /// Handles a response.
    pub(super) fn handle_response(&self, world: &mut World, message: Message) {
        let id = message.id();
        let client = id.0;
        let me = &mut world.clients[usize::from(client)];
        if me.id() != Some(id) {
            return;
        }
        match message {
            Message::Granted { sent, is_new, .. } => {
                if let Phase::Granting(_) = me.phase {
                    // A quorum created the lease, so it is valid in any term.
                    let is_valid = is_new || self.is(Mutant::CountsFoundLease);
                    me.phase = Phase::Enqueuing(id);
                    me.lease_created = is_valid.then_some(sent);
                    world.network.insert(Message::Put { id });
                }
            }
            Message::Enqueued { created, ahead, revision, .. } => {
                let Phase::Enqueuing(_) = me.phase else { return };
                let Some(created) = created else {
                    me.reset();
                    return;
                };
                let stage = ahead.map_or(Stage::First, |ahead| Stage::OpenWatch { ahead, at: revision });
                me.phase = Phase::Waiting { id, created, stage };
                if stage == Stage::First
                    && let Some(sent) = me.lease_created
                {
                    self.grant(world, client, revision, sent);
                }
            }
            Message::Queue { exists, ahead, revision, .. } => {
                if let Phase::Waiting { stage: stage @ Stage::ReadingQueue, .. } = &mut me.phase {
                    *stage = ahead.map_or(Stage::First, |ahead| Stage::OpenWatch { ahead, at: revision });
                    if !exists {
                        self.release(world, client);
                    }
                }
            }
            Message::KeptAlive { sent, term, ok, .. } => {
                self.on_keep_alive(world, client, Ack { sent, term }, ok)
            }
            Message::KeyChecked { sent, term, ok, revision, .. } => {
                self.on_key_checked(world, client, Ack { sent, term }, ok, revision);
            }
            Message::Revoked { .. } => {
                if let Phase::Releasing(_) = me.phase {
                    me.reset();
                }
            }
            _ => {}
        }
    }

    /// Returns whether a keep-alive response is valid given a quorum write in `term`.
    fn is_same_term(&self, keep_alive: Ack, term: u8) -> bool {
        keep_alive.term == term || self.is(Mutant::TermsNotCompared)
    }

    fn on_keep_alive(&self, world: &mut World, client: u8, keep_alive: Ack, ok: bool) {
        let time = world.time;
        let revision = world.revision();
        let me = &mut world.clients[usize::from(client)];
        let is_confirming = matches!(
            me.phase,
            Phase::Waiting { stage: Stage::Confirming, .. } | Phase::Holding { renewing: true, .. }
        );
        if !is_confirming || me.keep_alive.is_some() {
            return;
        }
        if !ok {
            // The lease's key is deleted, or will be.
            self.release(world, client);
            return;
        }
        let Some(id) = me.id() else { return };
        me.keep_alive = Some(keep_alive);
        let skips_key_check = match me.phase {
            Phase::Waiting { .. } => self.is(Mutant::ConfirmsByRead),
            _ => self.is(Mutant::KeepAliveAlone),
        };
        if skips_key_check {
            self.on_confirmed(world, client, revision, keep_alive.sent);
        } else if !self.is(Mutant::Together) {
            world.network.insert(Message::CheckKey { id, sent: time });
        } else if let Some(key_check) = me.key_check {
            self.compare_terms(world, client, keep_alive, key_check.term, revision);
        }
    }

    fn on_key_checked(&self, world: &mut World, client: u8, ack: Ack, ok: bool, revision: u8) {
        let me = &mut world.clients[usize::from(client)];
        let is_confirming = matches!(
            me.phase,
            Phase::Waiting { stage: Stage::Confirming, .. } | Phase::Holding { renewing: true, .. }
        );
        if !is_confirming {
            return;
        }
        if !ok {
            self.release(world, client);
            return;
        }
        if matches!(me.phase, Phase::Waiting { .. }) && self.is(Mutant::CountsFromEvent) {
            self.on_confirmed(world, client, revision, ack.sent);
            return;
        }
        match me.keep_alive {
            Some(keep_alive) if keep_alive.sent <= ack.sent => {
                self.compare_terms(world, client, keep_alive, ack.term, revision)
            }
            _ => me.key_check = Some(ack),
        }
    }

    /// Compares the keep-alive response with the quorum write, once both have arrived.
    fn compare_terms(&self, world: &mut World, client: u8, keep_alive: Ack, term: u8, revision: u8) {
        if self.is_same_term(keep_alive, term) {
            self.on_confirmed(world, client, revision, keep_alive.sent);
        } else {
            // Retry with the current leader.
            world.coverage.keep_alive_rejected = true;
            self.retry(world, client);
        }
    }

    fn on_confirmed(&self, world: &mut World, client: u8, revision: u8, sent: u8) {
        let time = world.time;
        let sent = if self.is(Mutant::CountsFromReply) { time } else { sent };
        let me = &mut world.clients[usize::from(client)];
        match &mut me.phase {
            Phase::Waiting { .. } => {
                world.coverage.waited = true;
                self.grant(world, client, revision, sent);
            }
            Phase::Holding { until, renewing, .. } => {
                *renewing = false;
                if at(time) >= *until {
                    self.release(world, client);
                } else {
                    *until = (*until).max(holds_until(sent, self.ttl));
                    world.coverage.renewed = true;
                }
            }
            _ => {}
        }
    }

    fn grant(&self, world: &mut World, client: u8, revision: u8, sent: u8) {
        let sent = if self.is(Mutant::CountsFromReply) { world.time } else { sent };
        let Phase::Waiting { id, created, .. } = world.clients[usize::from(client)].phase else { return };
        let until = holds_until(sent, self.ttl);
        if at(world.time) >= until {
            self.release(world, client);
            return;
        }
        let number = world.leases.get(&id).map_or(0, |lease| lease.number);
        let token = if self.is(Mutant::TokenIsLease) { number } else { created };
        world.record_grant(revision, token);
        world.clients[usize::from(client)].phase = Phase::Holding { id, token, until, renewing: false };
    }
}
