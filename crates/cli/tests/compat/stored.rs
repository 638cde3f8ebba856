//! Data that commit 45515a8 wrote still counts, on every store.

use std::time::Duration;

use jiff::Timestamp;
use leasehold::blocking::Leasehold;
use leasehold::{LeaseTicket, Token};
use regex::{Captures, Regex};
use serde_json::Value;

use crate::fixture::{Fixture, Kind};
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

fn file(kind: Kind) -> std::path::PathBuf {
    data(&format!("{kind:?}.txt").to_lowercase())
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
        unit.map_or_else(|| text.to_owned(), |per_second| (number + delta * per_second).to_string())
    });
    shifted.into_owned()
}

fn json_lines(fixture: &Fixture, args: &[&str]) -> Vec<Value> {
    let finished = fixture.run(&[args, &["--json"]].concat());
    assert!(!finished.stdout.is_empty(), "{args:?}: {finished:?}");
    finished.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Runs `true` under a lock and returns the report.
fn report(fixture: &Fixture, name: &str, flags: &[&str]) -> Value {
    let finished = fixture.run(&[&["run", name, "--report", "report"], flags, &["--", "true"]].concat());
    assert_eq!(finished.code, Some(0), "{name}: {finished:?}");
    serde_json::from_str(&fixture.read("report")).unwrap()
}

fn check(kind: Kind) {
    let Some(fixture) = Fixture::start(kind) else { return };
    let text = std::fs::read_to_string(file(kind)).unwrap();
    let (recorded, rest) = text.split_once('\n').unwrap();
    let rest = shift(rest, recorded.parse().unwrap(), now_within_one_hour());
    let (ticket, contents) = rest.split_once('\n').unwrap();
    dump::load(kind, &fixture, contents);

    for (name, flags) in MARKERS {
        assert_eq!(report(&fixture, name, flags)["reason"], "done", "the marker of {name}");
    }
    assert_eq!(report(&fixture, "keyed", &["--once", "order-18"])["outcome"], "ok");
    assert_eq!(fixture.run(&["forget", "daily", "--once", "daily"]).code, Some(0));
    assert_eq!(report(&fixture, "daily", &["--once", "daily"])["outcome"], "ok");

    assert_eq!(report(&fixture, "paused:job", &[])["reason"], "paused");
    assert!(fixture.run(&["status", "paused:job"]).stdout.contains("maintenance"));
    assert_eq!(fixture.run(&["resume", "paused:*"]).code, Some(0));
    assert_eq!(report(&fixture, "paused:job", &[])["outcome"], "ok");

    assert_eq!(json_lines(&fixture, &["status", "history"])[0]["last_ok"]["exit_code"], 0);
    report(&fixture, "history", &[]);
    let runs = json_lines(&fixture, &["history", "history"]);
    assert_eq!(runs.iter().map(|run| run["exit_code"].clone()).collect::<Vec<_>>(), [0, 3, 0], "{runs:?}");

    check_lease(kind, &fixture, LeaseTicket::from_bytes(ticket.as_bytes()).unwrap());

    if has_counter(kind) {
        let last = json_lines(&fixture, &["history", "counter"])[0]["token"].as_u64().unwrap();
        let next = report(&fixture, "counter", &[])["token"].as_u64().unwrap();
        assert!(COUNTER < last && last < next, "{last}, then {next}");
    }
}

fn check_lease(kind: Kind, fixture: &Fixture, ticket: LeaseTicket) {
    assert_eq!(ticket.name().as_str(), "held");
    if matches!(kind, Kind::Sqlite | Kind::Zookeeper) {
        return;
    }
    assert_eq!(report(fixture, "held", &[])["reason"], "busy");
    let status = json_lines(fixture, &["status", "held"]).remove(0);
    assert_eq!(status["holders"][0]["id"], ticket.owner_id());
    assert_eq!(status["holders"][0]["note"], "import");
    let mut renew = fixture.leasehold(&["renew", "held"]);
    let renewed = renew.env("LEASE_TOKEN", status["token"].to_string()).output().unwrap();
    assert!(renewed.status.success(), "{renewed:?}");
    if has_counter(kind) {
        assert_eq!(status["token"], ticket.token().get());
        let client = Leasehold::connect(&fixture.url()).unwrap();
        client.resume(ticket).unwrap().release().unwrap();
        assert_eq!(report(fixture, "held", &[])["outcome"], "ok");
    }
}

fn record(kind: Kind) {
    let fixture = Fixture::start(kind).unwrap();
    let started = now_within_one_hour();
    for (name, flags) in MARKERS {
        report(&fixture, name, flags);
    }
    assert_eq!(fixture.run(&["pause", "paused:*", "--for", "2h", "--note", "maintenance"]).code, Some(0));
    report(&fixture, "history", &[]);
    assert_eq!(fixture.run(&["run", "history", "-c", "exit 3"]).code, Some(3));
    let token = fixture.run(&["acquire", "held", "--ttl", "10m", "--note", "import"]).stdout;
    let client = Leasehold::connect(&fixture.url()).unwrap();
    let token = Token::new(token.trim().parse().unwrap()).unwrap();
    let ticket = client.find("held", token).unwrap().unwrap().to_bytes();
    client.close().unwrap();

    if has_counter(kind) {
        report(&fixture, "counter", &[]);
        let sql = match kind {
            Kind::Sqlite => format!("UPDATE state SET last = {COUNTER}, high_water = {COUNTER}"),
            _ => format!("UPDATE leasehold_name SET last_token = {COUNTER} WHERE name = 'counter'"),
        };
        if kind == Kind::Redis {
            let mut connection = dump::redis_connection(&fixture);
            redis::cmd("SET").arg("leasehold:tokens").arg(COUNTER).exec(&mut connection).unwrap();
        } else {
            dump::execute(kind, &fixture, &sql);
        }
        report(&fixture, "counter", &[]);
    }
    let (ticket, contents) = (String::from_utf8(ticket).unwrap(), dump::save(kind, &fixture));
    let ended = Timestamp::now();
    assert!(ended.duration_since(started).as_secs() < 30, "the dump would not fit into one period");
    std::fs::write(file(kind), format!("{ended}\n{ticket}\n{contents}\n")).unwrap();
}

macro_rules! stores {
    ($($name:ident: $kind:ident),+) => {$(
        mod $name {
            #[test]
            fn released_data_still_counts() {
                super::check(super::Kind::$kind);
            }

            #[test]
            #[ignore = "overwrites the dump; run on 45515a8 (see README.md): cargo test -p leasehold-cli --test compat -- --ignored record"]
            fn record() {
                super::record(super::Kind::$kind);
            }
        }
    )+};
}

stores!(sqlite: Sqlite, redis_server: Redis, etcd: Etcd, zookeeper: Zookeeper, postgres: Postgres, mysql: Mysql);
