//! Leases removed by an administrator or a restart are reported as lost, and dropped futures leave nothing
//! behind.

use std::time::Duration;

use leasehold_core::{Claim, ClaimKind, Release, ReleaseMode, Store};
use leasehold_testbed::faults::proxy::{Fault, Mode, Proxy};
use leasehold_testbed::servers::redis::LOGIN;

use crate::faults::*;

#[tokio::test]
async fn deleted_lease_is_lost_and_tokens_rise() {
    let mut server = server!();
    let store = store(&server, "");
    let mut last = None;
    for fault in ["FLUSHALL", "DEL", "restart", "SWAPDB"] {
        let plain = claim("plain");
        let reader = shared("reader");
        let tokens = [granted(&store, &plain).await, granted(&store, &reader).await];
        assert!(Some(tokens[0]) > last && tokens[1] > tokens[0], "{fault}: {tokens:?} after {last:?}");
        last = Some(tokens[1]);
        match fault {
            "DEL" => assert_eq!(command::<i64>(&server, &["DEL", "lock:plain", "lock:reader"]), 2),
            "restart" => server.restart(),
            "SWAPDB" => command(&server, &["SWAPDB", "0", "1"]),
            _ => command(&server, &[fault]),
        }
        if fault == "restart" {
            // The first request on the old connection discovers that it is dead.
            drop(store.inspect(&plain.name).await);
        }
        assert_lost(&store, &plain, tokens[0]).await;
        assert_lost(&store, &reader, tokens[1]).await;
        assert_eq!(end(&store, &plain).await, Release::NotHeld);
        end(&store, &reader).await;
        if fault == "SWAPDB" {
            let _: () = command(&server, &["FLUSHALL"]);
        }
    }
}

#[tokio::test]
async fn downgrade_between_the_requests_of_a_renewal_is_not_a_loss() {
    let server = server!();
    let proxy = Proxy::start(server.running().address(), 1).unwrap();
    let renewer =
        RedisStore::open(&format!("redis://{LOGIN}{}?timeout=30s", proxy.address()).parse().unwrap())
            .unwrap();
    let store = store(&server, "");
    let writer = claim("x");
    let token = granted(&store, &writer).await;
    let reader = Claim { lock_mode: LockMode::SHARED, mode_sequence: 1, succeeds: Some(writer.id), ..writer };
    // This connects, and loads the scripts for both forms.
    assert_renewed(&renewer, &reader, token).await;
    proxy.fail_at_request(1, Fault::Freeze);
    let downgrade = async {
        wait::until_async("the second request is held back", async || !proxy.has_pending_fault()).await;
        granted(&store, &reader).await;
        proxy.set(Mode::Pass);
    };
    tokio::join!(assert_renewed(&renewer, &reader, token), downgrade);
}

#[tokio::test]
async fn readers_are_lost_with_their_placeholder() {
    let server = server!();
    let store = store(&server, "");
    let first = shared("marked");
    let second = shared("marked");
    let tokens = [granted(&store, &first).await, granted(&store, &second).await];
    assert_eq!(command::<i64>(&server, &["DEL", "lock:marked"]), 1);
    assert_eq!(command::<String>(&server, &["SET", "lock:marked", "theirs", "NX"]), "OK");
    // A lost lease is never restored, and blocks others no longer than it would have otherwise.
    waits(&store, &non_blocking(shared("marked"))).await;
    assert_lost(&store, &first, tokens[0]).await;
    assert_eq!(command::<i64>(&server, &["DEL", "lock:marked"]), 1);
    waits(&store, &non_blocking(shared("marked"))).await;
    assert_lost(&store, &second, tokens[1]).await;
    granted(&store, &non_blocking(claim("marked"))).await;
}

#[tokio::test]
#[cfg_attr(xtask, tier(full))]
async fn ten_thousand_cancelled_acquires_leave_nothing() {
    let server = server!();
    let store = store(&server, "");
    let mut rng = fastrand::Rng::with_seed(1);
    // The holder is never renewed, so its TTL must outlast the test.
    let holder = Claim { ttl: Duration::from_secs(3600), ..claim("dropped") };
    granted(&store, &holder).await;
    let mut ids = Vec::new();
    for at in 0..10_000 {
        let name = ["dropped", "free"][at % 2];
        let claim = if rng.bool() { claim(name) } else { shared(name) };
        let dropped = tokio::time::timeout(
            Duration::from_micros(rng.u64(..300)),
            store.claim(&claim, ClaimKind::Ordinary),
        )
        .await;
        drop(dropped);
        ids.push(claim);
        // Release the abandoned claims, as the engine's cleanup does.
        if ids.len() == 50 {
            for claim in ids.drain(..) {
                store.release(&claim.name, claim.id, ReleaseMode::Open).await.unwrap();
            }
        }
    }
    assert_eq!(end(&store, &holder).await, Release::Released);
    for text in ["dropped", "free"] {
        let snapshot = store.inspect(&name(text)).await.unwrap();
        assert!(snapshot.holders.is_empty() && snapshot.waiters.is_empty(), "{snapshot:?}");
        granted(&store, &non_blocking(claim(text))).await;
    }
    let keys: Vec<String> = command(&server, &["KEYS", "*"]);
    let is_lease = |key: &&String| !key.contains(":x:") && !key.ends_with(":w") && !key.contains("tokens");
    let left: Vec<_> = keys.iter().filter(is_lease).collect();
    assert_eq!(left.len(), 2, "only the last two leases are left: {left:?}");
}

#[tokio::test]
async fn release_does_not_restore_a_deleted_placeholder() {
    let server = server!();
    let store = store(&server, "");
    let first = shared("readers");
    let second = shared("readers");
    granted(&store, &first).await;
    let token = granted(&store, &second).await;
    assert_eq!(command::<i64>(&server, &["DEL", "lock:readers"]), 1);
    let released = end(&store, &first).await;
    assert_lost(&store, &second, token).await;
    assert_eq!(released, Release::NotHeld, "the first reader had lost its lease too");
}
