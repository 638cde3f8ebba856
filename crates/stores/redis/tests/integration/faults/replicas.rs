//! Replicas: waiting for their acknowledgement, and servers that change role.
#![cfg_attr(xtask, tier(full))]

use leasehold_core::{ClaimKind, Code, Ledger, MarkerOutcome, Release, Store};
use rustix::process::Signal;

use crate::faults::*;

#[tokio::test]
async fn demoted_server_is_rejected() {
    let server = server!();
    let store = store(&server, "?timeout=2s");
    let claim = claim("replica");
    let token = granted(&store, &claim).await;
    // The server is demoted while the lease is held, so its data can no longer be trusted.
    let _: () = command(&server, &["REPLICAOF", "127.0.0.1", "1"]);
    for _ in 0..2 {
        let error = renew(&store, &claim, token).await.unwrap_err();
        assert!(error.to_string().contains("replica"), "{error}");
        assert!(error.help().unwrap().contains("sentinel"), "{error}");
    }
    let _: () = command(&server, &["REPLICAOF", "NO", "ONE"]);
    assert_renewed(&store, &claim, token).await;
}

#[tokio::test]
async fn too_few_replicas_prevent_a_grant() {
    let server = server!();
    let store = store(&server, "?min_replicas=1&timeout=2s");
    let claim = non_blocking(claim("alone"));
    let error = store.claim(&claim, ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.to_string().contains("fewer than 1 replicas"), "{error}");
    assert_eq!(command::<i64>(&server, &["EXISTS", "lock:alone"]), 0, "the grant must be released");
}

#[tokio::test]
#[cfg_attr(xtask, tier(default))]
async fn min_replicas_without_wait_is_refused_with_advice() {
    let server = server!("--rename-command", "WAIT", "\"\"");
    let store = store(&server, "?min_replicas=1");
    let error = store.claim(&non_blocking(claim("alone")), ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.code() == Code::URL && !error.is_retryable() && !error.outcome_unknown(), "{error}");
    assert!(error.help().unwrap().contains("remove min_replicas"), "{error}");
    assert_eq!(command::<i64>(&server, &["EXISTS", "lock:alone"]), 0, "the grant must be released");
}

/// Returns whether the replica acknowledges current writes. It shows as `online` earlier, and can go silent
/// for a second after acknowledging the initial sync, so this checks twice.
fn has_caught_up(master: &Server) -> bool {
    let mut connection = master.connect();
    let mut has = || {
        redis::cmd("SET").arg("now").arg("1").exec(&mut connection).unwrap();
        redis::cmd("WAIT").arg(1).arg(100).query::<i64>(&mut connection).unwrap() == 1
    };
    has() && has()
}

/// Starts a master on a TCP port and a fully synced replica.
async fn with_replica() -> Option<(Server, Server)> {
    if let Some(reason) = skip_reason() {
        leasehold_testbed::servers::skip(reason);
        return None;
    }
    let master = Server::start(&["--repl-diskless-sync-delay", "0"]).unwrap();
    let port = master.running().address().port().to_string();
    let replica = Server::start(&["--replicaof", "127.0.0.1", &port]).unwrap();
    wait::until_async("the replica has caught up", async || has_caught_up(&master)).await;
    Some((master, replica))
}

#[tokio::test]
async fn a_batch_has_one_wait_and_is_undone_if_unconfirmed() {
    let Some((master, replica)) = with_replica().await else { return };
    for (layout, key) in [("", "lock:job:39"), ("&layout=redisson", "job:39")] {
        let store = store(&master, &format!("?min_replicas=1&timeout=30s{layout}"));
        let warm = numbered("warm", 2);
        fresh_grants(&store, &warm).await;
        settle_all(&store, &warm).await;
        take_calls(master.running(), []);
        fresh_grants(&store, &numbered("job", 40)).await;
        assert_eq!(take_calls(master.running(), ["evalsha", "eval", "wait"]), [1, 0, 1]);
        assert!(command::<bool>(&replica, &["EXISTS", key]));
    }
    replica.signal(Signal::STOP);
    let store = store(&master, "?min_replicas=1&timeout=3s");
    let claims = numbered("unconfirmed", 40);
    for result in fresh(&store, &claims).await {
        let error = result.unwrap_err();
        assert!(error.to_string().contains("fewer than 1 replicas") && !error.outcome_unknown(), "{error}");
    }
    assert_eq!(take_calls(master.running(), ["wait"]), [1]);
    assert_eq!(command::<Vec<String>>(&master, &["KEYS", "lock:unconfirmed:*"]), [""; 0]);
    assert_eq!(
        store.claim(&claims[39], ClaimKind::Ordinary).await.unwrap().state,
        leasehold_core::State::Spent
    );
    replica.signal(Signal::CONT);
}

#[tokio::test]
async fn a_direct_grant_needs_replica_confirmation() {
    let Some((master, replica)) = with_replica().await else { return };
    let store = store(&master, "?min_replicas=1&timeout=30s");
    open_socket(&store).await;
    direct_grant(&store, &claim("job")).unwrap();
    assert!(command::<bool>(&replica, &["EXISTS", "lock:job"]));
    replica.signal(Signal::STOP);
    let result = store.direct().unwrap().claim(&claim("unconfirmed"), Duration::from_millis(200));
    replica.signal(Signal::CONT);
    assert!(result.unwrap().unwrap_err().outcome_unknown());
}

#[tokio::test]
async fn writes_need_replica_confirmation() {
    let Some((master, replica)) = with_replica().await else { return };
    // A live replica responds within half of this timeout, even on a busy machine.
    let store = store(&master, "?min_replicas=1&timeout=3s");
    let held = claim("held");
    let token = granted(&store, &held).await;
    assert_renewed(&store, &held, token).await;
    replica.signal(Signal::STOP);
    // An unreplicated renewal could be lost with the master, so it counts as neither renewed nor lost.
    let error = renew(&store, &held, token).await.unwrap_err();
    assert!(error.to_string().contains("fewer than 1 replicas") && error.outcome_unknown(), "{error}");
    let error = store.claim(&non_blocking(claim("new")), ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.to_string().contains("fewer than 1 replicas"), "{error}");
    assert!(error.help().unwrap().contains("INFO replication"), "{error}");
    assert_eq!(command::<i64>(&master, &["EXISTS", "lock:new"]), 0, "the grant must be released");
    replica.signal(Signal::CONT);
    wait::until_async("the replica has caught up", async || has_caught_up(&master)).await;
    assert_renewed(&store, &held, token).await;
    granted(&store, &non_blocking(claim("new"))).await;
    assert_eq!(end(&store, &held).await, Release::Released);
}

#[tokio::test]
async fn replica_is_rejected_on_connect() {
    let Some((_master, replica)) = with_replica().await else { return };
    let error = store(&replica, "").claim(&claim("x"), ClaimKind::Ordinary).await.unwrap_err();
    assert_eq!((error.code(), error.outcome_unknown()), (Code::UNREACHABLE, false), "{error}");
    assert!(error.to_string().contains("a replica of") && error.help().is_some(), "{error}");
}

/// A primary whose only replica has caught up and is then stopped. Valkey, like Redis 8 and unlike Redis 7.0, lets `WAIT`
/// return at once on a connection that has written nothing.
async fn with_stalled_replica() -> Option<(Server, Server)> {
    let (primary, replica) = with_replica().await?;
    replica.signal(Signal::STOP);
    Some((primary, replica))
}

const REPLICATED: &str = "?min_replicas=1&timeout=2s";

fn assert_too_few(error: &leasehold_core::Error) {
    assert!(error.to_string().contains("fewer than 1 replicas") && error.is_retryable(), "{error}");
}

#[tokio::test]
async fn repeated_claim_waits_for_replicas() {
    let Some((primary, _replica)) = with_stalled_replica().await else { return };
    // This client stands for a first attempt whose connection was cut during `WAIT`.
    let first = store(&primary, "");
    let exclusive = claim("exclusive");
    let reader = shared("reader");
    let together = claim("together");
    for claim in [&exclusive, &reader, &together] {
        granted(&first, claim).await;
    }
    assert_too_few(&store(&primary, REPLICATED).claim(&exclusive, ClaimKind::Ordinary).await.unwrap_err());
    assert_too_few(&store(&primary, REPLICATED).claim(&reader, ClaimKind::Ordinary).await.unwrap_err());
    assert_too_few(&store(&primary, REPLICATED).claim_all(&[together]).await.unwrap_err());
}

#[tokio::test]
async fn handoff_gives_no_unreplicated_grant() {
    let Some((primary, _replica)) = with_stalled_replica().await else { return };
    let one = store(&primary, "");
    let two = store(&primary, REPLICATED);
    let holder = claim("handed");
    let waiter = Claim { queue_policy: QueuePolicy::Fifo, ..claim("handed") };
    granted(&one, &holder).await;
    waits(&two, &waiter).await;
    end(&one, &holder).await;
    assert_too_few(&two.claim(&waiter, ClaimKind::Woken).await.unwrap_err());
}

#[tokio::test]
async fn markers_wait_for_replicas() {
    let Some((primary, replica)) = with_stalled_replica().await else { return };
    for _ in 0..2 {
        let error = store(&primary, REPLICATED).mark(&marker("today")).await.unwrap_err();
        assert_too_few(&error);
        assert!(error.outcome_unknown(), "{error}");
    }
    replica.signal(Signal::CONT);
    wait::until_async("the replica has caught up", async || has_caught_up(&primary)).await;
    let outcome = store(&primary, "?min_replicas=1&timeout=20s").mark(&marker("today")).await.unwrap();
    assert!(matches!(outcome, MarkerOutcome::Already(_)), "{outcome:?}");
}

#[tokio::test]
async fn unreplicated_upgrade_keeps_the_lease() {
    let server = server!();
    let reader = Claim { lock_mode: LockMode::UPGRADEABLE, ..claim("upgraded") };
    granted(&store(&server, ""), &reader).await;
    let upgrade =
        Claim { lock_mode: LockMode::EXCLUSIVE, mode_sequence: 1, succeeds: Some(reader.id), ..reader };
    let error = store(&server, REPLICATED).claim(&upgrade, ClaimKind::Ordinary).await.unwrap_err();
    assert_too_few(&error);
    waits(&store(&server, ""), &non_blocking(claim("upgraded"))).await;
    assert!(error.outcome_unknown(), "{error}");
}

#[tokio::test]
async fn loss_is_reported_without_replicas() {
    let server = server!();
    let claim = claim("deleted");
    let token = granted(&store(&server, ""), &claim).await;
    assert_eq!(command::<i64>(&server, &["DEL", "lock:deleted"]), 1);
    assert_lost(&store(&server, REPLICATED), &claim, token).await;
}

#[tokio::test]
async fn concurrent_claims_and_a_renewal_share_their_waits() {
    let Some((primary, _replica)) = with_replica().await else { return };
    let store = store(&primary, "?min_replicas=1&timeout=30s");
    let held = claim("held");
    let token = granted(&store, &held).await;
    let claims: Vec<_> = (0..300).map(|at| claim(&format!("order:{at}"))).collect();
    let _: () = command(&primary, &["CONFIG", "RESETSTAT"]);
    tokio::join!(fresh_grants(&store, &claims), assert_renewed(&store, &held, token));
    let stats: String = command(&primary, &["INFO", "commandstats"]);
    let calls = stats.split_once("cmdstat_wait:calls=").unwrap().1.split_once(',').unwrap().0;
    assert!(
        calls.parse::<u32>().unwrap() < 30,
        "each of {calls} waits blocks the connection for the replica's lag"
    );
}
