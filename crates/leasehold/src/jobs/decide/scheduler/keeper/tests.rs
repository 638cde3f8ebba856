//! Keepers share a store that is a few lists. A test reads what each round has changed there.

use std::collections::BTreeMap;

use leasehold_core::{ConfigError, Op, StoreError, StoreErrorKind};

use super::*;
use crate::jobs::decide::scheduler::waits::HEARTBEAT_LIFETIME;
use crate::jobs::facts::crontabs::{Load, StoredLine, version_of};

const NOTHING: [&str; 0] = [];

/// Returns a line for each word. A name with a colon is a generated one.
fn lines(jobs: &str) -> Lines {
    let line =
        |job: &str| StoredLine { job: job.into(), schedule: "daily".into(), is_generated: job.contains(':') };
    jobs.split_whitespace().map(line).collect()
}

fn outage() -> Error {
    StoreError::new(StoreErrorKind::Unavailable, Op::Ledger, "memory").into()
}

#[derive(Default)]
struct Store {
    elapsed: Duration,
    /// Newest first.
    loads: Vec<Load>,
    lines: BTreeMap<String, Lines>,
    heartbeats: Vec<Heartbeat>,
    /// Every request fails with this error.
    error: Option<Error>,
    /// What the keepers have done, apart from their heartbeats.
    log: Vec<String>,
}

impl Store {
    fn pass(&mut self, seconds: u64) {
        let time = Duration::from_secs(seconds);
        self.elapsed += time;
        self.heartbeats.iter_mut().for_each(|heartbeat| heartbeat.age += time);
        self.heartbeats.retain(|heartbeat| heartbeat.age < HEARTBEAT_LIFETIME);
    }

    fn versions(&self) -> Event {
        Event::Versions(Versions { loads: self.loads.clone(), heartbeats: self.heartbeats.clone() })
    }

    fn perform(&mut self, action: Action) -> Event {
        match action {
            Action::Beat(heartbeat) => {
                self.heartbeats.insert(0, heartbeat);
                return self.versions();
            }
            Action::ReadVersions => return self.versions(),
            Action::RemoveMarkers(keys) => self.heartbeats.retain(|it| !keys.contains(&it.key)),
            Action::StoreLoad { id, lines, ago } => {
                self.log.push(format!("store the load of {}s ago", ago.as_secs()));
                self.lines.insert(id.clone(), (*lines).clone());
                self.loads.insert(0, Load { id, version: version_of(&lines), ..Load::default() });
            }
            Action::ReadLines(loads) => {
                return Event::Lines(loads.iter().flat_map(|load| self.lines[&load.id].clone()).collect());
            }
            Action::EndLines(departures) => {
                for (job, departure) in departures {
                    self.log.push(format!("{} {job}", if departure.retires { "retire" } else { "end" }));
                }
            }
            Action::Announce(jobs) => self.log.extend(jobs.iter().map(|job| format!("announce {job}"))),
            Action::RemoveLoads(loads) => {
                self.log.extend(loads.iter().map(|_| "remove a load".to_owned()));
                self.loads.retain(|load| loads.iter().all(|removed| removed.id != load.id));
            }
            Action::FindLeft | Action::LogRefusal(_) | Action::Sleep(_) | Action::End => {
                panic!("{action:?} is no request");
            }
        }
        Event::Done
    }
}

struct Host {
    memory: Memory,
    /// Whether the removed lines may still start a firing.
    is_leaving: bool,
}

impl Host {
    fn new(id: &str, is_named: bool, jobs: &str) -> Self {
        let mut host = Self { memory: Memory::new(is_named, id.to_owned()), is_leaving: false };
        host.reload(jobs);
        host
    }

    /// Returns a scheduler of a named crontab, after its first round.
    fn started(id: &str, jobs: &str, store: &mut Store) -> Self {
        let mut host = Self::new(id, true, jobs);
        host.drive(Event::Start, store, |_| false);
        host
    }

    fn reload(&mut self, jobs: &str) {
        let removed = &*self.memory.load.lines - &lines(jobs);
        self.memory.load(lines(jobs), jobs.is_empty());
        removed.into_iter().for_each(|line| self.memory.remove(line));
    }

    fn round(&mut self, store: &mut Store) -> Vec<String> {
        self.drive(Event::Done, store, |_| false)
    }

    fn round_after(&mut self, seconds: u64, store: &mut Store) -> Vec<String> {
        store.pass(seconds);
        self.round(store)
    }

    fn stop(&mut self, store: &mut Store) -> Vec<String> {
        self.drive(Event::Stop, store, |_| false)
    }

    /// Steps the keeper until it sleeps or ends, or is cancelled before an action.
    fn drive(
        &mut self,
        mut event: Event,
        store: &mut Store,
        is_cancelled: fn(&Action) -> bool,
    ) -> Vec<String> {
        let mut state = State::Idle;
        loop {
            let action;
            (state, action) =
                step(state, event, BootTime::from_nanos(0).after(store.elapsed), &mut self.memory);
            event = match (action, &store.error) {
                (action, _) if is_cancelled(&action) => break,
                (Action::Sleep(_), _) => break,
                (Action::End, _) => {
                    store.log.push("finish".to_owned());
                    break;
                }
                (Action::LogRefusal(_), _) => {
                    store.log.push("warn".to_owned());
                    Event::Done
                }
                (Action::FindLeft, _) if self.is_leaving => {
                    Event::Left { left: Lines::new(), leaving: self.memory.removals.leaving.clone() }
                }
                (Action::FindLeft, _) => {
                    Event::Left { left: self.memory.removals.leaving.clone(), leaving: Lines::new() }
                }
                (_, Some(error)) => Event::Failed(error.clone()),
                (action, None) => store.perform(action),
            };
        }
        std::mem::take(&mut store.log)
    }
}

#[test]
fn an_idle_keeper_only_replaces_its_heartbeat() {
    let store = &mut Store::default();
    let mut host = Host::new("a", true, "app:x");
    assert_eq!(host.round(store), ["store the load of 0s ago"]);
    assert_eq!(host.round_after(10, store), NOTHING);
    assert_eq!(store.heartbeats.len(), 1);
    assert_eq!(Host::new("b", true, "app:x").round(store), NOTHING);
    assert_eq!(host.stop(store), ["finish"]);
    assert_eq!(store.heartbeats.len(), 1);
}

#[test]
fn a_replaced_load_is_ended_in_two_rounds_once_nobody_runs_it() {
    let store = &mut Store::default();
    let mut old = Host::started("a", "app:x app:y", store);
    let mut new = Host::started("b", "app:x", store);
    assert_eq!(new.round_after(10, store), NOTHING);
    old.stop(store);
    assert_eq!(new.round_after(10, store), ["retire app:y", "announce app:y"]);
    assert_eq!(new.round_after(10, store), ["retire app:y", "announce app:y", "remove a load"]);
    assert_eq!(new.round_after(10, store), NOTHING);
}

#[test]
fn a_load_stays_while_its_removed_line_may_start() {
    let store = &mut Store::default();
    let mut host = Host::started("a", "app:x app:y", store);
    host.reload("app:x");
    host.is_leaving = true;
    host.round(store);
    for _ in 0..3 {
        assert_eq!(host.round_after(10, store), ["retire app:y", "announce app:y"]);
    }
    host.is_leaving = false;
    host.round_after(10, store);
    host.round_after(10, store);
    assert_eq!(host.round_after(10, store), ["retire app:y", "announce app:y", "remove a load"]);
}

#[test]
fn a_rollback_becomes_the_newest_load() {
    let store = &mut Store::default();
    let mut host = Host::started("a", "app:x", store);
    Host::started("b", "app:x app:y", store);
    host.reload("app:x");
    assert_eq!(host.round(store), ["store the load of 0s ago", "remove a load"]);
}

#[test]
fn nothing_is_ended_until_the_others_had_time_to_return_from_an_outage() {
    let store = &mut Store::default();
    Host::started("a", "app:x app:y", store);
    let mut new = Host::started("b", "app:x", store);
    for seconds in [60, 10, 10] {
        assert_eq!(new.round_after(seconds, store), NOTHING);
    }
    assert_eq!(new.round_after(10, store), ["retire app:y", "announce app:y"]);
}

#[test]
fn a_lost_load_is_stored_again_with_its_age() {
    let store = &mut Store::default();
    let mut host = Host::started("a", "app:x", store);
    store.loads.clear();
    assert_eq!(host.round_after(10, store), ["announce app:x", "store the load of 10s ago"]);
}

#[test]
fn an_unnamed_crontab_and_an_empty_file_only_end_schedules() {
    for (is_named, remaining) in [(false, "app:x"), (true, "")] {
        let store = &mut Store::default();
        let mut host = Host::new("a", is_named, &format!("app:y {remaining}"));
        host.round(store);
        host.reload(remaining);
        assert_eq!(host.round(store), ["end app:y", "announce app:y"]);
        assert_eq!(host.round_after(10, store), ["end app:y", "announce app:y", "finish"]);
    }
}

#[test]
fn a_stop_sends_the_notice_of_a_cancelled_round() {
    let store = &mut Store::default();
    let mut host = Host::new("a", false, "x y");
    host.reload("x");
    assert_eq!(host.drive(Event::Start, store, |action| matches!(action, Action::Announce(_))), ["end y"]);
    assert_eq!(host.stop(store), ["announce y", "finish"]);
}

#[test]
fn a_refusal_is_logged_once_and_an_outage_never() {
    let store = &mut Store { error: Some(outage()), ..Store::default() };
    let mut host = Host::new("a", true, "app:x");
    assert_eq!(host.round(store), NOTHING);
    store.error = Some(ConfigError::new("refused").into());
    assert_eq!(host.round(store), ["warn"]);
    assert_eq!(host.round(store), NOTHING);
}

#[test]
fn only_a_keeper_without_lines_gives_up() {
    for (remaining, last_round) in [("", &["finish"][..]), ("app:x", &[])] {
        let store = &mut Store { error: Some(outage()), ..Store::default() };
        let mut host = Host::new("a", true, "app:x app:y");
        host.reload(remaining);
        for _ in 1..MAX_FAILURES_WITHOUT_LINES {
            assert_eq!(host.round(store), NOTHING);
        }
        assert_eq!(host.round(store), last_round);
    }
}
