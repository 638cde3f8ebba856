//! Measures how often a busy lock changes hands when its holders work and the store is across a network.

use std::net::SocketAddr;
use std::time::Duration;

use leasehold::Clock;
use leasehold_core::BootTime;
use leasehold_harness::BoxError;
use leasehold_harness::servers::mongodb::MongoDb;
use leasehold_harness::servers::{Server, etcd, mysql, postgres, redis, zookeeper};
use tempfile::NamedTempFile;

use super::stores::for_a_jvm;
use super::{CONTENDERS, Rows};
use crate::delay::{DelayProxy, Totals};
use crate::durable;
use crate::protocol::RoundRequest;
use crate::report::Row;
use crate::runner::{Budget, Runner};
use crate::subjects::{
    ADVISORY_LOCK, CURATOR_CONTENDERS, ETCD_LOCK, GET_LOCK, LEASEHOLD, REDISSON_CONTENDERS,
    REDISSON_FENCED_CONTENDERS, RUEIDISLOCK, Subject,
};

pub(super) const HOLD_MS: u64 = 5;
pub(super) const ROUND_TRIP: Duration = Duration::from_millis(1);

pub(super) fn redis(budget: Budget) -> Rows {
    let server = super::redis::open().start()?;
    let peers = [REDISSON_CONTENDERS, REDISSON_FENCED_CONTENDERS, RUEIDISLOCK];
    Contest::start(&redis::url(&server), server.address(), budget)?.compare("Redis", &peers)
}

pub(super) fn postgres(budget: Budget) -> Rows {
    let server = durable::postgres()?;
    Contest::start(&postgres::url(&server), server.address(), budget)?.compare("PostgreSQL", &[ADVISORY_LOCK])
}

pub(super) fn mysql(budget: Budget) -> Rows {
    with_connections("MySQL", &durable::mysql()?, budget)
}

pub(super) fn mariadb(budget: Budget) -> Rows {
    with_connections("MariaDB", &durable::mariadb()?, budget)
}

pub(super) fn etcd(budget: Budget) -> Rows {
    let server = durable::etcd()?;
    Contest::start(&etcd::url(&server), server.address(), budget)?.compare("etcd", &[ETCD_LOCK])
}

pub(super) fn zookeeper(budget: Budget) -> Rows {
    let server = durable::zookeeper()?;
    let contest = Contest::start(&zookeeper::url(&server), server.address(), for_a_jvm(budget))?;
    contest.compare("ZooKeeper", &[CURATOR_CONTENDERS])
}

pub(super) fn mongodb(budget: Budget) -> Rows {
    durable::require_disk()?;
    let set = MongoDb::one_member()?;
    Contest::start(&set.url(), set.servers[0].address(), budget)?.compare("MongoDB", &[])
}

/// Also counts the connections that Leasehold opens in one round.
fn with_connections(store: &str, server: &Server, budget: Budget) -> Rows {
    let connections = || -> Result<f64, BoxError> {
        let row = mysql::query(server, "SHOW GLOBAL STATUS LIKE 'Connections'")?;
        Ok(row.trim_start_matches("Connections").trim().parse()?)
    };
    let mut contest = Contest::start(&mysql::url(server), server.address(), budget)?;
    let request = RoundRequest { millis: budget.millis, ..contest.request() };
    // This round fills the pools.
    contest.runner.run_once(LEASEHOLD, &request)?;
    let before = connections()?;
    let round = contest.runner.run_once(LEASEHOLD, &request)?;
    // Reading the counter takes a connection.
    let opened = connections()? - before - 1.0;
    // Each process has one more turn after the end of the round.
    let handoffs = round.changes * round.seconds() + CONTENDERS as f64;
    let mut rows = contest.compare(store, &[GET_LOCK])?;
    rows.push(Row::single(
        &format!("New {store} connections per handoff"),
        format!("{:.2}", opened / handoffs),
    ));
    Ok(rows)
}

/// Processes that contend for one lock through a proxy.
struct Contest {
    runner: Runner<'static>,
    proxy: DelayProxy,
    begun: BootTime,
    baton: NamedTempFile,
}

impl Contest {
    fn start(url: &str, server: SocketAddr, budget: Budget) -> Result<Self, BoxError> {
        let proxy = DelayProxy::start(server, ROUND_TRIP)?;
        let url = proxy.reroute(url);
        let runner = Runner::new(url, budget).processes(CONTENDERS).with_baseline(&[LEASEHOLD]);
        Ok(Self { runner, proxy, begun: Clock::system().now(), baton: NamedTempFile::new()? })
    }

    fn request(&self) -> RoundRequest {
        RoundRequest { hold_ms: HOLD_MS, ..RoundRequest::handoff(self.baton.path()) }
    }

    /// Returns a row for each peer, and for the baseline if there is one.
    fn compare(mut self, store: &str, peers: &[Subject]) -> Rows {
        let mut subjects = vec![LEASEHOLD];
        subjects.extend(peers);
        let request = self.request();
        let sides = self.runner.measure_all(&subjects, &request)?;
        drop(self.runner);
        let Totals { trips: _, replies, delayed, cpu_time } = self.proxy.stop()?;
        let delay = delayed.checked_div(replies).ok_or("no subject has used the proxy")?;
        let cores = cpu_time.div_duration_f64(Clock::system().now().since(self.begun));
        println!("the proxy delayed {replies} replies by {delay:.2?} on average, and used {cores:.2} cores");
        let (ours, others) = sides.split_first().ok_or("Leasehold has no results")?;
        let rows = Row::against(Row::handoffs, store, ours, others);
        if rows.is_empty() {
            return Ok(vec![Row::handoffs_alone(store, ours)]);
        }
        Ok(rows)
    }
}
