//! Engine guarantees, tested against the memory store and a fault-injecting store.

mod at_least;
mod doctor;
mod shutdown;
mod common;
mod election;
mod exit;
mod deadlock;
mod late_loss;
mod queue;
mod lock_pair;
mod once;
mod semaphore;
mod fallback;
mod guarantees;
mod rwlock;
mod reentrant;
mod lock_all;
mod short_waits;
mod transfer;
mod faults;
mod user_code;
