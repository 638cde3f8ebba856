//! Reads the list of jobs, and presents a job as text and as JSON. The library decides its state.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold::config::{Config, Pattern, exact};
use leasehold::history::{EndedRun, SkipReason};
use leasehold::jobs::list::{Day, Index, JobState, JobStatus, Search};
use leasehold::{Clock, Leasehold, LockName, Result, StoreUrl};
use schemars::JsonSchema;
use serde::Serialize;

use crate::format::{self, ago, humanize, micros, millis};
use crate::json::{Time, V1, Version, display_json_name};
use crate::ledger::{self, ReadStates};
use crate::patterns::{common_prefix, is_name};
use crate::{listing, pauses, skips, view};

/// How many history records are searched for jobs that are not in the list yet.
pub const SEARCHED_RECORDS: usize = leasehold::jobs::list::SEARCHED_RECORDS;

/// How to make a job obey pauses.
pub const RESPECT_PAUSES: &str = "to change that, set respect_pauses = true in the job's configuration file, or give its \
                                  program the option respect_pauses (Java: respectPauses)";

/// A job. Every key is always present, and unknown values are null.
#[derive(Debug, Serialize, JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "several can be true of one job")]
pub struct JobOutput {
    v: Version,
    /// The job's name, without its namespace.
    name: String,
    /// Where its scheduler has read it, such as `crontab line 12`.
    origin: Option<String>,
    state: State,
    /// Whether it has not succeeded within its limit, and is not paused.
    overdue: bool,
    /// Whether a whole period and any overdue limit have passed without a success or `missed` is true, and it is not paused.
    late: bool,
    /// Whether a scheduler has missed its firing, none has started it for a whole period, or `blocked_by` is set.
    missed: bool,
    /// The holder that has blocked a firing for ten minutes, and has taken twice as long as the last success.
    blocked_by: Option<Blocker>,
    /// Whether the run of `last_start` still holds the lock.
    running: bool,
    /// Whether its last run failed, and no other attempt is due or running.
    failed: bool,
    /// Whether its last run failed, and another attempt is due or running.
    retrying: bool,
    /// When its pause ends. Null if it has none.
    paused_until: Option<Time>,
    /// Whether it runs even while it is paused.
    ignores_pauses: bool,
    /// Its period, such as `daily` or a cron expression.
    period: Option<String>,
    /// The time zone of its period.
    tz: Option<String>,
    /// Whether a scheduler has had it.
    scheduled: bool,
    /// When it fires, such as `0 2 * * *`. Null if it may start at any time of its period.
    schedule: Option<String>,
    /// The time zone of its schedule.
    schedule_tz: Option<String>,
    /// Another zone in which the same cron expression has lately been in use. It then fires once in each.
    other_tz: Option<String>,
    /// The longest time allowed without a success.
    overdue_limit_ms: Option<u64>,
    /// When it was first known.
    first_seen_at: Option<Time>,
    last_start: Option<Start>,
    /// The last successful run.
    last_success: Option<Run>,
    /// The last failed run.
    last_failure: Option<Run>,
    /// The last skip whose work was not done already. Null if a run has started since.
    last_skip: Option<Skip>,
    /// The number of skipped runs since the last successful one.
    skips_since_ok: u64,
    /// When the first period without a success begins, or began.
    next_due_at: Option<Time>,
    /// When its next retry or firing is. Null if it may start at any time of its period.
    next_start_at: Option<Time>,
    /// When it is overdue unless it succeeds.
    overdue_at: Option<Time>,
    /// The last 30 days in UTC, ending with the day of `read_at`.
    days: Vec<DayOutcome>,
    /// When it was read from the store.
    read_at: Option<Time>,
    /// The store URL, without secrets.
    store: String,
}

/// The worst that is true of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "JobState")]
pub enum State {
    /// It is paused and obeys pauses.
    Paused,
    /// It has not succeeded within its limit.
    Overdue,
    /// Its last run failed, and no other attempt is due or running.
    Failed,
    /// A whole period has passed without a success, or a scheduler has missed its firing.
    Late,
    /// It has never succeeded, and is none of the above.
    New,
    /// Its last run succeeded.
    Ok,
}

display_json_name!(State);

impl From<JobState> for State {
    fn from(state: JobState) -> Self {
        match state {
            JobState::Paused => Self::Paused,
            JobState::Overdue => Self::Overdue,
            JobState::Failed => Self::Failed,
            JobState::Late => Self::Late,
            JobState::New => Self::New,
            JobState::Ok => Self::Ok,
        }
    }
}

/// A holder that keeps a firing from starting.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "JobBlocker")]
struct Blocker {
    /// The first firing that it has blocked.
    firing_at: Option<Time>,
    /// The lock that it holds: the job's own, or one of its `also`.
    lock: String,
    host: String,
    /// For how long it has held the lock.
    held_ms: u64,
}

/// The start of the last run.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "JobStart")]
struct Start {
    at: Option<Time>,
    host: String,
    /// Its number among the attempts at its period or key. Null for a job without a standby or retries.
    attempt: Option<u32>,
    /// Whether it took over from a run that was stopped or killed, or had lost its lease.
    takeover: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "JobRun")]
struct Run {
    /// When the run ended.
    ended_at: Option<Time>,
    host: String,
    /// How long the run took.
    ms: u64,
    /// Why it failed, such as `exit 3` or the type of an exception.
    reason: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "JobSkip")]
struct Skip {
    /// When it was skipped. For a missed firing, that is the time of the firing.
    at: Option<Time>,
    host: String,
    /// `paused`, `missed`, `gave_up`, `busy` or `store_down`. Later versions may add others.
    reason: String,
}

/// How the runs that began on one day ended.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum DayOutcome {
    /// No run is known.
    None,
    /// All succeeded.
    Ok,
    /// All failed.
    Failed,
    /// Some succeeded and some failed.
    Mixed,
}

impl JobOutput {
    pub fn new(job: &JobStatus, store: &str) -> Self {
        let before = |age: Duration| Time::from_micros(job.at.saturating_sub(micros(age)));
        let run = |EndedRun { ago, host, ms, reason, .. }| Run { ended_at: before(ago), host, ms, reason };
        let day = |&Day { succeeded, failed }| match (succeeded, failed) {
            (false, false) => DayOutcome::None,
            (true, false) => DayOutcome::Ok,
            (false, true) => DayOutcome::Failed,
            (true, true) => DayOutcome::Mixed,
        };
        let pause_end = job.pause.as_ref().map(|pause| job.at.saturating_add(micros(pause.lasting)));
        Self {
            v: V1,
            name: job.name.to_string(),
            origin: job.origin.clone(),
            state: job.state().into(),
            overdue: job.is_overdue(),
            late: job.is_late(),
            missed: job.has_missed(),
            blocked_by: job.blocked_by().map(|blocker| Blocker {
                firing_at: Time::from_micros(blocker.firing),
                lock: blocker.lock.to_string(),
                host: blocker.host.clone(),
                held_ms: millis(blocker.held),
            }),
            running: job.running.is_some(),
            failed: job.has_failed(),
            retrying: job.is_retrying(),
            paused_until: pause_end.and_then(Time::from_micros),
            ignores_pauses: job.ignores_pauses,
            period: job.schedule.as_ref().map(|once| once.spec.period().to_string()),
            tz: job.schedule.as_ref().map(|once| once.zone.to_string()),
            scheduled: job.is_scheduled,
            schedule: job.firings().map(|(schedule, _)| schedule.to_string()),
            schedule_tz: job.firings().map(|(_, zone)| zone.to_string()),
            other_tz: job.other_zone.clone(),
            overdue_limit_ms: job.overdue_limit.map(millis),
            first_seen_at: before(job.first_seen),
            last_start: job.last_start.clone().map(|(age, host)| Start {
                at: before(age),
                host,
                attempt: job.last_attempt.as_ref().map(|last| last.number),
                takeover: job.last_attempt.as_ref().is_some_and(|last| last.is_takeover),
            }),
            last_success: job.last_success.clone().map(run),
            last_failure: job.last_failure.clone().map(run),
            last_skip: job.last_skip.clone().map(|skip| Skip {
                at: before(skip.ago),
                host: skip.host,
                reason: skip.reason.to_string(),
            }),
            skips_since_ok: job.skips,
            next_due_at: job.next_due.and_then(Time::from_micros),
            next_start_at: job.next_start().and_then(Time::from_micros),
            overdue_at: job.overdue_at.and_then(Time::from_micros),
            days: job.days.iter().map(day).collect(),
            read_at: Time::from_micros(job.at),
            store: store.to_owned(),
        }
    }
}

/// Reads the jobs that match a pattern, in name order. `store` is the client's.
pub async fn read(
    client: &Leasehold,
    config: &Config,
    store: &StoreUrl,
    patterns: &[Pattern],
) -> Result<Vec<JobStatus>> {
    let index = Index::read(client, config, Some(store)).await?;
    let exact = patterns.iter().filter(|pattern| is_name(pattern));
    let mut names: BTreeSet<_> = exact.filter_map(|name| LockName::parse(name.as_str()).ok()).collect();
    let mut search = Search::default();
    if !patterns.iter().all(is_name) {
        index.search(client, config, &mut search, common_prefix(patterns), SEARCHED_RECORDS).await?;
        let matches = |name: &LockName| patterns.iter().any(|pattern| pattern.matches(name.as_str()));
        names.extend(index.names().chain(search.found()).filter(|name| matches(name)).cloned());
    }
    index.jobs_after(client, config, &mut search, &names).await
}

/// The jobs that a pause matches: those in the list, and others that have run lately.
#[derive(Debug)]
pub struct Affected {
    /// Whether there is any.
    pub is_any: bool,
    /// Those that run even while they are paused.
    pub ignoring: Vec<LockName>,
}

/// Finds the jobs that a pause with this pattern matches.
pub async fn affected_by_pause(
    client: &Leasehold,
    config: &Config,
    store: &StoreUrl,
    pattern: &Pattern,
) -> Result<Affected> {
    let listed = read(client, config, store, std::slice::from_ref(pattern)).await?;
    let mut others = BTreeSet::new();
    if is_name(pattern) {
        others.extend(LockName::parse(pattern.as_str()));
    } else {
        let names = listing::names_in_history_under(client, pattern.prefix(), ledger::MAX_RECORDS).await?;
        let names = names.iter().map(|full| view::short_name(client, full.as_str()));
        others
            .extend(names.filter(|name| pattern.matches(name)).filter_map(|name| LockName::parse(name).ok()));
    }
    for job in &listed {
        others.remove(&job.name);
    }
    let names = others.iter().map(|name| ledger::full_name(client, name)).collect::<Result<_, _>>()?;
    let states = client.read_ledger(ReadStates { names, markers: false }).await?;
    let is_any = !listed.is_empty() || states.iter().any(|state| state.history.first_ago.is_some());
    let others = others.into_iter().zip(states).filter(|(_, state)| state.history.ignores_pauses);
    let listed = listed.into_iter().filter(|job| job.ignores_pauses).map(|job| job.name);
    Ok(Affected { is_any, ignoring: listed.chain(others.map(|(name, _)| name)).collect() })
}

/// Says why a run has failed.
pub fn describe_failure(run: &EndedRun) -> &str {
    match run.reason.as_deref() {
        Some(EndedRun::AT_MOST) => "timed out",
        Some(EndedRun::VANISHED) => "vanished without a result",
        Some("lost") => "lost its lease",
        reason => reason.unwrap_or("?"),
    }
}

/// Says when a job with a limit is or was overdue: `in 3h05m (limit 26h)`.
pub fn describe_overdue(job: &JobStatus) -> Option<String> {
    let due = job.overdue_at?;
    let limit = exact(job.overdue_limit?);
    let distance = humanize(Duration::from_micros(due.abs_diff(job.at)));
    Some(if job.is_overdue() {
        format!("for {distance} (limit {limit})")
    } else if job.is_paused() {
        format!("not while it is paused (limit {limit})")
    } else {
        format!("in {distance} (limit {limit})")
    })
}

/// Says when and why a job was last skipped, unless it has run since or is still running: `skipped 9 hours ago: paused`.
pub fn describe_skip(job: &JobStatus) -> Option<String> {
    let skip = job.last_skip.as_ref().filter(|_| job.running.is_none())?;
    // While one host runs the job, the others skip it.
    let is_routine = |run: &EndedRun| skip.ago + Duration::from_secs(2) >= run.ago;
    let is_explained = job.has_failed() || job.is_retrying() || job.is_paused();
    let is_news = !is_explained
        && (skip.reason != SkipReason::Busy || !job.last_success.as_ref().is_some_and(is_routine));
    is_news.then(|| format!("skipped {}: {}", ago(skip.ago), skips::describe(&skip.reason)))
}

/// Says since when a job is waiting for a start, if that is known to be too long: `due since 2031-03-04 02:00Z`.
pub fn describe_due(job: &JobStatus) -> Option<String> {
    let is_expected = job.is_late() || job.is_overdue() || job.next_start().is_some();
    let due = job.due_since().filter(|_| is_expected && !job.is_paused() && job.running.is_none())?;
    Some(format!("due since {}", job.format_time(due)))
}

/// Says who has made a job miss its firing: `blocked by web-1, which has held its lock for 3h05m`.
pub fn describe_blocker(job: &JobStatus) -> Option<String> {
    let blocker = job.blocked_by()?;
    let lock = if blocker.lock == job.name { "its lock" } else { blocker.lock.as_str() };
    Some(format!("blocked by {}, which has held {lock} for {}", blocker.host, humanize(blocker.held)))
}

/// Warns of a job whose hosts seem to be in different time zones: `fires in both UTC and Europe/Berlin`.
pub fn describe_zones(job: &JobStatus) -> Option<String> {
    Some(format!("fires in both {} and {}", job.schedule.as_ref()?.zone, job.other_zone.as_ref()?))
}

/// Returns the cells of a job's row: name, state, period, last success, next due time and a note.
pub fn row(job: &JobStatus, clock: &Clock) -> [String; 6] {
    let dash = || "-".to_owned();
    let state = match State::from(job.state()) {
        State::New | State::Ok if job.is_retrying() => "retrying".to_owned(),
        state @ (State::New | State::Ok) => state.to_string(),
        state => state.to_string().to_uppercase(),
    };
    let failure = job.last_failure.as_ref().filter(|_| job.has_failed() || job.is_retrying());
    let sibling = job.failed_sibling.as_ref().map_or_else(String::new, |period| format!("'{period}' "));
    let ignored = if job.ignores_pauses { ", which it ignores" } else { "" };
    let has_next_start = job.next_start().is_some();
    let running =
        job.running.as_ref().map(|(held, host)| format!("running for {} on {host}", humanize(*held)));
    let origin = match job.state() {
        JobState::Overdue | JobState::Failed | JobState::Late => job.origin.as_deref().map(format::sanitize),
        JobState::Paused | JobState::New | JobState::Ok => None,
    };
    let notes = [
        describe_blocker(job).or(running),
        job.pause.as_ref().map(|pause| format!("{}{ignored}", pauses::describe(pause, clock))),
        describe_overdue(job).filter(|_| !job.is_paused()).map(|text| format!("overdue {text}")),
        failure.map(|run| {
            format!("{sibling}failed {} on {}: {}", ago(run.ago), run.host, describe_failure(run))
        }),
        describe_due(job).filter(|_| has_next_start && failure.is_none()),
        describe_skip(job),
        job.last_attempt.as_ref().and_then(|last| format::attempt(last.number, last.is_takeover)),
        describe_zones(job),
        origin,
    ];
    [
        job.name.to_string(),
        state,
        job.schedule.as_ref().map_or_else(dash, |once| once.spec.period().to_string()),
        job.last_success.as_ref().map_or_else(|| "never".to_owned(), |run| ago(run.ago)),
        describe_next_due(job).unwrap_or_else(dash),
        notes.into_iter().flatten().collect::<Vec<_>>().join(" · "),
    ]
}

/// A job may run at any time of its period, so a start in the past is shown only if the job has stopped running.
fn describe_next_due(job: &JobStatus) -> Option<String> {
    if let Some(start) = job.next_start() {
        return Some(if start <= job.at { "now".to_owned() } else { job.format_time(start) });
    }
    let due = job.next_due?;
    match job.state() {
        JobState::Paused if due <= job.at => None,
        JobState::New | JobState::Ok if due <= job.at => Some("this period".to_owned()),
        _ if due <= job.at && job.has_failed() => Some("this period".to_owned()),
        _ => Some(job.format_time(due)),
    }
}
