//! Workloads that many clients or processes run against one store, each with its own checks.

pub mod bank;
pub mod cancelled;
pub mod fight;
pub mod once;
pub mod puppet;
pub mod resource;
pub mod soak;
pub mod waiting;
