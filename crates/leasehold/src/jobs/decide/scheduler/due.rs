//! One firing that is due: the terms of the scheduler's standby for it, and its tries.

use std::ops::Range;
use std::time::Duration;

use leasehold_core::BootTime;

use super::line::ScheduledJob;
use super::position::{OpenFiring, Position};
use super::waits::{MIN_WAIT, Now};
use crate::history::micros;
use crate::jobs::decide::next::GRACE;
use crate::jobs::decide::observations::{LateStart, Observations};
use crate::jobs::facts::triggers::Trigger;
use crate::jobs::settings::{DEFAULT_RETRY_DELAY, JobSettings, Recovery};

/// The firing that is due.
#[derive(Debug)]
pub(crate) struct Due {
    /// From this firing to the next, or to the expiry of its request, in wall-clock microseconds.
    pub(super) window: Range<u64>,
    pub(super) open: OpenFiring,
    /// For how long the scheduler stands by. `None` if the job cannot have a standby.
    standby: Option<Duration>,
    /// Whether the job's own `standby` ends it before the next firing.
    pub(super) ends_early: bool,
    /// Whether the scheduler makes no try after the one that it has offered, or offers next.
    pub(super) is_last_try: bool,
    pub(super) tries: Tries,
}

/// What has become of the tries for a firing. It carries over to a new standby for the same firing.
#[derive(Debug, Default)]
pub(super) struct Tries {
    pub(super) has_tried: bool,
    /// The last try, until a look has shown whether it has stored an attempt.
    pub(super) unchecked: Option<UncheckedTry>,
    /// The number of errors, and of tries that have stored no attempt.
    pub(super) setbacks: u32,
    /// The number of tries that have failed without storing an attempt.
    pub(super) failed_starts: u32,
}

#[derive(Debug)]
pub(super) struct UncheckedTry {
    /// The token of the newest attempt before it.
    pub(super) token_before: u64,
    pub(super) offered_at: BootTime,
    /// Why it has failed, if it has.
    pub(super) failure: Option<String>,
}

/// What a scheduler's standby begins with.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Terms {
    /// From the firing to the next, in wall-clock microseconds.
    pub(crate) window: Range<u64>,
    pub(crate) since: BootTime,
    /// For how long it stands by. `None` if the job cannot have a standby.
    pub(crate) standby: Option<Duration>,
    ends_early: bool,
    is_leaving: bool,
    pub(crate) late_start: Option<LateStart>,
    pub(crate) is_requested: bool,
    pub(crate) has_failed: bool,
    pub(crate) trigger: Option<Trigger>,
}

impl Due {
    /// Makes the firing at the start of `window` due. Its standby ends with the window at the latest.
    pub(super) fn new(job: &ScheduledJob, window: Range<u64>, open: OpenFiring, now: Now) -> Box<Self> {
        let began = now.wall.saturating_sub(micros(now.boot.since(open.since)));
        let until_next = Duration::from_micros(window.end.saturating_sub(began));
        let standby = job.standby().map(|limit| limit.min(until_next).max(MIN_WAIT));
        Box::new(Self {
            window,
            open,
            standby,
            ends_early: standby.is_some_and(|time| time < until_next),
            is_last_try: standby.is_none(),
            tries: Tries::default(),
        })
    }

    pub(super) fn has_standby(&self) -> bool {
        self.standby.is_some()
    }

    /// Returns the time at which the standby ends. Without a standby, that is when the firing was taken up.
    pub(super) fn ends(&self) -> BootTime {
        self.open.since.after(self.standby.unwrap_or_default())
    }

    /// Returns whether `forget` has made the firing due again.
    pub(super) fn is_reopened(&self) -> bool {
        !self.open.requests.is_empty()
    }

    /// Returns the wall-clock time at which the scheduler leaves this firing, whatever its standby says. The standby is
    /// timed by the boot clock, so it would not notice a wall clock that is set forward.
    pub(super) fn overtaken_at(&self) -> u64 {
        if self.has_standby() && !self.is_reopened() {
            self.window.end.saturating_add(micros(GRACE))
        } else {
            self.window.end
        }
    }

    pub(super) fn terms(&self, job: &ScheduledJob, position: &Position) -> Terms {
        let grace = position.grace(job);
        Terms {
            window: self.window.clone(),
            since: self.open.since,
            standby: self.standby,
            ends_early: self.ends_early,
            is_leaving: position.is_removed(),
            late_start: self.open.late.map(|by| LateStart { by, catch_up: job.catch_up, grace }),
            is_requested: self.is_reopened() || self.open.trigger.is_some(),
            has_failed: self.open.has_failed,
            trigger: self.open.trigger.clone(),
        }
    }
}

impl Terms {
    /// Tells a new standby what its scheduler knows.
    pub(crate) fn inform(&self, observations: &mut Observations) {
        observations.late_start = self.late_start;
        observations.ends_early = self.ends_early;
        observations.is_leaving = self.is_leaving;
        observations.is_requested = self.is_requested;
        observations.has_failed = self.has_failed;
    }

    /// Returns the settings of the standby. It never queues for the lock, and it stands by even for a job without retries.
    pub(crate) fn settings(&self, job: &ScheduledJob) -> JobSettings {
        let no_retries = Recovery { standby: Duration::ZERO, retries: 0, retry_delay: DEFAULT_RETRY_DELAY };
        let own = job.settings.recovery.unwrap_or(no_retries);
        let recovery = self.standby.map(|standby| Recovery { standby, ..own });
        JobSettings { wait: None, recovery, ..job.settings.clone() }
    }
}
