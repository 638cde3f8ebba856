//! Engine guarantees, tested against the memory store and a fault-injecting store.

mod at_least;
mod checkup;
mod closing;
mod common;
mod election;
mod exit;
mod knots;
mod late_loss;
mod line;
mod migrate;
mod once;
mod permits;
mod policy;
mod promises;
mod readers;
mod scope;
mod several;
mod short_waits;
mod succession;
mod trouble;
mod user_code;
