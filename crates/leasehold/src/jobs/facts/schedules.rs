//! Stores from when to when each schedule was in force, and compares the clock that schedules go by with the store's.
//!
//! A new job or a changed schedule must not be caught up, so each scheduler leaves a marker for its schedule under
//! `lh:schedules:..`. The marker's age says since when the schedule has been in force. A second marker, `KEY.end`, says
//! when that ended.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::{LockName, Marker, MarkerKind, Op, Result, Store};

use super::requests;
use crate::client::Leasehold;
use crate::config::period::{Period, Zone, timestamp};
use crate::history::{digest, micros};
use crate::markers::{self, OnceSpec, RemoveByMajority};

/// A marker cannot be renewed, so a new one is written this often, or every two periods if that is longer.
const GENERATION: Duration = Duration::from_secs(30 * 86_400);
/// How many generations a marker lasts. After a longer downtime, the job counts as new.
const GENERATIONS_KEPT: u32 = 3;
const END_SUFFIX: &str = ".end";
/// An end outlasts the marker that it ends by this much, because stores round lifetimes.
const END_MARGIN: Duration = Duration::from_secs(3600);
/// How many ended markers a job keeps. Each host of a rolling deployment may add one.
const MAX_ENDED: usize = 16;

/// Why a schedule has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EndReason {
    /// The job has another schedule. A firing from before the end can still be caught up.
    Replaced,
    /// The job is gone. If it returns, it is new.
    Removed,
}

impl EndReason {
    const fn text(self) -> &'static str {
        match self {
            Self::Replaced => r#"{"v":1,"end":"replaced"}"#,
            Self::Removed => r#"{"v":1,"end":"removed"}"#,
        }
    }
}

/// A scheduler's schedule for a job.
#[derive(Debug, Clone)]
pub(crate) struct OwnSchedules {
    pub(crate) schedule: String,
    /// The others that the same scheduler has for that job. They are no earlier versions of it.
    pub(crate) siblings: Vec<String>,
}

impl OwnSchedules {
    pub(crate) fn contains(&self, schedule: &str) -> bool {
        self.schedule == schedule || self.siblings.iter().any(|sibling| sibling == schedule)
    }
}

/// Which schedule had a firing when it came.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InForce {
    Own,
    /// One from before an edit, as `0 2 * * *` has each firing of `0 2 * * MON-FRI`.
    Earlier,
    /// The same schedule in another zone, where the firing is at this wall-clock time.
    InOtherZone {
        at: u64,
    },
    None,
}

/// The markers of one job's schedules, as they were read.
pub(crate) struct Schedules<'a> {
    client: &'a Leasehold,
    name: LockName,
    starts: Vec<Marker>,
    /// Newest first.
    ends: Vec<Marker>,
}

impl<'a> Schedules<'a> {
    pub(crate) async fn read(client: &'a Leasehold, job: &LockName) -> Result<Self> {
        let name = LockName::parse(&format!("lh:schedules:{}", digest(job.as_str())))?;
        let name = name.within(client.namespace())?;
        let all = markers::list(client, MarkerKind::Once, &name).await?;
        let (ends, starts) = all.into_iter().partition(|marker| marker.key.ends_with(END_SUFFIX));
        Ok(Self { client, name, starts, ends })
    }

    fn end_of(&self, key: &str) -> Option<&Marker> {
        self.ends.iter().find(|end| end.key.strip_suffix(END_SUFFIX) == Some(key))
    }

    fn unended(&self) -> Vec<&Marker> {
        self.starts.iter().filter(|start| self.end_of(&start.key).is_none()).collect()
    }

    /// Returns which schedule had the firing at this wall-clock time.
    pub(crate) fn in_force_at(&self, at: u64, own: &OwnSchedules) -> InForce {
        let ago = Duration::from_micros(self.client.clock().wall_micros().saturating_sub(at));
        // A job that returns is new, and the store may have forgotten the runs of its earlier schedules.
        let removed_ago =
            self.ends.iter().find(|end| end.text == EndReason::Removed.text()).map(|end| end.age);
        let is_replaced_later = |end: &Marker| {
            end.text == EndReason::Replaced.text()
                && end.age <= ago
                && removed_ago.is_none_or(|removed| end.age < removed)
        };
        let mut found = InForce::None;
        for start in &self.starts {
            if start.age <= ago || !self.end_of(&start.key).is_none_or(is_replaced_later) {
                continue;
            }
            if start.text == own.schedule {
                return InForce::Own;
            }
            if own.contains(&start.text) {
                continue;
            }
            if fires_at(&start.text, at) {
                found = InForce::Earlier;
            } else if let Some(there) = firing_in_other_zone(&own.schedule, &start.text, at)
                && there > self.client.clock().wall_micros().saturating_sub(micros(start.age))
            {
                found = InForce::InOtherZone { at: there };
            }
        }
        found
    }

    /// Returns whether the job has a schedule in force that this scheduler lacks.
    pub(crate) fn has_other_than(&self, own: &OwnSchedules) -> bool {
        self.unended().iter().any(|start| !own.contains(&start.text))
    }

    /// Returns whether a stored `schedule` is that of a crontab's `line`. A line has its host's zone, so if nobody has stored
    /// that, it has followed the listed one.
    pub(crate) fn is_of_line(&self, schedule: &str, line: &str) -> bool {
        if self.starts.iter().any(|start| start.text == line) {
            return schedule == line;
        }
        split(schedule).0 == split(line).0
    }

    pub(crate) fn has_any_in_force(&self) -> bool {
        !self.unended().is_empty()
    }

    /// Returns how long ago a schedule was last ended.
    pub(crate) fn last_end(&self) -> Option<Duration> {
        self.ends.first().map(|end| end.age)
    }

    /// Returns for how long a schedule has been in force. That is zero if it is not.
    pub(crate) fn in_force_for(&self, schedule: &str) -> Duration {
        let own = self.unended().into_iter().filter(|start| start.text == schedule);
        own.map(|start| start.age).max().unwrap_or_default()
    }

    /// Stores the marker of a schedule, two of whose periods take at most `two_periods`.
    pub(crate) async fn register(&self, schedule: &str, two_periods: Duration) -> Result<()> {
        let length = GENERATION.max(two_periods);
        let generation = self.client.clock().wall_micros() / micros(length);
        let first_key = format!("{}-{generation}", digest(schedule));
        let unended = self.unended();
        let current = unended.iter().find(|start| start.key.starts_with(&first_key));
        // A marker that exists is written again, for a node of a quorum that lacks it.
        let mut key = current.map_or_else(|| first_key.clone(), |start| start.key.clone());
        let mut returns = 0;
        while self.end_of(&key).is_some() {
            returns += 1;
            key = format!("{first_key}-{returns}");
        }
        self.put(key, schedule, length.saturating_mul(GENERATIONS_KEPT)).await
    }

    /// Ends the selected schedules, and returns whether one was in force. The caller then
    /// [tells their schedulers](requests::announce_ends).
    pub(crate) async fn end(&self, end: EndReason, is_selected: impl Fn(&str) -> bool) -> Result<bool> {
        let mut selected = self.unended();
        selected.retain(|start| is_selected(&start.text));
        if selected.is_empty() {
            return Ok(false);
        }
        for old in self.ends.iter().skip(MAX_ENDED) {
            // The start goes first, because it would be in force again without its end.
            for key in [old.key.trim_end_matches(END_SUFFIX), old.key.as_str()] {
                self.client.with_ledger(RemoveByMajority(self.name.clone(), key.to_owned())).await?;
            }
        }
        for start in selected {
            self.put(format!("{}{END_SUFFIX}", start.key), end.text(), start.lasting + END_MARGIN).await?;
        }
        Ok(true)
    }

    async fn put(&self, key: String, text: &str, lasting: Duration) -> Result<()> {
        markers::add(self.client, self.name.clone(), key, text.to_owned(), lasting).await
    }
}

/// Splits a stored schedule, such as `0 2 * * * (UTC)`, into its period and its zone.
pub(crate) fn split(schedule: &str) -> (&str, &str) {
    schedule.trim_end_matches(')').rsplit_once(" (").unwrap_or((schedule, ""))
}

/// Returns whether a stored schedule fires at this wall-clock time.
fn fires_at(schedule: &str, at: u64) -> bool {
    let (period, zone) = split(schedule);
    let (Ok(period), Ok(zone)) = (period.parse::<Period>(), zone.parse::<Zone>()) else { return false };
    period.start(timestamp(at), &zone) == Some(timestamp(at))
}

/// Returns when the `other` schedule has the firing that `own` has at this time, if they differ only in their zones.
fn firing_in_other_zone(own: &str, other: &str, at: u64) -> Option<u64> {
    let (period, zone) = split(own);
    let (other_period, other_zone) = split(other);
    if period != other_period {
        return None;
    }
    OnceSpec::parse_stored(period).ok()?.slot(at, &zone.parse().ok()?).start_in(&other_zone.parse().ok()?)
}

/// Returns whether any scheduler has had the job lately.
pub(crate) async fn has_any(client: &Leasehold, job: &LockName) -> Result<bool> {
    Ok(!Schedules::read(client, job).await?.starts.is_empty())
}

/// Ends every schedule of a job. A scheduler that still runs one starts it anew.
pub(crate) async fn end_all(client: &Leasehold, job: &LockName) -> Result<()> {
    if Schedules::read(client, job).await?.end(EndReason::Removed, |_| true).await? {
        requests::announce_ends(client, vec![job.as_str()]).await?;
    }
    Ok(())
}

/// How far this host's clock is from the store's, at least.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClockOffset {
    Ahead(Duration),
    Behind(Duration),
}

/// Returns `None` if the store does not tell its time, or the clocks agree within the time of the request.
pub(crate) async fn clock_offset(client: &Leasehold) -> Option<ClockOffset> {
    let ping = |store: Arc<dyn Store>| {
        async move {
            let Some(doctor) = store.doctor() else { return Ok(None) };
            doctor.ping().await
        }
        .boxed()
    };
    let sent = client.clock().wall_micros();
    let theirs = client.client.request(Op::Check, None, ping).await.ok()??.as_micros();
    let received = client.clock().wall_micros();
    let ahead = sent.checked_sub(theirs).map(Duration::from_micros).map(ClockOffset::Ahead);
    ahead.or_else(|| theirs.checked_sub(received).map(Duration::from_micros).map(ClockOffset::Behind))
}
