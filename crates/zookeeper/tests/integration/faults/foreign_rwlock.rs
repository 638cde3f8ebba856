//! Interoperability with kazoo and Curator read-write locks: their readers share with ours, and their writers
//! exclude both.

use leasehold_core::{Claim, ClaimId, ClaimStatus, LockMode, Release, State, Store};
use leasehold_harness::servers::zookeeper::url;
use zookeeper_client::{Acls, Client, CreateMode};

use crate::trouble::{claim, end, granted, open, soon, there, usual, waits};

/// The node names that Curator and kazoo use, without the sequence number.
const READERS: [&str; 2] =
    ["_c_7d3c1f0e-8a52-4a5e-9d5c-0f1e2d3c4b5a-__READ__", "0a1b2c3d4e5f60718293a4b5c6d7e8f9__rlock__"];
const WRITERS: [&str; 2] =
    ["_c_1e3c1f0e-8a52-4a5e-9d5c-0f1e2d3c4b5a-__WRIT__", "ba1b2c3d4e5f60718293a4b5c6d7e8f9__lock__"];

fn of(share: LockMode) -> Claim {
    Claim { share, id: ClaimId::random().unwrap(), ..claim("job") }
}

/// Appends a third-party node to the queue and returns its path.
async fn stands(client: &Client, stem: &str) -> String {
    let everybody = Acls::anyone_all();
    client.mkdir("/leasehold/job", &CreateMode::Container.with_acls(everybody)).await.unwrap();
    let mode = CreateMode::EphemeralSequential.with_acls(everybody);
    let (_, number) = client.create(&format!("/leasehold/job/{stem}"), b"", &mode).await.unwrap();
    format!("/leasehold/job/{stem}{number}")
}

#[tokio::test]
async fn readers_of_others_and_ours_hold_together_and_keep_our_writers_out() {
    let Some(server) = there(usual().start()) else { return };
    let store = open(&url(&server));
    let client = Client::connect(&server.address().to_string()).await.unwrap();
    for stem in READERS {
        let theirs = stands(&client, stem).await;
        let (reader, writer) = (of(LockMode::SHARED), of(LockMode::EXCLUSIVE));
        granted(&store, &reader).await;
        let cursor = waits(&store, &writer).await;
        let seen = store.inspect(&reader.name).await.unwrap();
        let shares: Vec<_> = seen.holders.iter().map(|entry| (entry.share, entry.token.is_some())).collect();
        assert_eq!(shares, [(LockMode::SHARED, false), (LockMode::SHARED, true)], "{stem}");
        assert_eq!(end(&store, &reader).await, Release::Released);
        waits(&store, &writer).await;
        client.delete(&theirs, None).await.unwrap();
        soon("its turn", store.changed(&writer.name, &cursor)).await.unwrap();
        granted(&store, &writer).await;
        assert_eq!(end(&store, &writer).await, Release::Released);
    }
}

#[tokio::test]
async fn writers_of_others_keep_out_our_readers_and_writers() {
    let Some(server) = there(usual().start()) else { return };
    let store = open(&url(&server));
    let client = Client::connect(&server.address().to_string()).await.unwrap();
    for stem in WRITERS {
        for share in [LockMode::SHARED, LockMode::EXCLUSIVE] {
            let theirs = stands(&client, stem).await;
            let ours = of(share);
            let ClaimStatus { state, cursor, .. } = store.claim(&ours).await.unwrap();
            assert!(
                matches!(state, State::Waiting { .. }),
                "a foreign writer must exclude {share}: {state:?}"
            );
            client.delete(&theirs, None).await.unwrap();
            soon("its turn", store.changed(&ours.name, &cursor)).await.unwrap();
            granted(&store, &ours).await;
            assert_eq!(end(&store, &ours).await, Release::Released);
        }
    }
}

#[tokio::test]
async fn no_reader_of_ours_passes_a_writer_of_others_that_waits() {
    let Some(server) = there(usual().start()) else { return };
    let store = open(&url(&server));
    let client = Client::connect(&server.address().to_string()).await.unwrap();
    for (reads, writes) in READERS.into_iter().zip(WRITERS) {
        let reader = stands(&client, reads).await;
        let writer = stands(&client, writes).await;
        let ours = of(LockMode::SHARED);
        let cursor = waits(&store, &ours).await;
        // The writer is next.
        client.delete(&reader, None).await.unwrap();
        waits(&store, &ours).await;
        client.delete(&writer, None).await.unwrap();
        soon("its turn", store.changed(&ours.name, &cursor)).await.unwrap();
        granted(&store, &ours).await;
        assert_eq!(end(&store, &ours).await, Release::Released);
    }
}

#[tokio::test]
async fn a_writer_of_curators_that_reads_as_well_stands_in_one_place_twice() {
    let Some(server) = there(usual().start()) else { return };
    let store = open(&url(&server));
    let client = Client::connect(&server.address().to_string()).await.unwrap();
    let writer = stands(&client, WRITERS[0]).await;
    // Curator's read node reuses the sequence number of its write node.
    let reader = format!("/leasehold/job/{}{}", READERS[0], &writer[writer.len() - 10..]);
    let ephemeral = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
    client.create(&reader, b"", &ephemeral).await.unwrap();
    let (ours, after) = (of(LockMode::SHARED), of(LockMode::EXCLUSIVE));
    let cursor = waits(&store, &ours).await;
    let later = waits(&store, &after).await;
    client.delete(&writer, None).await.unwrap();
    soon("its turn", store.changed(&ours.name, &cursor)).await.unwrap();
    granted(&store, &ours).await;
    client.delete(&reader, None).await.unwrap();
    assert_eq!(end(&store, &ours).await, Release::Released);
    soon("its turn", store.changed(&after.name, &later)).await.unwrap();
    granted(&store, &after).await;
}
