//! Multi-process workloads, and the chaos and linearizability tests of Leasehold.
//!
//! Not published. Its child processes are subcommands of `leasehold-harness`, and it ends each by its process id.
#![cfg_attr(xtask, tier(default))]

pub mod chaos;
pub mod interop;
pub mod linearizability;
pub mod programs;
pub mod servers;
pub mod starvation;
pub mod workloads;

pub use leasehold_testbed::{encoding, faults, signals};

/// Any error.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
