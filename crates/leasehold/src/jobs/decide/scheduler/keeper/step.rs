//! What the keeper's machine and its loop tell each other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::Error;

use super::departures::Departure;
use crate::jobs::facts::crontabs::{Changes, Heartbeat, Lines, Load, Versions};
use crate::jobs::facts::entry::RetireReason;

/// What the loop must do next. It then passes [`Event::Done`] unless another event is named, or [`Event::Failed`]. An action
/// with an empty list makes no request.
#[derive(Debug)]
pub(crate) enum Action {
    /// Store the heartbeat, and then pass [`Event::Versions`].
    Beat(Heartbeat),
    /// Pass [`Event::Versions`].
    ReadVersions,
    /// Add and remove markers of the crontab.
    Change(Changes),
    /// Store a load that happened this long `ago`.
    StoreLoad { id: String, lines: Arc<Lines>, ago: Duration },
    /// Pass [`Event::Lines`] with the lines of these loads.
    ReadLines(Vec<Load>),
    /// Pass [`Event::Ended`].
    EndLines(Work),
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

/// What a round does to the jobs that have lost lines, by their names.
#[derive(Debug, Default)]
pub(crate) struct Work {
    pub(crate) departures: BTreeMap<String, Departure>,
    pub(crate) reviews: BTreeMap<String, Review>,
}

/// Asks the loop to [review](super::departures::review) a job, and to carry out the result.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Review {
    pub(crate) reason: RetireReason,
    /// Whether an earlier round has decided the job's fate, and has logged why it stays.
    pub(crate) is_repeated: bool,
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
    /// The work is done, but for the reviews of these jobs.
    Ended {
        undecided: BTreeSet<String>,
    },
    /// The removed lines that have `left` since the last look, and those that may still start a firing.
    Left {
        left: Lines,
        leaving: Lines,
    },
}
