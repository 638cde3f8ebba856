//! Engine guarantees, tested against the memory store and a fault-injecting store.

mod at_least;
mod common;
mod deadline;
mod deadlock;
mod direct;
mod doctor;
mod early;
mod election;
mod exit;
mod fallback;
mod faults;
mod fresh;
mod guarantees;
mod late_loss;
mod lock_all;
mod lock_pair;
mod once;
mod queue;
mod reentrant;
mod rwlock;
mod semaphore;
mod short_waits;
mod shutdown;
mod transfer;
mod user_code;
