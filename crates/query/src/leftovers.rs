//! Shows that a holder's command has ended, and that only the processes which it left behind keep the lock.
//!
//! The run says so in a marker beside those of its [deadlines](crate::deadlines).

use std::time::Duration;

use leasehold::history::Leftovers;
use leasehold::{Busy, Leasehold, Marker, MarkerKind};
use schemars::JsonSchema;
use serde::Serialize;

use crate::deadlines::PUBLISH_AFTER;
use crate::format::sanitize;
use crate::ledger::ListMarkers;

/// The longest time spent on finding out whether a holder's command has ended.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Processes that kept the lock after the command had ended.
#[derive(Debug, Serialize, JsonSchema)]
pub struct LeftoverProcesses {
    /// The command's own exit code, or 128 plus the signal that ended it.
    command_exit: u8,
    /// How many there were when the command ended.
    count: u32,
    /// The names and process ids of the first few, for people.
    names: String,
}

impl From<Leftovers> for LeftoverProcesses {
    fn from(Leftovers { command_exit, count, names }: Leftovers) -> Self {
        Self { command_exit, count, names }
    }
}

/// Returns what keeps the lock for the holder with this id, given the lock's deadline markers.
pub fn of(markers: &[Marker], holder: &str) -> Option<Leftovers> {
    markers
        .iter()
        .filter(|marker| marker.by == holder)
        .find_map(|marker| serde_json::from_str(&marker.text).ok())
}

/// Describes the holder of a busy lock, if its command has ended.
pub async fn explain(client: &Leasehold, busy: &Busy) -> Option<String> {
    let holder = busy.holder.as_ref().filter(|holder| holder.held >= PUBLISH_AFTER)?;
    let markers = client.with_ledger(ListMarkers { kind: MarkerKind::Deadline, name: busy.name.clone() });
    let markers = tokio::time::timeout(LOOKUP_TIMEOUT, markers).await.ok()?.ok()?;
    let name = crate::view::short_name(client, busy.name.as_str());
    let left = of(&markers, &holder.id)?;
    Some(sanitize(&format!("{name} is still held by {holder}, whose {left}")))
}
