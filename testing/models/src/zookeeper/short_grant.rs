//! Short grants: a waiter takes the lock without a write, for as long as its session is known to live.
//!
//! The first renewal moves the node to another session of the same process, which a second client stands for.

use super::ensemble::Write;
use super::{Event, Mutant, Phase, Stage, World, ZooKeeper};
use crate::clock::{at, holds_until};

impl ZooKeeper {
    /// Adds the events of a connected client.
    pub(super) fn short_grant_events(&self, world: &World, client: u8, events: &mut Vec<Event>) {
        let me = &world.clients[usize::from(client)];
        if matches!(me.phase, Phase::Waiting { stage: Stage::First, .. })
            && at(world.time) < holds_until(me.proven, self.timeout)
        {
            events.push(Event::GrantShort(client));
        }
        for other in (0..self.clients).filter(|other| self.has_short_grant(world, client, *other)) {
            // One write at a time, which bounds the log.
            let is_quiet = |server: u8| {
                let server = &world.servers[usize::from(server)];
                server.queue.is_empty() && usize::from(server.applied) == world.log.len()
            };
            if self.outlives(world, client, other) {
                events.push(Event::Move(client, other));
            } else if me.propagated_touch > Some(me.proven)
                && me.replies.is_empty()
                && me.server.is_some_and(is_quiet)
            {
                events.push(Event::Prove(client));
            }
        }
    }

    /// Returns whether `other` has a short grant that `client` could take over.
    fn has_short_grant(&self, world: &World, client: u8, other: u8) -> bool {
        world.clients[usize::from(other)].short && self.takeover_target(world, client, other).is_some()
    }

    /// Returns whether the session of `client` is known to live until the grant of `other` ends.
    fn outlives(&self, world: &World, client: u8, other: u8) -> bool {
        let Phase::Holding { base, .. } = world.clients[usize::from(other)].phase else { return false };
        world.clients[usize::from(client)].proven >= base || self.is(Mutant::MovesToUnproven)
    }

    pub(super) fn grant_short(&self, world: &mut World, client: u8) {
        let me = &mut world.clients[usize::from(client)];
        let (Some(server), &Phase::Waiting { node, .. }) = (me.server, &me.phase) else { return };
        me.short = true;
        let zxid = world.servers[usize::from(server)].applied;
        let base = me.proven;
        self.grant(world, client, zxid, base, node);
    }

    pub(super) fn prove(&self, world: &mut World, client: u8) {
        self.send(world, client, Write::Sync);
    }

    pub(super) fn start_move(&self, world: &mut World, client: u8, other: u8) {
        if self.outlives(world, client, other) {
            self.start_takeover(world, client, other);
            world.clients[usize::from(client)].moves = true;
        }
    }
}
