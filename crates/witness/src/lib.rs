//! Contention workloads that record their histories, for testing a store's guarantees.
//!
//! [`Fighter`]s are clients within one process, for chaos tests and simulations. In a
//! [`fight`](contention::fight), each contender is a separate process that can be killed or frozen.
#![forbid(unsafe_code)]

pub mod contender;
pub mod contention;
mod fence;
pub mod latency;
mod recorder;
mod worker;

pub use fence::{Books, Fence, Read};
pub use recorder::Pen;
pub use worker::{Fighter, Ground};

/// A boxed error.
pub type Trouble = Box<dyn std::error::Error + Send + Sync>;
