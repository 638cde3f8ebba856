//! The ensemble: a committed log, followers, and a leader that expires sessions.
//!
//! Forwarded messages, including session touches, reach the leader in order. Commits reach each server in
//! order, with a delay. A partitioned server still answers what it can locally, and so does one that does not
//! know its leader was deposed.

use std::collections::{BTreeSet, VecDeque};

use super::sharing::COOLDOWN;
use super::{Id, Mutant, World, ZooKeeper};

/// A session's number.
pub type SessionId = u8;

/// The leader's record of a session.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Session {
    /// The server that the session is connected through.
    pub owner: u8,
    /// When the leader may expire the session.
    pub expires_at: u8,
    /// Whether the session is still open.
    pub open: bool,
}

/// A server's status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Health {
    /// Following the leader.
    Following,
    /// Partitioned from the leader, without having noticed.
    Partitioned,
    /// Partitioned, and the other servers have since elected a new leader.
    Deposed,
    /// Crashed. Its forwarded messages may still arrive.
    Dead,
}

/// A connection id: client number and connection number.
pub type Conn = (u8, u8);

/// A request that needs a quorum write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Write {
    /// Appends a node to the queue.
    Create(Id),
    /// Checks that the node created by this transaction exists.
    Check(Id, u8),
    /// Atomically replaces that node with one of the requesting session, at the same position.
    TakeOver(Id, u8),
    /// Only the create half of a takeover, at another node's position. Used by mutants.
    Recreate(Node),
    /// Deletes the claim's node, optionally only if this transaction created it.
    Delete(Id, Option<u8>),
    /// Atomically deletes the claim's node and starts a cooldown.
    Close(Id),
    /// A no-op write. Its response guarantees that all earlier writes are visible.
    Sync,
}

/// A message from a server to its leader.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Forward {
    /// A ping response: the sessions touched since the last one.
    Touched(BTreeSet<SessionId>),
    /// A request.
    Request {
        /// The requesting session.
        session: SessionId,
        /// The connection that the request arrived on.
        conn: Conn,
        /// The time from which lease validity counts.
        base: u8,
        /// The requested write.
        write: Write,
    },
}

/// A server.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Server {
    /// The server's status.
    pub health: Health,
    /// Number of log entries applied.
    pub applied: u8,
    /// Forwarded messages that the leader has not processed.
    pub queue: VecDeque<Forward>,
    /// Touched sessions not yet reported to the leader.
    pub touched: BTreeSet<SessionId>,
}

/// A log entry. Its position is its zxid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Txn {
    /// An executed request and its result.
    Done {
        /// The requesting session.
        session: SessionId,
        /// The connection for the response.
        conn: Conn,
        /// The time from which lease validity counts.
        base: u8,
        /// The requested write.
        write: Write,
        /// Whether the write succeeded.
        ok: bool,
    },
    /// A session ended.
    Closed(SessionId),
    /// The empty directory was deleted, so sequence numbers restart.
    Reaped,
    /// The cooldown was deleted.
    Opened,
}

/// A node in the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Node {
    /// The claim id.
    pub id: Id,
    /// The transaction that created the claim's first node. This is the token.
    pub czxid: u8,
    /// The transaction that created this node. It changes on takeover.
    pub node_zxid: u8,
    /// The queue position.
    pub sequence: u8,
    /// The session that owns the ephemeral node.
    pub session: SessionId,
}

impl Node {
    /// Returns whether the node belongs to claim `id` and, if given, was created by transaction `node_zxid`.
    fn is(&self, id: Id, node_zxid: Option<u8>) -> bool {
        self.id == id && node_zxid.is_none_or(|node_zxid| node_zxid == self.node_zxid)
    }
}

/// Replays a log and returns the nodes in order, and the next sequence number.
pub(super) fn replay(log: &[Txn]) -> (Vec<Node>, u8) {
    let mut nodes: Vec<Node> = Vec::new();
    let mut next: u8 = 0;
    for (txn, zxid) in log.iter().zip(1..) {
        match *txn {
            Txn::Done { ok: false, .. } => {}
            Txn::Done { session, write, .. } => match write {
                Write::Create(id) => {
                    nodes.push(Node { id, czxid: zxid, node_zxid: zxid, sequence: next, session });
                    next += 1;
                }
                Write::Delete(id, node_zxid) => nodes.retain(|node| !node.is(id, node_zxid)),
                Write::TakeOver(id, _) => {
                    for node in nodes.iter_mut().filter(|node| node.id == id) {
                        node.node_zxid = zxid;
                        node.session = session;
                    }
                }
                Write::Close(id) => {
                    for node in nodes.iter_mut().filter(|node| node.id == id) {
                        *node = Node { id: COOLDOWN, node_zxid: zxid, session: SessionId::MAX, ..*node };
                    }
                }
                Write::Recreate(node) => {
                    nodes.push(Node { node_zxid: zxid, session, ..node });
                    nodes.sort_by_key(|node| node.sequence);
                }
                Write::Check(..) | Write::Sync => {}
            },
            Txn::Closed(session) => nodes.retain(|node| node.session != session),
            Txn::Reaped => next = 0,
            Txn::Opened => nodes.retain(|node| node.id != COOLDOWN),
        }
    }
    (nodes, next)
}

impl World {
    /// Returns the queue as this server sees it.
    pub(super) fn seen_by(&self, server: u8) -> Vec<Node> {
        replay(&self.log[..usize::from(self.servers[usize::from(server)].applied)]).0
    }

    /// Returns whether any client counts this claim's validity from later than `base`.
    fn has_later_base(&self, claim: Id, base: u8) -> bool {
        let later = |txn: &Txn| match *txn {
            Txn::Done { base: other, conn, write, ok: true, .. } if other > base => match write {
                Write::Create(id) | Write::Check(id, _) | Write::TakeOver(id, _) => id == claim,
                Write::Sync => conn.0 == claim.0,
                Write::Delete(..) | Write::Close(_) | Write::Recreate(_) => false,
            },
            _ => false,
        };
        self.log.iter().any(later)
    }

    /// Returns whether this server believes that the session is open.
    pub(super) fn knows_open(&self, server: u8, session: SessionId) -> bool {
        let applied = usize::from(self.servers[usize::from(server)].applied);
        !self.log[..applied].contains(&Txn::Closed(session))
    }

    fn clear(&mut self, server: usize) {
        self.servers[server].queue.clear();
        self.servers[server].touched.clear();
    }

    /// Disconnects all clients of a server.
    pub(super) fn disconnect_clients(&mut self, server: u8) {
        for client in &mut self.clients {
            if client.server == Some(server) {
                client.disconnect();
            }
        }
    }
}

impl ZooKeeper {
    /// Lets the leader process a server's next forwarded message.
    pub(super) fn process(&self, world: &mut World, server: u8) {
        let Some(forward) = world.servers[usize::from(server)].queue.pop_front() else { return };
        match forward {
            Forward::Touched(sessions) => {
                for session in sessions {
                    let session = &mut world.sessions[usize::from(session)];
                    session.expires_at = session.expires_at.max(world.time + self.timeout);
                }
            }
            Forward::Request { session, conn, base, write } => {
                let of = &world.sessions[usize::from(session)];
                if !of.open {
                    return;
                }
                if of.owner != server {
                    world.coverage.moved = true;
                    return;
                }
                let (nodes, _) = replay(&world.log);
                let ok = match write {
                    Write::Create(_) | Write::Sync | Write::Recreate(_) => true,
                    Write::Delete(id, node_zxid) => nodes.iter().any(|node| node.is(id, node_zxid)),
                    Write::Close(id) => nodes.iter().any(|node| node.is(id, None)),
                    Write::Check(id, node_zxid) | Write::TakeOver(id, node_zxid) => {
                        nodes.iter().any(|node| node.is(id, Some(node_zxid)))
                    }
                };
                if let (Write::TakeOver(id, node_zxid), true) = (write, ok) {
                    // The known limit of takeovers does not excuse the move of a short grant.
                    let is_move = world.clients[usize::from(conn.0)].moves
                        && nodes.iter().any(|node| node.czxid == node_zxid);
                    world.stalled |= !is_move && world.has_later_base(id, base);
                }
                if let (Write::Close(id), true) = (write, ok) {
                    world.cooldown = Some((id, world.time + self.timeout));
                }
                world.log.push(Txn::Done { session, conn, base, write, ok });
            }
        }
    }

    /// Applies the next transaction on a server.
    pub(super) fn apply(&self, world: &mut World, server: u8) {
        let before = world.seen_by(server);
        let state = &mut world.servers[usize::from(server)];
        let txn = world.log[usize::from(state.applied)];
        state.applied += 1;
        let now = world.seen_by(server);
        for number in 0..self.clients {
            let client = &mut world.clients[usize::from(number)];
            if client.server != Some(server) {
                continue;
            }
            if matches!(txn, Txn::Closed(session) if client.session == Some(session)) {
                client.disconnect();
                continue;
            }
            client.fire_watch(&before, &now);
            if let Txn::Done { conn, base, write, ok, .. } = txn
                && conn == (number, client.connection)
            {
                client.push_reply(world.servers[usize::from(server)].applied, base, write, ok, &now);
            }
        }
    }

    /// Elects a new leader, which restarts all session timeouts. Uncommitted requests are lost.
    pub(super) fn elect(&self, world: &mut World) {
        for session in &mut world.sessions {
            session.expires_at = world.time + self.timeout;
        }
        for server in 0..self.servers {
            let at = usize::from(server);
            match world.servers[at].health {
                Health::Following => {
                    world.clear(at);
                    world.servers[at].applied = u8::try_from(world.log.len()).unwrap_or(u8::MAX);
                    world.disconnect_clients(server);
                }
                // This server now forwards to a deposed leader.
                Health::Partitioned => world.servers[at].health = Health::Deposed,
                Health::Deposed => {}
                Health::Dead => world.clear(at),
            }
        }
    }

    /// Reconnects a partitioned server to the leader.
    pub(super) fn heal(&self, world: &mut World, server: u8) {
        let at = usize::from(server);
        if world.servers[at].health == Health::Deposed {
            world.clear(at);
            world.servers[at].applied = u8::try_from(world.log.len()).unwrap_or(u8::MAX);
            world.disconnect_clients(server);
        }
        world.servers[at].health = Health::Following;
    }

    /// Advances by half a tick. Unless stalled, the leader collects the touched sessions from its followers.
    pub(super) fn tick(&self, world: &mut World, stalled: bool) {
        world.time += 1;
        world.stalled |= stalled;
        for server in &mut world.servers {
            // A partitioned server receives no ping, so it reports nothing.
            let is_pinged = server.health == Health::Following && !stalled;
            if is_pinged && !server.touched.is_empty() {
                let touched = std::mem::take(&mut server.touched);
                server.queue.push_back(Forward::Touched(touched));
            }
        }
        for client in &mut world.clients {
            client.propagate_touch();
        }
    }

    pub(super) fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }
}
