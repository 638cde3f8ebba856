//! The public handle to a job: its options, and how it becomes a run.

pub(crate) mod handle;
pub mod nested;
mod request;
pub(crate) mod stop;
pub(crate) mod work;
