//! Lets an idempotent call with `db` treat a marker that names a row as a hint. The row is the truth.

use std::sync::Mutex;
use std::time::Duration;

use leasehold_core::Marker;
use leasehold_core::poison::IgnorePoison as _;

use crate::markers;

/// The lifetime of a row that is remembered for ever. It stays below a marker's limit of 50 years, so that the record
/// of a `forget` outlasts the row.
pub(super) const FOREVER: Duration = Duration::from_secs(49 * 365 * 24 * 3600);

/// Returns whether a row that has this much time `left` was stored for ever.
pub(crate) fn is_forever(left: Duration) -> bool {
    left > FOREVER / 2
}

/// How one try of such a call asks the lock store, and which row a marker has named.
#[derive(Debug)]
pub(crate) struct RowLookup {
    pub(crate) options: LookupOptions,
    /// Whether the call keeps its row for ever.
    pub(super) is_forever: bool,
    row: Mutex<Option<String>>,
}

/// How a try asks the lock store.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LookupOptions {
    /// Whether it stops at a busy lock in silence, because the call reads the row before it waits.
    pub(crate) is_probe: bool,
    /// Whether it takes the lease despite a marker that names a row, and leaves the decision to its claim.
    pub(crate) overrules_marker: bool,
    /// How much of the call's wait has passed.
    pub(crate) waited: Duration,
}

impl RowLookup {
    pub(crate) fn new(options: LookupOptions, is_forever: bool) -> Self {
        Self { options, is_forever, row: Mutex::default() }
    }

    /// Returns the `run` of the row that the last marker seen has named.
    pub(crate) fn row(&self) -> Option<String> {
        self.row.lock().ignore_poison().clone()
    }

    /// Notes the marker that a read has found, and returns it if it stops the call.
    pub(super) fn weigh(&self, marker: Marker) -> Option<Marker> {
        let row = markers::row_of(&marker);
        let is_overruled = row.is_some() && self.options.overrules_marker;
        *self.row.lock().ignore_poison() = row;
        if is_overruled { None } else { Some(marker) }
    }
}
