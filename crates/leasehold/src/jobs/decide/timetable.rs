//! When a job with a period is expected to start.

use std::time::Duration;

use crate::config::period::{Period, Zone, timestamp};
use crate::history::micros;
use crate::jobs::facts::definition::Definition;
use crate::jobs::settings::OnceSettings;

/// How many starts are compared to find the usual interval.
const STARTS: usize = 8;

/// A job's period, and what is known of the times at which it is started. Times are wall-clock microseconds.
#[derive(Debug, Clone)]
pub(crate) struct Timetable {
    pub(crate) once: OnceSettings,
    /// Its scheduler's schedule, unless that is the period.
    firings: Option<(Period, Zone)>,
    is_scheduled: bool,
}

fn after(period: &Period, zone: &Zone, time: u64) -> Option<u64> {
    u64::try_from(period.next_start(timestamp(time), zone)?.as_microsecond()).ok()
}

impl Timetable {
    /// `listed` is what the list of jobs has for this period.
    pub(crate) fn new(once: OnceSettings, listed: Option<&Definition>) -> Self {
        let firings = listed.and_then(|listed| listed.firings.as_ref());
        let firings = firings.and_then(|(schedule, zone)| schedule.parse().ok().zip(zone.parse().ok()));
        Self { once, firings, is_scheduled: listed.is_some_and(|listed| listed.is_scheduled) }
    }

    pub(crate) fn is_scheduled(&self) -> bool {
        self.is_scheduled
    }

    /// Returns whether its starts have known times. Otherwise it may start at any time of its period.
    pub(crate) fn is_timed(&self) -> bool {
        self.is_scheduled || matches!(self.once.spec.period(), Period::Cron(_))
    }

    /// Returns the schedule by which it fires.
    pub(crate) fn schedule(&self) -> &Period {
        self.firings.as_ref().map_or(self.once.spec.period(), |(schedule, _)| schedule)
    }

    /// Returns the zone in which it fires.
    pub(crate) fn zone(&self) -> &Zone {
        self.firings.as_ref().map_or(&self.once.zone, |(_, zone)| zone)
    }

    /// Returns when the period after that of `time` begins.
    pub(crate) fn next_period(&self, time: u64) -> Option<u64> {
        after(self.once.spec.period(), &self.once.zone, time)
    }

    /// Returns the first firing after `time`, whichever period it is for.
    pub(crate) fn next_firing(&self, time: u64) -> Option<u64> {
        let Some((schedule, zone)) = &self.firings else { return self.next_period(time) };
        after(schedule, zone, time)
    }

    /// Returns the first start for the period that begins at `begin`, or else for a later one.
    pub(crate) fn first_start(&self, begin: u64) -> Option<u64> {
        let Some((schedule, zone)) = &self.firings else { return Some(begin) };
        after(schedule, zone, begin.saturating_sub(micros(self.once.tolerance) + 1))
    }

    /// Returns when the period ends that a start at this time counts for.
    pub(crate) fn period_end(&self, start: u64) -> Option<u64> {
        let tolerance = if self.firings.is_some() { self.once.tolerance } else { Duration::ZERO };
        self.next_period(start.saturating_add(micros(tolerance)))
    }

    /// Returns the first start for a later period than that of a start at this time.
    pub(crate) fn next_start(&self, start: u64) -> Option<u64> {
        self.first_start(self.period_end(start)?)
    }

    /// Returns the shortest interval between the next few starts after `time`.
    pub(crate) fn usual_interval(&self, time: u64) -> Option<Duration> {
        let starts = std::iter::successors(self.next_start(time), |start| self.next_start(*start));
        let starts: Vec<_> = starts.take(STARTS + 1).collect();
        starts.windows(2).map(|pair| Duration::from_micros(pair[1].saturating_sub(pair[0]))).min()
    }
}
