//! Events, and the logs and metrics that are derived from them.

pub(crate) mod event;
pub(crate) mod log;
mod measure;
#[cfg(feature = "metrics")]
pub(crate) mod metrics;
pub(crate) mod totals;
