//! Data that a release wrote still counts, on every store.

mod clients;

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use jiff::Timestamp;
use leasehold::LeaseTicket;
use leasehold::blocking::Leasehold;
use regex::{Captures, Regex};
use serde_json::Value;

use crate::fixture::{Finished, Fixture, Kind, Process, binary};
use crate::version::Version;
use crate::{data, dump};

/// Each lock that has a marker, and the arguments that wrote it.
const MARKERS: [(&str, &[&str]); 6] = [
    ("keyed", &["--once", "order-17"]),
    ("hourly", &["--once", "hourly"]),
    ("daily", &["--once", "daily"]),
    ("weekly", &["--once", "weekly"]),
    ("monthly", &["--once", "monthly"]),
    ("spaced", &["--once", "order-17", "--namespace", "staging"]),
];
/// Tokens are at least the time in microseconds, so only a counter far ahead of the clock shows that it is read.
const COUNTER: u64 = 8_000_000_000_000_000;

/// The release that `record` writes the dumps of.
const LATEST: Version = Version::RELEASES[Version::RELEASES.len() - 1];

/// A store with the URL option `layout`, if any.
struct Store {
    kind: Kind,
    layout: Option<&'static str>,
    fixture: Fixture,
}

impl Store {
    fn start(kind: Kind, layout: Option<&'static str>) -> Option<Self> {
        Fixture::start(kind).map(|fixture| Self { kind, layout, fixture })
    }

    fn file(&self, release: Version) -> PathBuf {
        let kind = format!("{:?}", self.kind).to_lowercase();
        data(&format!("{}/{}.txt", release.name(), self.layout.unwrap_or(&kind)))
    }

    fn url(&self) -> String {
        self.fixture.url() + &self.layout.map(|layout| format!("?layout={layout}")).unwrap_or_default()
    }

    fn restores_leases(&self) -> bool {
        !matches!(self.kind, Kind::Sqlite | Kind::Zookeeper)
    }

    fn leasehold(&self, args: &[&str]) -> Command {
        let mut command = self.fixture.leasehold(args);
        command.env("LEASEHOLD_STORE", self.url());
        command
    }

    fn run(&self, args: &[&str]) -> Finished {
        Process::spawn(&mut self.leasehold(args)).wait()
    }

    /// Runs the library client of the latest release, and returns the line that it prints.
    fn released_client(&self, args: &[&str]) -> String {
        let mut command = self.fixture.command(LATEST.client());
        let finished = Process::spawn(command.args(args).env("LEASEHOLD_STORE", self.url())).wait();
        assert_eq!(finished.code, Some(0), "{args:?}: {finished:?}");
        finished.stdout.trim().to_owned()
    }
}

fn has_counter(kind: Kind) -> bool {
    !matches!(kind, Kind::Etcd | Kind::Zookeeper)
}

/// The current time, once it is far enough from the full hour that a test stays within one period.
fn now_within_one_hour() -> Timestamp {
    loop {
        let now = Timestamp::now();
        if (30..3540).contains(&(now.as_second() % 3600)) {
            return now;
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Moves the timestamps and period keys in a dump, as if it had been written at `now`.
fn shift(dump: &str, recorded: Timestamp, now: Timestamp) -> String {
    let delta = now.as_second() - recorded.as_second();
    let token = Regex::new(r"\d{4}-(W\d\d|\d\d(-\d\d(T\d\d)?)?)|\d+").unwrap();
    let shifted = token.replace_all(dump, |found: &Captures<'_>| {
        let text = &found[0];
        for format in ["%Y-%m-%dT%H", "%Y-%m-%d", "%Y-%m", "%G-W%V"] {
            if text == recorded.strftime(format).to_string() {
                return now.strftime(format).to_string();
            }
        }
        let number: i64 = text.parse().unwrap_or(0);
        let is_time = |per_second: &i64| (number / per_second - recorded.as_second()).abs() < 100 * 86_400;
        let unit = [1000, 1_000_000].into_iter().find(is_time);
        // Some fields have a fixed width.
        let width = text.len();
        unit.map_or_else(|| text.to_owned(), |per_second| format!("{:0width$}", number + delta * per_second))
    });
    shifted.into_owned()
}

fn json_lines(store: &Store, args: &[&str]) -> Vec<Value> {
    let finished = store.run(&[args, &["--json"]].concat());
    assert!(!finished.stdout.is_empty(), "{args:?}: {finished:?}");
    finished.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Runs `true` under a lock and returns the report.
fn report(store: &Store, name: &str, flags: &[&str]) -> Value {
    let finished = store.run(&[&["run", name, "--report", "report"], flags, &["--", "true"]].concat());
    assert_eq!(finished.code, Some(0), "{name}: {finished:?}");
    serde_json::from_str(&store.fixture.read("report")).unwrap()
}

fn check(release: Version, kind: Kind, layout: Option<&'static str>) {
    let Some(store) = Store::start(kind, layout) else { return };
    let text = std::fs::read_to_string(store.file(release)).unwrap();
    let (recorded, rest) = text.split_once('\n').unwrap();
    let rest = shift(rest, recorded.parse().unwrap(), now_within_one_hour());
    let (ticket, rest) = rest.split_once('\n').unwrap();
    let (kept, contents) =
        if release == Version::V0_1_0 { ("", rest) } else { rest.split_once('\n').unwrap() };
    dump::load(kind, &store.fixture, contents);

    for (name, flags) in MARKERS {
        assert_eq!(report(&store, name, flags)["reason"], "done", "the marker of {name}");
    }
    assert_eq!(report(&store, "keyed", &["--once", "order-18"])["outcome"], "ok");
    assert_eq!(store.run(&["forget", "daily", "--once", "daily"]).code, Some(0));
    assert_eq!(report(&store, "daily", &["--once", "daily"])["outcome"], "ok");

    assert_eq!(report(&store, "paused:job", &[])["reason"], "paused");
    assert!(store.run(&["status", "paused:job"]).stdout.contains("maintenance"));
    assert_eq!(store.run(&["resume", "paused:*"]).code, Some(0));
    assert_eq!(report(&store, "paused:job", &[])["outcome"], "ok");

    assert_eq!(json_lines(&store, &["status", "history"])[0]["last_ok"]["exit_code"], 0);
    report(&store, "history", &[]);
    let runs = json_lines(&store, &["history", "history"]);
    assert_eq!(runs.iter().map(|run| run["exit_code"].clone()).collect::<Vec<_>>(), [0, 3, 0], "{runs:?}");

    check_lease(&store, LeaseTicket::from_bytes(ticket.as_bytes()).unwrap());
    if release > Version::V0_1_0 {
        clients::check(&store, &serde_json::from_str(kept).unwrap());
    }

    if has_counter(kind) {
        let last = json_lines(&store, &["history", "counter"])[0]["token"].as_u64().unwrap();
        let next = report(&store, "counter", &[])["token"].as_u64().unwrap();
        assert!(COUNTER < last && last < next, "{last}, then {next}");
    }
}

fn check_lease(store: &Store, ticket: LeaseTicket) {
    assert_eq!(ticket.name().as_str(), "held");
    if !store.restores_leases() {
        return;
    }
    assert_eq!(report(store, "held", &[])["reason"], "busy");
    let status = json_lines(store, &["status", "held"]).remove(0);
    assert_eq!(status["holders"][0]["id"], ticket.owner_id());
    assert_eq!(status["holders"][0]["note"], "import");
    let mut renew = store.leasehold(&["renew", "held"]);
    let renewed = renew.env("LEASE_TOKEN", status["token"].to_string()).output().unwrap();
    assert!(renewed.status.success(), "{renewed:?}");
    if has_counter(store.kind) {
        assert_eq!(status["token"], ticket.token().get());
        let client = Leasehold::connect(&store.url()).unwrap();
        client.resume(ticket).unwrap().release().unwrap();
        assert_eq!(report(store, "held", &[])["outcome"], "ok");
    }
}

fn record(kind: Kind, layout: Option<&'static str>) {
    assert_eq!(binary(), LATEST.binary(), "LEASEHOLD_TEST_BINARY must name the latest release");
    let store = Store::start(kind, layout).unwrap();
    let started = now_within_one_hour();
    for (name, flags) in MARKERS {
        report(&store, name, flags);
    }
    assert_eq!(store.run(&["pause", "paused:*", "--for", "2h", "--note", "maintenance"]).code, Some(0));
    report(&store, "history", &[]);
    assert_eq!(store.run(&["run", "history", "-c", "exit 3"]).code, Some(3));
    let token = store.run(&["acquire", "held", "--ttl", "10m", "--note", "import"]).stdout;
    let ticket = store.released_client(&["find", "held", token.trim()]);
    let kept = clients::record(&store);

    if has_counter(kind) {
        report(&store, "counter", &[]);
        let sql = match kind {
            Kind::Sqlite => format!("UPDATE state SET last = {COUNTER}, high_water = {COUNTER}"),
            _ => format!("UPDATE leasehold_name SET last_token = {COUNTER} WHERE name = 'counter'"),
        };
        if kind == Kind::Redis {
            let mut connection = dump::redis_connection(&store.fixture);
            let is_fenced = layout == Some("redisson-fenced");
            let key = if is_fenced { "redisson_lock_token:{counter}" } else { "leasehold:tokens" };
            redis::cmd("SET").arg(key).arg(COUNTER).exec(&mut connection).unwrap();
        } else {
            dump::execute(kind, &store.fixture, &sql);
        }
        report(&store, "counter", &[]);
    }
    let contents = dump::save(kind, &store.fixture);
    let ended = Timestamp::now();
    assert!(ended.duration_since(started).as_secs() < 30, "the dump would not fit into one period");
    std::fs::write(store.file(LATEST), format!("{ended}\n{ticket}\n{kept}\n{contents}\n")).unwrap();
}

macro_rules! store {
    ($name:ident: $kind:ident, $layout:expr, $($test:ident: $release:ident),+) => {
        mod $name {
            $(#[test]
            fn $test() {
                super::check(super::Version::$release, super::Kind::$kind, $layout);
            })+

            #[test]
            #[ignore = "overwrites the dump; see README.md: cargo test -p leasehold-cli --all-features --test compat -- --ignored record"]
            fn record() {
                super::record(super::Kind::$kind, $layout);
            }
        }
    };
    ($name:ident: $kind:ident) => {
        store!($name: $kind, None, data_of_0_1_0_still_counts: V0_1_0, data_of_0_1_1_still_counts: V0_1_1);
    };
}

store!(sqlite: Sqlite);
store!(redis_server: Redis);
store!(redis_redisson: Redis, Some("redisson"), data_of_0_1_1_still_counts: V0_1_1);
store!(redis_redisson_fenced: Redis, Some("redisson-fenced"), data_of_0_1_1_still_counts: V0_1_1);
store!(etcd: Etcd);
store!(zookeeper: Zookeeper);
store!(postgres: Postgres);
store!(mysql: Mysql);
