//! A process that is stopped, as by SIGSTOP, finds all its timers due when it resumes. That is no outage of the store.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::sim::{FaultStore, InjectedFault};
use leasehold::{Error, Leasehold, Op};
use tokio::time::{advance, sleep};

use crate::support::{ms, paused, secs};

const WAIT: Duration = Duration::from_secs(5);
/// Stops that end just before, just after and long after the 2 s that a request gets at the end of a wait.
const STOPS_IN_MS: [u64; 4] = [1950, 2200, 3000, 60_000];

/// A client that has had a response, its link to the store, and a client with a link of its own.
struct Scene {
    client: Leasehold,
    link: Arc<FaultStore>,
    other: Leasehold,
}

impl Scene {
    async fn new() -> Self {
        let link = paused::fault_store();
        let client = paused::builder().store(link.clone());
        let other = paused::builder().store(link.store().clone());
        client.inspect("x").await.unwrap();
        Self { client, link, other }
    }

    /// Stops the process during the client's next request of this type, whose response it reads 100 ms after it resumes.
    async fn stop_during_next(&self, op: Op, time: Duration) {
        let before = self.link.requests(op);
        self.link.cut();
        while self.link.requests(op) == before {
            sleep(ms(1)).await;
        }
        advance(time).await;
        sleep(ms(100)).await;
        self.link.heal();
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_waiter_that_is_stopped_in_a_late_request_gets_the_free_lock() {
    for stop in STOPS_IN_MS {
        // A store's own timeout may end the request as soon as the process resumes.
        for is_reply_lost in [false, true] {
            let scene = Scene::new().await;
            let held = scene.other.lock("x").acquire().await.unwrap();
            let lock = scene.client.lock("x");
            let stop_waiter = async {
                sleep(WAIT - secs(1)).await;
                scene.link.next(Op::Claim, InjectedFault::ReplyLost, u32::from(is_reply_lost));
                tokio::join!(biased; scene.stop_during_next(Op::Claim, ms(stop)), held.release()).1.unwrap();
            };
            let (result, ()) = tokio::join!(lock.acquire_within(WAIT), stop_waiter);
            assert!(result.is_ok(), "{stop} ms, reply lost: {is_reply_lost}: {result:?}");
        }
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn callers_that_are_stopped_in_their_first_attempt_or_behind_one_get_the_free_lock() {
    for stop in STOPS_IN_MS {
        let scene = Scene::new().await;
        let lock = scene.client.rwlock("x").read();
        // A local queue admits only 16 of them at first.
        let readers = join_all((0..20).map(|_| lock.acquire_within(Duration::ZERO)));
        let ((), results) = tokio::join!(biased; scene.stop_during_next(Op::Claim, ms(stop)), readers);
        for (reader, result) in results.iter().enumerate() {
            assert!(result.is_ok(), "{stop} ms, reader {reader}: {result:?}");
        }
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_connection_that_died_during_a_stop_does_not_turn_a_timeout_into_an_outage() {
    let scene = Scene::new().await;
    let _held = scene.other.lock("x").acquire().await.unwrap();
    let lock = scene.client.lock("x");
    let stop = async {
        sleep(ms(100)).await;
        scene.link.next(Op::Claim, InjectedFault::Refused, 1);
        scene.link.always(Op::Inspect, InjectedFault::Refused);
        advance(WAIT * 2).await;
    };
    // The second waits in the local queue.
    let (first, second, ()) =
        tokio::join!(biased; lock.acquire_within(WAIT), lock.acquire_within(WAIT), stop);
    assert!(matches!(first, Err(Error::TimedOut { .. })), "{first:?}");
    assert!(matches!(second, Err(Error::TimedOut { .. })), "{second:?}");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_stop_in_a_request_is_excused_although_the_timer_before_it_was_late() {
    let scene = Scene::new().await;
    // It expires during the first stop.
    let _held = scene.other.lock("x").ttl(secs(2)).acquire().await.unwrap();
    let lock = scene.client.lock("x");
    let stop_twice = async {
        sleep(ms(100)).await;
        scene.link.next(Op::Claim, InjectedFault::ReplyLost, 1);
        tokio::join!(biased; scene.stop_during_next(Op::Claim, secs(3)), advance(secs(4)));
    };
    let (result, ()) = tokio::join!(lock.acquire_within(WAIT), stop_twice);
    assert!(result.is_ok(), "{result:?}");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_read_outlasts_a_stop_that_is_longer_than_the_timeout() {
    for is_reply_lost in [false, true] {
        let scene = Scene::new().await;
        scene.link.next(Op::Inspect, InjectedFault::ReplyLost, u32::from(is_reply_lost));
        let stop = scene.stop_during_next(Op::Inspect, secs(60));
        let ((), result) = tokio::join!(biased; stop, scene.client.inspect("x"));
        assert!(result.is_ok(), "reply lost: {is_reply_lost}: {result:?}");
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_process_that_is_always_starved_still_reports_a_silent_store() {
    let scene = Scene::new().await;
    scene.link.cut();
    let lock = scene.client.lock("x");
    let starve = async {
        for _ in 0..60 {
            advance(secs(1)).await;
            sleep(ms(1)).await;
        }
    };
    let requests = async {
        tokio::join!(lock.acquire_within(secs(1)), lock.acquire_within(secs(1)), scene.client.inspect("x"))
    };
    tokio::select! {
        results = requests => {
            let is_outage = matches!(results, (Err(Error::Store(_)), Err(Error::Store(_)), Err(Error::Store(_))));
            assert!(is_outage, "{results:?}");
        }
        () = starve => panic!("the requests never end"),
    }
}
