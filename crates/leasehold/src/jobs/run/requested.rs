//! A run before its beginning. It is a caller's first attempt, or follows a skip or a failure.

use std::sync::Arc;

use super::spec::RunSpec;
use super::standby::Standby;

/// A run that has yet to ask the store.
#[derive(Debug)]
#[must_use = "this does nothing until you call `begin`"]
pub struct Requested(pub(super) Box<Standby>);

impl Requested {
    /// Requests the first attempt that this caller makes.
    pub fn new(spec: impl Into<Arc<RunSpec>>) -> Self {
        Self(Box::new(Standby::new(spec)))
    }

    /// Returns what the run is for.
    #[must_use]
    pub fn spec(&self) -> &Arc<RunSpec> {
        &self.0.spec
    }
}
