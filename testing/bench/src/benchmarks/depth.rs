//! Counts the round trips from the start of one client's release to the next holder's code in another client.

use std::time::Duration;

use leasehold::{Clock, Leasehold};
use leasehold_harness::BoxError;
use leasehold_harness::servers::{Server, etcd, mysql, postgres, redis, zookeeper};

use super::Rows;
use crate::delay::DelayProxy;
use crate::durable;
use crate::report::Row;
use crate::runner::Budget;

/// Much longer than a server's work, but not so long that Leasehold treats the link as slow.
const DELAY: Duration = Duration::from_millis(25);
/// Long enough for a waiter to join the queue and subscribe, and shorter than the interval of its refreshes.
const HOLD: Duration = Duration::from_millis(350);
/// The first handoffs open connections. On PostgreSQL, each client then spends round trips on preparing the statements
/// that it has used eight times.
const WARM_UP_HANDOFFS: usize = 24;

pub(super) fn redis(budget: Budget) -> Rows {
    measure("Redis", &super::redis::open().start()?, redis::url, budget)
}

pub(super) fn postgres(budget: Budget) -> Rows {
    measure("PostgreSQL", &durable::postgres()?, postgres::url, budget)
}

pub(super) fn mysql(budget: Budget) -> Rows {
    measure("MySQL", &durable::mysql()?, mysql::url, budget)
}

pub(super) fn mariadb(budget: Budget) -> Rows {
    measure("MariaDB", &durable::mariadb()?, mysql::url, budget)
}

pub(super) fn etcd(budget: Budget) -> Rows {
    measure("etcd", &durable::etcd()?, etcd::url, budget)
}

pub(super) fn zookeeper(budget: Budget) -> Rows {
    measure("ZooKeeper", &durable::zookeeper()?, zookeeper::url, budget)
}

fn measure(store: &str, server: &Server, url: fn(&Server) -> String, budget: Budget) -> Rows {
    let proxy = DelayProxy::start(server.address(), DELAY)?;
    let url = proxy.reroute(&url(server));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let handoffs = runtime.block_on(take_turns(&url, &proxy, WARM_UP_HANDOFFS + budget.rounds))?;
    proxy.stop()?;
    let (mut trips, mut times): (Vec<_>, Vec<_>) = handoffs.into_iter().skip(WARM_UP_HANDOFFS).unzip();
    println!("{store}: round trips {trips:?} in {times:.0?}");
    trips.sort_unstable();
    times.sort_unstable();
    let middle = trips.len() / 2;
    Ok(vec![Row::depth(store, trips[middle], times[middle].div_duration_f64(DELAY))])
}

/// Passes a lock back and forth between two clients. Returns the round trips and the duration of each handoff.
async fn take_turns(url: &str, proxy: &DelayProxy, count: usize) -> Result<Vec<(u32, Duration)>, BoxError> {
    let clock = Clock::system();
    let clients = [Leasehold::connect(url).await?, Leasehold::connect(url).await?];
    let locks = clients.each_ref().map(|client| client.lock("bench-wanted"));
    let mut lease = locks[1].acquire().await?;
    let mut handoffs = Vec::new();
    for waiter in locks.iter().cycle().take(count) {
        let release = async {
            clock.sleep_until(clock.now().after(HOLD)).await;
            let depth = proxy.depth();
            let time = clock.now();
            lease.release().await.map(|()| (depth, time))
        };
        let acquire = async { waiter.acquire().await.map(|next| (next, proxy.depth(), clock.now())) };
        let (released, acquired) = tokio::join!(Box::pin(release), Box::pin(acquire));
        let (depth_before, begun) = released?;
        let (next, depth, ended) = acquired?;
        handoffs.push((depth - depth_before, ended.since(begun)));
        lease = next;
    }
    lease.release().await?;
    for client in clients {
        client.close().await?;
    }
    Ok(handoffs)
}
