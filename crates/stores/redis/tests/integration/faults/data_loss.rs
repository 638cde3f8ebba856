//! A replaced or demoted server is detected and reported as possible data loss.

use std::time::Duration;

use leasehold_core::{ClaimKind, Clock, Store, SuspectedLoss};

use crate::faults::*;

/// Longer than any operation here takes. Unsolicited reports arrive immediately.
const TIMEOUT: Duration = Duration::from_secs(10);

async fn next_loss(store: &RedisStore) -> SuspectedLoss {
    tokio::time::timeout(TIMEOUT, store.suspected_loss()).await.unwrap()
}

/// Asserts that no further data loss is reported within a short wait.
async fn assert_no_loss(store: &RedisStore) {
    store.inspect(&name("sure")).await.unwrap();
    let loss = tokio::time::timeout(Duration::from_millis(50), store.suspected_loss()).await;
    assert!(loss.is_err(), "{loss:?}");
}

#[tokio::test]
async fn restart_is_reported_as_cut_then_replaced() {
    let mut server = server!();
    let store = store(&server, "");
    granted(&store, &claim("x")).await;
    assert_no_loss(&store).await;
    server.restart();
    assert_eq!(next_loss(&store).await, SuspectedLoss::Cut);
    granted(&store, &claim("y")).await;
    assert_eq!(next_loss(&store).await, SuspectedLoss::Replaced);
    assert_no_loss(&store).await;
}

#[tokio::test]
async fn killed_connection_is_only_a_cut() {
    let server = server!();
    let store = store(&server, "");
    granted(&store, &claim("x")).await;
    let _: i64 = command(&server, &["CLIENT", "KILL", "TYPE", "normal"]);
    assert_eq!(next_loss(&store).await, SuspectedLoss::Cut);
    assert_no_loss(&store).await;
}

#[tokio::test]
async fn own_close_is_not_reported() {
    let server = server!();
    let store = store(&server, "");
    granted(&store, &claim("x")).await;
    store.close().await.unwrap();
    assert_no_loss(&store).await;
}

#[tokio::test]
async fn demoted_master_is_reported() {
    let server = server!();
    let store = store(&server, "");
    let claim = claim("x");
    let token = granted(&store, &claim).await;
    let _: () = command(&server, &["REPLICAOF", "127.0.0.1", "1"]);
    renew(&store, &claim, token).await.unwrap_err();
    assert_eq!(next_loss(&store).await, SuspectedLoss::Replaced);
    // This also holds when its connections were killed, as Sentinel does on demotion.
    renew(&store, &claim, token).await.unwrap_err();
    assert_eq!(next_loss(&store).await, SuspectedLoss::Replaced);
    let _: () = command(&server, &["REPLICAOF", "NO", "ONE"]);
    assert_renewed(&store, &claim, token).await;
    assert_no_loss(&store).await;
}

#[tokio::test]
async fn restart_delay_blocks_batches_and_direct_claims() {
    let mut server = server!();
    let blocked = store(&server, "?restart_delay=1h&timeout=30s");
    for _ in 0..200 {
        assert_eq!(direct_grant(&blocked, &claim("job")), None);
        for result in fresh(&blocked, &numbered("job", 3)).await {
            let error = result.unwrap_err();
            assert!(error.to_string().contains("restart_delay") && !error.outcome_unknown(), "{error}");
        }
    }
    assert_eq!(command::<Vec<String>>(&server, &["KEYS", "lock:*"]), [""; 0]);

    let delayed = store(&server, "?restart_delay=1s&timeout=30s");
    let grants = async || fresh(&delayed, &numbered("warm", 2)).await.iter().all(Result::is_ok);
    wait::until_async("the end of the delay", grants).await;
    take_calls(server.running(), []);
    fresh_grants(&delayed, &numbered("job", 40)).await;
    assert_eq!(take_calls(server.running(), ["evalsha", "eval"]), [1, 0]);
    open_socket(&delayed).await;
    server.restart();
    assert!(!matches!(delayed.direct().unwrap().claim(&claim("job"), TIMEOUT), Some(Ok(_))));
}

#[tokio::test]
async fn restart_delay_blocks_grants() {
    let mut server = server!();
    let delayed = store(&server, "?restart_delay=1s");
    let first = claim("x");
    let second = claim("x");
    // The delay also applies to a client that did not see the server start.
    let is_answered = async |claim: &Claim| {
        let Err(error) = delayed.claim(claim, ClaimKind::Ordinary).await else { return true };
        assert!(error.is_retryable() && !error.outcome_unknown(), "{error}");
        assert!(error.to_string().contains("restart_delay=1s") && error.help().is_some(), "{error}");
        false
    };
    wait::until_async("the first delay ends", async || is_answered(&first).await).await;
    let token = granted(&delayed, &first).await;
    let clock = Clock::system();
    let delay_ends = clock.now().after(Duration::from_secs(1));
    server.restart();
    // The restart closed the old connection.
    drop(delayed.inspect(&first.name).await);
    // Renewals and releases are not delayed.
    assert_lost(&delayed, &first, token).await;
    assert_eq!(end(&delayed, &first).await, Release::NotHeld);
    assert!(
        delayed.claim_all(&[claim("y"), claim("z")]).await.is_err() || clock.now() >= delay_ends,
        "a restarted server must not grant during its delay"
    );
    wait::until_async("the second delay ends", async || is_answered(&second).await).await;
    assert!(clock.now() >= delay_ends, "granted {:?} early", delay_ends.since(clock.now()));
    // A client without `restart_delay` does not wait.
    server.restart();
    granted(&store(&server, ""), &claim("z")).await;
}
