//! The Rust library against other libraries, on each kind of Redis deployment.

use std::slice;
use std::time::Duration;

use leasehold_harness::BoxError;
use leasehold_harness::servers::Server;
use leasehold_harness::servers::cluster::{Cluster, ClusterConfig};
use leasehold_harness::servers::nodes::Nodes;
use leasehold_harness::servers::redis::{Redis, query, tls_url, url};

use super::{CONTENDERS, MANY, Rows};
use crate::delay::DelayProxy;
use crate::metrics::format_number;
use crate::protocol::RoundRequest;
use crate::report::Row;
use crate::runner::{Budget, Runner};
use crate::subjects::{
    LEASEHOLD, LEASEHOLD_BLOCKING, LEASEHOLD_NOT_AWAITING, LEASEHOLD_UNBATCHED, REDISSON, REDISSON_FENCED,
    REDSYNC, RSLOCK, RUEIDISLOCK, Subject,
};

pub(super) fn open() -> Redis {
    Redis::default().without_login()
}

/// Returns a runner that also measures the Rust library's locks in the baseline.
fn new_runner(url: String, servers: &[Server], budget: Budget) -> Runner<'_> {
    Runner::new(url, budget).on_redis(servers).with_baseline(&[LEASEHOLD, LEASEHOLD_BLOCKING])
}

pub(super) fn plain(budget: Budget) -> Rows {
    let server = open().start()?;
    let mut runner = new_runner(url(&server), slice::from_ref(&server), budget);
    let mut rows = one_caller(&mut runner, "Redis")?;
    let [ours, peers @ ..] =
        runner.measure([LEASEHOLD, RSLOCK, RUEIDISLOCK, REDSYNC], &RoundRequest::new_names(MANY))?;
    rows.extend(Row::against(Row::rate, "Redis, 256 tasks", &ours, &peers));
    Ok(rows)
}

/// Redisson has a part of its own, because its warm-ups take longer than all of `plain`.
pub(super) fn redisson(budget: Budget) -> Rows {
    against_redisson(REDISSON, budget)
}

/// Against a peer that also issues fencing tokens.
pub(super) fn fenced(budget: Budget) -> Rows {
    against_redisson(REDISSON_FENCED, budget)
}

fn against_redisson(peer: Subject, budget: Budget) -> Rows {
    let server = open().start()?;
    let mut runner = Runner::new(url(&server), budget).on_redis(slice::from_ref(&server));
    let [ours, redisson] = runner.measure([LEASEHOLD, peer], &RoundRequest::new_names(MANY))?;
    Ok(vec![Row::rate("Redis, 256 tasks", &ours, &redisson)])
}

/// The server's cost of a lock, against that of rslock's `SET NX` and compare-and-delete.
pub(super) fn unbatched(budget: Budget) -> Rows {
    let server = open().start()?;
    let mut runner = Runner::new(url(&server), budget).on_redis(slice::from_ref(&server));
    let [ours, rslock] = runner.measure([LEASEHOLD_UNBATCHED, RSLOCK], &RoundRequest::uncontended(MANY))?;
    Ok(vec![Row::server_time("Redis, 256 callers, against `SET NX`", &ours, &rslock)])
}

pub(super) fn tls(budget: Budget) -> Rows {
    let server = Redis { tls: true, ..Redis::default() }.start()?;
    let mut runner = new_runner(tls_url(&server), slice::from_ref(&server), budget);
    let mut rows = one_caller(&mut runner, "TLS and password")?;
    let [ours, rslock] = runner.measure([LEASEHOLD, RSLOCK], &RoundRequest::new_names(MANY))?;
    rows.extend(Row::against(Row::rate, "TLS and password, 256 tasks", &ours, [&rslock]));
    Ok(rows)
}

fn one_caller(runner: &mut Runner<'_>, setup: &str) -> Rows {
    let [task, thread, rslock] = runner.measure_latency([LEASEHOLD, LEASEHOLD_BLOCKING, RSLOCK])?;
    let mut rows = Row::against(Row::latency, &format!("{setup}, async"), &task, [&rslock]);
    rows.extend(Row::against(Row::latency, &format!("{setup}, blocking"), &thread, [&rslock]));
    Ok(rows)
}

pub(super) fn redlock(budget: Budget) -> Rows {
    let nodes = Nodes::start(3, &open())?;
    // The delay is checked like the default of ten minutes, but passes soon. Uptime has whole seconds.
    let mut runner = new_runner(nodes.url("?restart_delay=1s"), &nodes.servers, budget);
    std::thread::sleep(Duration::from_secs(3));
    let [ours, peers @ ..] = runner.measure([LEASEHOLD, REDSYNC, RSLOCK], &RoundRequest::new_names(MANY))?;
    Ok(Row::against(Row::rate, "Redlock on 3 nodes, 256 tasks", &ours, &peers))
}

pub(super) fn cluster(budget: Budget) -> Rows {
    // The timeout is Redis's default.
    let node_timeout = Duration::from_secs(15);
    let cluster = Cluster::start(&ClusterConfig {
        masters: 3,
        replicas: 0,
        node_timeout,
        redis: open(),
        hosts: Vec::new(),
    })?;
    let mut runner = new_runner(cluster.url(""), &cluster.servers, budget);
    let [ours, redisson] = runner.measure([LEASEHOLD, REDISSON], &RoundRequest::new_names(MANY))?;
    Ok(Row::against(Row::rate, "Cluster of 3 primaries, 256 tasks", &ours, [&redisson]))
}

pub(super) fn replica(budget: Budget) -> Rows {
    let primary = open().line("repl-diskless-sync-delay 0").start()?;
    let address = primary.address();
    let replica = open().line(format!("replicaof {} {}", address.ip(), address.port())).start()?;
    wait_for_replica(&primary)?;
    let mut runner = new_runner(url(&primary) + "?min_replicas=1", slice::from_ref(&primary), budget)
        .with_url(REDISSON, format!("redis://{address},{}", replica.address()));
    let [ours, redisson] = runner.measure([LEASEHOLD, REDISSON], &RoundRequest::new_names(MANY))?;
    if let Some(side) = [&ours, &redisson].into_iter().find(|side| side.metrics.waits <= 0.0) {
        return Err(format!("{} does not wait for the replica", side.name).into());
    }
    Ok(Row::against(Row::rate, "One confirmed replica, 256 tasks", &ours, [&redisson]))
}

fn wait_for_replica(primary: &Server) -> Result<(), BoxError> {
    for _ in 0..600 {
        if query(primary, &["WAIT", "1", "1"])?.starts_with(":1") {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Err("the replica does not connect".into())
}

/// With the round trip of a network.
pub(super) fn delay(budget: Budget) -> Rows {
    let server = open().start()?;
    let proxy = DelayProxy::start(server.address(), Duration::from_millis(1))?;
    let mut runner = new_runner(format!("redis://{}", proxy.address()), slice::from_ref(&server), budget);
    let [awaiting, not_awaiting, one] =
        runner.measure_latency([LEASEHOLD, LEASEHOLD_NOT_AWAITING, RSLOCK])?;
    let [ours, rslock] = runner.measure([LEASEHOLD, RSLOCK], &RoundRequest::new_names(MANY))?;
    drop(runner);
    proxy.stop()?;
    let mut rows = Row::against(Row::latency, "1 ms round trip, async", &awaiting, [&one]);
    // A peer's lock has two round trips, so it is no comparison.
    rows.push(Row::single(
        "One caller's lock with `release_in_background`, on Redis with a 1 ms round trip",
        format!(
            "{} µs, which includes only the acquire's round trip",
            format_number(not_awaiting.metrics.p50)
        ),
    ));
    rows.extend(Row::against(Row::rate, "1 ms round trip, 256 tasks", &ours, [&rslock]));
    Ok(rows)
}

pub(super) fn contended(budget: Budget) -> Rows {
    let server = open().start()?;
    let baton = tempfile::NamedTempFile::new()?;
    let mut runner = new_runner(url(&server), slice::from_ref(&server), budget).processes(CONTENDERS);
    let [ours, rslock] = runner.measure([LEASEHOLD, RSLOCK], &RoundRequest::handoff(baton.path()))?;
    Ok(Row::against(Row::contended, "Redis", &ours, [&rslock]))
}
