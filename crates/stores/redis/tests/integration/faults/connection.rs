//! Killed connections, and servers that hang, stop or lose their script cache.
#![cfg_attr(xtask, tier(full))]

use std::time::Duration;

use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{ClaimKind, Clock, Code, Ledger, MarkerOutcome, Release, State, Store};
use leasehold_redis::RedisStore;
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::redis::LOGIN;
use rustix::process::Signal;

use crate::faults::*;

#[tokio::test]
async fn flushed_scripts_are_resent() {
    let server = server!();
    let store = store(&server, "");
    for _ in 0..2 {
        let claim = claim("scripts");
        let token = granted(&store, &claim).await;
        let _: () = command(&server, &["SCRIPT", "FLUSH"]);
        assert_renewed(&store, &claim, token).await;
        let _: () = command(&server, &["SCRIPT", "FLUSH"]);
        assert_eq!(end(&store, &claim).await, Release::Released);
    }
}

#[tokio::test]
async fn killed_connection_keeps_the_lease() {
    let server = server!();
    let store = store(&server, "");
    let claim = claim("killed");
    let token = granted(&store, &claim).await;
    let _: i64 = command(&server, &["CLIENT", "KILL", "TYPE", "normal"]);
    // The first request after the kill may have an unknown outcome. The next one succeeds.
    if let Err(error) = renew(&store, &claim, token).await {
        assert!(error.is_retryable(), "{error}");
    }
    assert_renewed(&store, &claim, token).await;
    assert_eq!(end(&store, &claim).await, Release::Released);
}

#[tokio::test]
async fn killed_subscription_wakes_waiters_and_is_restored() {
    let server = server!();
    let one = store(&server, "");
    let two = store(&server, "");
    let holder = claim("pushed");
    let waiter = claim("pushed");
    granted(&one, &holder).await;
    let status = two.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
    let _: i64 = command(&server, &["CLIENT", "KILL", "TYPE", "pubsub"]);
    let ended = two.changed(&waiter.name, &status.cursor);
    tokio::time::timeout(Duration::from_secs(5), ended).await.unwrap().unwrap();
    let status = two.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(status.state, State::Waiting { .. }));
    let woken = two.changed(&waiter.name, &status.cursor);
    let release = async { assert_eq!(end(&one, &holder).await, Release::Released) };
    let (woken, ()) =
        tokio::time::timeout(Duration::from_secs(5), async { tokio::join!(woken, release) }).await.unwrap();
    woken.unwrap();
    granted(&two, &waiter).await;
}

#[tokio::test]
async fn frozen_server_times_out_and_recovers() {
    let server = server!();
    let store = store(&server, "?timeout=2s");
    let claim = claim("frozen");
    let token = granted(&store, &claim).await;
    server.signal(Signal::STOP);
    for _ in 0..3 {
        let error = renew(&store, &claim, token).await.unwrap_err();
        assert_eq!(error.code(), Code::UNREACHABLE, "{error}");
        assert!(error.is_retryable() && error.help().is_some() || error.outcome_unknown(), "{error}");
    }
    server.signal(Signal::CONT);
    assert_renewed(&store, &claim, token).await;
}

#[tokio::test]
async fn unreachable_server_fails_without_effect() {
    let server = server!();
    let url = server.url();
    drop(server);
    let store = RedisStore::open(&url.parse().unwrap()).unwrap();
    let error = store.claim(&claim("nobody"), ClaimKind::Ordinary).await.unwrap_err();
    assert_eq!((error.code(), error.outcome_unknown()), (Code::UNREACHABLE, false), "{error}");
    assert!(error.to_string().contains("redis+unix:") && error.help().is_some(), "{error}");
}

#[tokio::test]
async fn idle_connection_is_checked_before_use() {
    let server = server!();
    let proxy = Proxy::start(server.running().address(), 1).unwrap();
    let url = format!("redis://{LOGIN}{}?timeout=2s", proxy.address());
    let clock = Clock::frozen();
    let store = RedisStore::open_with(&url.parse().unwrap(), clock.clone(), PROCESS_VARIABLES).unwrap();
    store.mark(&marker("first")).await.unwrap();
    clock.advance(Duration::from_secs(70));
    store.mark(&marker("second")).await.unwrap();
    assert_eq!(proxy.counts().connections, 1);

    proxy.set(Mode::FreezeOld);
    clock.advance(Duration::from_secs(70));
    assert_eq!(store.mark(&marker("third")).await.unwrap(), MarkerOutcome::Made);
    assert_eq!(proxy.counts().connections, 2);
}
