//! The texts of an entry's markers. Every field that was added later is optional, because stored facts may lack it.

use std::collections::BTreeSet;
use std::fmt;
use std::mem::{Discriminant, discriminant};
use std::time::Duration;

use leasehold_core::{LockName, MAX_DURATION, Marker, MarkerKind};
use serde::{Deserialize, Serialize};

use super::failed_firings::FailedFirings;
use super::starts::Tracking;
use crate::config::period::timestamp;
use crate::history::{EndedRun, RecordText, micros, millis};
use crate::jobs::facts::days::Days;
use crate::jobs::facts::definition::Definition;
use crate::jobs::facts::statement::RunningWork;
use crate::jobs::settings::JobSettings;

/// Returns a marker of the list, which lasts as long as a marker can.
pub(super) fn marker(name: LockName, by: String, key: String, text: String) -> Marker {
    Marker { kind: MarkerKind::Job, name, key, by, text, lasting: MAX_DURATION, age: Duration::ZERO }
}

/// A marker's text.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Dated {
    #[serde(flatten)]
    pub(crate) fact: Fact,
    /// How long before the marker was written it happened.
    pub(crate) ago_ms: u64,
    /// The keys of the markers that it makes redundant.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) replaces: Vec<String>,
    /// The tokens of starts whose runs have ended.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) ended: BTreeSet<u64>,
    /// The namespace in which the job runs, which may be empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) namespace: Option<String>,
    /// The wall clock of the run or the scheduler that wrote it. Firings follow that clock, and not the reader's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) clock_ms: Option<u64>,
    /// In a definition, for how long the job has had the same firings already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) in_force_ms: Option<u64>,
    /// The record that is written with it, for a run that has left none.
    #[serde(skip)]
    pub(crate) record: Option<Box<RecordText>>,
}

impl Dated {
    /// Returns the fact that the runs with these tokens have ended, although no result in the entry says so.
    pub(crate) fn closing(ended: BTreeSet<u64>) -> Self {
        Self { ended, ..Fact::Withdrawn.dated(Duration::ZERO) }
    }

    /// Adds the writer's wall-clock time.
    pub(crate) fn written_at(self, now: u64) -> Self {
        Self { clock_ms: Some(now / 1000), ..self }
    }

    /// Adds for how long the writer of a definition has had its firings.
    pub(crate) fn in_force_for(self, time: Duration) -> Self {
        Self { in_force_ms: Some(millis(time)), ..self }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "fact", rename_all = "snake_case")]
pub(crate) enum Fact {
    /// Its time is when the job was first seen.
    Known(Definition),
    Started {
        host: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        run: Option<RunningWork>,
        /// Set if a scheduler has started the run.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        limits: Option<RunLimits>,
        /// It corrects the origin of an older definition. That costs no request if hosts keep one file in different places.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        origin: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        tracking: Option<Tracking>,
        /// The key of its marker, which the run chooses so that it can withdraw it.
        #[serde(skip)]
        key: String,
    },
    /// The start of another period of the same scheduler. Its run removes it with its record.
    SiblingStarted {
        host: String,
        run: RunningWork,
        tracking: Tracking,
        #[serde(skip)]
        key: String,
    },
    /// It replaces the start of a run whose work has never begun, or closes starts that get no result.
    Withdrawn,
    Succeeded(StoredRun),
    Failed(StoredRun),
    /// The failure of a sibling that has succeeded since. It stays for a monitor that has yet to see it.
    SiblingRecovered(StoredRun),
    /// It stays, so that the job's history does not bring it back.
    Retired {
        #[serde(default)]
        reason: RetireReason,
    },
}

/// A fact replaces those of the same kind. Each sibling's failures are a kind of their own.
pub(super) type Kind = (Discriminant<Fact>, Option<String>);

impl Fact {
    pub(super) fn kind(&self) -> Kind {
        (discriminant(self), if let Self::Failed(end) = self { end.sibling.clone() } else { None })
    }

    /// Returns the key of its marker, if it is a start.
    pub(super) fn start_key(&self) -> Option<&String> {
        if let Self::Started { key, .. } | Self::SiblingStarted { key, .. } = self { Some(key) } else { None }
    }

    /// Returns the token of its run, if it is a result.
    pub(super) fn ended_token(&self) -> Option<u64> {
        if let Self::Succeeded(run) | Self::Failed(run) | Self::SiblingRecovered(run) = self {
            run.token
        } else {
            None
        }
    }

    /// Returns what it tracks, if it is a start. A scheduler of 0.1.6 states its token only with its work.
    pub(super) fn tracking(&self) -> Option<Tracking> {
        match self {
            Self::Started { tracking: Some(tracking), .. } | Self::SiblingStarted { tracking, .. } => {
                Some(tracking.clone())
            }
            Self::Started { run: Some(run), limits: Some(_), .. } => {
                Some(Tracking { token: run.token, ..Tracking::default() })
            }
            Self::Started { .. }
            | Self::Known(_)
            | Self::Withdrawn
            | Self::Succeeded(_)
            | Self::Failed(_)
            | Self::SiblingRecovered(_)
            | Self::Retired { .. } => None,
        }
    }

    pub(crate) fn dated(self, ago: Duration) -> Dated {
        Dated {
            fact: self,
            ago_ms: millis(ago),
            replaces: Vec::new(),
            ended: BTreeSet::new(),
            namespace: None,
            clock_ms: None,
            in_force_ms: None,
            record: None,
        }
    }
}

/// The `at_most` and `at_least` of one run. They are no part of the definition, because hosts that disagree about them
/// would take turns at rewriting that.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RunLimits {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) at_most_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) at_least_ms: Option<u64>,
}

impl RunLimits {
    pub(super) fn of(settings: &JobSettings) -> Self {
        Self {
            at_most_ms: settings.at_most.map(millis),
            at_least_ms: Some(millis(settings.at_least)).filter(|ms| *ms > 0),
        }
    }
}

/// Why a job has left the list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RetireReason {
    /// Its line was removed from its crontab, or an edit has given the line another name.
    LineRemoved,
    /// Its line is commented out.
    LineCommentedOut,
    /// Only a version of the crontab had it that has stopped again.
    CanaryWithdrawn,
    /// It stood for a refused line, whose crontab has got the name.
    NameFreed,
    /// It stood for a refused line, whose crontab has been stopped.
    CrontabStopped,
    /// `leasehold jobs retire`.
    Operator,
    /// An older version has stored no reason, or a later one a reason that this version lacks.
    #[default]
    #[serde(other)]
    Unknown,
}

impl fmt::Display for RetireReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LineRemoved => "the crontab no longer has its line",
            Self::LineCommentedOut => "its line is commented out",
            Self::CanaryWithdrawn => "the version of the crontab that added its line was withdrawn",
            Self::NameFreed => "the name now belongs to the crontab of the refused line",
            Self::CrontabStopped => "the crontab of the refused line was stopped",
            Self::Operator => "an operator has retired it",
            Self::Unknown => "no reason was recorded",
        })
    }
}

/// A run that has ended.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StoredRun {
    pub(super) host: String,
    pub(super) ms: u64,
    pub(super) reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) retry_within_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) slot: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) token: Option<u64>,
    /// The days on which a run ended like this one.
    pub(super) days: Days,
    /// The run's period, if it is a sibling of the listed one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) sibling: Option<String>,
    /// Set for a failure of a job that has a period and no scheduler.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) undone: Option<UndonePeriod>,
    /// Set for a failure of the listed period.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) failed_firings: Option<FailedFirings>,
    /// Set for a success.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) longest: Option<LongestSuccess>,
}

impl StoredRun {
    pub(super) fn of(run: EndedRun, days: Days) -> Self {
        let EndedRun { ago: _, host, ms, reason, retry_within, slot, token } = run;
        let retry_within_ms = retry_within.map(millis);
        Self { host, ms, reason, retry_within_ms, slot, token, days, ..Self::default() }
    }

    pub(super) fn ended(self, ago: Duration) -> EndedRun {
        let Self { host, ms, reason, retry_within_ms, slot, token, .. } = self;
        let retry_within = retry_within_ms.map(Duration::from_millis);
        EndedRun { ago, host, ms, reason, retry_within, slot, token }
    }
}

/// The longest success in the latest span of 31 days, and in the last earlier span that had one. A nightly job that does
/// more work on the first of each month thus always has such a run among its recent ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LongestSuccess {
    /// The number of the latest span since 1970.
    span: u64,
    ms: u64,
    earlier_ms: u64,
}

impl LongestSuccess {
    const SPAN: Duration = Duration::from_secs(31 * 86_400);

    /// Adds a success that took `ms`, at the wall-clock time `now`.
    pub(super) fn with(self, ms: u64, now: u64) -> Self {
        let span = now / micros(Self::SPAN);
        if span > self.span {
            Self { span, ms, earlier_ms: self.ms }
        } else {
            Self { ms: self.ms.max(ms), ..self }
        }
    }

    pub(crate) fn duration(self) -> Duration {
        Duration::from_millis(self.ms.max(self.earlier_ms))
    }
}

/// The period whose work a failure has left undone.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct UndonePeriod {
    pub(super) period: String,
    /// How long after the failure the period ends.
    left_ms: u64,
}

impl UndonePeriod {
    /// Returns `None` for a success, and for a scheduler's job, because a scheduler says which periods are still in use.
    pub(super) fn of(job: &Definition, run: &EndedRun, now: u64) -> Option<Self> {
        if job.is_scheduled || run.reason.is_none() {
            return None;
        }
        let once = job.schedule()?;
        let started = now.saturating_sub(micros(run.started_ago())).saturating_add(micros(once.tolerance));
        let end = once.spec.period().next_start(timestamp(started), &once.zone)?;
        let end = u64::try_from(end.as_microsecond()).ok()?;
        let failed_at = now.saturating_sub(micros(run.ago));
        Some(Self { period: job.period.clone()?, left_ms: end.saturating_sub(failed_at) / 1000 })
    }

    pub(super) fn has_ended(&self, failed_ago: Duration) -> bool {
        millis(failed_ago) >= self.left_ms
    }
}
