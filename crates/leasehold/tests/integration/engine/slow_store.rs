//! A store that takes longer than the client's timeout, and says so.

use std::sync::Arc;
use std::time::Duration;

use leasehold::config::DEFAULT_TTL;
use leasehold::sim::{FaultStore, InjectedFault, Sim};
use leasehold::{Leasehold, Op, Store};

use crate::support::simulated::within;
use crate::support::{display_inner, secs};

#[derive(Debug)]
struct Slow(Arc<FaultStore>);

display_inner!(Slow);

impl leasehold_core::wrapper::Wrapper for Slow {
    fn inner(&self) -> &dyn Store {
        &*self.0
    }

    fn extra_time(&self) -> Duration {
        secs(15)
    }
}

/// Creates a client with the connection and the clock of the default host. Its engine runs on the test's thread, since
/// the simulation waits for no other threads than its hosts'.
fn slow_client(sim: &Sim) -> (Arc<FaultStore>, Leasehold) {
    let host = sim.client();
    let store = sim.faults(&host);
    let builder = Leasehold::builder().on_local_set().clock(host.clock().clone());
    (store.clone(), builder.store(Arc::new(Slow(store))))
}

#[tokio::test(flavor = "local")]
async fn renewal_may_take_longer_than_the_timeout() {
    let sim = Sim::new();
    let (store, client) = slow_client(&sim);
    let lease = client.lock("report").acquire().await.unwrap();
    store.delay(secs(9));
    sim.advance(10 * lease.ttl()).await;
    lease.check().unwrap();
}

#[tokio::test(flavor = "local")]
async fn holder_is_warned_while_an_overdue_renewal_is_in_flight() {
    let sim = Sim::new();
    let (store, client) = slow_client(&sim);
    let lease = client.lock("report").acquire().await.unwrap();
    store.always(Op::Renew, InjectedFault::Silent);
    within(&sim, lease.ttl(), lease.endangered()).await.unwrap();
    assert!(lease.remaining() >= lease.ttl() / 7, "{:?}", lease.remaining());
}

#[tokio::test(flavor = "local")]
async fn try_is_repeated_after_a_failure_that_has_used_up_the_timeout() {
    let sim = Sim::new();
    let (store, client) = slow_client(&sim);
    let lock = client.lock("report");
    let mut attempt = Box::pin(lock.try_acquire());
    // The refusal takes 6 s, and so does each later response.
    store.next(Op::Claim, InjectedFault::Refused, 1);
    store.cut();
    assert!(within(&sim, secs(6), &mut attempt).await.is_none());
    store.heal();
    store.delay(secs(6));
    assert!(within(&sim, DEFAULT_TTL, attempt).await.unwrap().unwrap().is_some());
}
