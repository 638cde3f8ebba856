//! The guarantees of a client on Redlock's quorum, when nodes fail, lose data or respond late.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use leasehold::config::DEFAULT_TTL;
use leasehold::sim::{FaultStore, InjectedFault};
use leasehold::{Clock, Code, Error, Health, LeaseState, Leasehold, LockName, MemoryStore, Op, Store, Token};
use leasehold_core::{Claim, ClaimId, ClaimKind, LockDelay, LockMode, Note, QueuePolicy, State};
use leasehold_redis::Quorum;
use tokio::time::sleep;

use crate::support::{ms, paused, secs};

const NODE_TIMEOUT: Duration = Duration::from_millis(500);

/// Five nodes. Each client reaches each node through its own fault-injecting `FaultStore`.
struct Nodes(Vec<MemoryStore>);

/// A quorum client and its connections to the five nodes.
struct Host {
    client: Leasehold,
    quorum: Arc<Quorum>,
    wires: Vec<Arc<FaultStore>>,
}

impl Nodes {
    fn new() -> Self {
        Self((0..5).map(|_| paused::store()).collect())
    }

    fn host(&self) -> Host {
        let wires: Vec<_> =
            self.0.iter().map(|node| Arc::new(FaultStore::around(Arc::new(node.clone())))).collect();
        let nodes = wires.iter().map(|wire| wire.clone() as Arc<dyn Store>).collect();
        let quorum = Arc::new(
            Quorum::builder(nodes).clock(paused::clock()).node_timeout(NODE_TIMEOUT).build().unwrap(),
        );
        Host { client: paused::builder().store(quorum.clone()), quorum, wires }
    }

    /// Returns the number of nodes on which the lock has a holder.
    async fn holder_count(&self, name: &str) -> usize {
        let name = leasehold::LockName::parse(name).unwrap();
        let mut holder_count = 0;
        for node in &self.0 {
            holder_count += usize::from(!node.inspect(&name).await.unwrap().holders.is_empty());
        }
        holder_count
    }
}

impl Host {
    fn cut(&self, nodes: impl IntoIterator<Item = usize>) {
        nodes.into_iter().for_each(|node| self.wires[node].cut());
    }

    async fn token(&self, name: &str) -> Token {
        let lease = self.client.lock(name).acquire_within(DEFAULT_TTL / 2).await.unwrap();
        let token = lease.token();
        lease.release().await.unwrap();
        token
    }
}

#[test]
fn node_count_must_be_odd_and_at_least_three() {
    for count in [0, 1, 2, 4, 6] {
        let nodes = (0..count).map(|_| Arc::new(MemoryStore::new()) as Arc<dyn Store>).collect();
        let error = Quorum::new(nodes).unwrap_err();
        assert!(error.to_string().contains(&format!("{count} nodes")) && error.help().is_some(), "{error}");
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn survives_two_dead_nodes_of_five() {
    let nodes = Nodes::new();
    let first = Token::new(1).unwrap();
    let host = nodes.host();
    let mut last = first;
    for dead in [0..0, 0..1, 0..2] {
        host.cut(dead);
        let token = host.token("x").await;
        assert!(token > last, "{token:?} after {last:?}");
        last = token;
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn three_dead_nodes_fail_within_the_deadline() {
    let nodes = Nodes::new();
    let host = nodes.host();
    host.cut(0..3);
    let clock = paused::clock();
    let start = clock.now();
    let error = host.client.lock("x").acquire_within(DEFAULT_TTL / 2).await.unwrap_err();
    assert!(clock.now().since(start) < DEFAULT_TTL / 2, "within the deadline: {error}");
    assert_eq!(error.code(), Code::QUORUM, "{error}");
    assert!(error.to_string().contains("2 of 5 nodes answered, 3 are needed"), "{error}");
    // The grants on the two reachable nodes are released.
    sleep(secs(5)).await;
    assert_eq!(nodes.holder_count("x").await, 0, "nothing is left");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn minority_grants_are_released() {
    let nodes = Nodes::new();
    let host = nodes.host();
    host.cut(0..3);
    let claim = Claim {
        name: leasehold::LockName::parse("x").unwrap(),
        id: ClaimId::random().unwrap(),
        owner: Arc::default(),
        lock_mode: LockMode::EXCLUSIVE,
        mode_sequence: 0,
        queue_policy: QueuePolicy::Now,
        // Longer than any wait below, so expiry cannot be what clears the nodes.
        ttl: DEFAULT_TTL * 20,
        note: Note::NONE,
        anchored: false,
        lock_delay: LockDelay::NONE,
        succeeds: None,
        tokens: 1,
        seen: None,
        proposed: None,
        not_after: None,
    };
    assert!(host.quorum.claim(&claim, ClaimKind::Ordinary).await.is_err());
    sleep(secs(5)).await;
    assert_eq!(nodes.holder_count("x").await, 0, "the minority grants are released");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn majority_holder_excludes_others() {
    let nodes = Nodes::new();
    let one = nodes.host();
    let two = nodes.host();
    let lease = one.client.lock("x").acquire().await.unwrap();
    let Err(Error::Busy(busy)) = two.client.lock("x").attempt().await else { panic!("the lock is held") };
    assert_eq!(busy.holder.unwrap().token, lease.token());
    // The lock stays exclusive when the other client cannot reach two of the nodes that granted it.
    two.cut(0..2);
    assert!(two.client.lock("x").try_acquire().await.unwrap().is_none());
    let token = lease.token();
    lease.release().await.unwrap();
    let next = two.client.lock("x").acquire_within(DEFAULT_TTL / 2).await.unwrap();
    assert!(next.token() > token);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn lease_is_lost_without_a_majority() {
    let nodes = Nodes::new();
    let host = nodes.host();
    let lease = host.client.lock("x").acquire().await.unwrap();
    host.cut(0..2);
    sleep(DEFAULT_TTL * 2).await;
    assert_eq!(lease.state(), LeaseState::Held, "three of five renew it");
    host.cut(2..3);
    let lost = tokio::time::timeout(DEFAULT_TTL * 3, lease.lost()).await.expect("the event is reported");
    assert!(lease.check().is_err(), "{lost:?}");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn lost_replies_of_a_majority_leave_nothing_behind() {
    let nodes = Nodes::new();
    let host = nodes.host();
    for wire in &host.wires[..3] {
        wire.next(Op::Claim, InjectedFault::ReplyLost, 1);
    }
    // The retry succeeds, with the same ID or a new one, and the first attempt does not block it.
    let token = host.token("x").await;
    assert!(host.token("x").await > token);
    sleep(secs(5)).await;
    assert_eq!(nodes.holder_count("x").await, 0, "nothing is left");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn holder_restores_the_lease_on_a_node_that_lost_it() {
    let nodes = Nodes::new();
    let host = nodes.host();
    let other = nodes.host();
    let lease = host.client.lock("x").acquire().await.unwrap();
    paused::settle().await;
    assert_eq!(nodes.holder_count("x").await, 5, "all nodes have the lease");
    for node in 0..4 {
        nodes.0[node].forget(Duration::MAX);
        sleep(DEFAULT_TTL / 2).await;
        assert_eq!(nodes.holder_count("x").await, 5, "the lease is restored on the node that lost it");
        assert!(other.client.lock("x").try_acquire().await.unwrap().is_none());
    }
    assert_eq!(lease.state(), LeaseState::Held);
    let token = lease.token();
    lease.release().await.unwrap();
    assert!(other.token("x").await > token);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_restored_lease_is_shown_with_its_holders_token() {
    let name = LockName::parse("x").unwrap();
    for first in 0..5 {
        let nodes = Nodes::new();
        let host = nodes.host();
        let other = nodes.host();
        let lease = host.client.lock("x").acquire().await.unwrap();
        paused::settle().await;
        for node in (first..first + 4).map(|index| &nodes.0[index % 5]) {
            node.forget(Duration::MAX);
            // A contender's proposal raises that node's counter.
            assert!(other.client.lock("x").try_acquire().await.unwrap().is_none());
            sleep(DEFAULT_TTL / 2).await;
            assert!(node.inspect(&name).await.unwrap().holders[0].token > Some(lease.token()));
            assert_eq!(other.quorum.inspect(&name).await.unwrap().holders[0].token, Some(lease.token()));
        }
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn node_whose_clock_jumped_does_not_vote() {
    let clocks: Vec<Clock> = (0..3).map(|_| paused::clock()).collect();
    let stores: Vec<_> = clocks.iter().map(|clock| MemoryStore::with_clock(clock.clone())).collect();
    let nodes = || stores.iter().map(|node| Arc::new(node.clone()) as Arc<dyn Store>).collect();
    let quorum = Quorum::builder(nodes()).clock(paused::clock()).longest_ttl(DEFAULT_TTL).build().unwrap();
    let client = paused::builder().store(Arc::new(quorum));
    let lock = client.lock("x");
    lock.acquire().await.unwrap().release().await.unwrap();
    clocks[0].step_wall(90_000_000);
    // The other two nodes form a majority.
    lock.acquire().await.unwrap().release().await.unwrap();
    clocks[1].step_wall(-90_000_000);
    let error = lock.attempt().await.expect_err("nodes whose clocks jumped must not vote");
    assert!(error.to_string().contains("its clock jumped"), "{error}");
    // Such nodes are excluded for the maximum TTL, after which any lease that they expired early has ended.
    sleep(DEFAULT_TTL).await;
    lock.attempt().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn nodes_whose_clocks_jumped_ahead_vote_again() {
    let clocks: Vec<Clock> = (0..3).map(|_| paused::clock()).collect();
    let nodes = clocks.iter().map(|clock| Arc::new(MemoryStore::with_clock(clock.clone())) as Arc<dyn Store>);
    let quorum = Quorum::builder(nodes.collect()).clock(paused::clock()).longest_ttl(DEFAULT_TTL);
    let client = paused::builder().store(Arc::new(quorum.build().unwrap()));
    let lock = client.lock("x");
    lock.acquire().await.unwrap().release().await.unwrap();
    clocks.iter().for_each(|clock| clock.step_wall(90_000_000));
    lock.attempt().await.expect_err("nodes whose clocks jumped must not vote");
    sleep(DEFAULT_TTL).await;
    lock.attempt().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn contending_clients_get_rising_tokens() {
    let nodes = Nodes::new();
    let held = Arc::new(tokio::sync::Mutex::new(None::<Token>));
    let mut tasks = Vec::new();
    for number in 0..8 {
        let host = nodes.host();
        let held = held.clone();
        tasks.push(tokio::spawn(async move {
            // One client reaches only three nodes.
            if number == 7 {
                host.cut(0..2);
            }
            for _ in 0..10 {
                let lease = host.client.lock("x").acquire_within(DEFAULT_TTL).await.unwrap();
                {
                    let mut last = held.try_lock().expect("no other client holds the lock");
                    assert!(
                        last.is_none_or(|last| lease.token() > last),
                        "{last:?}, then {:?}",
                        lease.token()
                    );
                    *last = Some(lease.token());
                    sleep(ms(1)).await;
                }
                lease.release().await.unwrap();
            }
        }));
    }
    for task in tasks {
        task.await.unwrap();
    }
    sleep(secs(5)).await;
    assert_eq!(nodes.holder_count("x").await, 0, "nothing is left");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn claim_being_rolled_back_is_not_reused() {
    let nodes = Nodes::new();
    let wires: Vec<_> =
        nodes.0.iter().map(|node| Arc::new(FaultStore::around(Arc::new(node.clone())))).collect();
    let stores = wires.iter().map(|wire| wire.clone() as Arc<dyn Store>).collect();
    let quorum = Quorum::builder(stores).clock(paused::clock()).node_timeout(secs(3)).build().unwrap();
    // Another client holds three nodes, and the other two grant our claim late.
    let other = nodes.host();
    other.cut(3..5);
    let lease = other.client.lock("x").ttl(DEFAULT_TTL * 10).acquire().await.unwrap();
    for wire in wires.into_iter().skip(3) {
        wire.cut();
        tokio::spawn(async move {
            sleep(ms(60)).await;
            wire.heal();
        });
    }
    let claim = Claim {
        name: LockName::parse("x").unwrap(),
        id: ClaimId::random().unwrap(),
        owner: Arc::default(),
        lock_mode: leasehold::LockMode::EXCLUSIVE,
        mode_sequence: 0,
        queue_policy: QueuePolicy::Any,
        ttl: DEFAULT_TTL * 10,
        note: leasehold::Note::default(),
        anchored: false,
        lock_delay: LockDelay::default(),
        succeeds: None,
        tokens: 1,
        seen: None,
        proposed: None,
        not_after: None,
    };
    let first = quorum.claim(&claim, ClaimKind::Ordinary).await.unwrap().state;
    assert!(matches!(first, State::Waiting { .. }), "{first:?}");
    lease.release().await.unwrap();
    // The lock is free now, but the two grants that are being released must not count towards a majority.
    let again = quorum.claim(&claim, ClaimKind::Ordinary).await.unwrap().state;
    assert_eq!(again, State::Spent, "a claim that is being released must not be reused");
    sleep(secs(5)).await;
    assert_eq!(nodes.holder_count("x").await, 0, "nothing is left");
    let anew = Claim { id: ClaimId::random().unwrap(), ..claim };
    let granted = quorum.claim(&anew, ClaimKind::Ordinary).await.unwrap().state;
    assert!(matches!(granted, State::Granted(_)), "{granted:?}");
    paused::settle().await;
    assert_eq!(nodes.holder_count("x").await, 5);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn unsupported_features_fail_immediately() {
    let nodes = Nodes::new();
    let client = nodes.host().client;
    let mut messages = Vec::new();
    let mut refused = |what: &'static str, error: Error| {
        assert!(matches!(error, Error::Unsupported(_)), "{what}: {error:?}");
        assert!(!error.outcome_unknown() && !error.is_retryable(), "{what}: {error}");
        assert!(error.help().is_some(), "{what} must have help text: {error}");
        messages.push(error.to_string());
    };
    let rwlock = client.rwlock("x");
    let permits = client.semaphore("x", 3).permits(1);
    refused("a reader", rwlock.read().acquire().await.unwrap_err());
    refused("a reader's try", rwlock.read().try_acquire().await.unwrap_err());
    refused("an upgradeable reader", rwlock.upgradeable().acquire_within(DEFAULT_TTL).await.unwrap_err());
    refused("a permit", permits.acquire().await.unwrap_err());
    refused("a permit's try", permits.attempt().await.unwrap_err());
    // A read-write lock's writer needs a FIFO queue.
    refused("a writer among readers", rwlock.write().acquire().await.unwrap_err());
    refused("strict order", client.lock("x").fair().acquire().await.unwrap_err());
    refused("too long a lease", client.lock("x").ttl(DEFAULT_TTL * 10_000).acquire().await.unwrap_err());
    let lease = client.lock("x").acquire().await.unwrap();
    refused("a hand-over", lease.hand_over().await.unwrap_err());
    for (message, what) in
        messages.iter().zip(["shared", "shared", "shared", "permits", "permits", "FIFO", "FIFO"])
    {
        assert!(message.contains(what), "{message}");
    }
    // The failed handover released its lease, and nothing else was acquired.
    sleep(secs(5)).await;
    assert_eq!(nodes.holder_count("x").await, 0, "nothing is left");
    // Several locks are acquired one at a time.
    client.lock_all(["a", "b"]).acquire().await.unwrap().release().await.unwrap();
    sleep(secs(5)).await;
    assert_eq!(nodes.holder_count("a").await + nodes.holder_count("b").await, 0, "nothing is left");
}

/// Acquires the lock on these nodes only, like a contender without a majority.
async fn take_nodes(nodes: &[MemoryStore]) -> Vec<leasehold::Lease> {
    let mut leases = Vec::new();
    for node in nodes {
        let client = paused::builder().store(Arc::new(node.clone()));
        leases.push(client.lock("x").acquire().await.unwrap());
    }
    leases
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_split_vote_is_retried_and_not_reported_as_busy() {
    for zero_wait in [false, true] {
        let nodes = Nodes::new();
        let host = nodes.host();
        let contenders = take_nodes(&nodes.0[..3]).await;
        let lock = host.client.lock("x");
        let acquire = async {
            if zero_wait { lock.acquire_within(Duration::ZERO).await } else { lock.attempt().await }
        };
        let withdraw = async {
            // The inspection follows the lost vote.
            while host.wires[0].requests(Op::Inspect) == 0 {
                sleep(ms(1)).await;
            }
            drop(contenders);
        };
        let (lease, ()) =
            tokio::time::timeout(DEFAULT_TTL, join(acquire, withdraw)).await.expect("the vote is lost");
        lease.unwrap().release().await.unwrap();
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn claims_that_stay_without_a_majority_are_an_error_and_not_busy() {
    let nodes = Nodes::new();
    let _leftovers = take_nodes(&nodes.0[..3]).await;
    let error = nodes.host().client.lock("x").attempt().await.unwrap_err();
    assert!(matches!(error, Error::Store(_)), "{error}");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_holder_whose_majority_includes_dead_nodes_is_busy() {
    let nodes = Nodes::new();
    let holder = nodes.host();
    let other = nodes.host();
    holder.cut(3..5);
    let _lease = holder.client.lock("x").ttl(DEFAULT_TTL * 10).acquire().await.unwrap();
    for wire in &other.wires[..2] {
        wire.always(Op::Claim, InjectedFault::Refused);
        wire.always(Op::Inspect, InjectedFault::Refused);
    }
    assert!(other.client.lock("x").try_acquire().await.unwrap().is_none());
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_failed_renewal_counts_only_the_nodes_that_renewed() {
    let nodes = Nodes::new();
    let host = nodes.host();
    let lease = host.client.lock("x").ttl(DEFAULT_TTL * 10).acquire().await.unwrap();
    paused::settle().await;
    assert_eq!(nodes.holder_count("x").await, 5, "all nodes have the lease");
    host.wires[..3].iter().for_each(|wire| wire.always(Op::Renew, InjectedFault::Refused));
    let error = lease.ensure(DEFAULT_TTL * 10).await.unwrap_err().to_string();
    assert!(error.contains("2 of 5 nodes answered") && error.contains("simulated failure"), "{error}");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn close_finishes_the_release_on_a_slow_node() {
    let nodes = Nodes::new();
    let host = nodes.host();
    let lease = host.client.lock("x").ttl(DEFAULT_TTL * 10).acquire().await.unwrap();
    paused::settle().await;
    assert_eq!(nodes.holder_count("x").await, 5, "all nodes have the lease");
    host.wires[0].next(Op::Release, InjectedFault::Silent, 1);
    lease.release().await.unwrap();
    host.client.close_within(secs(5)).await.unwrap();
    assert_eq!(nodes.holder_count("x").await, 0);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn close_names_a_claim_that_a_frozen_majority_may_still_grant() {
    let nodes = Nodes::new();
    let host = nodes.host();
    // As with a frozen server: the first request is sent, and later connections fail.
    for wire in &host.wires[..3] {
        wire.next(Op::Claim, InjectedFault::Silent, 1);
        wire.always(Op::Release, InjectedFault::Refused);
    }
    let refuse = async {
        sleep(ms(1)).await;
        for wire in &host.wires {
            assert!(wire.requests(Op::Claim) > 0, "the claim is sent");
            wire.always(Op::Claim, InjectedFault::Refused);
        }
    };
    let lock = host.client.lock("x").ttl(DEFAULT_TTL * 20);
    tokio::join!(lock.attempt(), refuse).0.unwrap_err();
    let error = host.client.close_within(secs(5)).await.unwrap_err().to_string();
    assert!(error.contains("x may remain locked"), "{error}");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn close_reports_nothing_for_a_dead_minority() {
    let nodes = Nodes::new();
    let host = nodes.host();
    host.cut(0..2);
    host.token("x").await;
    host.client.close_within(secs(5)).await.unwrap();
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn listing_may_take_longer_than_the_node_timeout() {
    let host = Nodes::new().host();
    let _lease = host.client.lock("x").acquire().await.unwrap();
    host.cut(0..5);
    let heal = async {
        sleep(NODE_TIMEOUT * 2).await;
        host.wires.iter().for_each(|wire| wire.heal());
    };
    let (names, ()) = join(host.quorum.list("", None), heal).await;
    assert_eq!(names.unwrap(), [LockName::parse("x").unwrap()]);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn doctor_skips_a_missing_feature_and_fits_the_longest_ttl() {
    let nodes = [(); 3].map(|()| Arc::new(paused::store()) as Arc<dyn Store>);
    let quorum = Quorum::builder(nodes.into()).clock(paused::clock()).longest_ttl(secs(9)).build().unwrap();
    let checks = paused::builder().store(Arc::new(quorum)).checkup(DEFAULT_TTL).await.unwrap();
    assert!(checks.iter().all(|check| check.health < Health::Warning), "{checks:#?}");
    let skipped: Vec<_> = checks.iter().filter(|check| check.skipped).map(|check| check.name).collect();
    assert_eq!(skipped, ["shared"]);
}
