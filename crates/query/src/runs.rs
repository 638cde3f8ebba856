//! Reconstructs a lock's past runs from its records, and attributes each skip to the run that caused it.
//!
//! A holder that dies or is partitioned writes no record. Its run is inferred from the records of other runs
//! that saw it hold the lock.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use leasehold::history::{
    AGE_TOLERANCE, Leftovers, Outcome, PastSkip, RecordText, SeenRun, SkipReason, is_placeholder,
};
use leasehold::jobs::list;
use leasehold::{Entry, Holder, Leasehold, LockName, MarkerKind, Record, RecordId, RecordKind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::breaks::Break;
use crate::format::{self, micros, sanitize};
use crate::json::display_json_name;
use crate::ledger::ListMarkers;
use crate::skips::{self, Skips};
use crate::{ledger, leftovers, reservation};

/// Every store retains records at least this long, unless their lock has too many.
const MIN_RETENTION: Duration = Duration::from_secs(24 * 3600);
/// The fewest records that are left of a lock that had too many. Some stores remove skips in batches.
const MIN_TRIMMED_RECORDS: usize = (Record::MAX_PER_LOCK - Record::MIN_PER_LOCK) as usize;

/// The id for a record that has yet to be written. That of a running run is the greatest.
const UNWRITTEN: RecordId = RecordId(u64::MAX - 1);

/// The exit code of a run that `--at-most` has stopped.
const AT_MOST_EXIT_CODE: u8 = 124;

/// The outcome of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RunOutcome {
    /// The command exited with 0, or the job succeeded.
    Ok,
    /// The command exited with another code or was ended by a signal, or the job failed.
    Failed,
    /// The command was stopped by `--at-most`.
    AtMost,
    /// The lease was lost.
    Lost,
    /// The command could not be started.
    NotStarted,
    /// The leader was asked to step down.
    Resigned,
    /// The run still holds the lock.
    Running,
    /// Other runs saw its lease, but it left no record: it died, was partitioned, or did not use `run`.
    Unknown,
    /// The run stored its start but no ending, and its lease has ended: it died or was partitioned.
    Vanished,
    /// Another client broke the lease.
    Broken,
    /// A recorded outcome that this version does not know. It is shown as it was stored.
    #[serde(untagged)]
    #[schemars(skip)]
    Other(String),
}

display_json_name!(RunOutcome);

impl From<&Outcome> for RunOutcome {
    fn from(outcome: &Outcome) -> Self {
        match outcome {
            Outcome::Ok => Self::Ok,
            Outcome::Failed => Self::Failed,
            Outcome::AtMost => Self::AtMost,
            Outcome::Resigned => Self::Resigned,
            Outcome::Lost => Self::Lost,
            Outcome::NotStarted => Self::NotStarted,
            Outcome::Vanished => Self::Vanished,
            Outcome::Skipped | Outcome::Busy | Outcome::TimedOut | Outcome::Other(_) => {
                Self::Other(outcome.to_string())
            }
        }
    }
}

/// A finished or running run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// The id of its record, which increases in order of completion.
    id: RecordId,
    /// How long ago the run began.
    age_at_start: Duration,
    /// The start time on its host's wall clock, in microseconds.
    pub started: u64,
    pub host: String,
    pub took: Option<Duration>,
    pub outcome: RunOutcome,
    pub code: Option<i64>,
    pub signal: Option<i64>,
    /// The termination signal that `leasehold` received while the command ran.
    pub interrupted_by: Option<i32>,
    /// Whether it has failed because it was told to stop, as in a deployment.
    pub was_stopped: bool,
    /// The processes that kept the lock after the command had ended.
    pub leftovers: Option<Leftovers>,
    /// Why it failed, if no exit code says so, or what was unusual about its success.
    pub error: Option<String>,
    pub token: Option<u64>,
    pub waited: Option<Duration>,
    pub slot: Option<String>,
    /// The time of its firing in microseconds, if a scheduler has started it.
    pub firing: Option<u64>,
    /// Its number among the attempts at that slot, if the job has a standby or retries.
    pub attempt: Option<u32>,
    /// Whether it took over from a run that was stopped or killed, or had lost its lease.
    pub is_takeover: bool,
    /// Who broke its lease, and why.
    pub broken: Option<Break>,
    /// The lock that the run is still waiting for. It has only reserved this one, and its command has not
    /// started.
    pub waiting_for: Option<String>,
    /// The hosts that skipped because of this run, with counts.
    pub skipped: Vec<(String, u64)>,
    /// The skips between this run and the next that no run explains, oldest first.
    pub later_skips: Vec<Skips>,
}

impl Run {
    pub fn is_running(&self) -> bool {
        self.outcome == RunOutcome::Running
    }

    pub fn ok(&self) -> bool {
        self.outcome == RunOutcome::Ok
    }

    fn is_unknown(&self) -> bool {
        self.outcome == RunOutcome::Unknown
    }

    fn has_ended_before(&self, record: RecordId) -> bool {
        // An inferred run has no record, and the id 0.
        self.id != RecordId::default() && self.id < record
    }

    /// Returns the outcome for display.
    pub fn outcome_text(&self) -> String {
        if let Some(other) = &self.waiting_for {
            return format!("reserved (waiting for {other})");
        }
        if self.was_stopped {
            return RecordText::STOPPED.to_owned();
        }
        if let (RunOutcome::Ok | RunOutcome::Failed, Some(error)) = (&self.outcome, &self.error) {
            return sanitize(&format!("{}: {error}", self.outcome));
        }
        match (&self.outcome, self.code, self.signal) {
            (RunOutcome::Ok, ..) if self.interrupted_by.is_some() => "ok (interrupted)".to_owned(),
            (RunOutcome::Failed, Some(code), _) => format!("exit {code}"),
            (RunOutcome::Failed, None, Some(signal)) => format!("signal {signal}"),
            (RunOutcome::AtMost, ..) => format!("at-most ({AT_MOST_EXIT_CODE})"),
            (RunOutcome::Broken, ..) => {
                format!("broken by {}", self.broken.as_ref().map_or("?", |broken| &broken.by))
            }
            (outcome, ..) => outcome.to_string().replace('_', " "),
        }
    }

    /// Returns its attempt for display, unless it is the first.
    pub fn attempt_text(&self) -> Option<String> {
        format::attempt(self.attempt?, self.is_takeover)
    }

    fn from_record(id: RecordId, record: &Record, text: &RecordText, now: u64) -> Self {
        let took = text.ms.map(Duration::from_millis);
        let age_at_start =
            record.age + took.unwrap_or_default() + Duration::from_millis(text.late_ms.unwrap_or(0));
        let started = text.started_at.as_deref().and_then(format::parse_utc);
        Self {
            id,
            age_at_start,
            started: started.unwrap_or_else(|| before(now, age_at_start)),
            host: text.host().to_owned(),
            took,
            outcome: text
                .outcome
                .as_ref()
                .map_or_else(|| RunOutcome::Other("?".to_owned()), RunOutcome::from),
            code: text.exit_code,
            signal: text.signal,
            interrupted_by: text.interrupted_by,
            was_stopped: text.is_shown_as_stopped(),
            leftovers: text.leftovers.clone(),
            error: text.error.clone(),
            token: text.token,
            waited: text.waited_ms.map(Duration::from_millis),
            slot: text.slot.clone(),
            firing: text.firing_at.as_deref().and_then(format::parse_utc),
            attempt: text.attempt,
            is_takeover: text.takeover == Some(true),
            broken: None,
            waiting_for: None,
            skipped: Vec::new(),
            later_skips: Vec::new(),
        }
    }

    /// Returns the holder that the record's writer saw, as a run with an unknown outcome.
    fn seen(record: &Record, text: &RecordText, now: u64) -> Option<Self> {
        let SeenRun { host, token, started_at, ms } = text.held_by.clone()?;
        let seen = RecordText { host, token, started_at, ms, ..RecordText::default() };
        Some(Self {
            took: None,
            outcome: RunOutcome::Unknown,
            ..Self::from_record(RecordId(0), record, &seen, now)
        })
    }

    /// Marks the run as broken, which its own record cannot say.
    fn mark_broken(&mut self, broken: Break) {
        // A run with any other outcome finished before it noticed the break.
        if matches!(self.outcome, RunOutcome::Lost | RunOutcome::Unknown | RunOutcome::Vanished) {
            self.outcome = RunOutcome::Broken;
        }
        self.broken = Some(broken);
    }

    fn running(entry: &Entry, now: u64) -> Self {
        Self {
            id: RecordId(u64::MAX),
            age_at_start: entry.age,
            started: before(now, entry.age),
            host: entry.owner.host.clone(),
            took: Some(entry.age),
            outcome: RunOutcome::Running,
            code: None,
            signal: None,
            interrupted_by: None,
            was_stopped: false,
            leftovers: None,
            error: None,
            token: entry.token.map(leasehold::Token::get),
            waited: None,
            slot: None,
            firing: None,
            attempt: None,
            is_takeover: false,
            broken: None,
            waiting_for: None,
            skipped: Vec::new(),
            later_skips: Vec::new(),
        }
    }
}

fn before(now: u64, age: Duration) -> u64 {
    now.saturating_sub(micros(age))
}

/// What a lock's records show.
#[derive(Debug)]
pub struct Past {
    /// Newest first.
    pub runs: Vec<Run>,
    /// The skips before the first of them that no run explains, oldest first.
    pub early_skips: Vec<Skips>,
    pub records: Vec<(RecordId, Record)>,
}

/// Reads the runs of a lock.
pub async fn read(client: &Leasehold, name: &LockName) -> leasehold::Result<Past> {
    // Take the snapshot first, so that a run that ends in between appears in both rather than in neither.
    let mut snapshot = client.inspect(name).await?;
    snapshot.holders.retain(|holder| !holder.has_expired());
    let records = ledger::records(client, name, ledger::ALL_RECORDS).await?;
    let mut all = records.clone();
    // The user may not be allowed to read the list of jobs.
    for text in list::unrecorded_runs(client, name, &snapshot.holders).await.unwrap_or_default() {
        all.push((UNWRITTEN, text.record(RecordKind::Run, name.clone(), String::new())));
    }
    let (mut runs, early_skips) = runs_and_skips(&all, &snapshot.holders, client.clock().wall_micros());
    if let Some(run) = runs.iter_mut().find(|run| run.is_running()) {
        run.waiting_for = reservation::waiting_for(client, &snapshot).await.as_deref().map(sanitize);
    }
    if !snapshot.holders.is_empty() {
        let markers = ListMarkers { kind: MarkerKind::Deadline, name: ledger::full_name(client, name)? };
        let markers = client.with_ledger(markers).await.unwrap_or_default();
        for entry in &snapshot.holders {
            let is_holder =
                |run: &&mut Run| run.is_running() && run.token == entry.token.map(leasehold::Token::get);
            if let Some(run) = runs.iter_mut().find(is_holder) {
                run.leftovers = leftovers::of(&markers, &entry.owner.id());
            }
        }
    }
    runs.reverse();
    Ok(Past { runs, early_skips, records })
}

/// Leaves out the lease with which a scheduler keeps a lock for the run that it is starting.
pub(crate) fn without_placeholders(holders: &[Entry]) -> impl Iterator<Item = &Entry> {
    let is_run =
        |entry: &&Entry| !Holder::of(entry, &entry.owner).is_some_and(|holder| is_placeholder(&holder));
    holders.iter().filter(is_run)
}

/// Returns the runs found in a lock's records and current holders, oldest first. `now` is the wall clock in
/// microseconds.
pub fn runs(records: &[(RecordId, Record)], holders: &[Entry], now: u64) -> Vec<Run> {
    runs_and_skips(records, holders, now).0
}

/// Like [`runs`], and also returns the skips before the first run that no run explains.
fn runs_and_skips(records: &[(RecordId, Record)], holders: &[Entry], now: u64) -> (Vec<Run>, Vec<Skips>) {
    let mut runs = Vec::new();
    let mut skips = Vec::new();
    let mut seen = Vec::new();
    let mut known = HashSet::new();
    let mut broken = HashMap::new();
    let mut recorded = HashSet::new();
    for (id, record) in records {
        // A record in an unknown format still counts, with fewer details.
        let text = RecordText::of(record);
        // A holder that was seen very recently may still write its own record.
        let is_settled = record.age > AGE_TOLERANCE || text.is_event("broken");
        // Something ran under the lease of these events, and its record would have outlasted them.
        let is_certain = text.is_event("killed") || text.is_event("leads");
        seen.extend(Run::seen(record, &text, now).filter(|_| is_settled).map(|run| (run, is_certain)));
        match record.kind {
            RecordKind::Run => {
                // A retry after a lost reply can write a run's record twice, if the first write had not committed yet.
                let run = Run::from_record(*id, record, &text, now);
                if run.token.is_none_or(|token| recorded.insert((&record.by, token, run.started, run.took))) {
                    runs.push(run);
                }
            }
            RecordKind::Skip => {
                // A run can acquire the lock and then skip because the slot is done. Its token is not an
                // unknown run.
                known.extend(text.token);
                skips.push((*id, record.age, text));
            }
            RecordKind::Event if text.is_event("broken") => {
                broken.extend(text.token.map(|token| (token, Break::of(&text))));
            }
            _ => {}
        }
    }
    order_vanished(&mut runs);
    for entry in without_placeholders(holders) {
        let run = Run::running(entry, now);
        // The holder may have finished between the snapshot and the read of the records.
        if run.token.is_none() || runs.iter().all(|ended| ended.token != run.token) {
            runs.push(run);
        }
    }
    let complete_for = complete_for(records);
    known.extend(runs.iter().filter_map(|run| run.token));
    for (run, is_certain) in seen {
        // An older holder may have had a record that was removed.
        if run.age_at_start > complete_for && !is_certain {
            continue;
        }
        if run.token.is_some_and(|token| known.insert(token)) {
            let at = runs.iter().position(|later| later.token > run.token).unwrap_or(runs.len());
            runs.insert(at, run);
        }
    }
    for run in &mut runs {
        if let Some(broken) = run.token.and_then(|token| broken.get(&token)) {
            run.mark_broken(broken.clone());
        }
    }
    let mut early_skips = Vec::new();
    for (id, age, text) in skips {
        let skip = PastSkip::of(&text, age);
        let has_no_cause =
            matches!(skip.reason, SkipReason::Paused | SkipReason::StoreDown | SkipReason::Missed);
        if !has_no_cause && let Some(run) = skip_cause(&runs, id, age, &text).and_then(|at| runs.get_mut(at))
        {
            // Every standby gives up after the last attempt has failed.
            let follows_failure = !run.ok() && run.slot == text.slot;
            if run.ok() || !text.gives_up_after_failure_of(&run.host, run.slot.as_deref()) {
                skips::count(&mut run.skipped, &skip.host, 1);
            }
            if follows_failure || matches!(skip.reason, SkipReason::Busy | SkipReason::Done) {
                continue;
            }
        }
        // A gap is recorded only after the runs that follow it.
        let is_earlier =
            |run: &Run| run.age_at_start > skip.ago || (text.gap.is_none() && run.has_ended_before(id));
        let previous = runs.iter_mut().rev().find(|run| is_earlier(run));
        skips::add(previous.map_or(&mut early_skips, |run| &mut run.later_skips), skip, text.gap, now);
    }
    (runs, early_skips)
}

/// Puts each run that has vanished in its place, because it may have been recorded after later runs, and by two writers.
/// One that has woken up and written its own record has not vanished.
fn order_vanished(runs: &mut Vec<Run>) {
    let vanished: Vec<_> = runs.extract_if(.., |run| run.outcome == RunOutcome::Vanished).collect();
    for mut run in vanished {
        if run.token.is_some() && runs.iter().any(|other| other.token == run.token) {
            continue;
        }
        let is_later = |other: &Run| other.id > run.id || (run.token.is_some() && other.token > run.token);
        let at = runs.iter().position(is_later).unwrap_or(runs.len());
        if let Some(later) = runs.get(at) {
            // The skips after that run are not its own.
            run.id = run.id.min(later.id);
        }
        runs.insert(at, run);
    }
}

/// Returns for how long back no record has been removed.
fn complete_for(records: &[(RecordId, Record)]) -> Duration {
    let oldest = records.first().map_or(Duration::ZERO, |(_, record)| record.age);
    if records.len() < MIN_TRIMMED_RECORDS && oldest < MIN_RETENTION {
        return Duration::MAX;
    }
    let oldest_skip = records.iter().position(|(_, record)| record.kind == RecordKind::Skip);
    if records.len() < MIN_TRIMMED_RECORDS {
        // Only the limits across locks apply, which spare the last day.
        return oldest_skip.map_or(oldest, |at| records[at].1.age).max(MIN_RETENTION);
    }
    // Skips are removed oldest first, and never from the newest records.
    let newest = records.len() - usize::from(Record::MIN_PER_LOCK);
    records[oldest_skip.map_or(newest, |at| at.min(newest))].1.age
}

/// Returns the index of the run that caused a skip.
fn skip_cause(runs: &[Run], id: RecordId, age: Duration, skip: &RecordText) -> Option<usize> {
    // A run that waited for one holder may have found the slot done by another.
    let holder =
        skip.held_by.as_ref().and_then(|seen| seen.token).filter(|_| skip.reason != Some(SkipReason::Done));
    if let Some(at) = runs.iter().position(|run| holder.is_some() && run.token == holder) {
        return Some(at);
    }
    // Use the first run that ended after the skip. If that run had not begun yet, the previous run's marker
    // or cooldown caused the skip.
    let known = || runs.iter().enumerate().filter(|(_, run)| !run.is_unknown());
    let next = known().find(|(_, run)| run.id > id);
    match next {
        Some((at, run)) if run.age_at_start + AGE_TOLERANCE >= age => Some(at),
        Some((next, _)) => known().map(|(at, _)| at).take_while(|at| *at < next).last(),
        None => known().next_back().map(|(at, _)| at),
    }
}

/// Returns the durations of the successful runs, shortest first.
pub fn success_durations(runs: &[Run]) -> Vec<Duration> {
    let mut durations: Vec<_> = runs.iter().filter(|run| run.ok()).filter_map(|run| run.took).collect();
    durations.sort_unstable();
    durations
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::events::tests::entry;

    fn record(id: u64, kind: RecordKind, text: &Value, age: u64) -> (RecordId, Record) {
        let name = LockName::parse("demo").unwrap();
        let age = Duration::from_secs(age);
        (RecordId(id), Record { kind, name, by: String::new(), text: text.to_string(), age })
    }

    #[test]
    fn skips_are_attributed_to_the_blocking_run() {
        let run = |host: &str, ms: u64| json!({"host": host, "outcome": "ok", "ms": ms, "token": 1});
        let skip =
            |host: &str, reason: Option<&str>| json!({"host": host, "outcome": "skipped", "reason": reason});
        let records = [
            // The first run lasted from 1000 s ago to 900 s ago.
            record(2, RecordKind::Skip, &skip("b", Some("busy")), 1001),
            record(3, RecordKind::Skip, &skip("c", None), 950),
            record(4, RecordKind::Run, &run("a", 100_000), 900),
            record(5, RecordKind::Skip, &skip("d", Some("done")), 890),
            record(6, RecordKind::Skip, &skip("e", Some("paused")), 880),
            record(7, RecordKind::Skip, &skip("b", Some("busy")), 95),
            record(8, RecordKind::Skip, &skip("b", Some("busy")), 92),
            record(9, RecordKind::Run, &run("b", 10_000), 90),
        ];
        let runs = runs(&records, &[], 0);
        let skipped: Vec<_> = runs.iter().map(|run| run.skipped.clone()).collect();
        let of = |hosts: &[(&str, u64)]| {
            hosts.iter().map(|(host, times)| ((*host).to_owned(), *times)).collect::<Vec<_>>()
        };
        assert_eq!(skipped, [of(&[("b", 1), ("c", 1), ("d", 1)]), of(&[("b", 2)])]);
        let paused = Skips { first: 0, last: 0, reason: SkipReason::Paused, hosts: of(&[("e", 1)]) };
        assert_eq!(runs[0].later_skips, [paused]);
        assert_eq!(runs[1].later_skips, []);
        assert_eq!(success_durations(&runs), [Duration::from_secs(10), Duration::from_secs(100)]);
    }

    #[test]
    fn a_schedulers_placeholder_is_no_run() {
        let holder = |token: u64, pid: u32| {
            let mut entry = entry(token, 0);
            entry.owner.pid = pid;
            entry.owner.program = "leasehold cron".to_owned();
            entry
        };
        // Its run has taken over and finished between the snapshot and the read of the records.
        let records = [record(1, RecordKind::Run, &json!({"outcome": "ok", "token": 8}), 0)];
        let tokens = |holder| Vec::from_iter(runs(&records, &[holder], 0).iter().filter_map(|run| run.token));
        assert_eq!(tokens(holder(7, 0)), [8]);
        assert_eq!(tokens(holder(9, 41)), [8, 9]);
    }

    #[test]
    fn giving_up_is_listed_unless_a_failure_of_that_slot_explains_it() {
        let gave_up = |slot: &str| json!({"outcome": "skipped", "reason": "gave_up", "slot": slot});
        let missed = json!({"outcome": "skipped", "reason": "missed", "late_ms": 5000});
        let records = [
            record(1, RecordKind::Run, &json!({"outcome": "failed", "slot": "a"}), 90),
            record(2, RecordKind::Skip, &gave_up("a"), 89),
            record(3, RecordKind::Skip, &gave_up("b"), 50),
            record(4, RecordKind::Skip, &missed, 10),
        ];
        let [run] = runs(&records, &[], 100_000_000).try_into().unwrap();
        let listed = Vec::from_iter(run.later_skips.into_iter().map(|skips| (skips.reason, skips.first)));
        assert_eq!(listed, [(SkipReason::GaveUp, 50_000_000), (SkipReason::Missed, 85_000_000)]);
    }

    #[test]
    fn a_host_that_gives_up_after_its_own_failure_has_not_skipped() {
        let gave_up =
            |host: &str| json!({"host": host, "outcome": "skipped", "reason": "gave_up", "slot": "a"});
        let records = [
            record(1, RecordKind::Run, &json!({"host": "web-1", "outcome": "failed", "slot": "a"}), 90),
            record(2, RecordKind::Skip, &gave_up("web-1"), 89),
            record(3, RecordKind::Skip, &gave_up("web-2"), 89),
        ];
        let [run] = runs(&records, &[], 100_000_000).try_into().unwrap();
        assert_eq!(run.skipped, [("web-2".to_owned(), 1)]);
        assert_eq!(run.later_skips, []);
    }

    #[test]
    fn unrecorded_run_is_inferred_from_other_records() {
        let seen = |token: u64, ms: u64| json!({"host": "dead", "token": token, "ms": ms});
        let skip = json!({"host": "b", "reason": "busy", "held_by": seen(7, 5000)});
        let successor =
            json!({"host": "c", "outcome": "ok", "ms": 1000, "token": 8, "held_by": seen(7, 9000)});
        // These waited for other runs and then found the slot done.
        let late = json!({"host": "d", "reason": "done", "token": 9, "held_by": seen(7, 9000)});
        let later = json!({"host": "e", "reason": "done", "token": 10, "held_by": seen(9, 1)});
        let witness = record(1, RecordKind::Skip, &skip, 100);
        let all = [
            witness.clone(),
            record(2, RecordKind::Run, &successor, 80),
            record(3, RecordKind::Skip, &late, 80),
            record(4, RecordKind::Skip, &later, 80),
        ];
        let runs = runs(&all, &[], 200_000_000);
        let found: Vec<_> = runs.iter().map(|run| (run.host.as_str(), &run.outcome, run.token)).collect();
        assert_eq!(found, [("dead", &RunOutcome::Unknown, Some(7)), ("c", &RunOutcome::Ok, Some(8))]);
        assert_eq!((runs[0].started, runs[0].took), (95_000_000, None));
        assert_eq!((runs[0].skipped.as_slice(), runs[1].skipped.len()), (&[("b".to_owned(), 1)][..], 2));
        // The holder's own record arrives after all.
        let own = json!({"host": "dead", "outcome": "lost", "ms": 9000, "token": 7});
        let all = [witness, record(2, RecordKind::Run, &own, 90), record(3, RecordKind::Run, &successor, 80)];
        let outcomes: Vec<_> = super::runs(&all, &[], 0).into_iter().map(|run| run.outcome).collect();
        assert_eq!(outcomes, [RunOutcome::Lost, RunOutcome::Ok]);
        // A run whose record may have been evicted is not reported as unknown.
        let late = [record(9, RecordKind::Run, &successor, 2 * 24 * 3600)];
        assert_eq!(super::runs(&late, &[], 0).len(), 1);
    }

    #[test]
    fn holder_whose_skip_was_removed_is_not_an_unknown_run() {
        let seen = |token: u64| json!({"host": "b", "token": token, "ms": 1000});
        // The holder of token 7 found its slot done, and that skip is gone. The holder of token 20 died.
        let mut all = vec![
            record(1, RecordKind::Run, &json!({"outcome": "ok", "token": 6}), 9000),
            record(3, RecordKind::Run, &json!({"outcome": "ok", "token": 8, "held_by": seen(7)}), 8000),
        ];
        all.extend((10..910).map(|id| record(id, RecordKind::Skip, &json!({"reason": "done"}), 1000 - id)));
        all.push(record(910, RecordKind::Skip, &json!({"reason": "busy", "held_by": seen(20)}), 50));
        let tokens: Vec<_> = runs(&all, &[], 0).iter().filter_map(|run| run.token).collect();
        assert_eq!(tokens, [6, 8, 20]);
    }

    #[test]
    fn a_vanished_run_gives_way_to_its_own_late_record() {
        let run =
            |outcome: &str, token: u64| json!({"outcome": outcome, "token": token, "attempt": token - 6});
        let mut all = vec![
            record(1, RecordKind::Run, &run("vanished", 7), 90),
            record(2, RecordKind::Run, &run("ok", 8), 80),
        ];
        let shown = |all: &[_]| {
            Vec::from_iter(runs(all, &[], 100_000_000).iter().map(|run| (run.outcome_text(), run.attempt)))
        };
        assert_eq!(shown(&all), [("vanished".to_owned(), Some(1)), ("ok".to_owned(), Some(2))]);
        all.push(record(3, RecordKind::Run, &run("lost", 7), 70));
        assert_eq!(shown(&all), [("ok".to_owned(), Some(2)), ("lost".to_owned(), Some(1))]);
    }

    #[test]
    fn a_vanished_run_that_is_recorded_late_and_twice_has_one_row_in_its_place() {
        let ok = |token: u64| json!({"outcome": "ok", "token": token});
        let vanished = |late_ms: u64| json!({"outcome": "vanished", "token": 7, "late_ms": late_ms});
        let all = [
            record(1, RecordKind::Run, &ok(6), 90),
            record(2, RecordKind::Run, &ok(8), 70),
            record(3, RecordKind::Run, &vanished(30_000), 50),
            record(4, RecordKind::Run, &vanished(31_000), 49),
        ];
        let found = Vec::from_iter(runs(&all, &[], 100_000_000).iter().map(|run| (run.token, run.started)));
        assert_eq!(found, [(Some(6), 10_000_000), (Some(7), 20_000_000), (Some(8), 30_000_000)]);
    }

    #[test]
    fn the_gap_of_an_outage_is_one_row_before_the_run_that_follows_it() {
        let gap = json!({"firings": 3, "ms": 20_000});
        let skip =
            json!({"host": "a", "outcome": "skipped", "reason": "store_down", "late_ms": 15_000, "gap": gap});
        let all = [
            record(1, RecordKind::Run, &json!({"outcome": "ok", "token": 6}), 90),
            record(2, RecordKind::Run, &json!({"outcome": "ok", "token": 7}), 50),
            record(3, RecordKind::Skip, &skip, 45),
        ];
        let [before, after] = runs(&all, &[], 100_000_000).try_into().unwrap();
        let hosts = vec![("a".to_owned(), 3)];
        let expected = Skips { first: 20_000_000, last: 40_000_000, reason: SkipReason::StoreDown, hosts };
        assert_eq!((before.later_skips, after.later_skips), (vec![expected], Vec::new()));
    }

    #[test]
    fn broken_run_names_who_broke_it_and_why() {
        let run =
            |token: u64, outcome: &str| json!({"host": "a", "outcome": outcome, "ms": 1000, "token": token});
        let end = |token: u64| json!({"event": "broken", "token": token, "user": "ann", "host": "ops", "note": "hangs"});
        let all = [
            record(1, RecordKind::Event, &end(7), 91),
            record(2, RecordKind::Run, &run(7, "lost"), 90),
            record(3, RecordKind::Event, &end(8), 81),
            record(4, RecordKind::Run, &run(8, "ok"), 80),
            record(5, RecordKind::Run, &run(9, "lost"), 70),
        ];
        let texts: Vec<_> = runs(&all, &[], 0).iter().map(Run::outcome_text).collect();
        assert_eq!(texts, ["broken by ann@ops", "ok", "lost"]);
        let breaks: Vec<_> = runs(&all, &[], 0).into_iter().filter_map(|run| run.broken).collect();
        assert_eq!(Vec::from_iter(breaks.iter().map(Break::to_string)), [r#"ann@ops ("hangs")"#; 2]);
    }

    #[test]
    fn formats_outcomes_and_tolerates_foreign_records() {
        let outcome_text =
            |text: Value| runs(&[record(1, RecordKind::Run, &text, 5)], &[], 9_000_000)[0].outcome_text();
        assert_eq!(outcome_text(json!({"outcome": "failed", "exit_code": 3})), "exit 3");
        assert_eq!(outcome_text(json!({"outcome": "failed", "signal": 9})), "signal 9");
        let stopped = json!({"outcome": "failed", "signal": 15, "interrupted_by": 15});
        assert_eq!(outcome_text(stopped), "stopped");
        assert_eq!(outcome_text(json!({"outcome": "failed", "error": "stopped"})), "stopped");
        let too_often = json!({"outcome": "failed", "interrupted_by": 15, "error": "stopped 10 times"});
        assert_eq!(outcome_text(too_often), "failed: stopped 10 times");
        assert_eq!(outcome_text(json!({"outcome": "at_most", "signal": 15})), "at-most (124)");
        assert_eq!(outcome_text(json!({"outcome": "ok", "error": "recovered"})), "ok: recovered");
        assert_eq!(outcome_text(json!({"outcome": "not_started"})), "not started");
        assert_eq!(outcome_text(json!("what is this")), "?");
        let foreign = &runs(&[record(1, RecordKind::Run, &json!(7), 5)], &[], 9_000_000)[0];
        assert_eq!((foreign.started, foreign.took), (4_000_000, None));
    }

    #[test]
    fn an_unknown_outcome_is_printed_as_stored() {
        let stored = Outcome::Other("from_a_newer_version".to_owned());
        assert_eq!(json!(RunOutcome::from(&stored)), "from_a_newer_version");
    }

    #[test]
    fn a_record_that_was_written_twice_is_one_run() {
        let text = r#"{"outcome": "ok", "token": 7, "ms": 5, "started_at": "2026-01-01T00:00:00Z"}"#;
        let record = Record {
            kind: RecordKind::Run,
            name: leasehold::LockName::parse("a").unwrap(),
            by: "web-1/1/a".to_owned(),
            text: text.to_owned(),
            age: Duration::ZERO,
        };
        assert_eq!(runs(&[(RecordId(1), record.clone()), (RecordId(2), record)], &[], 0).len(), 1);
    }
}
