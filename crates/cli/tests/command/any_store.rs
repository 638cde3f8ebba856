//! Tests that run on the store that `LEASEHOLD_TEST_STORE` names. Redlock has no queue, shared locks, markers or
//! history, so `.config/tests.toml` selects only some of them for it.

mod also;
mod at_least;
mod breaking;
mod busy;
mod clocks;
mod config;
mod descendants;
mod ends;
pub(crate) mod freeze;
pub(crate) mod guard;
mod lead;
mod looking;
pub(crate) mod loss;
mod nested;
mod nothing_else;
mod notify;
mod once;
mod overdue;
mod past_runs;
mod pause;
pub(crate) mod points;
mod points_injected;
mod points_timed;
mod replace;
mod report;
pub(crate) mod schema;
mod scripts;
mod share;
mod signals;
pub(crate) mod sock;
pub(crate) mod store_trouble;
mod terminal;
mod watch;
