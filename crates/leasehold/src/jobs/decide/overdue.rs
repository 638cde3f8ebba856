//! Computes when a job is overdue, and whether the work of its period is missing.

use std::time::Duration;

use crate::config::period::{Period, timestamp};
use crate::history::{History, micros};
use crate::jobs::facts::pauses::past::Excuses;
use crate::jobs::settings::OnceSettings;

/// How many firings of a cron expression are compared to find its usual interval.
const FIRINGS: usize = 8;

/// Returns when a job is overdue unless it succeeds. Its history is as of the wall-clock time `now`.
///
/// That is its limit after the last success, unless its cron expression does not fire in all that time, as at night or
/// on a weekend. It then gets as long after its next firing as it usually does. So it does after a pause, or its whole
/// limit if it has no cron expression.
pub(crate) fn overdue_at(
    once: Option<&OnceSettings>,
    limit: Duration,
    history: &History,
    excuses: &Excuses,
    now: u64,
) -> u64 {
    // The time until the next firing, and what the limit leaves after a usual interval.
    let by_cron = |from: u64| {
        let (until_next, usual) = cron_gaps(once?, from)?;
        Some((until_next, limit.checked_sub(usual)?))
    };
    let last = now.saturating_sub(micros(history.since_last_success().unwrap_or_default()));
    let allowed = match by_cron(last) {
        Some((until_next, slack)) if until_next >= limit => until_next.saturating_add(slack),
        _ => limit,
    };
    // The limit counts from the end of a run to the end of the next.
    let took = Duration::from_millis(history.ok.as_ref().map_or(0, |run| run.ms));
    excuses.extend(last.saturating_add(micros(allowed)), |resumed| {
        let allowed = by_cron(resumed).map_or(limit, |(until_next, slack)| until_next.saturating_add(slack));
        Some(resumed.saturating_add(micros(allowed.saturating_add(took))))
    })
}

/// Returns whether the last run of a job has failed. Its history has only its own runs.
pub(crate) fn has_failed(history: &History) -> bool {
    history.failed.as_ref().is_some_and(|failed| history.ok.as_ref().is_none_or(|ok| failed.ago < ok.ago))
}

/// Returns whether a job has failed, or a whole period has passed without a success.
pub(crate) fn is_undone(once: &OnceSettings, history: &History, now: u64) -> bool {
    let last = now.saturating_sub(micros(history.since_last_success().unwrap_or_default()));
    let next_start = |time| once.spec.period().next_start(time, &once.zone);
    let late_at = next_start(timestamp(last)).and_then(next_start);
    has_failed(history) || late_at.is_some_and(|late_at| late_at < timestamp(now))
}

/// Returns the time from `from` to the next firing of a cron expression, and its usual interval.
fn cron_gaps(once: &OnceSettings, from: u64) -> Option<(Duration, Duration)> {
    let period = Some(once.spec.period()).filter(|period| matches!(period, Period::Cron(_)))?;
    let times = std::iter::successors(Some(timestamp(from)), |time| period.next_start(*time, &once.zone));
    let times: Vec<_> = times.take(FIRINGS + 2).collect();
    let mut gaps = times.windows(2).map(|pair| pair[1].duration_since(pair[0]).unsigned_abs());
    gaps.next().zip(gaps.min())
}
