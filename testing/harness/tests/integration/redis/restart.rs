//! Tests a Redis restart or demotion while no lease renewal is due.
#![cfg_attr(xtask, tier(default))]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::{Event, Lease, LeaseState, Leasehold, LostReason, Observer};
use leasehold_harness::servers::redis::{Redis, query};
use leasehold_harness::servers::{Server, or_skip, patient};
use leasehold_testbed::wait;

/// Long enough that no renewal, due after a third of it, falls within a test.
const TTL: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
struct Log(Mutex<Vec<&'static str>>);

impl Observer for Log {
    fn on(&self, event: &Event) {
        let name = match event {
            Event::Endangered { .. } => "endangered",
            Event::Renewed { .. } => "renewed",
            Event::Lost { .. } => "lost",
            _ => return,
        };
        self.0.lock().unwrap().push(name);
    }
}

impl Log {
    async fn until(&self, name: &str) -> Vec<&'static str> {
        let events = || self.0.lock().unwrap().clone();
        wait::until_async(&format!("the lease is {name}"), async || events().contains(&name)).await;
        let mut events = events();
        // Suspected data loss during a renewal triggers another renewal, so events may repeat.
        events.dedup();
        events
    }
}

async fn held(redis: Redis) -> Option<(Server, Arc<Log>, Lease)> {
    let server = or_skip(redis.start())?;
    let log = Arc::new(Log::default());
    let url = patient(&format!("redis://{}{}", server.login(), server.address()));
    let client =
        Leasehold::builder().timeout(wait::TIMEOUT).observer(log.clone()).connect(&url).await.unwrap();
    let lease = client.lock("x").ttl(TTL).acquire().await.unwrap();
    Some((server, log, lease))
}

#[tokio::test]
async fn restart_without_data_loses_the_lease_at_once() {
    let Some((mut server, log, lease)) = held(Redis::default()).await else { return };
    server.kill();
    server.restart().unwrap();
    let lost = tokio::time::timeout(wait::TIMEOUT, lease.lost()).await.unwrap();
    assert_eq!(lost.reason, LostReason::StoreForgot);
    assert_eq!(log.until("lost").await, ["endangered", "lost"]);
}

#[tokio::test]
async fn restart_with_data_endangers_the_lease_until_renewed() {
    let durable = Redis::default().line("appendonly yes").line("appendfsync always");
    let Some((mut server, log, lease)) = held(durable).await else { return };
    server.kill();
    server.restart().unwrap();
    assert_eq!(log.until("renewed").await, ["endangered", "renewed"]);
    assert_eq!(lease.state(), LeaseState::Held);
    lease.release().await.unwrap();
}

#[tokio::test]
async fn reconnect_renews_without_endangering_the_lease() {
    let Some((server, log, lease)) = held(Redis::default()).await else { return };
    query(&server, &["CLIENT", "KILL", "TYPE", "normal"]).unwrap();
    assert_eq!(log.until("renewed").await, ["renewed"]);
    lease.release().await.unwrap();
}

#[tokio::test]
async fn demotion_endangers_the_lease_until_promotion() {
    let Some((server, log, lease)) = held(Redis::default()).await else { return };
    // As Sentinel does it.
    assert_eq!(query(&server, &["REPLICAOF", "127.0.0.1", "1"]).unwrap(), "+OK\r\n");
    query(&server, &["CLIENT", "KILL", "TYPE", "normal"]).unwrap();
    assert_eq!(log.until("endangered").await, ["endangered"]);
    lease.check().unwrap();
    assert_eq!(query(&server, &["REPLICAOF", "NO", "ONE"]).unwrap(), "+OK\r\n");
    assert_eq!(log.until("renewed").await, ["endangered", "renewed"]);
    assert_eq!(lease.state(), LeaseState::Held);
    lease.release().await.unwrap();
}
