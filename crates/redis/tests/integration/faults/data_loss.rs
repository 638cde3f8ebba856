//! A replaced or demoted server is detected and reported as possible data loss.

use std::time::Duration;

use leasehold_core::{Store, SuspectedLoss};

use crate::faults::*;

/// Longer than any operation here takes. Unsolicited reports arrive immediately.
const SOON: Duration = Duration::from_secs(10);

async fn doubt(store: &RedisStore) -> SuspectedLoss {
    tokio::time::timeout(SOON, store.doubt()).await.unwrap()
}

/// Asserts that no further data loss is reported within a short wait.
async fn is_sure(store: &RedisStore) {
    store.inspect(&name("sure")).await.unwrap();
    let doubt = tokio::time::timeout(Duration::from_millis(50), store.doubt()).await;
    assert!(doubt.is_err(), "{doubt:?}");
}

#[tokio::test]
async fn a_server_that_was_started_again_is_noticed_without_a_request_and_known_by_the_next() {
    let mut server = server!();
    let store = store(&server, "");
    granted(&store, &claim("x")).await;
    is_sure(&store).await;
    server.restart();
    assert_eq!(doubt(&store).await, SuspectedLoss::Cut);
    granted(&store, &claim("y")).await;
    assert_eq!(doubt(&store).await, SuspectedLoss::Replaced);
    is_sure(&store).await;
}

#[tokio::test]
async fn a_killed_connection_to_the_same_server_is_a_cut_and_no_more() {
    let server = server!();
    let store = store(&server, "");
    granted(&store, &claim("x")).await;
    let _: i64 = say(&server, &["CLIENT", "KILL", "TYPE", "normal"]);
    assert_eq!(doubt(&store).await, SuspectedLoss::Cut);
    is_sure(&store).await;
}

#[tokio::test]
async fn a_connection_that_we_gave_up_ourselves_is_no_news() {
    let server = server!();
    let store = store(&server, "");
    granted(&store, &claim("x")).await;
    store.close().await.unwrap();
    is_sure(&store).await;
}

#[tokio::test]
async fn a_master_that_became_a_replica_is_noticed_by_what_it_refuses() {
    let server = server!();
    let store = store(&server, "?timeout=2s");
    let claim = claim("x");
    let token = granted(&store, &claim).await;
    let _: () = say(&server, &["REPLICAOF", "127.0.0.1", "1"]);
    renew(&store, &claim, token).await.unwrap_err();
    assert_eq!(doubt(&store).await, SuspectedLoss::Replaced);
    // This also holds when its connections were killed, as Sentinel does on demotion.
    renew(&store, &claim, token).await.unwrap_err();
    assert_eq!(doubt(&store).await, SuspectedLoss::Replaced);
    let _: () = say(&server, &["REPLICAOF", "NO", "ONE"]);
    is_kept(&store, &claim, token).await;
    is_sure(&store).await;
}

#[tokio::test]
async fn a_server_that_was_just_started_grants_nothing_until_what_it_forgot_has_run_out() {
    let mut server = server!();
    let delayed = store(&server, "?restart_delay=1s");
    let (first, second) = (claim("x"), claim("x"));
    // The delay also applies to a client that did not see the server start.
    let waits = async |claim: &Claim| {
        let clock = leasehold_core::Clock::system();
        let started = clock.now();
        loop {
            match delayed.claim(claim).await {
                Ok(_) => return clock.now().since(started),
                Err(error) => {
                    assert!(error.is_retryable() && !error.outcome_unknown(), "{error}");
                    assert!(
                        error.to_string().contains("restart_delay=1s") && error.help().is_some(),
                        "{error}"
                    );
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    waits(&first).await;
    let token = granted(&delayed, &first).await;
    server.restart();
    // The restart closed the old connection.
    drop(delayed.inspect(&first.name).await);
    // Renewals and releases are not delayed.
    is_lost(&delayed, &first, token).await;
    assert_eq!(end(&delayed, &first).await, Release::NotHeld);
    assert!(
        delayed.claim_all(&[claim("y"), claim("z")]).await.is_err(),
        "a restarted server must not grant during its delay"
    );
    let waited = waits(&second).await;
    assert!(waited > Duration::from_millis(900), "granted after {waited:?}");
    // A client without `restart_delay` does not wait.
    server.restart();
    granted(&store(&server, ""), &claim("z")).await;
}
