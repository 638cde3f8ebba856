//! What the keeper's machine and its loop tell each other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::Error;

use crate::jobs::decide::scheduler::edits::Departure;
use crate::jobs::facts::crontabs::{Heartbeat, Lines, Load, Versions};

/// What the loop must do next. It then passes [`Event::Done`] unless another event is named, or [`Event::Failed`]. An action
/// with an empty list makes no request.
#[derive(Debug)]
pub(crate) enum Action {
    /// Store the heartbeat, and then pass [`Event::Versions`].
    Beat(Heartbeat),
    /// Pass [`Event::Versions`].
    ReadVersions,
    /// Remove the crontab's markers with these keys.
    RemoveMarkers(Vec<String>),
    /// Store a load that happened this long `ago`.
    StoreLoad { id: String, lines: Arc<Lines>, ago: Duration },
    /// Pass [`Event::Lines`] with the lines of these loads.
    ReadLines(Vec<Load>),
    /// Carry out the departure of each job.
    EndLines(BTreeMap<String, Departure>),
    /// Leave a notice for the schedulers of these jobs.
    Announce(BTreeSet<String>),
    /// Remove these loads and their lines.
    RemoveLoads(Vec<Load>),
    /// Pass [`Event::Left`].
    FindLeft,
    /// Log that the store has refused a request.
    LogRefusal(Error),
    /// Sleep, and return to the caller if the client is closed.
    Sleep(Duration),
    /// Return to the caller.
    End,
}

/// What has happened.
#[derive(Debug)]
pub(crate) enum Event {
    /// The caller runs the keeper, after a load.
    Start,
    /// The caller stops the keeper.
    Stop,
    Done,
    Failed(Error),
    Versions(Versions),
    Lines(Lines),
    /// The removed lines that have `left` since the last look, and those that may still start a firing.
    Left {
        left: Lines,
        leaving: Lines,
    },
}
