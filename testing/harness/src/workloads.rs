//! Workloads that many clients or processes run against one store, each with its own checks.

pub mod bank;
pub mod cancelled;
pub mod contention;
pub mod lock_process;
pub mod once;
pub mod resource;
pub mod soak;
pub mod stalls;
pub mod waiting;
