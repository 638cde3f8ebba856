//! How many rows a listing reads.
#![cfg_attr(xtask, tier(default))]

use leasehold_conformance::direct::{claim, granted};
use leasehold_core::{Check, Doctor as _, Health, LockName, Store as _};
use leasehold_testbed::servers::postgres::{Postgres, query, terminate_backends, url};
use leasehold_testbed::servers::{Server, or_skip};

use crate::shortcuts::open;

/// Enough listings for a connection to prepare the statement, which then gets another plan.
const LISTINGS: u64 = 12;
const ALL: [&str; 2] = ["job", "key:7"];

/// Lists `prefix` repeatedly, and returns the rows and index entries of the table of names that one listing reads.
async fn rows_read(server: &Server, prefix: &str, expected: &[&str]) -> u64 {
    // A session has reported its counts once it has ended.
    terminate_backends(server).unwrap();
    query(server, "SELECT pg_stat_reset()").unwrap();
    let store = open(&url(server));
    for _ in 0..LISTINGS {
        let names = store.list(prefix, None).await.unwrap();
        assert_eq!(names.iter().map(LockName::as_str).collect::<Vec<_>>(), expected);
    }
    terminate_backends(server).unwrap();
    let count =
        "SELECT seq_tup_read + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes WHERE relid = t.relid)
                 FROM pg_stat_user_tables t WHERE relname = 'leasehold_name'";
    query(server, count).unwrap().parse::<u64>().unwrap() / LISTINGS
}

/// Allows for the planner, which also reads an entry at each end of an index.
#[track_caller]
fn assert_few(rows: u64) {
    assert!(rows < 10, "{rows} rows for 20,000 names");
}

async fn index_check(server: &Server) -> Option<Check> {
    open(&url(server)).checkup().await.into_iter().find(|check| check.name == "index")
}

#[tokio::test]
async fn listing_does_not_read_unused_names() {
    let Some(server) = or_skip(Postgres::default().line("autovacuum = off").start()) else { return };
    let mut held = claim("job");
    held.ttl *= 100;
    granted(&open(&url(&server)), &held).await;
    let fill = "INSERT INTO leasehold_name (name, version, last_token, used, shut_until)
                SELECT 'key:' || i, 1, 1, 1, CASE WHEN i = 7 THEN 9e15 END FROM generate_series(1, 20000) i";
    query(&server, fill).unwrap();
    assert_few(rows_read(&server, "", &ALL).await);
    query(&server, "ANALYZE").unwrap();
    assert_few(rows_read(&server, "", &ALL).await);
    assert_few(rows_read(&server, "key:", &["key:7"]).await);
    assert_eq!(index_check(&server).await, None);

    // Older versions created the tables without the index.
    query(&server, "DROP INDEX leasehold_name_cooldown").unwrap();
    assert!(rows_read(&server, "", &ALL).await >= 20_000);
    assert_few(rows_read(&server, "job", &["job"]).await);
    let check = index_check(&server).await.unwrap();
    assert_eq!(check.health, Health::Warning);
    query(&server, check.fix.unwrap().split('`').nth(1).unwrap()).unwrap();
    assert_few(rows_read(&server, "", &ALL).await);
    assert_eq!(index_check(&server).await, None);
}
