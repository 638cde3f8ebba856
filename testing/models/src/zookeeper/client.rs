//! A ZooKeeper client, with one session, one connection and one claim at a time.
//!
//! Lease validity counts from the last session touch that is known to have reached the leader before a quorum
//! write for the lease.

use std::collections::{BTreeSet, VecDeque};

use leasehold_core::BootTime;

use super::ensemble::{Forward, Health, Node, Session, SessionId, Write};
use super::{Id, Mutant, World, ZooKeeper};
use crate::clock::{at, holds_until};

/// The client's current phase.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub enum Phase {
    /// No active claim.
    #[default]
    Idle,
    /// A create request is in flight on the current connection.
    Creating(Id),
    /// The connection broke, so it is unknown whether the node was created.
    Searching {
        /// The claim id.
        id: Id,
        /// Whether a request is in flight.
        in_flight: bool,
    },
    /// The node is in the queue, behind another.
    Waiting {
        /// The claim id.
        id: Id,
        /// The node.
        node: Node,
        /// The waiter's progress.
        stage: Stage,
    },
    /// The lock was granted.
    Holding {
        /// The claim id.
        id: Id,
        /// The fencing token.
        token: u8,
        /// The time from which validity counts.
        base: u8,
        /// The client's validity deadline.
        until: BootTime,
        /// Whether a renewal is in flight.
        renewing: bool,
        /// The transaction that created the node.
        node_zxid: u8,
    },
    /// Renewing another session's lease, by replacing that session's node.
    TakingOver {
        /// The claim id.
        id: Id,
        /// The node to replace.
        node: Node,
        /// The validity deadline that applies meanwhile, if any.
        until: Option<BootTime>,
        /// Whether a request is in flight.
        in_flight: bool,
    },
    /// A takeover was given up, and may have moved the node to this client's session.
    GivenUp {
        /// The claim id.
        id: Id,
        /// From this time on, the previous holder no longer relies on the node.
        due: u8,
        /// Whether a request is in flight.
        in_flight: bool,
    },
    /// Deleting the claim's node.
    Releasing {
        /// The claim id.
        id: Id,
        /// Restricts the delete to the node created by this transaction, since another session may own the
        /// claim by now.
        node_zxid: Option<u8>,
        /// Whether the delete was sent on the current connection.
        in_flight: bool,
    },
}

/// The waiter's progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Stage {
    /// About to read the queue.
    ReadQueue,
    /// About to watch this claim's node.
    Watch(Id),
    /// Watching this claim's node.
    Watching(Id),
    /// First in the queue.
    First,
    /// Waiting for a quorum to confirm that the client's own node still exists.
    Confirming,
}

/// A server's response. Responses arrive in order.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The response to a cheap request that touches the session.
    Touched {
        /// When the request was sent.
        sent: u8,
    },
    /// The watched node was deleted.
    NodeDeleted,
    /// The response to a quorum write.
    Done {
        /// The transaction id.
        zxid: u8,
        /// The time from which lease validity counts.
        base: u8,
        /// The requested write.
        write: Write,
        /// Whether the write succeeded.
        ok: bool,
        /// The claim's node, as the server sees it at that point.
        mine: Option<Node>,
        /// The predecessor in the queue.
        ahead: Option<Id>,
    },
}

/// A client.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// The server that it is connected to.
    pub server: Option<u8>,
    /// How many connections it has had.
    pub connection: u8,
    /// The session that the client believes it has.
    pub session: Option<SessionId>,
    /// The last transaction seen. The client does not connect to a server that is behind it.
    pub zxid: u8,
    /// The send time of the latest touch that reaches the leader before any request sent from now on.
    pub propagated_touch: Option<u8>,
    /// The send time of a touch that was answered less than half a tick ago.
    pub recent_touch: Option<u8>,
    /// When the client last touched its session.
    pub touched: Option<u8>,
    /// The latest touch of this session that a write has confirmed.
    pub proven: u8,
    /// Whether the claim was granted without a write. It is then renewed only by a move.
    pub short: bool,
    /// Whether the takeover is the move of a short grant.
    pub moves: bool,
    /// Unread responses.
    pub replies: VecDeque<Reply>,
    /// The client's current phase.
    pub phase: Phase,
    /// Number of claims so far.
    pub claims: u8,
    /// Number of renewals so far.
    pub renewals: u8,
}

/// Returns a claim's node and its predecessor.
fn locate(queue: &[Node], id: Id) -> (Option<Node>, Option<Id>) {
    let mine = queue.iter().position(|node| node.id == id);
    let ahead = mine.and_then(|index| index.checked_sub(1)).map(|index| queue[index].id);
    (mine.map(|index| queue[index]), ahead)
}

impl Client {
    /// Returns the current claim id.
    pub(super) fn id(&self) -> Option<Id> {
        match self.phase {
            Phase::Idle => None,
            Phase::Creating(id)
            | Phase::Searching { id, .. }
            | Phase::Waiting { id, .. }
            | Phase::Holding { id, .. }
            | Phase::TakingOver { id, .. }
            | Phase::GivenUp { id, .. }
            | Phase::Releasing { id, .. } => Some(id),
        }
    }

    /// Returns the transaction that created the client's own node. A client that gives up an expired lease deletes
    /// only that node, because another client may have taken the claim over.
    fn node_zxid(&self) -> Option<u8> {
        match self.phase {
            Phase::Holding { node_zxid, .. } => Some(node_zxid),
            Phase::Releasing { node_zxid, .. } => node_zxid,
            _ => None,
        }
    }

    /// Returns whether the client believes that it holds the lock.
    pub(super) fn holds(&self, time: u8) -> bool {
        match self.phase {
            Phase::Holding { until, .. } | Phase::TakingOver { until: Some(until), .. } => at(time) < until,
            _ => false,
        }
    }

    /// Advances by half a tick, after which a fresh touch has reached the leader.
    pub(super) fn propagate_touch(&mut self) {
        self.propagated_touch = self.propagated_touch.max(self.recent_touch.take());
    }

    /// Drops the connection and its pending responses.
    pub(super) fn disconnect(&mut self) {
        self.server = None;
        self.propagated_touch = None;
        self.recent_touch = None;
        self.replies.clear();
        match &mut self.phase {
            Phase::Idle => {}
            Phase::Creating(id) => self.phase = Phase::Searching { id: *id, in_flight: false },
            Phase::Searching { in_flight, .. }
            | Phase::Releasing { in_flight, .. }
            | Phase::GivenUp { in_flight, .. }
            | Phase::TakingOver { in_flight, .. } => {
                *in_flight = false;
            }
            Phase::Waiting { stage, .. } => *stage = Stage::ReadQueue,
            Phase::Holding { renewing, .. } => *renewing = false,
        }
    }

    /// Fires the client's watch if this change to the queue deleted or replaced the watched node.
    pub(super) fn fire_watch(&mut self, before: &[Node], now: &[Node]) {
        let Phase::Waiting { stage: Stage::Watching(ahead), .. } = self.phase else { return };
        if before.iter().any(|node| node.id == ahead && !now.contains(node)) {
            self.replies.push_back(Reply::NodeDeleted);
        }
    }

    /// Queues the response to a quorum write.
    pub(super) fn push_reply(&mut self, zxid: u8, base: u8, write: Write, ok: bool, queue: &[Node]) {
        let (mine, ahead) = self.id().map_or((None, None), |id| locate(queue, id));
        self.replies.push_back(Reply::Done { zxid, base, write, ok, mine, ahead });
    }
}

impl ZooKeeper {
    /// Returns the time from which validity counts for a write sent now, once it commits.
    fn base(&self, world: &World, client: u8) -> Option<u8> {
        let me = &world.clients[usize::from(client)];
        if self.is(Mutant::CountsOwnSending) {
            return Some(world.time);
        }
        if self.is(Mutant::CountsUnripe) {
            me.propagated_touch.max(me.recent_touch)
        } else {
            me.propagated_touch
        }
    }

    /// Sends a quorum write on the client's current connection.
    pub(super) fn send(&self, world: &mut World, client: u8, write: Write) {
        let base = self.base(world, client);
        let me = &world.clients[usize::from(client)];
        if let (Some(server), Some(session), Some(base)) = (me.server, me.session, base) {
            let request = Forward::Request { session, conn: (client, me.connection), base, write };
            let server = &mut world.servers[usize::from(server)];
            server.touched.insert(session);
            server.queue.push_back(request);
        }
    }

    /// Opens a new session. The leader's timeout starts no earlier than now.
    pub(super) fn open(&self, world: &mut World, client: u8, server: u8) {
        let number = u8::try_from(world.sessions.len()).unwrap_or(u8::MAX);
        world.sessions.push(Session { owner: server, expires_at: world.time + self.timeout, open: true });
        let me = &mut world.clients[usize::from(client)];
        me.session = Some(number);
        me.proven = world.time;
        self.on_connected(world, client, server);
    }

    /// Reconnects the existing session. A server whose leader was deposed accepts it without the quorum
    /// knowing.
    pub(super) fn connect(&self, world: &mut World, client: u8, server: u8) {
        let Some(session) = world.clients[usize::from(client)].session else { return };
        let deposed = world.servers[usize::from(server)].health == Health::Deposed;
        let open = if deposed {
            world.knows_open(server, session)
        } else {
            world.sessions[usize::from(session)].open
        };
        let time = world.time;
        let me = &mut world.clients[usize::from(client)];
        if !open {
            world.coverage.expired |= matches!(me.phase, Phase::Holding { .. });
            me.session = None;
            me.phase = Phase::Idle;
            return;
        }
        if !deposed {
            let of = &mut world.sessions[usize::from(session)];
            of.owner = server;
            of.expires_at = of.expires_at.max(time + self.timeout);
        }
        if self.is(Mutant::ReconnectCounts)
            && let Phase::Holding { until, .. } = &mut me.phase
            && at(time) < *until
        {
            *until = holds_until(time, self.timeout);
        }
        self.on_connected(world, client, server);
    }

    fn on_connected(&self, world: &mut World, client: u8, server: u8) {
        let time = world.time;
        let me = &mut world.clients[usize::from(client)];
        me.server = Some(server);
        me.propagated_touch = Some(time);
        me.recent_touch = None;
        me.connection += 1;
        if let Phase::Searching { id, .. } = me.phase {
            if self.is(Mutant::NeverSearches) {
                me.phase = Phase::Idle;
            } else if self.is(Mutant::SearchesByRead) {
                let (mine, ahead) = locate(&world.seen_by(server), id);
                let zxid = world.servers[usize::from(server)].applied;
                self.on_search_result(world, client, zxid, time, mine, ahead);
            }
        }
    }

    /// Abandons the session, as the client library does when it is unrecoverable.
    pub(super) fn abandon_session(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        me.session = None;
        if matches!(me.phase, Phase::TakingOver { .. } | Phase::GivenUp { .. }) {
            me.phase = Phase::Idle;
        }
        if let Some(id) = me.id()
            && !matches!(me.phase, Phase::Searching { .. })
        {
            me.phase = Phase::Releasing { id, node_zxid: me.node_zxid(), in_flight: false };
        }
    }

    pub(super) fn acquire(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        me.claims += 1;
        me.short = false;
        let id = (client, me.claims);
        me.phase = Phase::Creating(id);
        self.send(world, client, Write::Create(id));
    }

    /// Reads the queue from the client's server.
    pub(super) fn read_queue(&self, world: &mut World, client: u8) {
        let me = &world.clients[usize::from(client)];
        let (Some(server), Some(id)) = (me.server, me.id()) else { return };
        let (mine, ahead) = locate(&world.seen_by(server), id);
        let me = &mut world.clients[usize::from(client)];
        match (mine, &mut me.phase) {
            (Some(_), Phase::Waiting { stage, .. }) => *stage = ahead.map_or(Stage::First, Stage::Watch),
            (None, _) => me.phase = Phase::Idle,
            _ => {}
        }
    }

    /// Watches the predecessor's node, unless it is already deleted.
    pub(super) fn watch(&self, world: &mut World, client: u8) {
        let Some(server) = world.clients[usize::from(client)].server else { return };
        let queue = world.seen_by(server);
        if let Phase::Waiting { stage, .. } = &mut world.clients[usize::from(client)].phase
            && let Stage::Watch(ahead) = *stage
        {
            let exists = queue.iter().any(|node| node.id == ahead) || self.is(Mutant::WatchesFromNow);
            *stage = if exists { Stage::Watching(ahead) } else { Stage::ReadQueue };
        }
    }

    /// Asks a quorum whether the client's node exists, once it is first in the queue.
    pub(super) fn confirm(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        let (Some(server), propagated_touch) = (me.server, me.propagated_touch) else { return };
        let Phase::Waiting { id, node, stage } = &mut me.phase else { return };
        let id = *id;
        let node = *node;
        if self.is(Mutant::ConfirmsByRead) {
            let zxid = world.servers[usize::from(server)].applied;
            self.grant(world, client, zxid, propagated_touch.unwrap_or(0), node);
            return;
        }
        *stage = Stage::Confirming;
        self.send(world, client, Write::Check(id, node.node_zxid));
    }

    pub(super) fn touch(&self, world: &mut World, client: u8) {
        let time = world.time;
        let me = &mut world.clients[usize::from(client)];
        let (Some(server), Some(session)) = (me.server, me.session) else { return };
        me.touched = Some(time);
        me.replies.push_back(Reply::Touched { sent: time });
        let touched: &mut BTreeSet<SessionId> = &mut world.servers[usize::from(server)].touched;
        touched.insert(session);
    }

    /// Releases or cancels the client's claim.
    pub(super) fn release(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        let Some(id) = me.id() else { return };
        me.phase = Phase::Releasing { id, node_zxid: me.node_zxid(), in_flight: false };
        if me.server.is_some() {
            self.delete(world, client);
        }
    }

    pub(super) fn delete(&self, world: &mut World, client: u8) {
        if let Phase::Releasing { id, node_zxid, in_flight } = &mut world.clients[usize::from(client)].phase {
            *in_flight = true;
            let id = *id;
            let node_zxid = *node_zxid;
            let delete = world.deletion(id, node_zxid);
            self.send(world, client, delete);
        }
    }

    pub(super) fn search(&self, world: &mut World, client: u8) {
        if let Phase::Searching { in_flight, .. } | Phase::GivenUp { in_flight, .. } =
            &mut world.clients[usize::from(client)].phase
        {
            *in_flight = true;
            self.send(world, client, Write::Sync);
        }
    }

    pub(super) fn renew(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        if let Phase::Holding { id, renewing, node_zxid, .. } = &mut me.phase {
            *renewing = true;
            me.renewals += 1;
            let id = *id;
            let node_zxid = *node_zxid;
            self.send(world, client, Write::Check(id, node_zxid));
        }
    }

    /// Returns whether a renewal would extend the lease.
    pub(super) fn may_renew(&self, world: &World, client: u8) -> bool {
        let me = &world.clients[usize::from(client)];
        let Phase::Holding { base, renewing: false, .. } = me.phase else { return false };
        !me.short && me.renewals < self.renewals && self.base(world, client).is_some_and(|now| now > base)
    }

    /// Handles the next response.
    pub(super) fn read(&self, world: &mut World, client: u8) {
        let time = world.time;
        let me = &mut world.clients[usize::from(client)];
        match me.replies.pop_front() {
            None => {}
            Some(Reply::Touched { sent }) => {
                me.recent_touch = me.recent_touch.max(Some(sent));
                if self.is(Mutant::RenewsByRead)
                    && let Phase::Holding { until, .. } = &mut me.phase
                    && at(time) < *until
                {
                    *until = (*until).max(holds_until(sent, self.timeout));
                }
            }
            Some(Reply::NodeDeleted) => {
                if let Phase::Waiting { stage, .. } = &mut me.phase {
                    *stage = if self.is(Mutant::GrantsOnEvent) { Stage::First } else { Stage::ReadQueue };
                }
            }
            Some(Reply::Done { zxid, base, write, ok, mine, ahead }) => {
                me.zxid = me.zxid.max(zxid);
                me.proven = me.proven.max(base);
                let base = if self.is(Mutant::CountsFromReply) { time } else { base };
                self.handle_response(world, client, (zxid, base, write, ok), mine, ahead);
            }
        }
    }

    fn handle_response(
        &self,
        world: &mut World,
        client: u8,
        (zxid, base, write, ok): (u8, u8, Write, bool),
        mine: Option<Node>,
        ahead: Option<Id>,
    ) {
        let time = world.time;
        let me = &mut world.clients[usize::from(client)];
        match (&mut me.phase, write) {
            (Phase::Creating(id), Write::Create(of)) if *id == of => {
                self.on_enqueued(world, client, zxid, base, mine, ahead);
            }
            (Phase::Searching { .. }, Write::Sync) => {
                self.on_search_result(world, client, zxid, base, mine, ahead)
            }
            (Phase::Waiting { id, node, stage: Stage::Confirming }, Write::Check(of, _)) if *id == of => {
                let node = *node;
                if ok {
                    world.coverage.waited = true;
                    self.grant(world, client, zxid, base, node);
                } else {
                    me.phase = Phase::Idle;
                }
            }
            (Phase::Holding { id, base: counts, until, renewing, .. }, Write::Check(of, _)) if *id == of => {
                *renewing = false;
                if !ok {
                    // The lease may continue under another session.
                    let until = Some(*until);
                    me.phase = mine.map_or(Phase::Idle, |node| Phase::TakingOver {
                        id: of,
                        node,
                        until,
                        in_flight: false,
                    });
                } else if at(time) >= *until {
                    self.release(world, client);
                } else {
                    *counts = (*counts).max(base);
                    *until = (*until).max(holds_until(base, self.timeout));
                    world.coverage.renewed = true;
                }
            }
            (Phase::TakingOver { id, .. }, Write::TakeOver(of, _)) if *id == of => {
                self.on_takeover(world, client, base, ok.then_some(zxid), mine);
            }
            (Phase::TakingOver { node, .. }, Write::Recreate(of)) if *node == of => {
                self.on_takeover(world, client, base, Some(zxid), mine);
            }
            (Phase::GivenUp { .. }, Write::Sync) => {
                me.phase = match mine {
                    Some(node) if me.session == Some(node.session) => {
                        Phase::Releasing { id: node.id, node_zxid: Some(node.node_zxid), in_flight: false }
                    }
                    _ => Phase::Idle,
                };
            }
            (Phase::Releasing { id, .. }, Write::Delete(of, _) | Write::Close(of)) if *id == of => {
                me.phase = Phase::Idle
            }
            _ => {}
        }
    }

    /// Handles a node that is now in the queue, with or without a predecessor.
    fn on_enqueued(
        &self,
        world: &mut World,
        client: u8,
        zxid: u8,
        base: u8,
        mine: Option<Node>,
        ahead: Option<Id>,
    ) {
        let me = &mut world.clients[usize::from(client)];
        let Some(node) = mine else {
            me.phase = Phase::Idle;
            return;
        };
        match ahead {
            None => self.grant(world, client, zxid, base, node),
            Some(ahead) => me.phase = Phase::Waiting { id: node.id, node, stage: Stage::Watch(ahead) },
        }
    }

    /// Handles the result of a search for the client's own node.
    fn on_search_result(
        &self,
        world: &mut World,
        client: u8,
        zxid: u8,
        base: u8,
        mine: Option<Node>,
        ahead: Option<Id>,
    ) {
        let me = &mut world.clients[usize::from(client)];
        match mine {
            // The node belongs to an abandoned session, and would expire without notice to its holder.
            Some(node) if me.session != Some(node.session) && !self.is(Mutant::AdoptsAnothers) => {
                self.release(world, client);
            }
            Some(_) => {
                world.coverage.adopted = true;
                self.on_enqueued(world, client, zxid, base, mine, ahead);
            }
            None => me.phase = Phase::Idle,
        }
    }

    pub(super) fn grant(&self, world: &mut World, client: u8, zxid: u8, base: u8, node: Node) {
        let until = holds_until(base, self.timeout);
        if at(world.time) >= until {
            self.release(world, client);
            return;
        }
        let token = if self.is(Mutant::TokenIsSequence) { node.sequence + 1 } else { node.czxid };
        world.record_grant(zxid, token);
        let id = node.id;
        world.clients[usize::from(client)].phase =
            Phase::Holding { id, token, base, until, renewing: false, node_zxid: node.node_zxid };
    }
}
