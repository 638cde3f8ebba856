//! What a store spends on a long queue, on many waiting clients, and on the sweeps of many clients.

use std::cell::RefCell;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use leasehold::Leasehold;
use leasehold_harness::faults::proxy::Mode;
use leasehold_harness::servers::database::Database::{self, MariaDb, MySql, Postgres};
use leasehold_harness::servers::production::{Deployment, Etcd, MongoDb, PASSWORD, Redis, ZooKeeper};
use leasehold_harness::servers::{Server, mysql, or_skip, postgres};
use leasehold_testbed::wait;

const TASKS: usize = 300;
/// The tasks of one client that wait in the store for a fair lock.
const QUEUED: usize = 16;

async fn connect(url: &str) -> Leasehold {
    Leasehold::builder().timeout(wait::TIMEOUT).connect(url).await.unwrap()
}

fn query(database: Database, server: &Server, sql: &str) -> String {
    match database {
        Postgres => postgres::query(server, sql).unwrap(),
        MariaDb | MySql => mysql::query(server, sql).unwrap(),
    }
}

/// Returns the last number of a query's result.
fn count(database: Database, server: &Server, sql: &str) -> f64 {
    query(database, server, sql).split_whitespace().next_back().unwrap().parse().unwrap()
}

/// Counts the commits so far. On PostgreSQL those are the transactions that have written.
fn commits(database: Database, server: &Server) -> f64 {
    let sql = match database {
        Postgres => "SELECT txid_snapshot_xmax(txid_current_snapshot())",
        MariaDb | MySql => "SHOW GLOBAL STATUS LIKE 'Com_commit'",
    };
    count(database, server, sql)
}

/// What a counter has gained, and in what time.
#[derive(Debug)]
struct Cost {
    count: f64,
    took: Duration,
}

async fn cost_of(client: &Leasehold, counter: impl Fn() -> f64, work: impl Future<Output = ()>) -> Cost {
    let began = client.clock().now();
    let before = counter();
    work.await;
    Cost { count: counter() - before, took: client.clock().now().since(began) }
}

async fn until_waiting(client: &Leasehold, waiters: usize) {
    let is_full = async || client.inspect("job").await.unwrap().waiters.len() >= waiters;
    wait::until_async("the waiters have joined", is_full).await;
}

/// Lets 300 tasks wait for a fair lock. Returns the costs of waiting for 2 s, and of serving the first `grants` tasks.
async fn long_fair_queue(client: &Leasehold, grants: u8, counter: impl Fn() -> f64) -> [Cost; 2] {
    let lock = client.lock("job").fair();
    let held = lock.acquire().await.unwrap();
    let served = RefCell::new(Vec::new());
    let task = async |number: usize| {
        let lease = lock.acquire().await.unwrap();
        served.borrow_mut().push(number);
        tokio::time::sleep(Duration::from_millis(10)).await;
        lease.release().await.unwrap();
    };
    let mut tasks: FuturesUnordered<_> = (0..TASKS).map(task).collect();
    let stand = async {
        until_waiting(client, QUEUED).await;
        cost_of(client, &counter, tokio::time::sleep(Duration::from_secs(2))).await
    };
    let waiting = tokio::select! {
        _ = tasks.next() => panic!("the lock has two holders"),
        cost = stand => cost,
    };
    let serve = async {
        held.release().await.unwrap();
        tasks.by_ref().take(grants.into()).count().await;
    };
    let serving = cost_of(client, &counter, serve).await;
    println!("waiting: {waiting:?}; {grants} grants: {serving:?}");
    let served = served.borrow();
    assert!(served.iter().copied().eq(0..served.len()), "{served:?}");
    [waiting, serving]
}

async fn commits_of_a_long_fair_queue(database: Database, settings: &[&str]) {
    const GRANTS: u8 = 40;
    let Some(server) = or_skip(database.start(settings, false)) else { return };
    let client = connect(&database.url(server.address())).await;
    let [waiting, serving] = long_fair_queue(&client, GRANTS, || commits(database, &server)).await;
    // A commit for each waiter's refresh would be 24 a second.
    assert!(waiting.count <= 8.0 * waiting.took.as_secs_f64(), "{waiting:?}");
    assert!(serving.count <= 8.0 * f64::from(GRANTS), "{serving:?}");
}

#[tokio::test]
#[cfg_attr(xtask, tier(default), alone)]
async fn fair_waiters_share_their_commits_on_mariadb() {
    commits_of_a_long_fair_queue(MariaDb, &[]).await;
}

#[tokio::test]
#[cfg_attr(xtask, alone)]
async fn fair_waiters_share_their_commits_on_mysql() {
    commits_of_a_long_fair_queue(MySql, &[]).await;
}

#[tokio::test]
#[cfg_attr(xtask, alone)]
async fn fair_waiters_share_their_commits_on_mysql_with_a_slow_disk() {
    commits_of_a_long_fair_queue(MySql, &["binlog-group-commit-sync-delay = 100000"]).await;
}

#[tokio::test]
#[cfg_attr(xtask, alone)]
async fn fair_waiters_share_their_commits_on_postgres() {
    commits_of_a_long_fair_queue(Postgres, &[]).await;
}

/// Each refresh is a request on these stores, but grants and releases must not wait behind them.
async fn requests_of_a_long_fair_queue(deployment: &impl Deployment) {
    const GRANTS: u8 = 20;
    let (proxies, addresses) = deployment.behind_proxies().unwrap();
    let password = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(password.path(), PASSWORD).unwrap();
    let client = connect(&deployment.url_with_login(&addresses, password.path())).await;
    proxies.iter().for_each(|proxy| proxy.set(Mode::Delay(Duration::from_millis(10))));
    let requests = || proxies.iter().map(|proxy| proxy.counts().requests as f64).sum();
    let [_, serving] = long_fair_queue(&client, GRANTS, requests).await;
    assert!(serving.count <= 40.0 * f64::from(GRANTS), "{serving:?}");
}

macro_rules! on_a_slow_link {
    ($($store:ident: $start:expr,)+) => {
        #[cfg_attr(xtask, alone)]
        mod long_fair_queue_on_a_slow_link {
            use super::*;

            $(#[tokio::test]
            async fn $store() {
                let Some(deployment) = or_skip($start) else { return };
                requests_of_a_long_fair_queue(&deployment).await;
            })+
        }
    };
}

on_a_slow_link! {
    redis: Redis::start(),
    etcd: Etcd::start(1, false),
    zookeeper: ZooKeeper::start(1, false),
    mongodb: MongoDb::start(1),
}

/// Counts the rows that PostgreSQL has read from these tables. A session reports them once a second, and when it ends.
fn rows_read_on_postgres(server: &Server, tables: &str) -> f64 {
    let sql = format!(
        "SELECT sum(seq_tup_read + coalesce(idx_tup_fetch, 0)) FROM pg_stat_user_tables WHERE relname LIKE '{tables}'"
    );
    count(Postgres, server, &sql)
}

#[tokio::test]
#[cfg_attr(xtask, alone)]
async fn thirty_waiting_clients_read_few_rows_on_postgres() {
    let Some(server) = or_skip(Postgres.start(&[Database::MANY_CLIENTS], false)) else { return };
    let url = postgres::url(&server);
    let holder = connect(&url).await;
    let _held = holder.lock("job").acquire().await.unwrap();
    let wait = async |_| connect(&url).await.lock("job").acquire().await.unwrap();
    let stand = async {
        until_waiting(&holder, 30).await;
        // An idle session reports the rows of its last second only after 10 s.
        tokio::time::sleep(Duration::from_secs(11)).await;
        let rows = || rows_read_on_postgres(&server, "leasehold%");
        cost_of(&holder, rows, tokio::time::sleep(Duration::from_secs(30))).await
    };
    let mut waits: FuturesUnordered<_> = (0..30).map(wait).collect();
    let rows = tokio::select! {
        _ = waits.next() => panic!("the lock has two holders"),
        cost = stand => cost,
    };
    let per_second = rows.count / rows.took.as_secs_f64();
    println!("{per_second:.0} rows a second");
    assert!(per_second <= 300.0, "{rows:?}");
}

/// Creates a user with only the documented grants, and returns its URL.
fn least_user(database: Database, server: &Server) -> String {
    let (scheme, create) = match database {
        Postgres => ("postgres", "CREATE ROLE least LOGIN PASSWORD 'secret'"),
        MariaDb | MySql => ("mysql", "CREATE USER least IDENTIFIED BY 'secret'"),
    };
    let url = format!("{scheme}://least:secret@{}/locks", server.address());
    let setup = match database {
        Postgres => leasehold_postgres::PostgresStore::setup(&url.parse().unwrap()),
        MariaDb | MySql => leasehold_mysql::MySqlStore::setup(&url.parse().unwrap()),
    };
    query(database, server, &format!("{create}; {}", setup.unwrap().grants));
    url
}

/// Returns the markers that the server reads while these clients sweep 9,000 names with one marker each.
async fn rows_swept(database: Database, clients: usize) -> Option<f64> {
    let (settings, numbers): (&[&str], _) = match database {
        Postgres => (&[], "generate_series(1, 9000) seq"),
        MariaDb | MySql => (&["userstat = 1"], "seq_1_to_9000"),
    };
    let server = or_skip(database.start(settings, false))?;
    let owner = connect(&database.url(server.address())).await;
    owner.inspect("job").await.unwrap();
    owner.close().await.unwrap();
    let analyze = if database == Postgres { "ANALYZE" } else { "ANALYZE TABLE" };
    // Only the last marker of the pass has expired.
    let fill = format!(
        "INSERT INTO leasehold_mark (kind, name, mark_key, made_by, body, made, until_at)
         SELECT 'once', concat('order:', 10000 + seq), 'done', '', '', 0,
                CASE seq WHEN 9000 THEN 0 ELSE 9000000000000000 END FROM {numbers};
         {analyze} leasehold_mark"
    );
    query(database, &server, &fill);
    let url = least_user(database, &server);
    let write = async |number| {
        let client = connect(&url).await;
        // That makes a sweep due.
        for _ in 0..128 {
            client.lock(format!("job:{number}")).acquire().await.unwrap().release().await.unwrap();
        }
        client
    };
    let clients = join_all((0..clients).map(write)).await;
    let last = "SELECT count(*) FROM leasehold_mark WHERE kind = 'once' AND name = 'order:19000'";
    wait::until_async("the store is swept", async || query(database, &server, last) == "0").await;
    for client in clients {
        client.close().await.unwrap();
    }
    if database == Postgres {
        let sessions = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'least'";
        wait::until_async("the sessions end", async || query(database, &server, sessions) == "0").await;
    }
    let statistics =
        "SELECT rows_read FROM information_schema.table_statistics WHERE table_name = 'leasehold_mark'";
    Some(match database {
        Postgres => rows_read_on_postgres(&server, "leasehold_mark"),
        MariaDb | MySql => count(database, &server, statistics),
    })
}

async fn six_clients_sweep_as_much_as_one(database: Database) {
    let Some(one) = rows_swept(database, 1).await else { return };
    let Some(six) = rows_swept(database, 6).await else { return };
    println!("one client read {one} rows, and six read {six}");
    assert!(one >= 9000.0 && six <= 1.2 * one);
}

#[tokio::test]
async fn six_clients_sweep_as_much_as_one_on_postgres() {
    six_clients_sweep_as_much_as_one(Postgres).await;
}

#[tokio::test]
async fn six_clients_sweep_as_much_as_one_on_mariadb() {
    six_clients_sweep_as_much_as_one(MariaDb).await;
}
