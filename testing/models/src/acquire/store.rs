//! Executes a request on the queue, and turns the result into the machine's input.

use leasehold::bindings::claim_machine::{Blocker, Input, is_full};
use leasehold_core::{Claim, Note, QueuePolicy, ReleaseMode, Renewal, State, Tenure};

use super::config::{Acquire, Caller, Mutant, TTL};
use super::world::{Operation, Request, World};
use crate::claims;

pub(super) fn execute(model: &Acquire, world: &mut World, index: usize) {
    let Request { id, operation, is_awaited } = world.requests.remove(index);
    let client = usize::from(id.0);
    let queue_policy = match model.callers[client] {
        Caller::Wait => QueuePolicy::Fifo,
        Caller::TimedWait => QueuePolicy::Any,
        Caller::Try | Caller::Job => QueuePolicy::Now,
    };
    let claim = Claim { queue_policy, ..claims::claim(id, TTL) };
    let at = world.now();
    let response = match operation {
        Operation::Claim(kind) => match kind.submit(&mut world.queue, at, &claim, &mut world.counter, None) {
            Ok(State::Granted(grant)) => {
                world.coverage.granted_unseen |= !is_awaited;
                let is_full = is_full(grant.ttl, TTL) || model.mutant == Some(Mutant::ShortGrantAsFull);
                Input::Granted { ttl: grant.ttl, is_full }
            }
            Ok(State::Spent) => Input::Spent,
            Ok(_) => Input::Busy,
            Err(rejection) => Input::Failed(rejection.into_error("model", &claim)),
        },
        Operation::Renew => renew(world, &claim),
        Operation::Inspect => Input::Inspected(Blocker::of(&world.queue.snapshot(at, &claim.name))),
        Operation::Release => {
            world.queue.release(at.boot, claim.id, ReleaseMode::Open);
            return;
        }
    };
    if is_awaited {
        world.clients[client].response = Some(response.into());
    }
}

fn renew(world: &mut World, claim: &Claim) -> Input {
    let entry = world.queue.members.iter().find(|entry| entry.id == claim.id);
    let Some(held) = entry.and_then(|entry| entry.held.as_ref()) else { return Input::Lost };
    let tenure = Tenure { count: 1, token: held.token, note: Note::NONE };
    match world.queue.renew(world.now(), claim.id, &tenure) {
        Renewal::Kept { ttl, .. } => Input::Renewed { ttl },
        _ => Input::Lost,
    }
}
