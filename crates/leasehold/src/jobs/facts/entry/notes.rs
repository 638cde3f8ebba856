//! Short-lived markers beside a job's facts. They expire by themselves.

use std::time::Duration;

use leasehold_core::{LockName, Marker};
use serde::{Deserialize, Serialize};

use super::format::marker;
use crate::client::Leasehold;
use crate::markers::{Put, new_key};

/// A scheduler notes that a firing is waiting for its turn once it has waited this long.
pub(crate) const FIRST_WAIT_NOTE: Duration = Duration::from_secs(15);
/// How often the scheduler repeats that note.
pub(crate) const WAIT_NOTE_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "note", rename_all = "snake_case")]
pub(crate) enum Note {
    /// A scheduler would start the job, but as many jobs are running as `--max-running` allows.
    Waiting,
    /// `forget` has made the slot with this key due again.
    Forgotten { slot: String },
}

impl Note {
    /// Makes one attempt to store the note, and only logs a failure: no run depends on it.
    pub(crate) async fn write(self, client: &Leasehold, job: &LockName, lasting: Duration) {
        let Ok(name) = job.within(client.namespace()) else { return };
        let text = serde_json::to_string(&self).unwrap_or_default();
        let note = Marker { lasting, ..marker(name, client.owner().id(), new_key(), text) };
        if let Err(error) = client.with_ledger(Put(note)).await {
            tracing::debug!(target: "leasehold::job", %error, "cannot add a note to the list of jobs");
        }
    }
}
