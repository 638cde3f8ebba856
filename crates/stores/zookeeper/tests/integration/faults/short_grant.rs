//! A waiter is granted the lock without a write, and its first renewal moves the node. A woken one moves it at once.
//!
//! The waiter's clock is frozen and its session is long, so that a slow machine changes nothing.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{
    Claim, ClaimKind, Clock, Grant, LockDelay, Release, ReleaseMode, Renewal, Result, SHORT_GRANT, State,
    Store,
};
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::Server;
use leasehold_testbed::servers::zookeeper::{self, url};
use leasehold_testbed::wait;
use leasehold_zookeeper::ZooKeeperStore;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use zookeeper_client::Client;

use crate::faults::lost_watch::packet;
use crate::faults::{claim, end, granted, nodes, or_skip, renewed, server_config, soon, waits};
use crate::support::open;

/// Operation codes of the wire protocol.
const CLOSE: i32 = -11;
const DELETE: i32 = 2;
const EXISTS: i32 = 3;
const PING: i32 = 11;
const MULTI: i32 = 14;
const CREATE: i32 = 15;
const REMOVE_WATCHES: i32 = 18;
const MULTI_READ: i32 = 22;
const UNKNOWN: i32 = 999;

type Log = Arc<Mutex<Vec<i32>>>;

/// Starts a proxy that logs operation codes. With `old`, the server treats a multi-read as unknown, as 3.5 does.
async fn log_requests(target: SocketAddr, old: bool) -> (SocketAddr, Log) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let log = Log::default();
    let shared = log.clone();
    tokio::spawn(async move {
        loop {
            let (client, _) = listener.accept().await.unwrap();
            let server = TcpStream::connect(target).await.unwrap();
            client.set_nodelay(true).and(server.set_nodelay(true)).unwrap();
            let (mut from_client, mut to_client) = client.into_split();
            let (mut from_server, mut to_server) = server.into_split();
            let log = shared.clone();
            tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
            tokio::spawn(async move {
                // The handshake has no operation code.
                to_server.write_all(&packet(&mut from_client).await?).await.ok()?;
                while let Some(mut request) = packet(&mut from_client).await {
                    let code = i32::from_be_bytes(request[8..12].try_into().unwrap());
                    if old && code == MULTI_READ {
                        request[8..12].copy_from_slice(&UNKNOWN.to_be_bytes());
                    }
                    log.lock().unwrap().extend(Some(code).filter(|code| *code != PING));
                    to_server.write_all(&request).await.ok()?;
                }
                Some(())
            });
        }
    });
    (address, log)
}

/// Repeats a request until the connection is back.
pub(super) async fn answered<T>(request: impl AsyncFn() -> Result<T>) -> T {
    soon("a response", async {
        loop {
            match request().await {
                Ok(response) => break response,
                Err(error) => assert!(error.is_retryable(), "{error}"),
            }
        }
    })
    .await
}

fn grant(state: State) -> Grant {
    match state {
        State::Granted(grant) => grant,
        other => panic!("{other:?}"),
    }
}

struct Setup {
    /// The waiter's store, which connects through `proxy` and `log`.
    store: ZooKeeperStore,
    clock: Clock,
    proxy: Proxy,
    log: Log,
    other: ZooKeeperStore,
    client: Client,
    _server: Server,
}

impl Setup {
    async fn start(old: bool) -> Option<Self> {
        let server = or_skip(server_config().line("minSessionTimeout=20000").start())?;
        let (address, log) = log_requests(server.address(), old).await;
        let proxy = Proxy::start(address, 1).unwrap();
        let clock = Clock::frozen();
        let proxied = format!("{}?timeout=30s", zookeeper::url_at(&server, proxy.address())).parse().unwrap();
        let store = ZooKeeperStore::open_with(&proxied, clock.clone(), PROCESS_VARIABLES).unwrap();
        let client = zookeeper::client(&server).await.unwrap();
        Some(Self { store, clock, proxy, log, other: open(&url(&server), ""), client, _server: server })
    }

    fn count(&self, code: i32) -> usize {
        self.log.lock().unwrap().iter().filter(|logged| **logged == code).count()
    }

    fn take_log(&self) -> Vec<i32> {
        std::mem::take(&mut self.log.lock().unwrap())
    }

    /// Lets `waiter` wait for another client, and returns its grant.
    async fn grant_after_wait(&self, waiter: &Claim) -> Grant {
        self.wake(waiter).await;
        grant(self.store.claim(waiter, ClaimKind::Ordinary).await.unwrap().state)
    }

    /// Lets `waiter` wait for another client, until it is woken.
    async fn wake(&self, waiter: &Claim) {
        let held = claim("job");
        granted(&self.other, &held).await;
        let cursor = waits(&self.store, waiter).await;
        let before = self.count(EXISTS);
        let release = async {
            wait::until_async("the watch is set", async || self.count(EXISTS) > before).await;
            end(&self.other, &held).await
        };
        let (changed, _) = tokio::join!(soon("the turn", self.store.changed(&waiter.name, &cursor)), release);
        changed.unwrap();
    }

    async fn hold_briefly(&self) {
        let waiter = claim("job");
        assert_eq!(self.grant_after_wait(&waiter).await.ttl, SHORT_GRANT);
        assert_eq!(end(&self.store, &waiter).await, Release::Released);
    }

    async fn queue_length(&self) -> usize {
        nodes(&self.client, "job").await.len()
    }
}

#[tokio::test]
async fn short_hold_takes_two_writes_and_three_reads() {
    let Some(setup) = Setup::start(false).await else { return };
    // The first multi-read is the probe.
    wait::until_async("reads are combined", async || {
        setup.hold_briefly().await;
        setup.count(MULTI_READ) > 1
    })
    .await;
    setup.take_log();
    setup.hold_briefly().await;
    let mut log = setup.take_log();
    // The probe may close its session late, and the release may overtake the watch.
    log.retain(|code| ![CLOSE, REMOVE_WATCHES].contains(code));
    assert_eq!(log, [CREATE, MULTI_READ, EXISTS, MULTI_READ, DELETE]);

    // A combined read sees tombstones and cooldowns.
    let late = claim("job");
    let held = claim("job");
    end(&setup.other, &late).await;
    assert_eq!(setup.store.claim(&late, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
    granted(&setup.other, &held).await;
    let cooldown = ReleaseMode::Closed { lasting: Duration::from_secs(600), note: held.note.clone() };
    setup.other.release(&held.name, held.id, cooldown).await.unwrap();
    assert!(matches!(
        setup.store.claim(&claim("job"), ClaimKind::Ordinary).await.unwrap().state,
        State::Closed(_)
    ));
}

#[tokio::test]
async fn woken_claim_is_one_write_and_gives_the_full_ttl() {
    let Some(setup) = Setup::start(false).await else { return };
    let waiter = claim("job");
    setup.wake(&waiter).await;
    setup.take_log();
    let Grant { token, ttl, .. } = grant(setup.store.claim(&waiter, ClaimKind::Woken).await.unwrap().state);
    let mut log = setup.take_log();
    log.retain(|code| *code != REMOVE_WATCHES);
    assert_eq!(log, [MULTI]);
    assert_eq!(ttl, waiter.ttl);
    let holders = setup.other.inspect(&waiter.name).await.unwrap().holders;
    assert_eq!(holders[0].token, Some(token));
    assert_eq!(holders[0].tenure, 1);
    assert_eq!(end(&setup.store, &waiter).await, Release::Released);

    // The servers cap this TTL, so a renewal follows anyway.
    let capped = Claim { ttl: Duration::from_secs(600), ..claim("job") };
    setup.wake(&capped).await;
    assert_eq!(grant(setup.store.claim(&capped, ClaimKind::Woken).await.unwrap().state).ttl, SHORT_GRANT);
}

#[tokio::test]
async fn interrupted_woken_claim_can_be_retried_or_released() {
    let Some(setup) = Setup::start(false).await else { return };
    let Setup { store, proxy, .. } = &setup;
    for mode in [Mode::DropReplies, Mode::DropRequests] {
        for retries in [true, false] {
            let waiter = claim("job");
            setup.wake(&waiter).await;
            proxy.set(mode);
            assert!(store.claim(&waiter, ClaimKind::Woken).await.unwrap_err().outcome_unknown());
            proxy.set(Mode::Pass);
            if retries {
                grant(answered(async || store.claim(&waiter, ClaimKind::Ordinary).await).await.state);
                assert_eq!(setup.queue_length().await, 1, "{mode:?}");
            }
            answered(async || store.release(&waiter.name, waiter.id, ReleaseMode::Open).await).await;
            assert_eq!(setup.queue_length().await, 0, "{mode:?}");
        }
    }
}

#[tokio::test]
async fn server_without_multi_reads_disturbs_no_session() {
    let Some(setup) = Setup::start(true).await else { return };
    wait::until_async("two probes", async || {
        setup.hold_briefly().await;
        setup.count(MULTI_READ) > 1
    })
    .await;
    assert!(setup.store.suspected_loss().now_or_never().is_none(), "no holder must be warned");
}

#[tokio::test]
async fn first_renewal_moves_the_node_and_gives_the_full_ttl() {
    let Some(setup) = Setup::start(false).await else { return };
    let Setup { store, other, .. } = &setup;
    let waiter = claim("job");
    let Grant { token, ttl, .. } = setup.grant_after_wait(&waiter).await;
    assert_eq!(ttl, SHORT_GRANT);
    let cursor = store.claim(&waiter, ClaimKind::Ordinary).await.unwrap().cursor;
    let mut ended = store.changed(&waiter.name, &cursor);
    let renewals = async {
        for _ in 0..2 {
            setup.take_log();
            let renewal = renewed(store, &waiter, token).await.unwrap();
            assert!(matches!(renewal, Renewal::Kept { ttl, .. } if ttl == waiter.ttl), "{renewal:?}");
            assert_eq!(setup.count(MULTI), 1);
            setup.clock.advance(SHORT_GRANT);
            let holders = other.inspect(&waiter.name).await.unwrap().holders;
            assert_eq!((holders[0].id, holders[0].token), (waiter.id, Some(token)));
        }
    };
    tokio::select! {
        () = renewals => {}
        _ = &mut ended => panic!("the move must not end the holder's wait"),
    }
    assert_eq!(end(other, &waiter).await, Release::Released);
    soon("the end of the lease is seen", ended).await.unwrap();
}

#[tokio::test]
async fn another_process_can_take_over_a_short_grant() {
    let Some(setup) = Setup::start(false).await else { return };
    let waiter = claim("job");
    let token = setup.grant_after_wait(&waiter).await.token;
    for renewer in [&setup.other, &setup.store] {
        assert!(matches!(renewed(renewer, &waiter, token).await.unwrap(), Renewal::Kept { .. }));
        assert_eq!(setup.queue_length().await, 1);
    }
    assert_eq!(end(&setup.store, &waiter).await, Release::Released);

    let broken = claim("job");
    let token = setup.grant_after_wait(&broken).await.token;
    end(&setup.other, &broken).await;
    assert!(matches!(renewed(&setup.store, &broken, token).await.unwrap(), Renewal::Lost));
    assert_eq!(setup.queue_length().await, 0);
}

#[tokio::test]
async fn grants_and_moves_rely_only_on_proven_sessions() {
    let Some(setup) = Setup::start(false).await else { return };
    // Short holds keep proving the waiter session, but not the session for the TTL.
    for _ in 0..20 {
        setup.hold_briefly().await;
        setup.clock.advance(Duration::from_secs(2));
    }
    let waiter = claim("job");
    let token = setup.grant_after_wait(&waiter).await.token;
    setup.take_log();
    assert!(matches!(renewed(&setup.store, &waiter, token).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(setup.count(MULTI), 2, "a write must prove the session before the node moves there");
    end(&setup.store, &waiter).await;

    let lock_delay = LockDelay { delay: Duration::from_secs(1), ..LockDelay::NONE };
    for waiter in [Claim { lock_delay, ..claim("job") }, Claim { anchored: true, ..claim("job") }] {
        assert!(setup.grant_after_wait(&waiter).await.ttl > SHORT_GRANT);
        end(&setup.store, &waiter).await;
    }
    setup.clock.advance(Duration::from_secs(20));
    let waiter = claim("job");
    assert!(setup.grant_after_wait(&waiter).await.ttl > SHORT_GRANT, "an unproven session needs a write");
}

/// The move is executed without a response, is never executed, or arrives after its caller gave up.
#[tokio::test]
async fn interrupted_move_can_be_retried_released_or_abandoned() {
    let Some(setup) = Setup::start(false).await else { return };
    let Setup { store, proxy, .. } = &setup;
    for mode in [Mode::DropReplies, Mode::DropRequests, Mode::Freeze] {
        for then in ["retry", "release", "abandon"] {
            let waiter = claim("job");
            let Grant { token, ttl, .. } = setup.grant_after_wait(&waiter).await;
            assert_eq!(ttl, SHORT_GRANT, "{mode:?} {then}");
            proxy.set(mode);
            if mode == Mode::Freeze {
                assert!(renewed(store, &waiter, token).now_or_never().is_none());
            } else {
                assert!(renewed(store, &waiter, token).await.unwrap_err().outcome_unknown());
            }
            proxy.set(Mode::Pass);
            let repeated = answered(async || store.claim(&waiter, ClaimKind::Ordinary).await).await.state;
            assert!(matches!(repeated, State::Granted(grant) if grant.token == token), "{repeated:?}");
            if then == "retry" {
                let renewal = answered(async || renewed(store, &waiter, token).await).await;
                assert!(matches!(renewal, Renewal::Kept { .. }), "{mode:?}");
                assert_eq!(setup.queue_length().await, 1);
            }
            if then == "abandon" {
                setup.clock.advance(SHORT_GRANT);
                wait::until_async("the grant expires", async || setup.queue_length().await == 0).await;
            } else {
                assert_eq!(end(store, &waiter).await, Release::Released, "{mode:?} {then}");
            }
            // This also waits until the session for the TTL has reconnected.
            answered(async || store.inspect(&waiter.name).await).await;
            assert_eq!(setup.queue_length().await, 0, "{mode:?} {then}");
            assert_eq!(store.claim(&waiter, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
        }
    }
}
