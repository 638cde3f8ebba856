//! Faults that the conformance suite does not cover: manually deleted nodes, lost responses, sessions that
//! expire during a partition, and isolated servers.

mod foreign_rwlock;
mod lock_delay;
mod lost_watch;
mod provisional;
mod short_grant;
mod shortened;
mod takeover;
mod unknown_outcome;
mod waiter_session;
mod watches;

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_conformance::direct::{TIMEOUT, claim, end, granted, renewed, soon, waits};
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{
    Claim, ClaimId, ClaimKind, Clock, QueuePolicy, Release, ReleaseMode, Renewal, State, Store,
    SuspectedLoss, WAITER_TTL,
};
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::zookeeper::{self, Ensemble, ZooKeeper, url};
use leasehold_testbed::servers::{Server, or_skip, patient};
use leasehold_testbed::wait;
use leasehold_zookeeper::ZooKeeperStore;
use rustix::process::Signal;
use zookeeper_client::{Acls, Client, CreateMode};

use crate::support::with_default_timeout;

fn server_config() -> ZooKeeper {
    ZooKeeper::default().line("maxSessionTimeout=60000")
}

fn open(url: &str) -> ZooKeeperStore {
    with_default_timeout(&patient(url))
}

/// Lists a lock's queue nodes, as another client sees them.
async fn nodes(client: &Client, name: &str) -> Vec<String> {
    client.list_children(&format!("/leasehold/{name}")).await.unwrap_or_default()
}

#[tokio::test]
async fn lease_is_lost_when_its_node_is_deleted() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let store = open(&url(&server));
    let held = claim("job");
    let token = granted(&store, &held).await;
    let status = store.claim(&held, ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    let client = zookeeper::client(&server).await.unwrap();
    let [node] = &nodes(&client, "job").await[..] else { panic!("expected one node") };
    client.delete(&format!("/leasehold/job/{node}"), None).await.unwrap();
    soon("the deletion is seen", store.changed(&held.name, &status.cursor)).await.unwrap();
    assert!(
        matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Lost),
        "a lease whose node was deleted must be lost"
    );
    assert_eq!(store.claim(&held, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
    assert!(nodes(&client, "job").await.is_empty(), "a renewal creates nothing");
}

#[tokio::test]
async fn node_is_adopted_after_a_lost_response() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let store = with_default_timeout(&zookeeper::url_at(&server, proxy.address()));
    // Create the session and the directory first.
    let first = claim("job");
    granted(&store, &first).await;
    end(&store, &first).await;
    let client = zookeeper::client(&server).await.unwrap();
    let held = claim("job");
    proxy.drop_next_replies(1);
    let error = store.claim(&held, ClaimKind::Ordinary).await.unwrap_err();
    assert!(error.outcome_unknown(), "{error}");
    let token = soon("the claim is granted", async {
        loop {
            match store.claim(&held, ClaimKind::Ordinary).await {
                Ok(status) => match status.state {
                    State::Granted(grant) => break grant.token,
                    other => panic!("{other:?}"),
                },
                Err(error) => assert!(error.is_retryable(), "{error}"),
            }
        }
    })
    .await;
    assert!(proxy.counts().dropped >= 1);
    assert_eq!(nodes(&client, "job").await.len(), 1);
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(end(&store, &held).await, Release::Released);
    assert!(nodes(&client, "job").await.is_empty());
}

#[tokio::test]
async fn release_after_a_lost_response_leaves_no_node() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let store = with_default_timeout(&zookeeper::url_at(&server, proxy.address()));
    let first = claim("job");
    granted(&store, &first).await;
    end(&store, &first).await;
    let held = claim("job");
    proxy.drop_next_replies(1);
    store.claim(&held, ClaimKind::Ordinary).await.unwrap_err();
    soon("the claim is released", async {
        while let Err(error) = store.release(&held.name, held.id, ReleaseMode::Open).await {
            assert!(error.is_retryable(), "{error}");
        }
    })
    .await;
    let client = zookeeper::client(&server).await.unwrap();
    assert!(nodes(&client, "job").await.is_empty());
    assert_eq!(store.claim(&held, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
}

#[tokio::test]
async fn node_of_another_session_is_never_adopted() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let store = open(&url(&server));
    let other = open(&url(&server));
    let held = claim("job");
    let token = granted(&store, &held).await;
    // Another client with the same claim ID sees the grant, but with a TTL of zero.
    let State::Granted(grant) = other.claim(&held, ClaimKind::Ordinary).await.unwrap().state else {
        panic!("the claim must be reported as granted")
    };
    assert_eq!(
        (grant.token, grant.ttl),
        (token, Duration::ZERO),
        "another session's node must not be adopted"
    );
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
}

#[tokio::test]
async fn claim_after_its_release_is_never_granted() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let store = open(&url(&server));
    let other = open(&url(&server));
    let late = claim("job");
    assert_eq!(end(&other, &late).await, Release::NotHeld);
    assert_eq!(
        store.claim(&late, ClaimKind::Ordinary).await.unwrap().state,
        State::Spent,
        "a claim that arrives after its release must be refused"
    );
    granted(&store, &claim("job")).await;
}

#[tokio::test]
async fn partitioned_session_warns_and_then_loses_all_its_leases() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let store = with_default_timeout(&zookeeper::url_at(&server, proxy.address()));
    let other = open(&url(&server));
    let clock = Clock::system();
    let held = ["a", "b"].map(|name| Claim { ttl: Duration::from_secs(2), ..claim(name) });
    let mut tokens = Vec::new();
    for claim in &held {
        tokens.push(granted(&store, claim).await);
    }
    let mut waiting = Vec::new();
    for claim in &held {
        let waiter = Claim { id: ClaimId::random().unwrap(), ..claim.clone() };
        waiting.push((waits(&other, &waiter).await, waiter));
    }
    let mut ends = Vec::new();
    for (claim, token) in held.iter().zip(&tokens) {
        let asked = clock.now();
        let Renewal::Kept { ttl, .. } = renewed(&store, claim, *token).await.unwrap() else {
            panic!("the renewal must succeed")
        };
        ends.push(asked.after(ttl));
    }
    proxy.set(Mode::Refuse);
    let disconnected_at = clock.now();
    let warned = async {
        assert_eq!(soon("the disconnect is reported", store.suspected_loss()).await, SuspectedLoss::Replaced);
        println!("reported after {:?}", clock.now().since(disconnected_at));
        assert!(ends.iter().all(|end| clock.now() < *end), "holders are warned in time");
    };
    let waiters_granted = ends.iter().zip(&waiting).map(async |(end, (cursor, waiter))| {
        soon("the waiters are woken", other.changed(&waiter.name, cursor)).await.unwrap();
        assert!(clock.now() >= *end, "the holder's lease must end before the next grant");
        granted(&other, waiter).await;
    });
    tokio::join!(warned, futures_util::future::join_all(waiters_granted));
    proxy.set(Mode::Pass);
    for (claim, token) in held.iter().zip(tokens) {
        wait::until_async("the lease is lost", async || {
            matches!(renewed(&store, claim, token).await, Ok(Renewal::Lost))
        })
        .await;
        assert_eq!(store.claim(claim, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
    }
}

#[tokio::test]
async fn abandoned_claims_expire_in_a_live_session() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let store = open(&url(&server));
    let other = open(&url(&server));
    let short_claim = || Claim { ttl: Duration::from_secs(2), ..claim("job") };
    let held = short_claim();
    let abandoned = short_claim();
    let kept = short_claim();
    granted(&store, &held).await;
    waits(&store, &abandoned).await;
    let cursor = waits(&other, &kept).await;
    soon("the abandoned lease and queue position expire", other.changed(&kept.name, &cursor)).await.unwrap();
    let token = granted(&other, &kept).await;
    assert!(matches!(renewed(&other, &kept, token).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(store.claim(&held, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
}

/// A client that missed the grant repeats its claim just as the lease expires.
#[tokio::test]
async fn repeated_claim_of_an_expired_lease_leaves_no_node() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let clock = Clock::frozen();
    let store =
        ZooKeeperStore::open_with(&patient(&url(&server)).parse().unwrap(), clock.clone(), PROCESS_VARIABLES)
            .unwrap();
    let held = claim("job");
    granted(&store, &held).await;
    clock.advance(held.ttl);
    assert_eq!(store.claim(&held, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
    let client = zookeeper::client(&server).await.unwrap();
    wait::until_async("the node is deleted although its session is alive", async || {
        nodes(&client, "job").await.is_empty()
    })
    .await;
}

#[tokio::test]
async fn reconnects_are_rate_limited() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let store = with_default_timeout(&zookeeper::url_at(&server, proxy.address()));
    let held = Claim { ttl: Duration::from_secs(2), ..claim("job") };
    granted(&store, &held).await;
    // The proxy closes each connection on its first request.
    proxy.set(Mode::DropRequests);
    let before = proxy.counts().connections;
    soon("the disconnect is reported", store.suspected_loss()).await;
    let until = Clock::system().now().after(Duration::from_secs(1));
    while Clock::system().now() < until {
        drop(store.claim(&claim("job"), ClaimKind::Ordinary).await);
    }
    let tries = proxy.counts().connections - before;
    println!("{tries} connections");
    assert!(tries <= 200, "{tries} connections in a second");
}

/// An ensemble in which one follower can be isolated by signalling the other members.
struct IsolatableFollower {
    ensemble: Ensemble,
    follower: usize,
}

impl IsolatableFollower {
    fn start() -> Option<Self> {
        let ensemble = or_skip(Ensemble::start(3, &server_config()))?;
        ensemble.wait_until_stable().unwrap();
        let follower = ensemble.followers().unwrap()[0];
        Some(Self { ensemble, follower })
    }

    fn signal_others(&self, signal: Signal) {
        for (member, server) in self.ensemble.servers.iter().enumerate() {
            if member != self.follower {
                server.signal(signal).unwrap();
            }
        }
    }

    /// Stops the other members and waits until all their threads have stopped, which lags the signal
    /// slightly. The remaining member notices after two seconds and disconnects. The tests check its
    /// responses before then.
    fn isolate(&self) {
        self.signal_others(Signal::STOP);
        let until = Clock::system().now().after(TIMEOUT);
        let stopped = |server: &Server| {
            let pid = server.pid().unwrap().as_raw_nonzero();
            let threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap();
            let mut stats =
                threads.map(|one| std::fs::read_to_string(one.unwrap().path().join("stat")).unwrap());
            stats.all(|stat| stat.contains(") T "))
        };
        let mut others =
            self.ensemble.servers.iter().enumerate().filter(|(member, _)| *member != self.follower);
        while !others.clone().all(|(_, server)| stopped(server)) {
            assert!(Clock::system().now() < until, "{:?} is still running", others.next());
        }
    }

    fn url(&self) -> String {
        url(&self.ensemble.servers[self.follower])
    }
}

#[tokio::test]
async fn isolated_member_does_not_renew() {
    let Some(cluster) = IsolatableFollower::start() else { return };
    let store = with_default_timeout(&cluster.url());
    let held = claim("job");
    let token = granted(&store, &held).await;
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    // The isolated member still serves reads.
    cluster.isolate();
    let error = renewed(&store, &held, token).await.expect_err("an isolated member must not renew");
    assert!(error.outcome_unknown(), "{error}");
    cluster.signal_others(Signal::CONT);
}

#[tokio::test]
async fn isolated_member_does_not_grant() {
    let Some(cluster) = IsolatableFollower::start() else { return };
    let leader = cluster.ensemble.leader().unwrap();
    let clock = Clock::frozen();
    let store =
        ZooKeeperStore::open_with(&cluster.url().parse().unwrap(), clock.clone(), PROCESS_VARIABLES).unwrap();
    let other = open(&url(&cluster.ensemble.servers[leader]));
    let held = claim("job");
    let waiter = claim("job");
    granted(&other, &held).await;
    let cursor = waits(&store, &waiter).await;
    assert_eq!(end(&other, &held).await, Release::Released);
    // Wait until the follower has seen the release.
    soon("the waiter is woken", store.changed(&waiter.name, &cursor)).await.unwrap();
    // Too little of the waiter session's proven life is left for a grant without a write.
    clock.advance(WAITER_TTL * 3 / 4);
    cluster.isolate();
    let error =
        store.claim(&waiter, ClaimKind::Ordinary).await.expect_err("an isolated member must not grant");
    assert!(error.outcome_unknown(), "{error}");
    cluster.signal_others(Signal::CONT);
}

#[tokio::test]
async fn failed_try_creates_no_node() {
    let Some(server) = or_skip(server_config().start()) else { return };
    let store = open(&url(&server));
    let client = zookeeper::client(&server).await.unwrap();
    // A persistent directory survives being empty, so its `cversion` keeps counting.
    client.mkdir("/leasehold/job", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
    for round in 0..5 {
        let tries: Vec<_> =
            (0..8).map(|_| Claim { queue_policy: QueuePolicy::Now, ..claim("job") }).collect();
        let statuses =
            try_join_all(tries.iter().map(|one| store.claim(one, ClaimKind::Ordinary))).await.unwrap();
        assert_eq!(statuses.iter().filter(|status| matches!(status.state, State::Granted(_))).count(), 1);
        let changes = client.check_stat("/leasehold/job").await.unwrap().unwrap().cversion;
        assert_eq!(changes, 2 * round + 1, "a failed try must not create a node");
        for one in &tries {
            end(&store, one).await;
        }
    }
}
