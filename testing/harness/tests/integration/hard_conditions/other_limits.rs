//! A member has other limits.
//!
//! Only on ZooKeeper can that shorten a lease, because each server applies its own limits to a session that moves to it.
//! An etcd member can only raise a lease's TTL, and the other stores keep the expiry in the lock's data.

use std::time::Duration;

use leasehold_core::{Doctor as _, Health};
use leasehold_harness::faults::proxy::{Mode, Proxy};
use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::production::{Deployment as _, ZooKeeper};
use leasehold_zookeeper::ZooKeeperStore;

use super::clients::{Access, connect};

/// The `maxSessionTimeout` of all members but the first.
const DEFAULT_LIMIT: Duration = Duration::from_secs(40);
/// Only the first member allows it.
const LONG_TTL: Duration = Duration::from_secs(90);

/// Two sessions move to a member with a lower limit. The one with a long lease is then cut off, and the one with the
/// default TTL is not affected.
#[tokio::test]
async fn zookeeper() {
    let Some(deployment) = or_skip(ZooKeeper::start_with_other_limits()) else { return };
    let members = deployment.addresses();
    let access = Access::to(&deployment);
    let checks = ZooKeeperStore::open(&access.urls[0].parse().unwrap()).unwrap().checkup().await;
    let sessions = checks.iter().find(|check| check.name == "sessions").unwrap();
    assert!(sessions.health == Health::Warning && sessions.says.contains("120.0s"), "{sessions:?}");

    let proxies = [1, 2].map(|seed| Proxy::start(members[0], seed).unwrap());
    let [cut_off, bystander] =
        proxies.each_ref().map(|proxy| Access::through(&deployment, &[proxy.address()]));
    let holder = connect(&cut_off.urls[0]).await;
    let other_holder = connect(&bystander.urls[0]).await;
    let long = holder.lock("long").ttl(LONG_TTL).acquire().await.unwrap();
    let ordinary = other_holder.lock("ordinary").acquire().await.unwrap();
    assert!(long.remaining() > LONG_TTL * 2 / 3, "{:?}", long.remaining());

    proxies.iter().for_each(|proxy| proxy.redirect_to(members[1]));
    let is_told = tokio::time::timeout(DEFAULT_LIMIT, long.lost()).await.is_ok();
    proxies[0].set(Mode::Freeze);

    let rival = connect(&access.urls[0]).await;
    // The first member may report a last heartbeat after the move, which restores the long timeout.
    let next = rival.lock("long").acquire_within(2 * LONG_TTL).await.unwrap();
    assert!(long.check().is_err(), "{} has two holders", next.name());
    assert!(is_told, "the holder must be told before its shortened session can expire");
    next.release().await.unwrap();
    ordinary.check().unwrap();
    assert!(rival.lock("ordinary").try_acquire().await.unwrap().is_none());
    ordinary.release().await.unwrap();
}
