//! The lock operations. Each sends a job to the worker thread.

pub(crate) mod acquire;
pub(crate) mod list;
pub(crate) mod release;
pub(crate) mod renew;
pub(crate) mod sweep;
