//! Many waiters that give up and return, beside one holder, while writes are slow.
//!
//! The holder keeps its lease, its release is acknowledged, and a waiter that stays then gets the lock.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use futures_util::future::select_all;
use leasehold::config::DEFAULT_TTL;
use leasehold::{Error, Leasehold};
use leasehold_harness::faults::proxy::Mode;
use leasehold_harness::servers::database::Database::{self, MariaDb, MySql, Postgres};
use leasehold_harness::servers::production::sql::Sql;
use leasehold_harness::servers::production::{
    Cluster, Deployment, Etcd, Kubernetes, MongoDb, Redis, Redlock, Sentinel, ZooKeeper,
};
use leasehold_harness::servers::{mysql, or_skip, postgres};

use super::clients::{Access, PATIENCE, connect, release, take, with_option};

const WAITERS: usize = 64;
/// ZooKeeper accepts only 60 connections from one address.
const ZOOKEEPER_WAITERS: usize = 24;
/// How long each waiter waits before it starts again.
const WAIT: Duration = Duration::from_secs(2);
/// How long a commit or a round trip takes.
const SLOW: Duration = Duration::from_millis(100);

/// A library that makes each sync take 100 ms, once the server's folder has a file `clock.slow`. The server loads it in
/// place of a fake clock, whose variable names the file.
const SLOW_DISK: &str = r#"
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

int fsync(int file) {
    char path[4096];
    snprintf(path, sizeof path, "%s.slow", getenv("LEASEHOLD_CLOCK"));
    if (access(path, F_OK) == 0) usleep(100000);
    return 0;
}

int fdatasync(int file) { return fsync(file); }
"#;

fn compile_slow_disk(folder: &Path) -> PathBuf {
    let source = folder.join("slow_disk.c");
    let library = folder.join("slow_disk.so");
    std::fs::write(&source, SLOW_DISK).unwrap();
    let status = Command::new("cc").args(["-shared", "-fPIC", "-o"]).arg(&library).arg(source).status();
    assert!(status.unwrap().success());
    library
}

/// Holds a lock for `hold` while the waiters come and go, calls `before_release`, and hands the lock over.
async fn outlasts(
    holder: &Leasehold,
    waiters: &[Leasehold],
    hold: Duration,
    before_release: impl FnOnce(),
) -> Vec<Error> {
    let lease = holder.lock("job").acquire().await.unwrap();
    let is_held = Cell::new(true);
    let timeouts = Cell::new(0);
    let errors = RefCell::new(Vec::new());
    let keep_waiting = async |client: &Leasehold| {
        loop {
            // On an overloaded server, the first waiter may always be one that has just given up.
            let wait = if is_held.get() { WAIT } else { PATIENCE };
            match client.lock("job").acquire_within(wait).await {
                Ok(_next) => return assert!(!is_held.get(), "the lock has two holders"),
                Err(Error::TimedOut { .. }) => timeouts.set(timeouts.get() + 1),
                Err(error) => {
                    errors.borrow_mut().push(error);
                    tokio::time::sleep(SLOW).await;
                }
            }
        }
    };
    let keep_lease = async {
        if let Ok(lost) = tokio::time::timeout(hold, lease.lost()).await {
            panic!("the lease was lost: {lost}");
        }
        before_release();
        is_held.set(false);
        let began = holder.clock().now();
        lease.release().await.expect("the release is acknowledged");
        println!("released in {:?}", holder.clock().now().since(began));
    };
    let first_grant = select_all(waiters.iter().map(|client| Box::pin(keep_waiting(client))));
    let handed_over = async { tokio::time::timeout(hold + PATIENCE, first_grant).await.is_ok() };
    let (is_handed_over, ()) = tokio::join!(handed_over, keep_lease);
    assert!(is_handed_over, "no waiter got the lock");
    let errors = errors.take();
    println!("{} waits timed out, and {} failed: {:?}", timeouts.get(), errors.len(), errors.last());
    assert!(timeouts.get() >= waiters.len(), "the waiters did not reach the store");
    errors
}

/// Opens the clients one after the other, and makes each log in.
async fn clients(url: &str, count: usize) -> Vec<Leasehold> {
    let mut clients = Vec::new();
    for _ in 0..count {
        let client = connect(url).await;
        client.inspect("job").await.unwrap();
        clients.push(client);
    }
    clients
}

/// Each commit takes 100 ms. With the server's default limit of connections, waiters may be refused.
async fn slow_commits(database: Database, max_connections: Option<usize>) {
    let folder = tempfile::tempdir().unwrap();
    let clock = Some(compile_slow_disk(folder.path()));
    let mut lines = Vec::from_iter(max_connections.map(|limit| format!("max_connections = {limit}")));
    let server = match database {
        Postgres => {
            let mut config = postgres::Postgres::default().without_login();
            config.clock = clock;
            config.lines = lines;
            config.start()
        }
        MariaDb => {
            // In shared memory its redo log needs no sync, so the binary log takes that part.
            lines.extend(
                ["log-bin", "sync-binlog = 1", "innodb-flush-log-at-trx-commit = 0"].map(str::to_owned),
            );
            mysql::Mysqld { clock, lines, ..mysql::Mysqld::mariadb() }.start()
        }
        MySql => {
            // A commit then syncs once, as on the other servers.
            lines.push("sync-binlog = 0".to_owned());
            mysql::Mysqld { clock, lines, ..mysql::Mysqld::mysql() }.start()
        }
    };
    let Some(server) = or_skip(server) else { return };
    let url = if database == Postgres { postgres::url(&server) } else { mysql::url(&server) };
    let holder = connect(&url).await;
    let waiters = clients(&url, WAITERS).await;
    std::fs::write(server.folder().join("clock.slow"), "").unwrap();
    let began = holder.clock().now();
    release(take(&holder, "probe", 1).await).await;
    assert!(holder.clock().now().since(began) >= 2 * SLOW, "the commits are not slow");

    let nothing_has_piled_up = || {
        // A full server may refuse the administrator too.
        if max_connections.is_none() {
            return;
        }
        let busy = if database == Postgres {
            let sql = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'locks' AND state <> 'idle'";
            postgres::query(&server, sql)
        } else {
            let sql = "SELECT count(*) FROM information_schema.processlist WHERE user = 'locks' AND command <> 'Sleep'";
            mysql::query(&server, sql)
        };
        let busy: usize = busy.unwrap().parse().unwrap();
        println!("{busy} sessions are busy");
        // Each client may have a claim, an abandoned claim and its withdrawal.
        assert!(busy <= 3 * WAITERS, "{busy} sessions are busy");
    };
    let errors = outlasts(&holder, &waiters, 4 * DEFAULT_TTL, nothing_has_piled_up).await;
    let refused = errors.iter().find(|error| error.to_string().contains("connections"));
    assert!(max_connections.is_none() || refused.is_none(), "{refused:?}");
}

/// Each round trip takes 100 ms, so a transaction keeps its rows for that long, and a conditional write often conflicts.
async fn slow_link(deployment: &impl Deployment, waiters: usize) {
    let (proxies, addresses) = deployment.behind_proxies().unwrap();
    let access = Access::through(deployment, &addresses);
    let url = &access.urls[0];
    let url =
        deployment.option_for_slow_server().map_or_else(|| url.clone(), |option| with_option(url, option));
    let holder = connect(&url).await;
    let waiters = clients(&url, waiters).await;
    proxies.iter().for_each(|proxy| proxy.set(Mode::Delay(SLOW / 2)));
    outlasts(&holder, &waiters, DEFAULT_TTL * 3 / 2, || ()).await;
}

macro_rules! with_slow_commits {
    ($($store:ident: $database:expr,)+) => {
        mod slow_commits {
            $(mod $store {
                use super::super::*;

                #[tokio::test]
                async fn enough_connections() {
                    slow_commits($database, Some(1000)).await;
                }

                #[tokio::test]
                async fn default_limit() {
                    slow_commits($database, None).await;
                }
            })+
        }
    };
}

macro_rules! with_slow_link {
    ($($store:ident: $start:expr, $waiters:expr;)+) => {
        mod slow_link {
            use super::*;

            $(#[tokio::test]
            async fn $store() {
                let Some(deployment) = or_skip($start) else { return };
                slow_link(&deployment, $waiters).await;
            })+
        }
    };
}

with_slow_commits! {
    postgres: Postgres,
    mariadb: MariaDb,
    mysql: MySql,
}

with_slow_link! {
    redis: Redis::start(), WAITERS;
    redis_sentinel: Sentinel::start(), WAITERS;
    redis_cluster: Cluster::start(), WAITERS;
    redlock: Redlock::start(), WAITERS;
    etcd: Etcd::start(1, false), WAITERS;
    zookeeper: ZooKeeper::start(1, false), ZOOKEEPER_WAITERS;
    postgres: Sql::start(Postgres), WAITERS;
    mariadb: Sql::start(MariaDb), WAITERS;
    mysql: Sql::start(MySql), WAITERS;
    kubernetes: Kubernetes::start(), WAITERS;
    mongodb: MongoDb::start(1), WAITERS;
}
