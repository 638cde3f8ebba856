//! Integration tests of the etcd store against real and mock servers.
#![cfg_attr(xtask, tier(full))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cooldowns;
mod faults;
mod fresh;
mod handoff;
mod job_requests;
mod keys_per_lease;
mod limits;
mod mock;
mod production;
mod proxy;
mod renewals;
mod round_trips;
mod tls;
mod watches;
