//! `list` with many locks and many unrelated keys.

use std::process::Stdio;
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::Leasehold;
use leasehold_testbed::faults::proxy::Mode;
use leasehold_testbed::servers::nodes;
use leasehold_testbed::servers::redis;
use leasehold_testbed::servers::redis::LOGIN;

use super::round_trips::RoundTrips;
use crate::fixture::{Finished, Fixture, Kind, Process};

const LOCKS: usize = 10_000;

fn with_patience(url: &str) -> String {
    format!("{url}?timeout=30s")
}

/// Holds `count` locks while `work` runs.
fn holding(url: &str, count: usize, work: impl FnOnce()) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let client =
        runtime.block_on(Leasehold::builder().timeout(Duration::from_secs(60)).connect(url)).unwrap();
    let lock = |index| client.lock(format!("job:{index:05}")).ttl(Duration::from_secs(600));
    let locks: Vec<_> = (0..count).map(lock).collect();
    let batches = locks.chunks(200).map(|batch| try_join_all(batch.iter().map(|lock| lock.acquire())));
    let leases: Vec<_> = batches.map(|batch| runtime.block_on(batch).unwrap()).collect();
    work();
    std::mem::forget(leases);
}

fn lines(list: &Finished) -> usize {
    assert_eq!(list.code, Some(0), "{}", list.stderr);
    list.stdout.lines().count()
}

fn needs_few_round_trips(kind: Kind) {
    let Some(fixture) = Fixture::start(kind) else { return };
    let url = with_patience(&fixture.direct_url());
    assert_eq!(fixture.run(&["-s", &url, "run", "job:09999", "--", "true"]).code, Some(0));
    holding(&url, LOCKS, || {
        let proxy = RoundTrips::to(fixture.server().address());
        let url = url.replace(&fixture.server().address().to_string(), &proxy.address.to_string());
        let mut list = fixture.leasehold(&["-s", &url, "--timeout", "60s", "list", "--all", "--json"]);
        let list = Process::spawn(list.stderr(Stdio::inherit()));
        proxy.watch(list.pid());
        proxy.watch(fixture.server().pid().unwrap().as_raw_pid().unsigned_abs());
        // The proxy makes a debug build and its server take turns, which takes a minute on etcd.
        let listed = list.wait_within(Duration::from_secs(300)).stdout;
        assert_eq!(listed.lines().count(), LOCKS);
        let last: serde_json::Value = serde_json::from_str(listed.lines().last().unwrap()).unwrap();
        assert!(last["name"] == "job:09999" && last["last_ok"].is_object(), "{last}");
        println!("{} round trips", proxy.count());
        assert!(proxy.count() <= 200, "{} round trips", proxy.count());
    });
}

#[test]
#[cfg_attr(xtask, heavy)]
fn ten_thousand_locks_on_redis() {
    needs_few_round_trips(Kind::Redis);
}

#[test]
#[cfg_attr(xtask, heavy)]
fn ten_thousand_locks_on_postgres() {
    needs_few_round_trips(Kind::Postgres);
}

#[test]
#[cfg_attr(xtask, heavy)]
fn ten_thousand_locks_on_mariadb() {
    needs_few_round_trips(Kind::Mysql);
}

#[test]
#[cfg_attr(xtask, heavy)]
fn ten_thousand_locks_on_etcd() {
    needs_few_round_trips(Kind::Etcd);
}

#[test]
#[cfg_attr(xtask, heavy)]
fn ten_thousand_locks_on_zookeeper() {
    needs_few_round_trips(Kind::Zookeeper);
}

#[test]
fn redis_is_scanned_once_and_not_for_a_name() {
    let Some(fixture) = Fixture::start(Kind::Redis) else { return };
    let scans = |args: &[&str], rows: usize| {
        redis::query(fixture.server(), &["CONFIG", "RESETSTAT"]).unwrap();
        let list = fixture.run(args);
        assert_eq!(lines(&list), rows + 1, "{list:?}");
        let stats = redis::query(fixture.server(), &["INFO", "commandstats"]).unwrap();
        let calls = stats.split_once("cmdstat_scan:calls=").and_then(|(_, rest)| rest.split_once(','));
        (calls.map_or(0, |(calls, _)| calls.parse().unwrap()), list.stderr)
    };
    holding(&fixture.direct_url(), 30, || {
        let (count, footer) = scans(&["-v", "list", "job:0000*", "job:0001*"], 20);
        assert!(count == 1 && footer.contains("20 of 30 locks"), "{count} scans: {footer}");
        assert_eq!(scans(&["-v", "list", "job:00003", "job:00004", "free"], 2).0, 0);
    });
}

/// Lists on a terminal. Each server needs at least 25 calls of SCAN, which together take longer than the timeout.
fn a_scan_may_outlast_the_timeout(servers: usize, url: impl Fn(Vec<String>) -> String) {
    let fixtures: Option<Vec<_>> = (0..servers).map(|_| Fixture::start(Kind::Redis)).collect();
    let Some(fixtures) = fixtures else { return };
    // In small steps, because a query has a short timeout.
    for step in 0..125 {
        let populate = format!("for i = 1, 1000 do redis.call('SET', 'other:{step}:' .. i, '') end");
        for fixture in &fixtures {
            redis::query(fixture.server(), &["EVAL", &populate, "0"]).unwrap();
        }
    }
    let url = url(fixtures.iter().map(|fixture| fixture.proxy().address().to_string()).collect());
    holding(&url, 3, || {
        fixtures.iter().for_each(|fixture| fixture.proxy().set(Mode::Delay(Duration::from_millis(50))));
        let line = format!("$LH -s '{url}' --timeout 2s list");
        let shown = Fixture::sqlite().spawn_in_terminal(&line).wait().stdout;
        assert!(shown.contains("searching the store for locks") && shown.contains("3 locks"), "{shown}");
    });
}

#[test]
fn a_long_scan_shows_progress_on_redis() {
    a_scan_may_outlast_the_timeout(1, |addresses| with_patience(&format!("redis://{LOGIN}{}", addresses[0])));
}

#[test]
fn a_long_scan_shows_progress_on_redlock() {
    a_scan_may_outlast_the_timeout(3, |addresses| {
        nodes::url(addresses.into_iter(), "?restart_delay=0s&node_timeout=10s")
    });
}

#[test]
fn list_all_includes_locks_that_were_used_only_with_also() {
    let fixture = Fixture::sqlite();
    assert_eq!(fixture.run(&["--namespace", "n", "run", "a", "--also", "b", "--", "true"]).code, Some(0));
    assert_eq!(fixture.run(&["--namespace", "n", "list", "--all", "-o", "name"]).stdout, "a\nb\n");
    assert_eq!(fixture.run(&["--namespace", "n", "list", "--all", "-o", "name", "b", "c"]).stdout, "b\n");
}
