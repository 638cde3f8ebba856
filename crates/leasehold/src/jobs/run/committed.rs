//! Ends a run with `db` as its transaction has ended, whatever its front end reports.

use std::time::Duration;

use leasehold_core::{LockName, Result, Token};

use super::attempt::{Attempt, Runner};
use crate::client::Leasehold;
use crate::history::RecordText;
use crate::jobs::outcome::{Commit, Remembered, RunEnd, WorkResult};
use crate::markers::SlotMarker;

impl Attempt {
    /// Notes how far its work has got. Committed work stays so.
    pub(crate) fn note_commit(&self, commit: Commit) {
        let mut state = self.state();
        if matches!(state.commit, Some(Commit::Done(_))) {
            return;
        }
        if let Commit::Done(committed) = &commit
            && let Some(left) = committed.recovered_for
        {
            // The marker ends with its row.
            state.observations.marker.lifetime = left;
        }
        state.commit = Some(commit);
    }

    pub(crate) fn uses_db(&self) -> bool {
        self.state().commit.is_some()
    }

    pub(crate) fn is_committed(&self) -> bool {
        matches!(self.state().commit, Some(Commit::Done(_)))
    }

    /// Returns whether its claim has found the very row that the key's marker names.
    pub(super) fn has_replayed_marked_row(&self) -> bool {
        let row = self.state().commit.as_ref().and_then(Commit::row);
        row.is_some() && row == self.overruled_row()
    }

    /// Returns the text that committed work has left to remember.
    pub(crate) fn committed_text(&self) -> Option<Remembered> {
        if let Some(Commit::Done(committed)) = &self.state().commit {
            committed.remembered.clone()
        } else {
            None
        }
    }

    /// Returns the marker that its success would write.
    pub(crate) fn planned_marker(
        &self,
        client: &Leasehold,
        token: Token,
        remembered: Option<String>,
    ) -> Result<Option<SlotMarker>> {
        let runner = Runner { owner: client.owner(), token, retry_for: Duration::ZERO };
        self.slot_marker(client, runner, remembered)
    }

    /// Returns how long the marker of its slot lasts.
    pub(crate) fn marker_lifetime(&self) -> Duration {
        self.state().observations.marker.lifetime
    }

    /// Returns its name with the namespace.
    pub(crate) fn full_name(&self, client: &Leasehold) -> Result<LockName> {
        Ok(self.name().within(client.namespace())?)
    }

    /// Corrects the ending of a run with `db`.
    pub(super) fn as_committed(&self, end: RunEnd) -> RunEnd {
        let failed = |work, error: &str, end: RunEnd| RunEnd {
            work,
            details: RecordText { error: Some(error.to_owned()), ..end.details },
            ..end
        };
        match self.state().commit.clone() {
            Some(Commit::Done(committed)) => RunEnd {
                work: WorkResult::Succeeded,
                // The fence has protected the commit, even if the lease has ended since.
                lease: Ok(()),
                remembered: committed.remembered.map(|remembered| remembered.0),
                ..end
            },
            // A stopped run uses no retry.
            Some(Commit::Blocked) => failed(WorkResult::Stopped, "blocked by an open transaction", end),
            Some(Commit::Pending) if end.work == WorkResult::Succeeded => {
                failed(WorkResult::Failed, "its transaction was rolled back", end)
            }
            Some(Commit::Pending) | None => end,
        }
    }
}
