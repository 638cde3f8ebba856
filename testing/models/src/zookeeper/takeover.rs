//! Lease takeover: another process renews a lease by atomically replacing its node with one of its own
//! session.
//!
//! Both processes may then consider the lease held. It is one lease, so this is not a violation.

use super::ensemble::{Node, Write};
use super::{Mutant, Phase, World, ZooKeeper};
use crate::clock::{at, holds_until};

impl ZooKeeper {
    /// Returns the node that `client` could take over from `other`: held, and first in its server's view of
    /// the queue.
    pub(super) fn takeover_target(&self, world: &World, client: u8, other: u8) -> Option<Node> {
        let me = &world.clients[usize::from(client)];
        let holder = &world.clients[usize::from(other)];
        let (Phase::Idle, Phase::Holding { id, token, .. }) = (&me.phase, &holder.phase) else { return None };
        let first = world.seen_by(me.server?).first().copied()?;
        (world.budget.takeovers > 0
            && me.propagated_touch.is_some()
            && (first.id, first.czxid) == (*id, *token))
            .then_some(first)
    }

    /// Starts a takeover of `other`'s lease.
    pub(super) fn start_takeover(&self, world: &mut World, client: u8, other: u8) {
        let Some(node) = self.takeover_target(world, client, other) else { return };
        world.budget.takeovers -= 1;
        let me = &mut world.clients[usize::from(client)];
        me.short = false;
        me.moves = false;
        me.phase = Phase::TakingOver { id: node.id, node, until: None, in_flight: false };
        self.take_over(world, client);
    }

    /// Looks up the claim's current node and requests its replacement.
    pub(super) fn take_over(&self, world: &mut World, client: u8) {
        let Some(server) = world.clients[usize::from(client)].server else { return };
        let queue = world.seen_by(server);
        let seen = world.servers[usize::from(server)].applied;
        let me = &mut world.clients[usize::from(client)];
        // The client must not reconnect to a server that is behind this read.
        me.zxid = me.zxid.max(seen);
        let Phase::TakingOver { id, node, in_flight, .. } = &mut me.phase else { return };
        let Some(current) = queue.iter().find(|node| node.id == *id) else {
            me.phase = Phase::Idle;
            return;
        };
        *node = *current;
        *in_flight = true;
        let id = *id;
        let node = *node;
        if me.session == Some(node.session) {
            world.coverage.moved_again = true;
            if self.is(Mutant::DisownsOwnMove) {
                self.release(world, client);
                return;
            }
        }
        match self.mutant {
            Some(Mutant::TakesOverApart) => {
                self.send(world, client, Write::Delete(id, Some(node.node_zxid)));
                self.send(world, client, Write::Recreate(node));
            }
            Some(Mutant::TakesOverWhatIsGone) => self.send(world, client, Write::Recreate(node)),
            _ => self.send(world, client, Write::TakeOver(id, node.node_zxid)),
        }
    }

    /// Gives up a takeover whose outcome may be unknown.
    pub(super) fn give_up(&self, world: &mut World, client: u8) {
        world.budget.cancels -= 1;
        let me = &mut world.clients[usize::from(client)];
        let Phase::TakingOver { id, .. } = me.phase else { return };
        me.phase = match self.mutant {
            Some(Mutant::ForgetsMove) => Phase::Idle,
            Some(Mutant::DeletesMoveEarly) => Phase::GivenUp { id, due: world.time, in_flight: false },
            _ => Phase::GivenUp { id, due: world.time + self.timeout, in_flight: false },
        };
    }

    /// Handles the takeover response, which names the transaction that created the new node, if any.
    pub(super) fn on_takeover(
        &self,
        world: &mut World,
        client: u8,
        base: u8,
        node_zxid: Option<u8>,
        mine: Option<Node>,
    ) {
        let time = world.time;
        let me = &mut world.clients[usize::from(client)];
        let Phase::TakingOver { id, node, until: before, in_flight } = &mut me.phase else { return };
        let id = *id;
        let node = *node;
        let before = *before;
        let Some(node_zxid) = node_zxid else {
            // The node was replaced or deleted meanwhile.
            *in_flight = false;
            if mine.is_none() {
                me.phase = Phase::Idle;
            }
            return;
        };
        let until = before.max(Some(holds_until(base, self.timeout)));
        let Some(until) = until.filter(|until| at(time) < *until) else {
            // The response arrived after the validity deadline.
            me.phase = Phase::Releasing { id, node_zxid: Some(node_zxid), in_flight: false };
            return;
        };
        world.coverage.taken_over = true;
        let token = if self.is(Mutant::TokenOfNewNode) { node_zxid } else { node.czxid };
        if token != node.czxid {
            world.token_regression = world.token_regression.or(Some((token, node.czxid)));
        }
        world.clients[usize::from(client)].phase =
            Phase::Holding { id, token, base, until, renewing: false, node_zxid };
    }
}
