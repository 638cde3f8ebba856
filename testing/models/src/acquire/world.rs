//! The state of the acquire model.

use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use leasehold::bindings::claim_machine::{Input, Machine, Step};
use leasehold_core::{BootTime, ClaimKind, Counter, Moment, Queue, ServerTime};

use super::config::Acquire;
use crate::claims::Id;
use crate::clock::at_millis;

/// A value that is compared by its debug text. The engine's types contain errors, which have no equality.
#[derive(Debug, Clone)]
pub(super) struct Fingerprinted<T> {
    value: Arc<T>,
    fingerprint: u64,
}

impl<T: Debug> From<T> for Fingerprinted<T> {
    fn from(value: T) -> Self {
        let mut hasher = DefaultHasher::new();
        format!("{value:?}").hash(&mut hasher);
        Self { value: Arc::new(value), fingerprint: hasher.finish() }
    }
}

impl<T> Deref for Fingerprinted<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> PartialEq for Fingerprinted<T> {
    fn eq(&self, other: &Self) -> bool {
        self.fingerprint == other.fingerprint
    }
}

impl<T> Hash for Fingerprinted<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.fingerprint.hash(hasher);
    }
}

/// A machine, and the step that it has asked for.
#[derive(Debug, Clone)]
pub(super) struct Progress {
    pub(super) machine: Machine,
    pub(super) step: Step,
}

#[derive(Debug, Clone, PartialEq, Hash)]
pub(super) enum Activity {
    Idle,
    Acquiring(Fingerprinted<Progress>),
    Holding { valid_until: BootTime },
}

#[derive(Debug, Clone, PartialEq, Hash)]
pub(super) struct Client {
    /// The id of the current claim, or of the next one.
    pub(super) id: Id,
    pub(super) activity: Activity,
    /// A response that the client has not read yet.
    pub(super) response: Option<Fingerprinted<Input>>,
    pub(super) has_started_over: bool,
    /// The remaining faults.
    pub(super) faults: u8,
}

#[derive(Debug, Clone, PartialEq, Hash)]
pub(super) enum Operation {
    Claim(Fingerprinted<ClaimKind>),
    Renew,
    Inspect,
    Release,
}

/// A request in flight.
#[derive(Debug, Clone, PartialEq, Hash)]
pub(super) struct Request {
    pub(super) id: Id,
    pub(super) operation: Operation,
    /// Whether its client still waits for the response.
    pub(super) is_awaited: bool,
}

/// The situations reached so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Hash)]
pub(super) struct Coverage {
    pub(super) confirmed: bool,
    pub(super) started_over: bool,
    pub(super) granted_unseen: bool,
    pub(super) retried_holderless: bool,
}

/// The global state of the model.
#[derive(Debug, Clone, Default, PartialEq, Hash)]
pub struct World {
    /// Elapsed time, in milliseconds.
    pub(super) time: u32,
    pub(super) faulty_from: u32,
    pub(super) queue: Queue,
    pub(super) counter: Counter,
    pub(super) clients: Vec<Client>,
    pub(super) requests: Vec<Request>,
    /// Whether a caller got a lease that had expired, or had less than its TTL.
    pub(super) delivered_short: bool,
    pub(super) coverage: Coverage,
}

impl World {
    pub(super) fn new(model: &Acquire, faulty_from: u32) -> Self {
        let client = |number| Client {
            id: (number, 0),
            activity: Activity::Idle,
            response: None,
            has_started_over: false,
            faults: model.faults,
        };
        Self {
            faulty_from,
            clients: (0..).take(model.callers.len()).map(client).collect(),
            ..Self::default()
        }
    }

    pub(super) fn now(&self) -> Moment {
        Moment { boot: at_millis(self.time), wall: ServerTime::from_micros(1_000_000) }
    }

    /// Returns the id and the end of each lease that its holder takes to be valid.
    pub(super) fn valid_leases(&self) -> impl Iterator<Item = (Id, BootTime)> {
        self.clients.iter().filter_map(|client| match client.activity {
            Activity::Holding { valid_until } => {
                (self.now().boot < valid_until).then_some((client.id, valid_until))
            }
            Activity::Idle | Activity::Acquiring(_) => None,
        })
    }
}
