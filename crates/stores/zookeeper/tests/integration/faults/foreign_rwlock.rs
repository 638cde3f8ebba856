//! Interoperability with kazoo and Curator read-write locks: their readers share with ours, and their writers
//! exclude both.

use leasehold_core::{Claim, ClaimId, ClaimKind, ClaimStatus, Entry, LockMode, Release, State, Store};
use leasehold_testbed::servers::zookeeper::{self, url};
use zookeeper_client::{Acls, Client, CreateMode};

use crate::faults::{claim, end, granted, open, or_skip, server_config, soon, waits};

/// The node names that Curator and kazoo use, without the sequence number.
const READERS: [&str; 2] =
    ["_c_7d3c1f0e-8a52-4a5e-9d5c-0f1e2d3c4b5a-__READ__", "0a1b2c3d4e5f60718293a4b5c6d7e8f9__rlock__"];
const WRITERS: [&str; 2] =
    ["_c_1e3c1f0e-8a52-4a5e-9d5c-0f1e2d3c4b5a-__WRIT__", "ba1b2c3d4e5f60718293a4b5c6d7e8f9__lock__"];

fn claim_in_mode(mode: LockMode) -> Claim {
    Claim { lock_mode: mode, id: ClaimId::random().unwrap(), ..claim("job") }
}

/// Appends a third-party node to the queue and returns its path.
async fn enqueue_foreign(client: &Client, stem: &str) -> String {
    let acls = Acls::anyone_all();
    client.mkdir("/leasehold/job", &CreateMode::Container.with_acls(acls)).await.unwrap();
    let mode = CreateMode::EphemeralSequential.with_acls(acls);
    let (_, number) = client.create(&format!("/leasehold/job/{stem}"), b"", &mode).await.unwrap();
    format!("/leasehold/job/{stem}{number}")
}

#[tokio::test]
async fn foreign_readers_share_with_readers_and_block_writers() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let store = open(&url(&server));
    let client = zookeeper::client(&server).await.unwrap();
    for stem in READERS {
        let theirs = enqueue_foreign(&client, stem).await;
        let reader = claim_in_mode(LockMode::SHARED);
        let writer = claim_in_mode(LockMode::EXCLUSIVE);
        granted(&store, &reader).await;
        let cursor = waits(&store, &writer).await;
        let snapshot = store.inspect(&reader.name).await.unwrap();
        let modes: Vec<_> =
            snapshot.holders.iter().map(|entry| (entry.lock_mode, entry.token.is_some())).collect();
        assert_eq!(modes, [(LockMode::SHARED, false), (LockMode::SHARED, true)], "{stem}");
        assert!(!snapshot.holders.iter().any(Entry::has_expired), "{snapshot:?}");
        assert_eq!(end(&store, &reader).await, Release::Released);
        waits(&store, &writer).await;
        client.delete(&theirs, None).await.unwrap();
        soon("the waiter is woken", store.changed(&writer.name, &cursor)).await.unwrap();
        granted(&store, &writer).await;
        assert_eq!(end(&store, &writer).await, Release::Released);
    }
}

#[tokio::test]
async fn foreign_writers_block_readers_and_writers() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let store = open(&url(&server));
    let client = zookeeper::client(&server).await.unwrap();
    for stem in WRITERS {
        for mode in [LockMode::SHARED, LockMode::EXCLUSIVE] {
            let theirs = enqueue_foreign(&client, stem).await;
            let ours = claim_in_mode(mode);
            let ClaimStatus { state, cursor, .. } = store.claim(&ours, ClaimKind::Ordinary).await.unwrap();
            assert!(
                matches!(state, State::Waiting { .. }),
                "a foreign writer must exclude {mode}: {state:?}"
            );
            client.delete(&theirs, None).await.unwrap();
            soon("the waiter is woken", store.changed(&ours.name, &cursor)).await.unwrap();
            granted(&store, &ours).await;
            assert_eq!(end(&store, &ours).await, Release::Released);
        }
    }
}

#[tokio::test]
async fn reader_does_not_overtake_a_waiting_foreign_writer() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let store = open(&url(&server));
    let client = zookeeper::client(&server).await.unwrap();
    for (read_stem, write_stem) in READERS.into_iter().zip(WRITERS) {
        let reader = enqueue_foreign(&client, read_stem).await;
        let writer = enqueue_foreign(&client, write_stem).await;
        let ours = claim_in_mode(LockMode::SHARED);
        let cursor = waits(&store, &ours).await;
        // The writer is next.
        client.delete(&reader, None).await.unwrap();
        waits(&store, &ours).await;
        client.delete(&writer, None).await.unwrap();
        soon("the waiter is woken", store.changed(&ours.name, &cursor)).await.unwrap();
        granted(&store, &ours).await;
        assert_eq!(end(&store, &ours).await, Release::Released);
    }
}

#[tokio::test]
async fn curator_read_node_may_reuse_its_write_position() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let store = open(&url(&server));
    let client = zookeeper::client(&server).await.unwrap();
    let writer = enqueue_foreign(&client, WRITERS[0]).await;
    // Curator's read node reuses the sequence number of its write node.
    let reader = format!("/leasehold/job/{}{}", READERS[0], &writer[writer.len() - 10..]);
    let ephemeral = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
    client.create(&reader, b"", &ephemeral).await.unwrap();
    let ours = claim_in_mode(LockMode::SHARED);
    let after = claim_in_mode(LockMode::EXCLUSIVE);
    let cursor = waits(&store, &ours).await;
    let later = waits(&store, &after).await;
    client.delete(&writer, None).await.unwrap();
    soon("the waiter is woken", store.changed(&ours.name, &cursor)).await.unwrap();
    granted(&store, &ours).await;
    client.delete(&reader, None).await.unwrap();
    assert_eq!(end(&store, &ours).await, Release::Released);
    soon("the waiter is woken", store.changed(&after.name, &later)).await.unwrap();
    granted(&store, &after).await;
}
