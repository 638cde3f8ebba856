//! Contention workloads that record their histories, for testing a store's guarantees.
//!
//! [`Fighter`]s are clients within one process, for chaos tests and simulations. In a
//! [`fight`](fight::fight), each contender is a separate process that can be killed or frozen.
#![forbid(unsafe_code)]

pub mod contender;
mod fence;
pub mod fight;
mod fighter;
pub mod handover;
mod pen;

pub use fence::{Books, Fence, Read};
pub use fighter::{Fighter, Ground};
pub use pen::Pen;

/// A boxed error.
pub type Trouble = Box<dyn std::error::Error + Send + Sync>;
