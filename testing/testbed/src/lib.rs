//! Real servers and injected faults for the tests of Leasehold.
//!
//! Not published. Each server that is controlled through its driver has a feature, so that one store's tests compile no
//! other store's driver.
//!
//! # What this crate does not do
//!
//! It takes no locks, and does not depend on `leasehold`. Workloads are in `leasehold-harness`.
#![cfg_attr(xtask, tier(default))]

pub mod faults;
pub mod servers;
pub mod signals;
pub mod wait;

/// The stores' text encoding, for tests that inspect a server directly.
pub use leasehold_core::encoding;
