//! Many names, foreign nodes that are too large to read, and the removal of empty directories.

use leasehold_conformance::direct::claim;
use leasehold_core::StoreErrorKind::Protocol;
use leasehold_core::{ClaimKind, Ledger as _, LockName, MarkerKind, RecordId, Store as _};
use leasehold_testbed::servers::zookeeper::{self, ZooKeeper, query, url};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_testbed::wait;
use leasehold_zookeeper::ZooKeeperStore;
use zookeeper_client::{Acls, Client, CreateMode, CreateOptions};

use crate::support::{assert_error, marker, name, open, record, server_config};

const PERSISTENT: CreateOptions<'static> = CreateMode::Persistent.with_acls(Acls::anyone_all());

async fn start(config: ZooKeeper) -> Option<(Server, ZooKeeperStore, Client)> {
    let server = or_skip(config.start())?;
    let client = zookeeper::client(&server).await.unwrap();
    client.mkdir("/leasehold", &PERSISTENT).await.unwrap();
    let store = open(&url(&server), "");
    Some((server, store, client))
}

async fn create_all(client: &Client, paths: impl Iterator<Item = String>) {
    for batch in paths.collect::<Vec<_>>().chunks(2000) {
        let mut multi = client.new_multi_writer();
        for path in batch {
            multi.add_create(&format!("/leasehold/{path}"), b"", &PERSISTENT).unwrap();
        }
        multi.commit().await.unwrap();
    }
}

/// Returns one of the server's counters.
fn counter(server: &Server, name: &str) -> usize {
    let all = query(server, "mntr").unwrap();
    all.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('\t')).unwrap().parse().unwrap()
}

#[tokio::test]
async fn many_names_are_listed_with_one_scan() {
    let Some((server, store, client)) = start(server_config()).await else { return };
    // Together the names exceed the default of `jute.maxbuffer`.
    let names: Vec<String> = (0..25_000).map(|number| format!("{number:050}")).collect();
    let held: Vec<&String> = names.iter().step_by(10).collect();
    let holder = |name: &String| format!("{name}/lock-0000000000");
    create_all(&client, names.iter().cloned().chain(held.iter().copied().map(holder))).await;
    let before = counter(&server, "zk_packets_received");
    let mut listed: Vec<LockName> = store.list("", None).await.unwrap();
    // Only another scan would find this lock.
    create_all(&client, ["late".to_owned(), holder(&"late".to_owned())].into_iter()).await;
    loop {
        let page = store.list("", listed.last()).await.unwrap();
        assert!(page.len() <= 1000);
        if page.is_empty() {
            break;
        }
        listed.extend(page);
    }
    assert!(listed.iter().map(LockName::as_str).eq(held.iter().copied()));
    let requests = counter(&server, "zk_packets_received") - before;
    assert!(requests < names.len() + held.len() + 1000, "{requests} requests");
    assert_eq!(store.list("l", None).await.unwrap(), [name("late")]);
}

#[tokio::test]
async fn scan_passes_free_locks_in_short_steps() {
    let Some((_server, store, client)) = start(server_config()).await else { return };
    let free = (0..600).map(|number| format!("free-{number}"));
    create_all(&client, free.chain(["held".to_owned(), "held/lock-0000000000".to_owned()])).await;
    let mut steps = Vec::new();
    let mut cursor = None;
    while steps.is_empty() || cursor.is_some() {
        let (names, next) = store.scan("", cursor.as_ref()).await.unwrap();
        steps.push(names);
        cursor = next;
    }
    assert_eq!(steps, [vec![], vec![], vec![name("held")]]);
}

#[tokio::test]
async fn oversized_nodes_are_not_read() {
    let Some((server, store, client)) = start(server_config()).await else { return };
    let crowd = (0..16_001).map(|number| format!("crowded/lock-{number:010}"));
    create_all(&client, std::iter::once("crowded".to_owned()).chain(crowd)).await;
    let huge = vec![b'x'; 1_000_000];
    for (directory, node) in
        [("held", "lock-0000000000"), ("%lh/shut", "shut"), ("%lh/mark/once/job", "kday")]
    {
        client.mkdir(&format!("/leasehold/{directory}"), &PERSISTENT).await.unwrap();
        client.create(&format!("/leasehold/{directory}/{node}"), &huge, &PERSISTENT).await.unwrap();
    }
    for (lock, limit) in [("crowded", "the limit is 16000"), ("shut", "the limit is 256 KiB")] {
        assert_error(&store.inspect(&name(lock)).await.unwrap_err(), Protocol, limit);
        assert_error(&store.claim(&claim(lock), ClaimKind::Ordinary).await.unwrap_err(), Protocol, limit);
    }
    assert_eq!(store.inspect(&name("held")).await.unwrap().holders.len(), 1);
    assert_error(&store.mark(&marker("job")).await.unwrap_err(), Protocol, "256 KiB");
    assert_error(&store.markers(MarkerKind::Once, &name("job")).await.unwrap_err(), Protocol, "256 KiB");
    assert!(store.unmark(MarkerKind::Once, &name("job"), "day").await.unwrap());
    assert!(counter(&server, "zk_max_client_response_size") < 100_000);
}

#[tokio::test]
async fn empty_directories_are_removed() {
    let config = server_config().property("znode.container.checkIntervalMs=50");
    let Some((_server, store, client)) = start(config).await else { return };
    record(&store, "job").await.unwrap();
    store.mark(&marker("job")).await.unwrap();
    store.unmark(MarkerKind::Once, &name("job"), "day").await.unwrap();
    client.delete("/leasehold/%lh/record/job/r-0000000000", None).await.unwrap();
    let is_empty = async |path| client.list_children(path).await.unwrap().is_empty();
    wait::until_async("the server removes the containers", async || {
        is_empty("/leasehold/%lh/record").await && is_empty("/leasehold/%lh/mark/once").await
    })
    .await;
    // Version 0.1.0 created persistent directories.
    client.mkdir("/leasehold/%lh/record/old", &PERSISTENT).await.unwrap();
    assert_eq!(store.records(None, RecordId(0), 10).await.unwrap(), []);
    assert!(is_empty("/leasehold/%lh/record").await);
    assert_eq!(record(&store, "job").await.unwrap(), 1);
}
