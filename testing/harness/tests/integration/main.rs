//! Tests with many processes, real servers and injected faults. A test's name contains the store that it runs on.
#![cfg_attr(xtask, tier(full))]
#![expect(
    clippy::expect_used,
    clippy::unwrap_used,
    reason = "a failed unwrap fails the test and names the line"
)]

mod adapters;
mod bank;
mod changing_limits;
mod combined;
mod contention;
mod direct_calls;
mod every_store;
mod faults;
mod fleets;
mod hard_conditions;
mod host_faults;
mod hung_shard;
mod interop;
mod net;
mod partitions;
mod passwords;
mod pressure;
mod primitives;
mod redis;
mod redlock;
mod sqlite;
mod stalls;
