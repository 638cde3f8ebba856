//! A waiter's queue node belongs to a short session that expires soon after its process dies. On grant it
//! moves to a session that matches the TTL.

use std::time::Duration;

use leasehold_core::{Clock, Release, ReleaseMode, Renewal, State, Store, WAITER_TTL};
use leasehold_harness::faults::proxy::{Mode, Proxy};
use leasehold_harness::servers::zookeeper::url;
use leasehold_zookeeper::ZooKeeperStore;
use zookeeper_client::Client;

use crate::trouble::{at, claim, end, granted, nodes, open, renewed, soon, there, usual, waits};

#[tokio::test]
async fn a_waiter_that_dies_costs_a_moment_whatever_its_ttl() {
    let Some(server) = there(usual().start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let (store, far) = (open(&url(&server)), open(&at(proxy.address())));
    let (held, dies, next) = (claim("job"), claim("job"), claim("job"));
    granted(&store, &held).await;
    waits(&far, &dies).await;
    // The node moves to the short session on the repeated claim, not on the first.
    waits(&far, &dies).await;
    let mut cursor = waits(&store, &next).await;
    proxy.set(Mode::Freeze);
    assert_eq!(end(&store, &held).await, Release::Released);
    let turn = async {
        loop {
            store.changed(&next.name, &cursor).await.unwrap();
            let standing = store.claim(&next).await.unwrap();
            if matches!(standing.state, State::Granted(_)) {
                break;
            }
            cursor = standing.cursor;
        }
    };
    tokio::time::timeout(dies.ttl / 2, turn)
        .await
        .expect("a dead waiter must not block the next for its ttl");
}

#[tokio::test]
async fn a_place_keeps_its_order_and_its_token_wherever_it_goes() {
    let Some(server) = there(usual().start()) else { return };
    let (store, other) = (open(&url(&server)), open(&url(&server)));
    let client = Client::connect(&server.address().to_string()).await.unwrap();
    let mut last = granted(&store, &claim("other")).await;
    let held = claim("job");
    granted(&store, &held).await;
    let line: Vec<_> = [&store, &other, &store, &other].map(|store| (store, claim("job"))).into();
    let mut cursors = Vec::new();
    for (store, waiter) in &line {
        cursors.push(waits(*store, waiter).await);
    }
    let seen: Vec<_> =
        other.inspect(&held.name).await.unwrap().waiters.iter().map(|entry| entry.id).collect();
    assert_eq!(seen, line.iter().map(|(_, waiter)| waiter.id).collect::<Vec<_>>());
    let newest = granted(&store, &claim("another")).await;
    assert_eq!(end(&store, &held).await, Release::Released);
    for (place, ((store, waiter), cursor)) in line.iter().zip(&cursors).enumerate() {
        soon("its turn", store.changed(&waiter.name, cursor)).await.unwrap();
        let token = granted(*store, waiter).await;
        // The token dates from when the waiter joined, so tokens increase in queue order.
        assert!(last < token && token < newest, "{last} {token} {newest}");
        last = token;
        assert_eq!(granted(*store, waiter).await, token);
        assert!(matches!(renewed(*store, waiter, token).await.unwrap(), Renewal::Kept { .. }));
        let seen = other.inspect(&held.name).await.unwrap();
        assert_eq!((seen.holders[0].id, seen.holders[0].token), (waiter.id, Some(token)));
        // No waiter has two nodes.
        assert_eq!(nodes(&client, "job").await.len(), line.len() - place);
        assert_eq!(end(*store, waiter).await, Release::Released);
    }
    assert!(nodes(&client, "job").await.is_empty());
}

/// A position is dropped after two seconds without a request. A request in flight counts as a refresh.
#[tokio::test]
async fn an_answer_that_is_slow_costs_no_place() {
    let Some(server) = there(usual().line("minSessionTimeout=20000").start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let by = |url: String, clock: &Clock| {
        ZooKeeperStore::open_with(&format!("{url}?timeout=20s").parse().unwrap(), clock.clone()).unwrap()
    };
    let clock = Clock::frozen();
    let (far, store) = (by(at(proxy.address()), &clock), by(url(&server), &Clock::frozen()));
    let (held, slow, next, left) = (claim("job"), claim("job"), claim("job"), claim("job"));
    granted(&store, &held).await;
    waits(&far, &slow).await;
    waits(&store, &next).await;
    waits(&far, &left).await;
    // The node has already moved, so the next claim is a single request.
    waits(&far, &slow).await;
    // The store checks for abandoned positions four times a second.
    proxy.set(Mode::Delay(Duration::from_millis(500)));
    let moves = async { clock.advance(WAITER_TTL + Duration::from_secs(1)) };
    let (standing, ()) = tokio::join!(far.claim(&slow), moves);
    assert!(matches!(standing.unwrap().state, State::Waiting { .. }));
    proxy.set(Mode::Pass);
    let waiters = async || {
        let seen = store.inspect(&held.name).await.unwrap();
        seen.waiters.iter().map(|entry| entry.id).collect::<Vec<_>>()
    };
    soon("what nobody asks for is given up", async {
        while waiters().await.contains(&left.id) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    waits(&far, &slow).await;
    assert_eq!(waiters().await, [slow.id, next.id]);
}

/// Whichever response is lost, the retry finds what that step did, and releasing the claim leaves no node.
#[tokio::test]
async fn a_lost_answer_costs_no_place_and_leaves_no_node() {
    let Some(server) = there(usual().start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let (store, far) = (open(&url(&server)), open(&at(proxy.address())));
    let client = Client::connect(&server.address().to_string()).await.unwrap();
    // After the first round, the sessions and the directory already exist.
    for gives_up in [false, true, false, true] {
        for eaten in [1, 2] {
            let (held, waiter) = (claim("job"), claim("job"));
            granted(&store, &held).await;
            let cursor = waits(&far, &waiter).await;
            let second = claim("job");
            proxy.eat_next_replies(eaten);
            soon("it stands in line", async {
                while let Err(error) = far.claim(&second).await {
                    assert!(error.is_retryable(), "{error}");
                }
            })
            .await;
            assert_eq!(nodes(&client, "job").await.len(), 3);
            assert_eq!(end(&store, &held).await, Release::Released);
            soon("its turn", async {
                while let Err(error) = far.changed(&waiter.name, &cursor).await {
                    assert!(error.is_retryable(), "{error}");
                }
            })
            .await;
            proxy.eat_next_replies(eaten);
            let first = far.claim(&waiter).await;
            if !gives_up {
                soon("it is granted", async {
                    loop {
                        match far.claim(&waiter).await {
                            Ok(standing) if matches!(standing.state, State::Granted(_)) => break,
                            Ok(standing) => panic!("{standing:?} after {first:?}"),
                            Err(error) => assert!(error.is_retryable(), "{error}"),
                        }
                    }
                })
                .await;
                assert_eq!(nodes(&client, "job").await.len(), 2);
            }
            for gone in [&waiter, &second] {
                soon("it is given up", async {
                    while let Err(error) = far.release(&gone.name, gone.id, ReleaseMode::Open).await {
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
async fn who_is_expected_to_wait_need_not_move_and_gets_his_whole_ttl_if_he_need_not_wait() {
    let Some(server) = there(usual().start()) else { return };
    let store = open(&url(&server));
    let client = Client::connect(&server.address().to_string()).await.unwrap();
    granted(&store, &claim("job")).await;
    for waiter in [claim("job"), claim("job"), claim("job")] {
        waits(&store, &waiter).await;
        waits(&store, &waiter).await;
    }
    let unmoved = nodes(&client, "job").await.into_iter().filter(|node| !node.contains("-m")).count();
    assert_eq!(unmoved, 2, "the holder and the third who waits");
    let State::Granted(grant) = store.claim(&claim("free")).await.unwrap().state else {
        panic!("it is free")
    };
    assert!(grant.ttl > 10 * WAITER_TTL, "{grant:?}");
}
