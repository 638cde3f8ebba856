//! The engine's claim state machine, for the model that checks it.

pub use crate::engine::claim::policy::{Kind, OnBusy, Outlasts, Policy, Timing};
pub use crate::engine::claim::{Blocker, Failure, Input, Machine, Record, Step, is_full};
