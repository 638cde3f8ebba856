//! Integration tests of the PostgreSQL store against real servers.
#![cfg_attr(xtask, tier(full))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod advisory;
mod arrays;
mod deployments;
mod faults;
mod gate;
mod handoff;
mod history;
mod hosts;
mod idle;
mod listing;
mod migration;
mod pgpool;
mod pipeline;
mod pool;
mod round_trips;
mod shared;
mod shedlock;
mod shortcuts;
mod standby;
mod subscriber;
mod tls;
mod transaction;
mod trimming;
