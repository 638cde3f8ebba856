//! No etcd lease gathers many keys. For each put by a user other than root, current versions of etcd check every key of
//! the put's lease.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_conformance::direct::{claim, end, granted};
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{
    BatchResult, Claim, Clock, Ledger as _, Marker, MarkerKind, Record, RecordKind, Renew, Renewal, State,
    Store as _,
};
use leasehold_etcd::EtcdStore;
use leasehold_testbed::servers::etcd::{Etcd, query, url};
use leasehold_testbed::servers::{Server, or_skip};

use crate::fresh::{cycle, fresh, token};

const MAX_KEYS: usize = 64;
const COUNT: usize = MAX_KEYS + 16;
const TTL: Duration = Duration::from_secs(600);

fn claims(prefix: &str, count: usize) -> Vec<Claim> {
    (0..count).map(|number| Claim { ttl: TTL, ..claim(&format!("{prefix}{number}")) }).collect()
}

fn assert_few_keys(server: &Server, after: &str) {
    let all = query(server, "/v3/kv/range", r#"{"key":"AA==","range_end":"AA==","keys_only":true}"#).unwrap();
    let mut counts = HashMap::<_, usize>::new();
    for rest in all.split("\"lease\":\"").skip(1) {
        *counts.entry(rest.split('"').next()).or_default() += 1;
    }
    let most = counts.into_values().max().unwrap();
    assert!(most <= MAX_KEYS, "a lease has {most} keys after {after}");
}

/// Acquires locks, and returns their renewals.
async fn hold(store: &EtcdStore, claims: &[Claim]) -> Vec<Renew> {
    let statuses = fresh(store, claims).await;
    claims.iter().zip(statuses).map(|(claim, status)| Renew::first(claim, token(status))).collect()
}

/// Renews leases as the engine does, in concurrent batches.
async fn renew(store: &EtcdStore, renews: &[Renew]) {
    for renewal in join_all(renews.chunks(100).map(|batch| store.renew(batch))).await.into_iter().flatten() {
        assert!(matches!(renewal, Ok(Renewal::Kept { .. })), "{renewal:?}");
    }
}

#[tokio::test]
#[cfg_attr(xtask, tier(default))]
async fn no_path_puts_many_keys_on_one_lease() {
    let Some(server) = or_skip(Etcd::default().arg("--max-txn-ops=1000").start()) else { return };
    // With a frozen clock, only the number of its keys ends a lease's turn.
    let url = format!("{}?timeout=30s", url(&server)).parse().unwrap();
    let store = EtcdStore::open_with(&url, Clock::frozen(), PROCESS_VARIABLES).unwrap();

    // Released keys make room for as many others.
    hold(&store, &claims("kept", 8)).await;
    cycle(&store, 16).await;
    let held = claims("job", COUNT);
    let renews = hold(&store, &held).await;
    assert_few_keys(&server, "first attempts");
    renew(&store, &renews).await;
    assert_few_keys(&server, "renewals");

    // A new client expects to wait, and so joins the queues with its first request.
    let waiters = claims("job", COUNT);
    for status in
        fresh(&EtcdStore::open_with(&url, Clock::frozen(), PROCESS_VARIABLES).unwrap(), &waiters).await
    {
        assert!(matches!(status.unwrap().state, State::Waiting { .. }));
    }
    assert_few_keys(&server, "waits");
    join_all(held.iter().map(|claim| end(&store, claim))).await;
    assert_few_keys(&server, "releases");

    join_all(claims("single", COUNT).iter().map(|claim| granted(&store, claim))).await;
    assert!(matches!(store.claim_all(&claims("set", MAX_KEYS)).await.unwrap(), BatchResult::All(_)));
    assert_few_keys(&server, "ordinary claims");

    let write = async |number: usize| {
        let name = held[0].name.clone();
        let by = "host".to_owned();
        let age = Duration::ZERO;
        let record =
            Record { kind: RecordKind::Run, name: name.clone(), by: by.clone(), text: String::new(), age };
        store.record(&record).await.unwrap();
        let key = number.to_string();
        let marker = Marker { kind: MarkerKind::Once, name, key, by, text: String::new(), lasting: TTL, age };
        store.mark(&marker).await.unwrap();
    };
    join_all((0..COUNT).map(write)).await;
    assert_few_keys(&server, "markers and records");
}

#[tokio::test]
#[cfg_attr(xtask, heavy)]
async fn user_renews_two_thousand_leases() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let store = EtcdStore::open(&format!("{}?timeout=60s", url(&server)).parse().unwrap()).unwrap();
    cycle(&store, 8).await;
    let renews = hold(&store, &claims("job", 2000)).await;
    for _ in 0..2 {
        renew(&store, &renews).await;
    }
    assert_few_keys(&server, "renewals");
}
