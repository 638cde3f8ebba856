//! Lets an acquire end without a lease, if a marker shows that its work is done.

use std::sync::Mutex;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Marker, Token};

/// What the engine looks for on behalf of an acquire, and what it has found.
#[derive(Debug)]
pub(crate) struct MarkerCheck {
    /// The marker that the work will write. Any that has its kind, name and key ends the acquire.
    pub(crate) planned: Marker,
    finding: Mutex<Option<Finding>>,
}

#[derive(Debug)]
pub(crate) enum Finding {
    Marked(Box<Marker>),
    /// There was no marker when the lease with this token was granted, and there is room for it.
    Unmarked(Token),
}

impl MarkerCheck {
    pub(crate) fn new(planned: Marker) -> Self {
        Self { planned, finding: Mutex::default() }
    }

    pub(crate) fn looks_for(&self, marker: &Marker) -> bool {
        let Marker { kind, name, key, .. } = &self.planned;
        (kind, name, key) == (&marker.kind, &marker.name, &marker.key)
    }

    pub(crate) fn report(&self, finding: Finding) {
        *self.finding.lock().ignore_poison() = Some(finding);
    }

    pub(crate) fn has_found_marker(&self) -> bool {
        matches!(*self.finding.lock().ignore_poison(), Some(Finding::Marked(_)))
    }

    pub(crate) fn take(&self) -> Option<Finding> {
        self.finding.lock().ignore_poison().take()
    }
}
