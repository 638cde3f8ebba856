//! Lease takeover: another process renews a lease by atomically replacing its node with one of its own
//! session.
//!
//! Both processes may then consider the lease held. It is one lease, so this is not a violation. A release
//! deletes only the node that the releasing client knows.

use super::ensemble::{Node, Write};
use super::{Mutant, Phase, World, ZooKeeper};
use crate::clock::{at, holds_until};

impl ZooKeeper {
    /// Returns the node that `client` could take over from `other`: held, and first in its server's view of
    /// the queue.
    pub(super) fn may_help(&self, world: &World, client: u8, other: u8) -> Option<Node> {
        let (me, holder) = (&world.clients[usize::from(client)], &world.clients[usize::from(other)]);
        let (Phase::Idle, Phase::Holding { id, token, .. }) = (&me.phase, &holder.phase) else { return None };
        let first = world.seen_by(me.link?).first().copied()?;
        (world.left.takes > 0 && me.ripe.is_some() && (first.id, first.czxid) == (*id, *token))
            .then_some(first)
    }

    /// Starts a takeover of `other`'s lease.
    pub(super) fn help(&self, world: &mut World, client: u8, other: u8) {
        let Some(node) = self.may_help(world, client, other) else { return };
        world.left.takes -= 1;
        world.clients[usize::from(client)].phase =
            Phase::Taking { id: node.id, node, until: None, asked: false };
        self.take_over(world, client);
    }

    /// Looks up the claim's current node and requests its replacement.
    pub(super) fn take_over(&self, world: &mut World, client: u8) {
        let Some(server) = world.clients[usize::from(client)].link else { return };
        let line = world.seen_by(server);
        let seen = world.servers[usize::from(server)].applied;
        let me = &mut world.clients[usize::from(client)];
        // The client must not reconnect to a server that is behind this read.
        me.zxid = me.zxid.max(seen);
        let Phase::Taking { id, node, asked, .. } = &mut me.phase else { return };
        let Some(stands) = line.iter().find(|node| node.id == *id) else {
            me.phase = Phase::Idle;
            return;
        };
        (*node, *asked) = (*stands, true);
        let (id, node) = (*id, *node);
        match self.mutant {
            Some(Mutant::TakesOverApart) => {
                self.send(world, client, Write::Delete(id, Some(node.made)));
                self.send(world, client, Write::Resettle(node));
            }
            Some(Mutant::TakesOverWhatIsGone) => self.send(world, client, Write::Resettle(node)),
            _ => self.send(world, client, Write::TakeOver(id, node.made)),
        }
    }

    /// Handles the takeover response, which names the transaction that created the new node, if any.
    pub(super) fn taken(
        &self,
        world: &mut World,
        client: u8,
        base: u8,
        made: Option<u8>,
        mine: Option<Node>,
    ) {
        let time = world.time;
        let me = &mut world.clients[usize::from(client)];
        let Phase::Taking { id, node, until: before, asked } = &mut me.phase else { return };
        let (id, node, before) = (*id, *node, *before);
        let Some(made) = made else {
            // The node was replaced or deleted meanwhile.
            *asked = false;
            if mine.is_none() {
                me.phase = Phase::Idle;
            }
            return;
        };
        let until = before.max(Some(holds_until(base, self.timeout)));
        let Some(until) = until.filter(|until| at(time) < *until) else {
            // The response arrived after the validity deadline.
            me.phase = Phase::Leaving { id, made: Some(made), asked: false };
            return;
        };
        world.seen.taken = true;
        let token = if self.is(Mutant::TokenOfNewNode) { made } else { node.czxid };
        if token != node.czxid {
            world.fallen = world.fallen.or(Some((token, node.czxid)));
        }
        world.clients[usize::from(client)].phase =
            Phase::Holding { id, token, base, until, renewing: false, made };
    }
}
