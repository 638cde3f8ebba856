//! Stores that have been in use for long: locks stay quick to get, and what has expired goes.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use leasehold::{JobOutcome, Leasehold};
use leasehold_harness::servers::aged::{BULK_NAMES, JOB_NAMES, age, write_jobs};
use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::standalone::{Kind, Standalone};

async fn run_once(client: &Leasehold, name: &str) -> bool {
    let outcome = client.job(name).key("done").run(async |_| Ok::<(), ()>(())).await;
    matches!(outcome.unwrap(), JobOutcome::Ran(Ok(())))
}

async fn expired(client: &Leasehold) -> u64 {
    client.prune(true, |_| ()).await.unwrap().expired
}

async fn a_million_names(kind: Kind) {
    let Some(store) = or_skip(Standalone::open(kind, 8)) else { return };
    age(&store).await.unwrap();
    let client = Leasehold::connect(&store.url()).await.unwrap();
    let before = store.count_entries().unwrap();
    let has_bulk = !matches!(kind, Kind::Etcd | Kind::Zookeeper);
    assert!(before >= if has_bulk { BULK_NAMES } else { JOB_NAMES }, "{before}");
    if kind == Kind::Zookeeper {
        let checks = client.checkup(Duration::from_secs(30)).await.unwrap();
        assert!(
            checks.iter().any(|check| check.name == "history" && check.health == leasehold::Health::Warning)
        );
    }
    let held = client.lock("old:25").acquire().await.unwrap();
    let lock = async |number| {
        let lease = client.lock(format!("order:{number}")).acquire_within(Duration::from_secs(1)).await;
        lease.unwrap().release().await.unwrap();
    };
    stream::iter(0..3000).for_each_concurrent(4, lock).await;

    client.prune(false, |_| ()).await.unwrap();
    let removed = before.saturating_sub(store.count_entries().unwrap());
    let token = held.token();
    if has_bulk && kind != Kind::Redis {
        // The new names have counters and tombstones too.
        assert!(removed >= BULK_NAMES / 25 - 6001, "{removed}");
        assert!(removed <= BULK_NAMES / 25 + JOB_NAMES, "{removed}");
    }
    held.ensure(Duration::from_secs(1)).await.unwrap();
    held.release().await.unwrap();
    assert!(client.lock("old:25").acquire().await.unwrap().token() > token);
    assert!(!run_once(&client, "done:0").await && run_once(&client, "done:1").await);
}

/// No client lives long enough for a sweep in the background, and the markers take several steps.
async fn short_lived_clients(kind: Kind) {
    let Some(store) = or_skip(Standalone::open(kind, 8)) else { return };
    let connect = async || Leasehold::connect(&store.url()).await.unwrap();
    let names = if kind == Kind::Zookeeper { 60 } else { 300 };
    write_jobs(&store, names).await.unwrap();
    let reader = connect().await;
    let before = store.count_entries().unwrap();
    assert_eq!(expired(&reader).await, names / 2);
    // Refused attempts leave nothing of their own. Each client sweeps with a chance of one in four.
    let _held = reader.lock("cron").acquire().await.unwrap();
    for round in 0.. {
        assert!(round < 200, "{} expired items are left", expired(&reader).await);
        let client = connect().await;
        for _ in 0..64 {
            assert!(client.lock("cron").try_acquire().await.unwrap().is_none());
        }
        client.close().await.unwrap();
        if expired(&reader).await == 0 {
            break;
        }
    }
    // The clients have left a few entries of their own.
    assert!(store.count_entries().unwrap() + names / 2 - 10 <= before);
    assert!(!run_once(&reader, "done:0").await && run_once(&reader, "done:1").await);
}

macro_rules! on_stores {
    ($case:ident: $($name:ident $kind:ident),+) => {
        mod $case {
            $(#[tokio::test]
            async fn $name() {
                super::$case(super::Kind::$kind).await;
            })+
        }
    };
}

on_stores!(a_million_names: sqlite Sqlite, redis Redis, etcd Etcd, zookeeper Zookeeper, postgres Postgres, mariadb Mariadb, mysql Mysql);
// Redis and etcd remove what has expired by themselves.
on_stores!(short_lived_clients: sqlite Sqlite, zookeeper Zookeeper, postgres Postgres, mariadb Mariadb, mysql Mysql);
