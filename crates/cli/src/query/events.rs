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

use crate::output::format::{harmless, millis, rough, time_of_day};
use crate::output::json::{FencingToken, Time, V1, Version, display_json_name};
use crate::query::runs::{RunOutcome, runs};

/// How long to wait for a run's record after its release, in microseconds.
const RECORD_COMES: u64 = 1_000_000;
/// How long to remember a reported end, in microseconds. The holder of a broken lease only notices at its
/// next renewal.
const REMEMBERED: u64 = 600_000_000;
/// Maximum number of release times to remember, because a watch may run for months.
const MOST_FREED: usize = 10_000;

/// The kind of event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum What {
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

display_json_name!(What);

/// An event on one lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Event {
    /// The time on the watcher's wall clock, in microseconds.
    pub(crate) at: u64,
    pub(crate) name: String,
    pub(crate) what: What,
    /// The client concerned, as `host/pid/tag`.
    pub(crate) by: String,
    pub(crate) token: Option<u64>,
    /// How long the lock was held, free or not renewed.
    pub(crate) lasted: Option<Duration>,
    /// The run's outcome or skip reason, as stored in its record.
    pub(crate) outcome: Option<String>,
    pub(crate) exit_code: Option<i64>,
    /// Human-readable details.
    pub(crate) note: Option<String>,
    /// The holder has only reserved the lock, and waits for another.
    pub(crate) reserved: bool,
}

impl Event {
    pub(crate) fn new(at: u64, name: &str, what: What, by: &str) -> Self {
        let (name, by) = (name.to_owned(), by.to_owned());
        Self {
            at,
            name,
            what,
            by,
            token: None,
            lasted: None,
            outcome: None,
            exit_code: None,
            note: None,
            reserved: false,
        }
    }

    fn of(held: &Held, at: u64, name: &str, what: What) -> Self {
        Self { token: held.token, ..Self::new(at, name, what, &held.by) }
    }

    /// Formats the event as a line of text. Pads the lock name to `width` columns.
    pub(crate) fn text(&self, width: usize) -> String {
        let Self { at, name, what, by, token, lasted, note, .. } = self;
        let at = time_of_day(*at).unwrap_or_default();
        let who = by.rsplit_once('/').map_or(by.as_str(), |(who, _)| who);
        let lasted = lasted.map(rough);
        let details = match (what, token, lasted) {
            (What::Acquired, Some(token), Some(free)) => format!("token {token}  (free for {free})"),
            (What::Held, Some(token), Some(held)) => format!("token {token}  for {held}"),
            (What::Acquired | What::Broken, Some(token), _) => format!("token {token}"),
            (What::Suspect, _, Some(late)) => format!("no renewal for {late}"),
            (What::Released | What::Lost, _, Some(held)) => format!("held {held}"),
            _ => String::new(),
        };
        let note = note.as_ref().map_or_else(String::new, |note| {
            if details.is_empty() { note.clone() } else { format!(", {note}") }
        });
        let word = if self.reserved { "reserved".to_owned() } else { what.to_string() };
        let line = format!("{at}  {name:width$}  {word:9}  {who}  {details}{note}");
        format!("{}\n", harmless(line.trim_end()))
    }
}

/// One event. Events are printed one per line, in order.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct WatchEvent {
    v: Version,
    /// When the event happened, by the watcher's clock.
    at: Option<Time>,
    /// The lock name, or the pattern of a pause.
    name: String,
    event: What,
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
        let Event { at, name, what, by, token, lasted, outcome, exit_code, note, reserved } = event;
        let (at, token, ms) = (Time::from_micros(at), token.map(FencingToken), lasted.map(millis));
        Self { v: V1, at, name, event: what, by, token, ms, outcome, exit_code, note, reserved }
    }
}

/// The last seen state of a lease.
#[derive(Debug, Clone)]
struct Held {
    by: String,
    token: Option<u64>,
    since: u64,
    suspect: bool,
    reserved: bool,
    /// When a snapshot first lacked the lease.
    gone: Option<u64>,
}

/// Notes that the end of a lease was reported.
#[derive(Debug, Clone, Copy)]
struct Told {
    at: u64,
    /// Whether the outcome is known.
    how: bool,
}

/// A lock name and a lease identifier: the token, or the owner id for a third-party client.
type Key = (String, Result<u64, String>);

/// The state of a watch.
#[derive(Debug, Default)]
pub(crate) struct Events {
    held: BTreeMap<Key, Held>,
    /// When each lock was released.
    freed: BTreeMap<String, u64>,
    /// Leases whose end was reported, so that a late snapshot or record does not report it again.
    told: BTreeMap<Key, Told>,
    waiting: Vec<Event>,
    began: bool,
}

impl Events {
    /// Processes the current holders of a lock.
    pub(crate) fn look(&mut self, name: &str, holders: &[Entry], now: u64) {
        let key = |entry: &Entry| {
            let token = entry.token.map(leasehold::Token::get);
            (name.to_owned(), token.ok_or_else(|| entry.owner.id()))
        };
        for entry in holders.iter().filter(|entry| !self.told.contains_key(&key(entry))) {
            let suspect = entry.renewed > entry.ttl / 2;
            let since = before(now, entry.age);
            let held = self.held.entry(key(entry)).or_insert_with(|| {
                let token = entry.token.map(leasehold::Token::get);
                let held =
                    Held { by: entry.owner.id(), token, since, suspect: false, reserved: false, gone: None };
                let mut event = Event::of(&held, since, name, What::Acquired);
                event.note = entry.note.text().map(|note| format!("{note:?}"));
                if self.began {
                    event.lasted = self.freed.remove(name).map(|freed| span(freed, since));
                } else {
                    (event.what, event.at, event.lasted) = (What::Held, now, Some(entry.age));
                }
                self.waiting.push(event);
                held
            });
            held.gone = None;
            if suspect != held.suspect {
                let what = if suspect { What::Suspect } else { What::Renewed };
                let lasted = suspect.then_some(entry.renewed);
                self.waiting.push(Event { lasted, ..Event::of(held, now, name, what) });
                held.suspect = suspect;
            }
        }
        let there: BTreeSet<Key> = holders.iter().map(key).collect();
        for (_, held) in self.held.iter_mut().filter(|(key, _)| key.0 == name && !there.contains(key)) {
            held.gone.get_or_insert(now);
        }
    }

    /// Returns whether this holder is new, or was last seen to have only reserved the lock.
    pub(crate) fn may_be_reserved(&self, name: &str, token: u64) -> bool {
        self.held.get(&(name.to_owned(), Ok(token))).is_none_or(|held| held.reserved)
    }

    /// Notes which other lock, if any, a holder from the latest [`look`](Self::look) is waiting for.
    pub(crate) fn reservation(&mut self, name: &str, token: u64, waiting_for: Option<&str>, now: u64) {
        let Some(held) = self.held.get_mut(&(name.to_owned(), Ok(token))) else { return };
        match (std::mem::replace(&mut held.reserved, waiting_for.is_some()), waiting_for) {
            (false, Some(other)) => {
                let first =
                    self.waiting.iter_mut().find(|event| event.name == name && event.token == Some(token));
                if let Some(event) = first {
                    (event.reserved, event.note) = (true, Some(format!("waiting for {other}")));
                }
            }
            (true, None) => {
                let lasted = Some(span(held.since, now));
                self.waiting.push(Event { lasted, ..Event::of(held, now, name, What::Held) });
            }
            _ => {}
        }
    }

    /// Processes a history record.
    pub(crate) fn record(&mut self, name: &str, id: RecordId, record: &Record, now: u64) {
        let at = before(now, record.age);
        let text: Value = serde_json::from_str(&record.text).unwrap_or(Value::Null);
        match record.kind {
            RecordKind::Run => self.ended(name, id, record, at),
            RecordKind::Skip => {
                let reason = text["reason"].as_str().or(text["outcome"].as_str()).map(str::to_owned);
                let note =
                    reason.as_deref().filter(|reason| *reason != "busy").map(|why| why.replace('_', " "));
                let event = Event::new(at, name, What::Skipped, &record.by);
                self.waiting.push(Event { outcome: reason, note, ..event });
            }
            _ if text["event"] == "broken" => {
                let note = text["user"].as_str().zip(text["host"].as_str());
                let what = if text["cooldown_ms"].is_u64() { "cooldown ended " } else { "" };
                let note = note.map(|(user, host)| format!("{what}by {user}@{host}"));
                let event = Event::new(at, name, What::Broken, text["holder"].as_str().unwrap_or("?"));
                self.waiting.push(Event { token: text["token"].as_u64(), note, ..event });
            }
            _ => {}
        }
    }

    fn ended(&mut self, name: &str, id: RecordId, record: &Record, at: u64) {
        let Some(run) = runs(&[(id, record.clone())], &[], at).pop() else { return };
        let took = run.took.unwrap_or_default();
        let key = (name.to_owned(), run.token.ok_or_else(|| record.by.clone()));
        match self.told.insert(key.clone(), Told { at, how: true }) {
            // The lease was taken away earlier, and its holder has now noticed.
            Some(Told { how: false, .. }) if run.outcome == RunOutcome::Lost => {
                let event = Event::new(at, name, What::Lost, &record.by);
                let (token, lasted, outcome) = (run.token, run.took, Some(run.outcome.to_string()));
                self.waiting.push(Event { token, lasted, outcome, ..event });
                return;
            }
            Some(_) => return,
            None => {}
        }
        let held = self.held.remove(&key).unwrap_or_else(|| {
            // The run began and ended between two snapshots.
            let held = Held {
                by: record.by.clone(),
                token: run.token,
                since: before(at, took),
                suspect: false,
                reserved: false,
                gone: None,
            };
            let lasted = self.freed.remove(name).map(|freed| span(freed, held.since));
            self.waiting.push(Event { lasted, ..Event::of(&held, held.since, name, What::Acquired) });
            held
        });
        let what = if run.outcome == RunOutcome::Lost { What::Lost } else { What::Released };
        let note = (what == What::Released).then(|| run.words());
        self.end(name, &held, at, what, |event| Event {
            outcome: Some(run.outcome.to_string()),
            exit_code: run.code,
            note,
            ..event
        });
    }

    fn end(&mut self, name: &str, held: &Held, at: u64, what: What, more: impl FnOnce(Event) -> Event) {
        // The record may be written after the next lease has begun. Tokens give the true order.
        let next = self.waiting.iter().filter(|event| event.name == name && event.what == What::Acquired);
        let next = next.filter(|event| event.token > held.token).map(|event| event.at).min();
        let at = next.map_or(at, |next| at.min(next.saturating_sub(1)));
        self.freed.insert(name.to_owned(), at);
        let lasted = Some(span(held.since, at));
        self.waiting.push(more(Event { lasted, ..Event::of(held, at, name, what) }));
    }

    /// Returns the locks that were held in their last snapshot.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.held.keys().map(|(name, _)| name.as_str())
    }

    /// Queues an event from another source.
    pub(crate) fn add(&mut self, event: Event) {
        self.waiting.push(event);
    }

    /// Returns the events that are ready to report, in order.
    pub(crate) fn tell(&mut self, now: u64) -> Vec<Event> {
        self.began = true;
        let late = |held: &Held| held.gone.is_some_and(|gone| gone + RECORD_COMES <= now);
        let without: Vec<_> = self.held.extract_if(.., |_, held| late(held)).collect();
        for (key, held) in without {
            // A lease that was not being renewed has expired rather than been released.
            let what = if held.suspect { What::Lost } else { What::Released };
            self.end(&key.0, &held, held.gone.unwrap_or(now), what, |event| event);
            self.told.insert(key, Told { at: now, how: false });
        }
        self.told.retain(|_, told| told.at + REMEMBERED > now);
        if self.freed.len() > MOST_FREED {
            self.freed.clear();
        }
        let until = self.held.values().filter_map(|held| held.gone).min().unwrap_or(u64::MAX);
        // The sort is stable, so simultaneous events stay in order of discovery.
        self.waiting.sort_by_key(|event| event.at);
        let ready = self.waiting.partition_point(|event| event.at < until);
        self.waiting.drain(..ready).collect()
    }
}

fn before(now: u64, age: Duration) -> u64 {
    now.saturating_sub(millis(age).saturating_mul(1000))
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

    fn told(events: &mut Events, now: u64) -> Vec<(What, Option<u64>)> {
        events.tell(now).iter().map(|event| (event.what, event.token)).collect()
    }

    #[test]
    fn the_end_of_a_run_waits_for_its_record_and_what_came_after_waits_with_it() {
        let mut events = Events::default();
        events.look("demo", &[entry(1, 0)], START);
        assert_eq!(told(&mut events, START), [(What::Held, Some(1))]);
        let now = START + 10 * SECOND;
        events.look("demo", &[entry(2, 0)], now);
        assert_eq!(told(&mut events, now), []);
        events.record("demo", RecordId(1), &record(1, "failed", 9000), now + SECOND / 2);
        let ended = events.tell(now + SECOND / 2);
        assert_eq!(
            ended.iter().map(|event| event.what).collect::<Vec<_>>(),
            [What::Released, What::Acquired]
        );
        assert_eq!((ended[0].outcome.as_deref(), ended[0].exit_code), (Some("failed"), Some(3)));
        assert!(ended[0].text(4).ends_with(", exit 3\n"), "{}", ended[0].text(4));
        assert_eq!(told(&mut events, now + 5 * SECOND), []);
    }

    #[test]
    fn a_lease_without_a_record_has_an_end_all_the_same() {
        let mut events = Events::default();
        events.look("demo", &[entry(1, 0)], START);
        assert_eq!(told(&mut events, START), [(What::Held, Some(1))]);
        events.look("demo", &[], START);
        assert_eq!(told(&mut events, START + SECOND), [(What::Released, Some(1))]);
        // The lease stops being renewed and then disappears.
        events.look("demo", &[entry(2, 0)], START);
        events.look("demo", &[entry(2, 20)], START + 20 * SECOND);
        events.look("demo", &[], START + 30 * SECOND);
        let all = [(What::Acquired, Some(2)), (What::Suspect, Some(2)), (What::Lost, Some(2))];
        assert_eq!(told(&mut events, START + 32 * SECOND), all);
    }

    #[test]
    fn a_lease_that_was_taken_away_is_lost_once_its_holder_knows() {
        let mut events = Events::default();
        events.look("demo", &[entry(1, 0)], START);
        events.look("demo", &[], START);
        assert_eq!(told(&mut events, START + SECOND), [(What::Held, Some(1)), (What::Released, Some(1))]);
        events.record("demo", RecordId(1), &record(1, "lost", 100), START + 9 * SECOND);
        assert_eq!(told(&mut events, START + 9 * SECOND), [(What::Lost, Some(1))]);
    }

    #[test]
    fn what_began_and_ended_between_two_looks_is_told_in_full() {
        let mut events = Events::default();
        assert_eq!(told(&mut events, START), []);
        events.record("demo", RecordId(1), &record(1, "ok", 100), START + SECOND);
        events.record("demo", RecordId(2), &record(2, "lost", 100), START + 5 * SECOND);
        let all = events.tell(START + 5 * SECOND);
        let words: Vec<_> = all.iter().map(|event| event.what.to_string()).collect();
        assert_eq!(words, ["acquired", "released", "acquired", "lost"]);
        assert_eq!(all[1].text(6), "00:16:41.000  demo    released   a/7  held 0.1s, ok\n");
        assert_eq!(all[2].text(6), "00:16:44.900  demo    acquired   a/7  token 2  (free for 3.9s)\n");
    }
}
