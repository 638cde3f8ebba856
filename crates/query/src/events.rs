//! Derives the events of `leasehold watch` from lock snapshots and history records.
//!
//! A snapshot shows the current holders, but the record with a run's outcome arrives shortly after the
//! release. The end of a lease is therefore held back until its record arrives or times out. Later events are
//! held back too, so that the output stays in order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leasehold::{Entry, Record, RecordId, RecordKind};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::format::{humanize, micros, millis, sanitize, time_of_day};
use crate::json::{FencingToken, Time, V1, Version, display_json_name};
use crate::runs::{RunOutcome, runs};

/// How long to wait for a run's record after its release, in microseconds.
const RECORD_WAIT_MICROS: u64 = 1_000_000;
/// How long to remember a reported end, in microseconds. The holder of a broken lease only notices at its
/// next renewal.
const REMEMBER_MICROS: u64 = 600_000_000;
/// Maximum number of release times to remember, because a watch may run for months.
const MAX_FREED: usize = 10_000;

/// The kind of event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// The lock was already held when the watch began, or a reserved lock is now in use.
    Held,
    /// A client acquired the lock.
    Acquired,
    /// A run was skipped.
    Skipped,
    /// The holder's renewal is late.
    Suspect,
    /// A late renewal arrived.
    Renewed,
    /// The holder released the lock.
    Released,
    /// The holder lost its lease.
    Lost,
    /// Another client broke the lease, or ended a cooldown.
    Broken,
    /// A pause began.
    Paused,
    /// A pause ended.
    Resumed,
}

display_json_name!(EventKind);

/// An event on one lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The time on the watcher's wall clock, in microseconds.
    pub at: u64,
    pub name: String,
    pub kind: EventKind,
    /// The client concerned, as `host/pid/tag`.
    pub by: String,
    pub token: Option<u64>,
    /// How long the lock was held, free or not renewed.
    pub duration: Option<Duration>,
    /// The run's outcome or skip reason, as stored in its record.
    pub outcome: Option<String>,
    pub exit_code: Option<i64>,
    /// Human-readable details.
    pub note: Option<String>,
    /// The holder has only reserved the lock, and waits for another.
    pub reserved: bool,
}

impl Event {
    pub fn new(at: u64, name: &str, kind: EventKind, by: &str) -> Self {
        let (name, by) = (name.to_owned(), by.to_owned());
        Self {
            at,
            name,
            kind,
            by,
            token: None,
            duration: None,
            outcome: None,
            exit_code: None,
            note: None,
            reserved: false,
        }
    }

    fn of(lease: &TrackedLease, at: u64, name: &str, kind: EventKind) -> Self {
        Self { token: lease.token, ..Self::new(at, name, kind, &lease.by) }
    }

    /// Formats the event as a line of text. Pads the lock name to `width` columns.
    pub fn text(&self, width: usize) -> String {
        let Self { at, name, kind, by, token, duration, note, .. } = self;
        let at = time_of_day(*at).unwrap_or_default();
        let who = by.rsplit_once('/').map_or(by.as_str(), |(who, _)| who);
        let duration = duration.map(humanize);
        let details = match (kind, token, duration) {
            (EventKind::Acquired, Some(token), Some(free)) => format!("token {token}  (free for {free})"),
            (EventKind::Held, Some(token), Some(lease)) => format!("token {token}  for {lease}"),
            (EventKind::Acquired | EventKind::Broken, Some(token), _) => format!("token {token}"),
            (EventKind::Suspect, _, Some(late)) => format!("no renewal for {late}"),
            (EventKind::Released | EventKind::Lost, _, Some(lease)) => format!("held {lease}"),
            _ => String::new(),
        };
        let note = note.as_ref().map_or_else(String::new, |note| {
            if details.is_empty() { note.clone() } else { format!(", {note}") }
        });
        let word = if self.reserved { "reserved".to_owned() } else { kind.to_string() };
        let line = format!("{at}  {name:width$}  {word:9}  {who}  {details}{note}");
        format!("{}\n", sanitize(line.trim_end()))
    }
}

/// One event. Events are printed one per line, in order.
#[derive(Debug, Serialize, JsonSchema)]
pub struct WatchEvent {
    v: Version,
    /// When the event happened, by the watcher's clock.
    at: Option<Time>,
    /// The lock name, or the pattern of a pause.
    name: String,
    event: EventKind,
    /// The client that holds the lock, was skipped or paused it, as `host/pid/tag`.
    by: String,
    token: Option<FencingToken>,
    /// How long the lock was held, was free before it was acquired, or went without a renewal.
    ms: Option<u64>,
    /// The outcome of a run, or the reason why it was skipped.
    outcome: Option<String>,
    /// The command's exit code.
    exit_code: Option<i64>,
    /// Further details for people.
    note: Option<String>,
    /// Whether the holder is a `run --also` that is still waiting for another lock. Its command has not
    /// started.
    reserved: bool,
}

impl From<Event> for WatchEvent {
    fn from(event: Event) -> Self {
        let Event { at, name, kind, by, token, duration, outcome, exit_code, note, reserved } = event;
        let (at, token, ms) = (Time::from_micros(at), token.map(FencingToken), duration.map(millis));
        Self { v: V1, at, name, event: kind, by, token, ms, outcome, exit_code, note, reserved }
    }
}

/// The last seen state of a lease.
#[derive(Debug, Clone)]
struct TrackedLease {
    by: String,
    token: Option<u64>,
    since: u64,
    suspect: bool,
    reserved: bool,
    /// When a snapshot first lacked the lease.
    missing_since: Option<u64>,
}

impl TrackedLease {
    fn new(by: String, token: Option<u64>, since: u64) -> Self {
        Self { by, token, since, suspect: false, reserved: false, missing_since: None }
    }
}

/// Notes that the end of a lease was reported.
#[derive(Debug, Clone, Copy)]
struct ReportedEnd {
    at: u64,
    /// Whether the outcome is known.
    has_outcome: bool,
}

/// A lock name and a lease identifier: the token, or the owner id for a third-party client.
type Key = (String, Result<u64, String>);

/// The state of a watch.
#[derive(Debug, Default)]
pub struct EventTracker {
    leases: BTreeMap<Key, TrackedLease>,
    /// When each lock was released.
    freed: BTreeMap<String, u64>,
    /// Leases whose end was reported, so that a late snapshot or record does not report it again.
    reported: BTreeMap<Key, ReportedEnd>,
    pending: Vec<Event>,
    primed: bool,
}

impl EventTracker {
    /// Processes the current holders of a lock.
    pub fn observe(&mut self, name: &str, holders: &[Entry], now: u64) {
        let key = |entry: &Entry| {
            let token = entry.token.map(leasehold::Token::get);
            (name.to_owned(), token.ok_or_else(|| entry.owner.id()))
        };
        for entry in holders.iter().filter(|entry| !self.reported.contains_key(&key(entry))) {
            let suspect = entry.renewed > entry.ttl / 2;
            let since = before(now, entry.age);
            let lease = self.leases.entry(key(entry)).or_insert_with(|| {
                let lease =
                    TrackedLease::new(entry.owner.id(), entry.token.map(leasehold::Token::get), since);
                let mut event = Event::of(&lease, since, name, EventKind::Acquired);
                event.note = entry.note.text().map(|note| format!("{note:?}"));
                if self.primed {
                    event.duration = self.freed.remove(name).map(|freed| span(freed, since));
                } else {
                    (event.kind, event.at, event.duration) = (EventKind::Held, now, Some(entry.age));
                }
                self.pending.push(event);
                lease
            });
            lease.missing_since = None;
            if suspect != lease.suspect {
                let kind = if suspect { EventKind::Suspect } else { EventKind::Renewed };
                let duration = suspect.then_some(entry.renewed);
                self.pending.push(Event { duration, ..Event::of(lease, now, name, kind) });
                lease.suspect = suspect;
            }
        }
        let present: BTreeSet<Key> = holders.iter().map(key).collect();
        let of_name = self.leases.range_mut((name.to_owned(), Ok(0))..).take_while(|(key, _)| key.0 == name);
        for (_, lease) in of_name.filter(|(key, _)| !present.contains(key)) {
            lease.missing_since.get_or_insert(now);
        }
    }

    /// Processes a lease that this process has acquired, which may be too short for any snapshot to show.
    pub fn acquired(&mut self, name: &str, token: u64, by: String, at: u64) {
        let key = (name.to_owned(), Ok(token));
        if !self.reported.contains_key(&key) && !self.leases.contains_key(&key) {
            let lease = TrackedLease::new(by, Some(token), at);
            self.pending.push(Event::of(&lease, at, name, EventKind::Acquired));
            self.leases.insert(key, lease);
        }
    }

    /// Processes a lease that this process has released.
    pub fn released(&mut self, name: &str, token: u64, at: u64) {
        let key = (name.to_owned(), Ok(token));
        if let Some(lease) = self.leases.remove(&key) {
            self.end(name, &lease, at, EventKind::Released, |event| event);
            self.reported.insert(key, ReportedEnd { at, has_outcome: false });
        }
    }

    /// Returns whether this holder is new, or was last seen to have only reserved the lock.
    pub fn may_be_reserved(&self, name: &str, token: u64) -> bool {
        self.leases.get(&(name.to_owned(), Ok(token))).is_none_or(|lease| lease.reserved)
    }

    /// Notes which other lock, if any, a holder from the latest [`observe`](Self::observe) is waiting for.
    pub fn reservation(&mut self, name: &str, token: u64, waiting_for: Option<&str>, now: u64) {
        let Some(lease) = self.leases.get_mut(&(name.to_owned(), Ok(token))) else { return };
        match (std::mem::replace(&mut lease.reserved, waiting_for.is_some()), waiting_for) {
            (false, Some(other)) => {
                let first =
                    self.pending.iter_mut().find(|event| event.name == name && event.token == Some(token));
                if let Some(event) = first {
                    (event.reserved, event.note) = (true, Some(format!("waiting for {other}")));
                }
            }
            (true, None) => {
                let duration = Some(span(lease.since, now));
                self.pending.push(Event { duration, ..Event::of(lease, now, name, EventKind::Held) });
            }
            _ => {}
        }
    }

    /// Processes a history record.
    pub fn record(&mut self, name: &str, id: RecordId, record: &Record, now: u64) {
        let at = before(now, record.age);
        let text: Value = serde_json::from_str(&record.text).unwrap_or(Value::Null);
        match record.kind {
            RecordKind::Run => self.ended(name, id, record, at),
            RecordKind::Skip => {
                let reason = text["reason"].as_str().or(text["outcome"].as_str()).map(str::to_owned);
                let note =
                    reason.as_deref().filter(|reason| *reason != "busy").map(|why| why.replace('_', " "));
                let event = Event::new(at, name, EventKind::Skipped, &record.by);
                self.pending.push(Event { outcome: reason, note, ..event });
            }
            _ if text["event"] == "broken" => {
                let note = text["user"].as_str().zip(text["host"].as_str());
                let kind = if text["cooldown_ms"].is_u64() { "cooldown ended " } else { "" };
                let note = note.map(|(user, host)| format!("{kind}by {user}@{host}"));
                let event = Event::new(at, name, EventKind::Broken, text["holder"].as_str().unwrap_or("?"));
                self.pending.push(Event { token: text["token"].as_u64(), note, ..event });
            }
            _ => {}
        }
    }

    fn ended(&mut self, name: &str, id: RecordId, record: &Record, at: u64) {
        let Some(run) = runs(&[(id, record.clone())], &[], at).pop() else { return };
        let took = run.took.unwrap_or_default();
        let key = (name.to_owned(), run.token.ok_or_else(|| record.by.clone()));
        match self.reported.insert(key.clone(), ReportedEnd { at, has_outcome: true }) {
            // The lease was taken away earlier, and its holder has now noticed.
            Some(ReportedEnd { has_outcome: false, .. }) if run.outcome == RunOutcome::Lost => {
                let event = Event::new(at, name, EventKind::Lost, &record.by);
                let (token, duration, outcome) = (run.token, run.took, Some(run.outcome.to_string()));
                self.pending.push(Event { token, duration, outcome, ..event });
                return;
            }
            Some(_) => return,
            None => {}
        }
        let lease = self.leases.remove(&key).unwrap_or_else(|| {
            // The run began and ended between two snapshots.
            let lease = TrackedLease::new(record.by.clone(), run.token, before(at, took));
            let duration = self.freed.remove(name).map(|freed| span(freed, lease.since));
            self.pending
                .push(Event { duration, ..Event::of(&lease, lease.since, name, EventKind::Acquired) });
            lease
        });
        let kind = if run.outcome == RunOutcome::Lost { EventKind::Lost } else { EventKind::Released };
        let note = (kind == EventKind::Released).then(|| run.outcome_text());
        self.end(name, &lease, at, kind, |event| Event {
            outcome: Some(run.outcome.to_string()),
            exit_code: run.code,
            note,
            ..event
        });
    }

    fn end(
        &mut self,
        name: &str,
        lease: &TrackedLease,
        at: u64,
        kind: EventKind,
        customize: impl FnOnce(Event) -> Event,
    ) {
        // The record may be written after the next lease has begun. Tokens give the true order.
        let next =
            self.pending.iter().filter(|event| event.name == name && event.kind == EventKind::Acquired);
        let next = next.filter(|event| event.token > lease.token).map(|event| event.at).min();
        let at = next.map_or(at, |next| at.min(next.saturating_sub(1)));
        self.freed.insert(name.to_owned(), at);
        let duration = Some(span(lease.since, at));
        self.pending.push(customize(Event { duration, ..Event::of(lease, at, name, kind) }));
    }

    /// Returns the locks that were held in their last snapshot.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.leases.keys().map(|(name, _)| name.as_str())
    }

    /// Queues an event from another source.
    pub fn add(&mut self, event: Event) {
        self.pending.push(event);
    }

    /// Returns the events that are ready to report, in order.
    pub fn take_ready(&mut self, now: u64) -> Vec<Event> {
        self.primed = true;
        let late = |lease: &TrackedLease| {
            lease.missing_since.is_some_and(|missing_since| missing_since + RECORD_WAIT_MICROS <= now)
        };
        let unrecorded: Vec<_> = self.leases.extract_if(.., |_, lease| late(lease)).collect();
        for (key, lease) in unrecorded {
            // A lease that was not being renewed has expired rather than been released.
            let kind = if lease.suspect { EventKind::Lost } else { EventKind::Released };
            self.end(&key.0, &lease, lease.missing_since.unwrap_or(now), kind, |event| event);
            self.reported.insert(key, ReportedEnd { at: now, has_outcome: false });
        }
        self.reported.retain(|_, reported| reported.at + REMEMBER_MICROS > now);
        if self.freed.len() > MAX_FREED {
            self.freed.clear();
        }
        let until = self.leases.values().filter_map(|lease| lease.missing_since).min().unwrap_or(u64::MAX);
        // The sort is stable, so simultaneous events stay in order of discovery.
        self.pending.sort_by_key(|event| event.at);
        let ready = self.pending.partition_point(|event| event.at < until);
        self.pending.drain(..ready).collect()
    }
}

fn before(now: u64, age: Duration) -> u64 {
    now.saturating_sub(micros(age))
}

fn span(from: u64, to: u64) -> Duration {
    Duration::from_micros(to.saturating_sub(from))
}

#[cfg(test)]
mod tests {
    use leasehold::{Leasehold, LockName, Token};
    use serde_json::json;

    use super::*;

    const START: u64 = 1_000_000_000;
    const SECOND: u64 = 1_000_000;

    /// Returns a lease with this token and a 30 s TTL, last renewed `renewed` seconds ago.
    fn entry(token: u64, renewed: u64) -> Entry {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let found = runtime.block_on(async {
            let client = Leasehold::memory();
            let _lease = client.lock("demo").acquire().await.unwrap();
            client.inspect("demo").await.unwrap().holders.remove(0)
        });
        let (age, renewed) = (Duration::from_secs(renewed), Duration::from_secs(renewed));
        Entry { token: Token::new(token), age, renewed, ttl: Duration::from_secs(30), ..found }
    }

    fn record(token: u64, outcome: &str, ms: u64) -> Record {
        let text = json!({"host": "a", "outcome": outcome, "token": token, "ms": ms, "exit_code": 3});
        let name = LockName::parse("demo").unwrap();
        let (by, age) = ("a/7/x".to_owned(), Duration::ZERO);
        Record { kind: RecordKind::Run, name, by, text: text.to_string(), age }
    }

    fn ready_kinds(events: &mut EventTracker, now: u64) -> Vec<(EventKind, Option<u64>)> {
        events.take_ready(now).iter().map(|event| (event.kind, event.token)).collect()
    }

    #[test]
    fn release_and_later_events_wait_for_the_record() {
        let mut events = EventTracker::default();
        events.observe("demo", &[entry(1, 0)], START);
        assert_eq!(ready_kinds(&mut events, START), [(EventKind::Held, Some(1))]);
        let now = START + 10 * SECOND;
        events.observe("demo", &[entry(2, 0)], now);
        assert_eq!(ready_kinds(&mut events, now), []);
        events.record("demo", RecordId(1), &record(1, "failed", 9000), now + SECOND / 2);
        let ended = events.take_ready(now + SECOND / 2);
        assert_eq!(
            ended.iter().map(|event| event.kind).collect::<Vec<_>>(),
            [EventKind::Released, EventKind::Acquired]
        );
        assert_eq!((ended[0].outcome.as_deref(), ended[0].exit_code), (Some("failed"), Some(3)));
        assert!(ended[0].text(4).ends_with(", exit 3\n"), "{}", ended[0].text(4));
        assert_eq!(ready_kinds(&mut events, now + 5 * SECOND), []);
    }

    #[test]
    fn end_is_reported_without_a_record() {
        let mut events = EventTracker::default();
        events.observe("demo", &[entry(1, 0)], START);
        assert_eq!(ready_kinds(&mut events, START), [(EventKind::Held, Some(1))]);
        events.observe("demo", &[], START);
        assert_eq!(ready_kinds(&mut events, START + SECOND), [(EventKind::Released, Some(1))]);
        // The lease stops being renewed and then disappears.
        events.observe("demo", &[entry(2, 0)], START);
        events.observe("demo", &[entry(2, 20)], START + 20 * SECOND);
        events.observe("demo", &[], START + 30 * SECOND);
        let all = [(EventKind::Acquired, Some(2)), (EventKind::Suspect, Some(2)), (EventKind::Lost, Some(2))];
        assert_eq!(ready_kinds(&mut events, START + 32 * SECOND), all);
    }

    #[test]
    fn broken_lease_is_reported_lost_when_its_record_arrives() {
        let mut events = EventTracker::default();
        events.observe("demo", &[entry(1, 0)], START);
        events.observe("demo", &[], START);
        assert_eq!(
            ready_kinds(&mut events, START + SECOND),
            [(EventKind::Held, Some(1)), (EventKind::Released, Some(1))]
        );
        events.record("demo", RecordId(1), &record(1, "lost", 100), START + 9 * SECOND);
        assert_eq!(ready_kinds(&mut events, START + 9 * SECOND), [(EventKind::Lost, Some(1))]);
    }

    #[test]
    fn run_between_two_snapshots_is_reported() {
        let mut events = EventTracker::default();
        assert_eq!(ready_kinds(&mut events, START), []);
        events.record("demo", RecordId(1), &record(1, "ok", 100), START + SECOND);
        events.record("demo", RecordId(2), &record(2, "lost", 100), START + 5 * SECOND);
        let all = events.take_ready(START + 5 * SECOND);
        let kinds: Vec<_> = all.iter().map(|event| event.kind.to_string()).collect();
        assert_eq!(kinds, ["acquired", "released", "acquired", "lost"]);
        assert_eq!(all[1].text(6), "00:16:41.000  demo    released   a/7  held 0.1s, ok\n");
        assert_eq!(all[2].text(6), "00:16:44.900  demo    acquired   a/7  token 2  (free for 3.9s)\n");
    }
}
