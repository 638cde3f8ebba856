//! MongoDB behind routers, whose clocks may differ from the shard's.

use std::time::Duration;

use leasehold::Leasehold;
use leasehold_harness::servers::clock::FakeClock;
use leasehold_harness::servers::mongodb::{DATABASE, Sharded, doc};
use leasehold_harness::servers::{or_skip, patient};
use leasehold_testbed::wait;

use super::Host;

/// More than the default TTL, in nanoseconds.
const SKEW: i64 = 40_000_000_000;

#[tokio::test]
#[cfg_attr(xtask, tier(default))]
async fn the_shards_clock_decides_whatever_a_routers_shows() {
    let Some(cluster) = or_skip(Sharded::start()) else { return };
    let [right, wrong] = [0, 1].map(|index| patient(&Sharded::url_at(cluster.routers[index].address())));
    let clock = FakeClock::of(&cluster.routers[1]).unwrap();
    for (skew, direction) in [(SKEW, "ahead of"), (-SKEW, "behind")] {
        clock.step(skew).unwrap();
        for (index, (holder, rival)) in [(&right, &wrong), (&wrong, &right)].into_iter().enumerate() {
            // The first time, neither the database nor the collection exists. The lock never does.
            let collection = format!("&collection=c{index}{}", skew.signum());
            let holder = Leasehold::builder()
                .timeout(wait::TIMEOUT)
                .connect(&format!("{holder}{collection}"))
                .await
                .unwrap();
            let rival = Leasehold::builder()
                .timeout(wait::TIMEOUT)
                .connect(&format!("{rival}{collection}"))
                .await
                .unwrap();
            let lease = holder.lock("job").acquire().await.unwrap();
            assert!(rival.lock("job").try_acquire().await.unwrap().is_none(), "{direction}: two holders");
            assert_eq!(rival.list("").await.unwrap().len(), 1, "{direction}");
            let left = rival.inspect("job").await.unwrap().holders[0].left;
            assert!(left > Duration::ZERO && lease.check().is_ok(), "{direction}");

            let waiter = tokio::spawn(async move { rival.lock("job").acquire().await });
            wait::until_async("the waiter is queued", async || {
                assert!(!waiter.is_finished(), "{direction}: the wait has ended");
                !holder.inspect("job").await.unwrap().waiters.is_empty()
            })
            .await;
            lease.release().await.unwrap();
            waiter.await.unwrap().unwrap().release().await.unwrap();
        }
    }
}

#[test]
fn a_new_database_and_a_reader_work_and_doctor_finds_a_second_shard() {
    let Some(mut cluster) = or_skip(Sharded::start()) else { return };
    cluster.add_user("reader", "secret", "read").unwrap();
    let reader = Host::new(Sharded::url_as("reader:secret", cluster.routers[0].address()));
    let look = || {
        reader.expect("leasehold list", 0, &[]);
        reader.expect("leasehold history report:daily", 0, &[]);
        reader.expect("leasehold run report:daily -- true", 77, &["not authorized", "readWrite"]);
    };
    look();
    super::crontab_line_runs_once(cluster.url());
    look();

    let host = Host::new(cluster.url());
    host.expect("leasehold doctor", 0, &["2 of 2 routers", "on one shard"]);
    cluster.add_shard().unwrap();
    let spread = doc! {"shardCollection": format!("{DATABASE}.spread"), "key": {"_id": "hashed"}};
    cluster.admin("admin", spread).unwrap();
    let host = Host::new(format!("{}&collection=spread", cluster.url()));
    host.expect("leasehold doctor", 0, &["a waiter got the lock", "over 2 shards", "unshardCollection"]);
}
