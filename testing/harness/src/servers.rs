//! The test bed's servers, and the deployments that need the library or several stores' drivers.

pub mod aged;
pub mod production;
pub mod standalone;

pub use leasehold_testbed::servers::*;
