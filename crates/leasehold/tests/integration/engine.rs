//! Engine guarantees, tested against the memory store and a fault-injecting store.

mod at_least;
pub(crate) mod common;
mod deadline;
mod deadlock;
mod delivery;
mod direct;
mod doctor;
mod election;
mod exit;
mod fallback;
mod faults;
mod fresh;
mod guarantees;
mod late_loss;
mod lock_all;
mod lock_pair;
mod many_callers;
mod once;
mod queue;
mod reentrant;
mod rwlock;
mod semaphore;
mod short_waits;
mod shutdown;
mod transfer;
mod user_code;
mod waits;
