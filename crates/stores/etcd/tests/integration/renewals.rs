//! Renewals that share a request: each has its own result, whatever happens to the others.

use std::time::Duration;

use leasehold_conformance::direct::claim;
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{Claim, Clock, Renew, Renewal, Store};
use leasehold_etcd::EtcdStore;
use leasehold_testbed::servers::etcd::{Etcd, keys_from, query, remove, url};
use leasehold_testbed::servers::{Server, or_skip};

use crate::faults::leases;
use crate::fresh::{cycle, fresh, lease_of, revoke, token};

const TTL: Duration = Duration::from_secs(600);
const KEPT: Renewal = Renewal::Kept { ttl: TTL, server_time: None };

/// Opens a store whose frozen clock keeps it from replacing its shared leases.
fn open(server: &Server) -> EtcdStore {
    let url = format!("{}?timeout=30s", url(server)).parse().unwrap();
    EtcdStore::open_with(&url, Clock::frozen(), PROCESS_VARIABLES).unwrap()
}

/// Acquires the locks `job0`, `job1` and so on.
pub(crate) async fn hold(server: &Server, count: usize) -> (EtcdStore, Vec<Renew>) {
    let store = open(server);
    // A client's first claims also request a lease for waiters. Its expiry would be an entry in the Raft log.
    cycle(&store, 8).await;
    for lease in leases(server) {
        drop(query(server, "/v3/lease/revoke", &format!(r#"{{"ID":"{lease}"}}"#)));
    }
    let claims: Vec<_> =
        (0..count).map(|number| Claim { ttl: TTL, ..claim(&format!("job{number}")) }).collect();
    let statuses = fresh(&store, &claims).await;
    let renews =
        claims.iter().zip(statuses).map(|(claim, status)| Renew::first(claim, token(status))).collect();
    (store, renews)
}

async fn renew(store: &EtcdStore, renews: &[Renew]) -> Vec<Renewal> {
    store.renew(renews).await.into_iter().map(Result::unwrap).collect()
}

pub(crate) async fn assert_kept(store: &EtcdStore, renews: &[Renew]) {
    assert_eq!(renew(store, renews).await, vec![KEPT; renews.len()]);
}

/// Returns the number of entries that `work` adds to the Raft log.
pub(crate) async fn raft_writes(server: &Server, work: impl Future<Output = ()>) -> u64 {
    let index = || -> u64 {
        let status = query(server, "/v3/maintenance/status", "{}").unwrap();
        status.split("\"raftIndex\":\"").nth(1).unwrap().split_once('"').unwrap().0.parse().unwrap()
    };
    let first = index();
    let before = index();
    work.await;
    // A query may log in, which is an entry too.
    index() - before - (before - first)
}

#[tokio::test]
async fn lost_leases_do_not_affect_the_rest_of_their_batch() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let (store, renews) = hold(&server, 5).await;
    let shared = lease_of(&server, "job0");
    assert_kept(&store, &renews).await;
    revoke(&server, shared);
    remove(&server, &keys_from(&server, "lock/job1/").unwrap()[0]).unwrap();
    revoke(&server, lease_of(&server, "job3"));
    assert_eq!(renew(&store, &renews).await, [KEPT, Renewal::Lost, KEPT, Renewal::Lost, KEPT]);
    assert_eq!(store.inspect(&renews[4].claim.name).await.unwrap().holders[0].renewals, 2);
}

#[tokio::test]
async fn batch_may_name_a_lease_twice() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let (store, renews) = hold(&server, 2).await;
    assert_kept(&store, &[&renews[..], &renews[..]].concat()).await;
}

#[tokio::test]
async fn batches_shrink_to_the_limits_of_the_cluster() {
    for (limit, max_writes) in
        [("--max-txn-ops=4", 40), ("--max-txn-ops=16", 4), ("--max-request-bytes=4096", 8)]
    {
        let Some(server) = or_skip(Etcd::default().arg(limit).start()) else { return };
        let (_, renews) = hold(&server, 40).await;
        // This client has yet to learn the limit.
        let store = open(&server);
        for _ in 0..5 {
            assert_kept(&store, &renews).await;
        }
        let writes = raft_writes(&server, assert_kept(&store, &renews)).await;
        // Up to two more are leases for tombstones.
        assert!(writes <= max_writes + 2, "{writes} writes with {limit}");
    }
}

#[tokio::test]
async fn full_cluster_renews_a_batch_without_adding_history() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let (store, renews) = hold(&server, 3).await;
    assert_kept(&store, &renews).await;
    query(&server, "/v3/maintenance/alarm", r#"{"action":"ACTIVATE","memberID":"1","alarm":"NOSPACE"}"#)
        .unwrap();
    assert_kept(&store, &renews).await;
    assert_eq!(store.inspect(&renews[0].claim.name).await.unwrap().holders[0].renewals, 1);
}
