//! Tests of the simulation kit: the effect of each method, and that every due timer fires.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::sim::{InjectedFault, Sim};
use leasehold::{Error, Event, LeaseState, LostReason, Observer, Op};

const TTL: Duration = Duration::from_secs(30);

fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

#[derive(Debug, Default)]
struct Log(Mutex<Vec<Event>>);

impl Observer for Log {
    fn on(&self, event: &Event) {
        self.0.lock().unwrap().push(event.clone());
    }
}

impl Log {
    fn renewed(&self) -> usize {
        self.0.lock().unwrap().iter().filter(|event| matches!(event, Event::Renewed { .. })).count()
    }
}

#[tokio::test]
async fn advance_fires_due_timers_in_order() {
    let sim = Sim::new();
    let log = Arc::new(Log::default());
    let client = sim.host_with("a", |builder| builder.observer(log.clone()));
    let lease = client.lock("x").ttl(TTL).acquire().await.unwrap();
    // A distant timer on one host must not cause a near timer on another to be skipped.
    let long = sim.host("b").lock("long").ttl(TTL * 60).acquire().await.unwrap();
    let left = lease.remaining();
    tokio::time::sleep(Duration::from_millis(5)).await;
    assert_eq!((lease.remaining(), log.renewed()), (left, 0));
    // Advancing by many TTLs still renews the lease at every third of its TTL.
    sim.advance(TTL * 20).await;
    assert_eq!(log.renewed(), 60);
    assert_eq!((lease.state(), long.state()), (LeaseState::Held, LeaseState::Held));
    assert_eq!(sim.host("b").lock("x").try_acquire().await.unwrap().map(drop), None);
    lease.release().await.unwrap();
}

#[tokio::test]
async fn partitioned_host_loses_its_lease_before_the_next_grant() {
    let sim = Sim::new();
    let a = sim.client();
    let b = sim.host("b");
    let lease = a.lock("x").ttl(TTL).acquire().await.unwrap();
    let waits = tokio::spawn({
        let lock = b.lock("x");
        async move { lock.acquire().await }
    });
    sim.cut_off(&lease);
    sim.advance(TTL - TTL / 6).await;
    assert_eq!(lease.state(), LeaseState::Endangered);
    sim.advance(TTL / 6 - TTL / 100 - Duration::from_millis(2)).await;
    assert_eq!(lease.check().unwrap_err().reason, LostReason::Expired);
    assert!(!waits.is_finished());
    sim.advance(secs(1)).await;
    assert!(waits.await.unwrap().unwrap().token() > lease.token());
    // Healing the partition does not restore the lease.
    sim.heal(&a).await;
    assert!(lease.check().is_err() && lease.ensure(secs(1)).await.is_err());
}

#[tokio::test]
async fn frozen_host_sees_the_loss_when_it_resumes() {
    let sim = Sim::new();
    let lease = sim.client().lock("x").ttl(TTL).acquire().await.unwrap();
    sim.freeze(&lease);
    sim.advance(TTL * 2).await;
    lease.check().expect("the frozen host's clock has not advanced");
    let next =
        sim.host("b").lock("x").try_acquire().await.unwrap().expect("the lease has expired in the store");
    assert!(next.token() > lease.token());
    sim.heal(&lease).await;
    assert_eq!(lease.check().unwrap_err().reason, LostReason::Expired);
}

#[tokio::test]
async fn pause_renewals_affects_only_renewals() {
    let sim = Sim::new();
    let client = sim.client();
    let lease = client.lock("x").ttl(TTL).acquire().await.unwrap();
    sim.pause_renewals(&client);
    client.lock("y").acquire().await.expect("other requests succeed").release().await.unwrap();
    sim.advance(TTL + secs(1)).await;
    assert!(lease.check().is_err());
}

#[tokio::test]
async fn expire_affects_one_lease() {
    let sim = Sim::new();
    let lock = sim.client().lock("x").ttl(TTL);
    let lease = lock.acquire().await.unwrap();
    let other = sim.client().lock("y").acquire().await.unwrap();
    sim.expire(&lease).await;
    assert_eq!(lease.lost().await.reason, LostReason::Expired);
    other.check().unwrap();
    let again = lock.acquire().await.unwrap();
    sim.advance(TTL * 3).await;
    again.check().expect("the next lease is renewed");
}

#[tokio::test]
async fn broken_lease_is_lost_at_the_next_renewal() {
    let sim = Sim::new();
    let lease = sim.client().lock("x").ttl(TTL).acquire().await.unwrap();
    sim.break_lease(&lease).await;
    lease.check().expect("the holder has not noticed yet");
    assert!(sim.host("b").lock("x").try_acquire().await.unwrap().is_some());
    sim.advance(TTL / 3).await;
    assert_eq!(lease.check().unwrap_err().reason, LostReason::Broken);
}

#[tokio::test]
async fn failover_loses_leases_and_tokens_rise() {
    let sim = Sim::new();
    let old = sim.client().lock("old").ttl(TTL).acquire().await.unwrap();
    sim.advance(secs(10)).await;
    let new = sim.client().lock("new").ttl(TTL).acquire().await.unwrap();
    sim.fail_over_losing(secs(5)).await;
    // A host that never saw the old token.
    let next = sim.host("b").lock("new").try_acquire().await.unwrap().expect("the failover lost the lease");
    assert!(next.token() > new.token());
    assert!(sim.host("b").lock("old").try_acquire().await.unwrap().is_none(), "the older lease survives");
    sim.advance(TTL / 3).await;
    assert_eq!(new.check().unwrap_err().reason, LostReason::StoreForgot);
    old.check().unwrap();
    sim.fail_over().await;
    assert!(
        sim.host("b").lock("old").try_acquire().await.unwrap().expect("the failover lost everything").token()
            > old.token()
    );
    sim.advance(TTL / 3).await;
    assert!(old.check().is_err());
}

#[tokio::test]
async fn lost_and_slow_replies_only_cost_time() {
    let sim = Sim::new();
    let client = sim.client();
    sim.lose_replies(&client, 3);
    let started = sim.clock().now();
    let lease = sim.until(client.lock("x").ttl(TTL).acquire()).await.unwrap();
    assert_eq!(sim.faults(&client).requests(Op::Claim), 4);
    let took = sim.clock().now().since(started);
    assert!(!took.is_zero() && took < secs(1), "as much time as it needed and no more: {took:?}");
    assert_eq!(client.inspect("x").await.unwrap().holders.len(), 1, "granted once");
    sim.advance(secs(3)).await;
    sim.delay(secs(2));
    let (ensured, ()) = tokio::join!(lease.ensure(TTL - secs(1)), sim.advance(secs(2)));
    assert!(ensured.is_err(), "the reply takes two seconds of the TTL");
    sim.until(lease.release()).await.unwrap();
}

#[tokio::test]
async fn partition_drops_replies_in_flight() {
    let sim = Sim::new();
    let client = sim.client();
    sim.delay(secs(2));
    let asks = tokio::spawn({
        let lock = client.lock("x");
        async move { lock.acquire().await }
    });
    sim.advance(secs(1)).await;
    sim.cut_off(&client);
    sim.advance(secs(2)).await;
    assert!(!asks.is_finished());
    assert_eq!(sim.faults(&client).requests(Op::Claim), 1);
    sim.heal(&client).await;
    let lease = asks.await.unwrap().expect("the retry succeeds");
    sim.until(lease.release()).await.unwrap();
}

#[tokio::test]
async fn timeouts_follow_the_simulated_clock() {
    let sim = Sim::new();
    let _held = sim.client().lock("x").acquire().await.unwrap();
    let started = sim.clock().now();
    let waited = sim.until(sim.host("b").lock("x").acquire_within(secs(600))).await;
    assert!(matches!(waited, Err(Error::TimedOut { .. })), "{waited:?}");
    assert_eq!(sim.clock().now().since(started), secs(600));
}

#[tokio::test]
async fn waiter_keeps_its_position_while_time_advances() {
    let sim = Sim::new();
    let held = sim.client().lock("x").acquire().await.unwrap();
    let waits = tokio::spawn({
        let lock = sim.host("b").lock("x").fair();
        async move { lock.acquire().await }
    });
    sim.advance(secs(60)).await;
    let late = tokio::spawn({
        let lock = sim.host("c").lock("x").fair();
        async move { lock.acquire().await }
    });
    sim.advance(secs(60)).await;
    let now = sim.clock().now();
    held.release().await.unwrap();
    let lease = waits.await.unwrap().unwrap();
    assert_eq!(sim.clock().now(), now, "a release wakes the waiter without a timer");
    assert!(!late.is_finished());
    lease.release().await.unwrap();
    late.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test]
async fn arbitrary_faults_can_be_injected() {
    let sim = Sim::new();
    let client = sim.client();
    sim.faults(&client).next(Op::Claim, InjectedFault::Refused, 1);
    let lease = sim.until(client.lock("x").try_acquire()).await.unwrap();
    assert_eq!((lease.is_some(), sim.faults(&client).requests(Op::Claim)), (true, 2), "the claim is retried");
    sim.faults(&client).always(Op::Claim, InjectedFault::Silent);
    assert!(matches!(sim.until(client.lock("y").acquire()).await, Err(Error::Store(_))));
    sim.heal(&client).await;
    client.lock("y").acquire().await.unwrap().release().await.unwrap();
}

#[test]
fn works_without_tokio() {
    let sim = Sim::new();
    smol::block_on(async {
        let lease = sim.client().lock("x").ttl(TTL).acquire().await.unwrap();
        let lost = smol::spawn({
            let cancelled = lease.cancelled();
            async move { cancelled.cancelled().await }
        });
        sim.cut_off(&lease);
        sim.advance(TTL).await;
        lost.await;
    });
}

#[tokio::test]
#[should_panic(expected = "not a host of this simulation")]
async fn unknown_client_panics() {
    Sim::new().cut_off(&leasehold::Leasehold::memory());
}
