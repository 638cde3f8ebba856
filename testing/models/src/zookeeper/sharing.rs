//! The release of a lease that other processes share. It ends the lease wherever its node is, and leaves a cooldown if a
//! sharer has announced itself.
//!
//! A client counts as announced from the start of its takeover; the [sharing model](crate::sharing) shows that a release
//! then sees it. The cooldown is a node without a session, in the place of the lease's.

use super::ensemble::{Txn, Write};
use super::{Client, Id, Mutant, Phase, World, ZooKeeper};

/// The claim id of the cooldown's node.
pub(super) const COOLDOWN: Id = (u8::MAX, 0);

impl Client {
    /// Returns whether it works under this lease, or is about to.
    fn uses(&self, id: Id) -> bool {
        self.id() == Some(id) && matches!(self.phase, Phase::Holding { .. } | Phase::TakingOver { .. })
    }

    /// Returns whether client `number` is another process than the one that acquired the lease.
    fn is_sharer(&self, number: u8, id: Id) -> bool {
        self.uses(id) && number != id.0 && !self.moves
    }
}

impl World {
    fn has_sharer(&self, id: Id) -> bool {
        self.clients.iter().zip(0..).any(|(client, number)| client.is_sharer(number, id))
    }

    /// Returns whether the cooldown has run out, or its last sharer has stopped.
    pub(super) fn may_end_cooldown(&self) -> bool {
        self.cooldown.is_some_and(|(id, until)| self.time >= until || !self.has_sharer(id))
    }

    pub(super) fn end_cooldown(&mut self) {
        self.cooldown = None;
        self.log.push(Txn::Opened);
    }

    /// Returns the request that deletes a claim's node.
    pub(super) fn deletion(&self, id: Id, node_zxid: Option<u8>) -> Write {
        if self.closing.contains(&id) { Write::Close(id) } else { Write::Delete(id, node_zxid) }
    }
}

impl ZooKeeper {
    /// Releases a valid lease on behalf of its owner, who has stopped working. The sharers go on.
    pub(super) fn release_for_owner(&self, world: &mut World, client: u8, id: Id) {
        for (other, number) in world.clients.iter_mut().zip(0..) {
            if number == client || (other.uses(id) && !other.is_sharer(number, id)) {
                other.phase = Phase::Releasing { id, node_zxid: None, in_flight: false };
            }
        }
        if world.has_sharer(id) && !self.is(Mutant::ReleasesUnderSharer) {
            world.closing.insert(id);
        }
        self.delete(world, client);
    }
}
