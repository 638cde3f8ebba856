//! A lock with many waiters: what a request reads, and that a waiter far back keeps its place.

use leasehold_core::{ClaimKind, LockDelay, State, Store};

use crate::faults::work::{frozen, work_of};
use crate::faults::*;

async fn line_up(store: &RedisStore, like: &Claim, count: usize) -> Vec<Claim> {
    let mut waiters = Vec::new();
    for _ in 0..count {
        let waiter = Claim { id: claim("line").id, ..like.clone() };
        waits(store, &waiter).await;
        waiters.push(waiter);
    }
    waiters
}

/// Sends a claim that must wait, and returns the number of claims ahead of it.
async fn ahead_of(store: &RedisStore, claim: &Claim) -> usize {
    match store.claim(claim, ClaimKind::Ordinary).await.unwrap().state {
        State::Waiting { ahead: Some(ahead), retry_after: _ } => ahead.try_into().unwrap(),
        other => panic!("the claim must wait: {other:?}"),
    }
}

#[tokio::test]
async fn a_request_reads_few_of_many_waiters() {
    let Some((server, _)) = frozen(&[]) else { return };
    let store = store(&server, "");
    let lock_delay = LockDelay { delay: Duration::from_secs(1), ..LockDelay::NONE };
    let permit = Claim { lock_mode: LockMode::permits(1, 2).unwrap(), ..claim("permit") };
    for (holder, holders) in [(claim("plain"), 1), (Claim { lock_delay, ..claim("delayed") }, 1), (permit, 2)]
    {
        let another = || Claim { id: claim("line").id, ..holder.clone() };
        let token = granted(&store, &holder).await;
        for _ in 1..holders {
            granted(&store, &another()).await;
        }
        let waiters = line_up(&store, &holder, 300).await;
        let requests = [
            ("join", work_of(&server, waits(&store, &another())).await),
            ("refresh", work_of(&server, waits(&store, &waiters[250])).await),
            ("try", work_of(&server, ahead_of(&store, &non_blocking(another()))).await),
            ("renew", work_of(&server, assert_renewed(&store, &holder, token)).await),
            ("release", work_of(&server, end(&store, &holder)).await),
            ("take a turn", work_of(&server, granted(&store, &waiters[0])).await),
        ];
        for (request, work) in requests {
            assert!(work.elements_read < 70 && work.commands < 60, "{}, {request}: {work:?}", holder.name);
        }
    }
}

#[tokio::test]
async fn a_waiter_keeps_its_place_with_or_without_its_position() {
    let Some((server, _)) = frozen(&[]) else { return };
    let other_client = store(&server, "");
    let store = store(&server, "");
    granted(&store, &claim("line")).await;
    let mut waiters = line_up(&store, &claim("line"), 70).await;
    for at in [60, 40, 32, 31, 0] {
        assert_eq!(end(&store, &waiters.remove(at)).await, Release::Withdrawn);
    }
    for (at, waiter) in waiters.iter().enumerate() {
        assert_eq!(ahead_of(&store, waiter).await, at + 1);
        assert_eq!(ahead_of(&other_client, waiter).await, at + 1);
    }
    let queued = store.inspect(&name("line")).await.unwrap().waiters;
    assert!(queued.iter().map(|entry| entry.id).eq(waiters.iter().map(|claim| claim.id)));
}

#[tokio::test]
async fn a_writer_far_back_stops_only_the_readers_behind_it() {
    let Some((server, _)) = frozen(&[]) else { return };
    let store = store(&server, "");
    let holder = claim("line");
    granted(&store, &holder).await;
    let before = line_up(&store, &shared("line"), 50).await;
    let writer = Claim { queue_policy: QueuePolicy::Fifo, ..claim("line") };
    waits(&store, &writer).await;
    let behind = line_up(&store, &shared("line"), 5).await;
    end(&store, &holder).await;
    assert_eq!(ahead_of(&store, &behind[0]).await, 51);
    waits(&store, &shared("line")).await;
    granted(&store, &before[49]).await;
}

#[tokio::test]
async fn waiters_far_back_expire() {
    let Some((server, now)) = frozen(&[]) else { return };
    let store = store(&server, "");
    granted(&store, &claim("line")).await;
    let waiters = line_up(&store, &claim("line"), 70).await;
    server.set_time(now + 1_500_000);
    for waiter in waiters[..40].iter().chain(waiters.last()) {
        waits(&store, waiter).await;
    }
    server.set_time(now + 2_500_000);
    assert_eq!(ahead_of(&store, &waiters[69]).await, 41);
    assert_eq!(ahead_of(&store, &waiters[50]).await, 42, "an expired waiter joins at the end");
}
