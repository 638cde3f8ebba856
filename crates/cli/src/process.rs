//! Starts, supervises and stops the command's processes.

pub(crate) mod child;
pub(crate) mod deadlines;
pub(crate) mod guard;
pub(crate) mod job_control;
pub(crate) mod launch;
pub(crate) mod recipients;
pub(crate) mod supervisor;
pub(crate) mod terminal;
