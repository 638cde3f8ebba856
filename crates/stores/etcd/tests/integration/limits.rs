//! Many names, and foreign data that is too large to read.

use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, renewed};
use leasehold_core::{Claim, ClaimKind, Error, LockName, Release, Renewal, Store as _, StoreErrorKind};
use leasehold_etcd::EtcdStore;
use leasehold_testbed::servers::etcd::{Etcd, put_all, requests, url};
use leasehold_testbed::servers::{Server, or_skip};

fn start() -> Option<(Server, EtcdStore)> {
    let server = or_skip(Etcd::default().start())?;
    let store = EtcdStore::open(&format!("{}?timeout=30s", url(&server)).parse().unwrap()).unwrap();
    Some((server, store))
}

#[tokio::test]
async fn many_names_are_listed_in_order_with_one_scan() {
    let Some((server, store)) = start() else { return };
    // As keys, `1%7E` sorts before `10`.
    let mut names: Vec<String> = (0..12_500).flat_map(|n| [format!("{n}"), format!("{n}~")]).collect();
    let keys: Vec<String> = names.iter().map(|name| format!("lock/{}/1", name.replace('~', "%7E"))).collect();
    put_all(&server, &keys, "").unwrap();
    let before = requests(&server).unwrap();
    let mut listed: Vec<LockName> = Vec::new();
    loop {
        let page = store.list("", listed.last()).await.unwrap();
        assert!(page.len() <= 1000);
        if page.is_empty() {
            break;
        }
        listed.extend(page);
    }
    names.sort();
    assert!(listed.iter().map(LockName::as_str).eq(&names));
    assert_eq!(requests(&server).unwrap() - before, 5);
}

async fn assert_refused(keys: usize, value: &str, limit: &str) {
    let Some((server, store)) = start() else { return };
    // Writing the keys can take longer than the default TTL.
    let held = Claim { ttl: Duration::from_secs(600), ..claim("job") };
    let token = granted(&store, &held).await;
    let keys: Vec<String> = (1..=keys).map(|n| format!("lock/job/{n:x}")).collect();
    // One request must stay below etcd's limit of 1.5 MiB.
    for keys in keys.chunks((1 << 20) / value.len()) {
        put_all(&server, keys, value).unwrap();
    }
    for error in [
        store.inspect(&held.name).await.unwrap_err(),
        store.claim(&claim("job"), ClaimKind::Ordinary).await.unwrap_err(),
    ] {
        assert!(matches!(&error, Error::Store(error) if error.kind == StoreErrorKind::Protocol), "{error}");
        assert!(error.to_string().contains(limit), "{error}");
    }
    assert_eq!(store.list("", None).await.unwrap(), std::slice::from_ref(&held.name));
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(end(&store, &held).await, Release::Released);
}

#[tokio::test]
async fn queue_with_too_many_keys_is_refused_but_its_holder_carries_on() {
    assert_refused(20_000, "x", "limit of 20000 keys").await;
}

#[tokio::test]
async fn queue_with_huge_values_is_refused_but_its_holder_carries_on() {
    assert_refused(17, &"x".repeat(1 << 20), "limit of 16 MiB").await;
}
