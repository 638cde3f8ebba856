//! Each release and the current code share each store, as in a half-upgraded fleet.

mod alerts;
mod crontabs;
mod db;
mod export;
mod http;
mod library;
mod scheduler;

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use leasehold::bindings::IgnorePoison as _;
use leasehold_testbed::wait;

use crate::backend::{Backend, Store};
use crate::runner::Case;
use crate::sandbox::{Running, Sandbox};
use crate::version::Version;

sweep!(6 at once, also on redlock: Redlock);
sweep!(6 at once on redisson: Redisson, redisson_fenced: RedissonFenced);
sweep!(6 at once on kubernetes: Kubernetes, mongodb: MongoDb);

const SHORT_JOB: &str = "sh job $$ & sleep 0.05; touch $$.stop; wait";

impl Version {
    fn spawn<'a>(self, sandbox: &'a Sandbox, line: &str) -> Running<'a> {
        sandbox.start(&mut sandbox.command_line(self.binary(), line))
    }
}

/// Values of `--once` and `--tz`, including those whose marker key has changed.
const PERIODS: [&[&str]; 10] = [
    &["order-17"],
    &["hourly"],
    &["daily"],
    &["weekly"],
    &["monthly"],
    &["daily", "--tz", "Asia/Tokyo"],
    &["hourly", "--tz", "Etc/UTC"],
    &["12h", "--tz", "America/New_York"],
    &["@daily"],
    &["0 * * * *"],
];

fn cases(backend: &Backend) -> Vec<Case> {
    let store = backend.store;
    let oldest = match store {
        Store::Kubernetes | Store::MongoDb => Version::V0_1_2,
        Store::Redisson | Store::RedissonFenced => Version::V0_1_1,
        Store::Sqlite
        | Store::Redis
        | Store::Redlock
        | Store::Etcd
        | Store::Zookeeper
        | Store::Postgres
        | Store::MariaDb
        | Store::MySql => Version::V0_1_0,
    };
    // A selection that names a release needs no other to be built.
    let selection = crate::runner::selection();
    let named = Version::RELEASES.into_iter().find(|release| selection.contains(release.name()));
    let oldest = oldest.max(named.unwrap_or(oldest));
    // Later versions have to accept the tables of the oldest. 0.1.0 cannot create them on MySQL 9.6.
    let creator = if store == Store::MySql { oldest.max(Version::V0_1_1) } else { oldest };
    // On SQLite, each case creates its own file.
    if store != Store::Sqlite {
        creator.spawn(&Sandbox::new(backend, "setup"), "run NAME -- true").exits(0);
    }

    let mut cases = Vec::new();
    for release in Version::RELEASES.into_iter().filter(|release| *release >= oldest) {
        cases.push(Case::new(format!("contention, {}", release.name()), move |sandbox| {
            let _turn = contention_turn();
            contention(sandbox, release);
        }));
        let queued: &[&str] = if store.has_queue() { &["fair", "semaphore"] } else { &[] };
        for primitive in [&["mutex", "blocking", "multi", "leader"], queued].concat() {
            let label = format!("library contention, {primitive}, {}", release.name());
            cases.push(Case::new(label, move |sandbox| {
                let _turn = contention_turn();
                library::contention(sandbox, primitive, release);
            }));
        }
        cases.extend(in_turn(store, release, Version::Current));
        cases.extend(in_turn(store, Version::Current, release));
        if release >= Version::V0_1_3 {
            cases.extend(scheduler::cases(store, release));
        }
        if release >= Version::V0_1_5 {
            cases.extend(alerts::cases(release));
        }
        if release >= Version::V0_1_4 {
            let label = format!("remembered forever, {}", release.name());
            cases.push(Case::new(label, move |sandbox| db::forever(sandbox, release)));
        }
    }
    cases
}

/// The cases in which one version acts after the other.
fn in_turn(store: Store, first: Version, second: Version) -> Vec<Case> {
    let has_service = first.min(second) >= Version::V0_1_1;
    let has_ledger = first.min(second) >= Version::V0_1_1 || store != Store::Redlock;
    let has_idempotency = has_service && store.has_queue() && store != Store::Zookeeper;
    let has_jobs = first.min(second) >= Version::V0_1_2;
    let has_attempts = first.min(second) >= Version::V0_1_3;
    let has_named_crontabs = first.min(second) >= Version::V0_1_5;
    let label = |what: &str| format!("{what}, {} then {}", first.name(), second.name());
    let mut cases = Vec::new();
    let mut add = |what: &str, is_supported: bool, body: fn(&Sandbox, Version, Version)| {
        cases.extend(
            is_supported.then(|| Case::new(label(what), move |sandbox| body(sandbox, first, second))),
        );
    };
    add("holder", true, holder);
    add("script lease", true, script_lease);
    add("cooldown", has_ledger, cooldown);
    add("pause", has_ledger, pause);
    add("history", has_ledger, history);
    add("list of jobs", has_jobs, list_of_jobs);
    add("attempts", has_attempts, attempts);
    add("scheduler, deployment of a named crontab", has_named_crontabs, crontabs::deployment);
    add("export", has_jobs && store.has_transfers(), export::ticket);
    add("library holder", true, library::holder);
    add("library ticket", true, library::ticket);
    add("library readers", store.has_queue(), library::readers);
    add("library semaphore", store.has_queue(), library::semaphore);
    add("library once", has_ledger, library::once);
    add("HTTP handle", has_service, http::handle);
    add("HTTP once", has_service, http::once);
    add("HTTP job", has_jobs, http::job);
    add("HTTP attempt", has_attempts, http::attempt);
    add("HTTP result", has_attempts, http::result);
    add("HTTP Idempotency-Key", has_idempotency, http::idempotency_key);
    for period in PERIODS.into_iter().filter(|_| has_ledger) {
        let label = label(&format!("--once {}", period.join(" ")));
        cases.push(Case::new(label, move |sandbox| once(sandbox, period, first, second)));
    }
    cases
}

/// Contention cases run one at a time. 0.1.0 starts its command on the short grant that follows a wait, and loses the
/// lease if the processors are too busy to renew it.
fn contention_turn() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().ignore_poison()
}

fn contention(sandbox: &Sandbox, release: Version) {
    const ROUNDS: usize = 8;
    let script = format!(
        "for round in $(seq {ROUNDS}); do \"$0\" run {} --wait 50s -c '{SHORT_JOB}' || exit; done",
        sandbox.name
    );
    let workers = [release, Version::Current, release, Version::Current]
        .map(|version| sandbox.start(sandbox.command("sh").args(["-c", &script]).arg(version.binary())));
    for worker in workers {
        worker.exits(0);
    }
    assert_eq!((sandbox.logged("overlap"), sandbox.logged("start")), (0, 4 * ROUNDS));
    assert_tokens_rise(sandbox);
}

fn wait_until_queued(sandbox: &Sandbox) {
    wait::until("the waiter is queued", || {
        !sandbox.store.has_queue() || sandbox.inspect().waiters.len() == 1
    });
}

fn assert_tokens_rise(sandbox: &Sandbox) {
    let log = sandbox.read("log");
    let starts = log.lines().filter(|line| line.starts_with("start"));
    let tokens: Vec<u64> = starts.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect();
    assert!(tokens.is_sorted_by(|one, next| one < next), "tokens do not rise");
}

fn holder(sandbox: &Sandbox, first: Version, second: Version) {
    let holder = first.spawn(sandbox, "run NAME -- sh job holder");
    sandbox.wait_for_start("holder");
    second.spawn(sandbox, "run NAME --busy fail -- true").exits(75);
    second.spawn(sandbox, "status NAME").exits(0);
    let waiter = second.spawn(sandbox, "run NAME --wait 50s -- sh job waiter");
    wait_until_queued(sandbox);
    sandbox.stop("all");
    holder.exits(0);
    waiter.exits(0);
    assert_eq!((sandbox.logged("overlap"), sandbox.logged("start waiter")), (0, 1));
}

fn script_lease(sandbox: &Sandbox, first: Version, second: Version) {
    let token = first.spawn(sandbox, "acquire NAME --ttl 1m").exits(0).stdout;
    second.spawn(sandbox, "try NAME").exits(75);
    for (subcommand, code) in [("check", 0), ("renew", 0), ("release", 0), ("check", 79)] {
        let mut command = sandbox.command_line(second.binary(), &format!("{subcommand} NAME"));
        sandbox.start(command.env("LEASE_TOKEN", token.trim())).exits(code);
    }
    first.spawn(sandbox, "run NAME --busy fail -- true").exits(0);
}

fn cooldown(sandbox: &Sandbox, first: Version, second: Version) {
    first.spawn(sandbox, "run NAME --at-least 5m -- true").exits(0);
    second.spawn(sandbox, "run NAME --busy fail -- true").exits(75);
}

fn pause(sandbox: &Sandbox, first: Version, second: Version) {
    first.spawn(sandbox, "pause NAME --for 1h").exits(0);
    second.spawn(sandbox, "run NAME -- false").exits(0);
    second.spawn(sandbox, "resume NAME").exits(0);
    first.spawn(sandbox, "run NAME -- false").exits(1);
}

fn history(sandbox: &Sandbox, first: Version, second: Version) {
    first.spawn(sandbox, "run NAME -- true").exits(0);
    second.spawn(sandbox, "run NAME -- false").exits(1);
    for version in [first, second] {
        let printed = version.spawn(sandbox, "history NAME --json").exits(0).stdout;
        let runs = printed.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        assert_eq!(runs.map(|run| run["outcome"].clone()).collect::<Vec<_>>(), ["failed", "ok"]);
    }
}

fn list_of_jobs(sandbox: &Sandbox, first: Version, second: Version) {
    let listed = |version: Version| version.spawn(sandbox, "jobs NAME --json").wait().stdout;
    let state =
        |version| serde_json::from_str::<serde_json::Value>(&listed(version)).unwrap()["state"].clone();
    first.spawn(sandbox, "run NAME --overdue 1h --no-history -- false").exits(1);
    assert_eq!(state(second), "failed");
    second.spawn(sandbox, "run NAME --overdue 1h --no-history -- true").exits(0);
    assert_eq!(state(first), "ok");
    second.spawn(sandbox, "jobs retire NAME").exits(0);
    assert_eq!(listed(first), "");
}

fn attempts(sandbox: &Sandbox, first: Version, second: Version) {
    let run = |version: Version, retries: u32| {
        let flags = format!("--once-key k --standby 1m --retries {retries} --retry-delay 1ms");
        version.spawn(sandbox, &format!("run NAME {flags} -- false"))
    };
    run(first, 0).exits(1);
    run(second, 0).exits(0);
    run(second, 1).exits(1);
    run(first, 1).exits(0);
    let runs = sandbox.json("history NAME");
    assert_eq!(runs.iter().filter_map(|run| run["attempt"].as_u64()).collect::<Vec<_>>(), [2, 1]);
}

fn once(sandbox: &Sandbox, period: &[&str], first: Version, second: Version) {
    // Every period here starts on a full hour, so both runs must fall within one.
    while jiff::Timestamp::now().as_second() % 3600 > 3540 {
        std::thread::sleep(Duration::from_secs(1));
    }
    sandbox.stop("all");
    for version in [first, second, first] {
        let mut command = sandbox.command_line(version.binary(), "run NAME --busy fail --once");
        sandbox.start(command.args(period).args(["--", "sh", "job", "once"])).exits(0);
        assert_eq!(sandbox.logged("start"), 1, "starts after the {version:?} binary ran");
    }
}
