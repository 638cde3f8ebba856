//! Real servers, injected faults and multi-process workloads for the tests of Leasehold.
//!
//! Not published. Its child processes are subcommands of `leasehold-harness`, and it ends each by its process id.

pub mod chaos;
pub mod faults;
pub mod interop;
pub mod linearizability;
pub mod programs;
pub mod servers;
pub mod signals;
pub mod starvation;
pub mod workloads;

/// The stores' text encoding, for tests that inspect a server directly.
pub use leasehold_core::encoding;

/// Any error.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
