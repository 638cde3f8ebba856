//! A waiter's queue node belongs to a short session that expires soon after its process dies. On grant, or
//! at the first renewal, it moves to a session that matches the TTL.

use std::time::Duration;

use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{ClaimKind, Clock, Release, ReleaseMode, Renewal, State, Store, WAITER_TTL};
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::zookeeper::{self, url};
use leasehold_zookeeper::ZooKeeperStore;

use crate::faults::{claim, end, granted, nodes, open, or_skip, renewed, server_config, soon, waits};
use crate::support::{open_frozen, with_default_timeout};

#[tokio::test]
async fn dead_waiter_does_not_block_for_its_ttl() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let store = open(&url(&server));
    let proxied = with_default_timeout(&zookeeper::url_at(&server, proxy.address()));
    let held = claim("job");
    let dying = claim("job");
    let next = claim("job");
    granted(&store, &held).await;
    waits(&proxied, &dying).await;
    // The node moves to the short session on the repeated claim, not on the first.
    waits(&proxied, &dying).await;
    let mut cursor = waits(&store, &next).await;
    proxy.set(Mode::Freeze);
    assert_eq!(end(&store, &held).await, Release::Released);
    let turn = async {
        loop {
            store.changed(&next.name, &cursor).await.unwrap();
            let status = store.claim(&next, ClaimKind::Ordinary).await.unwrap();
            if matches!(status.state, State::Granted(_)) {
                break;
            }
            cursor = status.cursor;
        }
    };
    tokio::time::timeout(dying.ttl / 2, turn)
        .await
        .expect("a dead waiter must not block the next for its ttl");
}

#[tokio::test]
async fn moved_node_keeps_its_position_and_token() {
    let Some(server) = or_skip(server_config().line("minSessionTimeout=20000").start()) else { return };
    let store = open_frozen(&url(&server));
    let other = open_frozen(&url(&server));
    let client = zookeeper::client(&server).await.unwrap();
    let mut last = granted(&store, &claim("other")).await;
    let held = claim("job");
    granted(&store, &held).await;
    let queue: Vec<_> = [&store, &other, &store, &other].map(|store| (store, claim("job"))).into();
    let mut cursors = Vec::new();
    for (store, waiter) in &queue {
        cursors.push(waits(*store, waiter).await);
    }
    let snapshot: Vec<_> =
        other.inspect(&held.name).await.unwrap().waiters.iter().map(|entry| entry.id).collect();
    assert_eq!(snapshot, queue.iter().map(|(_, waiter)| waiter.id).collect::<Vec<_>>());
    let newest = granted(&store, &claim("another")).await;
    assert_eq!(end(&store, &held).await, Release::Released);
    for (position, ((store, waiter), cursor)) in queue.iter().zip(&cursors).enumerate() {
        soon("the waiter is woken", store.changed(&waiter.name, cursor)).await.unwrap();
        let token = granted(*store, waiter).await;
        // The token dates from when the waiter joined, so tokens increase in queue order.
        assert!(last < token && token < newest, "{last} {token} {newest}");
        last = token;
        assert_eq!(granted(*store, waiter).await, token);
        assert!(matches!(renewed(*store, waiter, token).await.unwrap(), Renewal::Kept { .. }));
        let snapshot = other.inspect(&held.name).await.unwrap();
        assert_eq!((snapshot.holders[0].id, snapshot.holders[0].token), (waiter.id, Some(token)));
        // No waiter has two nodes.
        assert_eq!(nodes(&client, "job").await.len(), queue.len() - position);
        assert_eq!(end(*store, waiter).await, Release::Released);
    }
    assert!(nodes(&client, "job").await.is_empty());
}

/// A position is dropped after two seconds without a request. A request in flight counts as a refresh.
#[tokio::test]
async fn slow_response_keeps_the_position() {
    let Some(server) = or_skip(server_config().line("minSessionTimeout=20000").start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let open_with_clock = |url: String, clock: &Clock| {
        ZooKeeperStore::open_with(
            &format!("{url}?timeout=20s").parse().unwrap(),
            clock.clone(),
            PROCESS_VARIABLES,
        )
        .unwrap()
    };
    let clock = Clock::frozen();
    let proxied = open_with_clock(zookeeper::url_at(&server, proxy.address()), &clock);
    let store = open_with_clock(url(&server), &Clock::frozen());
    let held = claim("job");
    let slow = claim("job");
    let next = claim("job");
    let abandoned = claim("job");
    granted(&store, &held).await;
    waits(&proxied, &slow).await;
    waits(&store, &next).await;
    waits(&proxied, &abandoned).await;
    // The node has already moved, so the next claim is a single request.
    waits(&proxied, &slow).await;
    // The store checks for abandoned positions four times a second.
    proxy.set(Mode::Delay(Duration::from_millis(500)));
    let advance = async { clock.advance(WAITER_TTL + Duration::from_secs(1)) };
    let (status, ()) = tokio::join!(proxied.claim(&slow, ClaimKind::Ordinary), advance);
    assert!(matches!(status.unwrap().state, State::Waiting { .. }));
    proxy.set(Mode::Pass);
    let waiters = async || {
        let snapshot = store.inspect(&held.name).await.unwrap();
        snapshot.waiters.iter().map(|entry| entry.id).collect::<Vec<_>>()
    };
    soon("the abandoned position expires", async {
        while waiters().await.contains(&abandoned.id) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    waits(&proxied, &slow).await;
    assert_eq!(waiters().await, [slow.id, next.id]);
}

/// Whichever response is lost, the retry finds what that step did, and releasing the claim leaves no node.
#[tokio::test]
async fn lost_response_keeps_the_position_and_leaves_no_node() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let store = open(&url(&server));
    let proxied = with_default_timeout(&zookeeper::url_at(&server, proxy.address()));
    let client = zookeeper::client(&server).await.unwrap();
    // After the first round, the sessions and the directory already exist.
    for abandons in [false, true, false, true] {
        for lost_replies in [1, 2] {
            let held = claim("job");
            let waiter = claim("job");
            granted(&store, &held).await;
            let cursor = waits(&proxied, &waiter).await;
            let second = claim("job");
            proxy.drop_next_replies(lost_replies);
            soon("the claim is queued", async {
                while let Err(error) = proxied.claim(&second, ClaimKind::Ordinary).await {
                    assert!(error.is_retryable(), "{error}");
                }
            })
            .await;
            assert_eq!(nodes(&client, "job").await.len(), 3);
            assert_eq!(end(&store, &held).await, Release::Released);
            soon("the waiter is woken", async {
                while let Err(error) = proxied.changed(&waiter.name, &cursor).await {
                    assert!(error.is_retryable(), "{error}");
                }
            })
            .await;
            proxy.drop_next_replies(lost_replies);
            let first = proxied.claim(&waiter, ClaimKind::Ordinary).await;
            if !abandons {
                soon("the claim is granted", async {
                    loop {
                        match proxied.claim(&waiter, ClaimKind::Ordinary).await {
                            Ok(status) if matches!(status.state, State::Granted(_)) => break,
                            Ok(status) => panic!("{status:?} after {first:?}"),
                            Err(error) => assert!(error.is_retryable(), "{error}"),
                        }
                    }
                })
                .await;
                assert_eq!(nodes(&client, "job").await.len(), 2);
            }
            for gone in [&waiter, &second] {
                soon("the claim is released", async {
                    while let Err(error) = proxied.release(&gone.name, gone.id, ReleaseMode::Open).await {
                        assert!(error.is_retryable(), "{error}");
                    }
                })
                .await;
            }
            assert!(nodes(&client, "job").await.is_empty(), "{:?}", nodes(&client, "job").await);
        }
    }
}

#[tokio::test]
async fn expected_waiter_starts_in_the_waiter_session_and_still_gets_its_full_ttl() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let store = open(&url(&server));
    let client = zookeeper::client(&server).await.unwrap();
    granted(&store, &claim("job")).await;
    for waiter in [claim("job"), claim("job"), claim("job")] {
        waits(&store, &waiter).await;
        waits(&store, &waiter).await;
    }
    let unmoved = nodes(&client, "job").await.into_iter().filter(|node| !node.contains("-m")).count();
    assert_eq!(unmoved, 2, "the holder and the third waiter");
    let State::Granted(grant) = store.claim(&claim("free"), ClaimKind::Ordinary).await.unwrap().state else {
        panic!("a free lock must be granted")
    };
    assert!(grant.ttl > 10 * WAITER_TTL, "{grant:?}");
}

#[tokio::test]
async fn claim_whose_response_was_lost_still_finds_its_tombstone() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    // The frozen clock stops the heartbeats, whose replies could be lost instead.
    let through_proxy = zookeeper::url_at(&server, proxy.address()).parse().unwrap();
    let proxied = leasehold_zookeeper::ZooKeeperStore::open_with(
        &through_proxy,
        leasehold_core::Clock::frozen(),
        PROCESS_VARIABLES,
    )
    .unwrap();
    let store = open(&url(&server));
    let earlier = claim("job");
    let late = claim("job");
    granted(&proxied, &earlier).await;
    end(&proxied, &earlier).await;
    end(&store, &late).await;
    proxy.drop_next_replies(1);
    assert!(proxied.claim(&late, ClaimKind::Ordinary).await.unwrap_err().outcome_unknown());
    let repeat = async {
        loop {
            match proxied.claim(&late, ClaimKind::Ordinary).await {
                Ok(status) => break status.state,
                Err(error) => assert!(error.is_retryable(), "{error}"),
            }
        }
    };
    assert_eq!(soon("the claim is answered", repeat).await, State::Spent);
    assert_eq!(nodes(&zookeeper::client(&server).await.unwrap(), "job").await.len(), 0);
}
