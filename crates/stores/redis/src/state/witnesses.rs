//! Remembers what each waiter has seen, and holds it back if the server then loses its data.
//!
//! The holder does not know of the loss yet. Its last renewal came before the loss was found, so it stops within one of
//! its TTLs from then. witness.lua detects the loss.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Claim, ClaimId, ClaimStatus, QueuePolicy, State, Watch};
use redis::Value;

use crate::error::Result;
use crate::schema::reply::Reply;

/// An abandoned waiter is forgotten this long after its holder's TTL.
const FORGET_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct Sighting {
    /// The witness as the waiter has left it, with the waiter's position, or `None` once it is lost.
    witness: Option<String>,
    /// When the holder was seen, or the loss was found.
    at: BootTime,
    holder_ttl: Duration,
}

impl Sighting {
    fn lease_ends(&self) -> BootTime {
        self.at.after(self.holder_ttl)
    }
}

/// The last holder that each waiting claim of this client has seen.
#[derive(Debug, Default)]
pub(crate) struct Witnesses(Mutex<HashMap<ClaimId, Sighting>>);

impl Witnesses {
    fn lock(&self) -> MutexGuard<'_, HashMap<ClaimId, Sighting>> {
        self.0.lock().ignore_poison()
    }

    /// Returns the witness to send with a claim.
    pub(crate) fn seen_by(&self, claim: &Claim) -> Option<String> {
        if claim.queue_policy == QueuePolicy::Now {
            None
        } else {
            self.lock().get(&claim.id)?.witness.clone()
        }
    }

    /// Records what a claim script has said about the witness, and returns the rest of its reply.
    pub(crate) fn record(&self, id: ClaimId, value: Value, now: BootTime) -> Result<Value> {
        let Value::Array(parts) = &value else { return Ok(value) };
        let is_lost = match parts.first() {
            Some(Value::BulkString(tag)) if tag == b"lost" => true,
            Some(Value::BulkString(tag)) if tag == b"witness" => false,
            _ => return Ok(value),
        };
        let mut reply = Reply::new(value)?;
        reply.next()?;
        let mut sightings = self.lock();
        if !is_lost {
            let witness = Some(reply.text()?);
            let holder_ttl = Duration::from_millis(reply.unsigned()?);
            // Sweeping only before the map grows keeps the average cost of a claim constant.
            if sightings.len() == sightings.capacity() {
                sightings.retain(|_, sighting| now.since(sighting.lease_ends()) < FORGET_AFTER);
                let count = sightings.len();
                sightings.reserve(count);
            }
            sightings.insert(id, Sighting { witness, at: now, holder_ttl });
        } else if let Some(sighting) = sightings.get_mut(&id) {
            sighting.witness = None;
            sighting.at = now;
        }
        reply.next()
    }

    /// Returns until when a claim must not be sent, because a forgotten holder may still be at work.
    pub(crate) fn held_back_until(&self, id: ClaimId, now: BootTime) -> Option<BootTime> {
        let until = self.lock().get(&id).filter(|sighting| sighting.witness.is_none())?.lease_ends();
        (now < until).then_some(until)
    }

    /// Returns the status of a claim while it is held back.
    pub(crate) fn held_back(&self, id: ClaimId, now: BootTime) -> Option<ClaimStatus> {
        let left = self.held_back_until(id, now)?.since(now);
        let state = State::Waiting { ahead: None, retry_after: Some(left) };
        Some(ClaimStatus { state, cursor: Watch::Turn(id).cursor(), server_time: None })
    }

    /// Forgets a claim that no longer waits.
    pub(crate) fn forget(&self, id: ClaimId) {
        self.lock().remove(&id);
    }
}
