//! Tells which of several clients that have retired a job at the same moment was the first.

use leasehold_core::{LockName, Marker, MarkerKind, Result};

use super::format::{Dated, Fact};
use crate::client::Leasehold;
use crate::markers;

/// Returns whether the oldest retirement of a job is this client's. A retirement replaces those that its writer has read, so
/// any other is a concurrent one.
pub(crate) async fn has_retired_first(client: &Leasehold, job: &LockName) -> Result<bool> {
    let is_retirement = |marker: &&Marker| {
        serde_json::from_str(&marker.text)
            .is_ok_and(|dated: Dated| matches!(dated.fact, Fact::Retired { .. }))
    };
    let all = markers::list(client, MarkerKind::Job, &job.within(client.namespace())?).await?;
    Ok(all.iter().rfind(is_retirement).is_none_or(|marker| marker.by == client.owner().id()))
}
