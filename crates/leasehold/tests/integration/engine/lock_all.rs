//! Acquiring several locks together: all of them or none.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::FutureExt as _;
use leasehold::config::{DEFAULT_TIMEOUT, DEFAULT_TTL};
use leasehold::sim::{FaultStore, InjectedFault};
use leasehold::{
    Capabilities, Error, LeaseState, Leasehold, LockName, LostReason, MemoryStore, Op, Outcome, Unsupported,
};
use leasehold_conformance::drop_after;
use leasehold_core::{BatchResult, Claim, ReleaseMode, Store};
use tokio::time::sleep;

use crate::support::{FAILURES, display_inner, is_free, ms, paused, secs};

/// More polls than any method here needs to complete or start waiting.
const MAX_POLLS: usize = 10;
const BATCH_SUPPORT: [BatchSupport; 3] =
    [BatchSupport::Full, BatchSupport::RejectsBatch, BatchSupport::Unsupported];

/// Whether a store can claim several locks atomically.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BatchSupport {
    Full,
    /// Supports atomic claims for some names, but not for the requested ones.
    RejectsBatch,
    Unsupported,
}

#[derive(Debug)]
struct Batching(MemoryStore, BatchSupport);

display_inner!(Batching);

#[async_trait]
impl leasehold_core::wrapper::Wrapper for Batching {
    fn inner(&self) -> &dyn Store {
        &self.0
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities { atomic_batch: self.1 != BatchSupport::Unsupported, ..self.0.capabilities() }
    }

    async fn claim_all(&self, claims: &[Claim]) -> leasehold::Result<BatchResult> {
        if self.1 != BatchSupport::Full {
            return Err(Unsupported::new("this batch").into());
        }
        self.0.claim_all(claims).await
    }
}

fn clients(batch_support: BatchSupport) -> (Arc<FaultStore>, Leasehold, Leasehold) {
    let store = Arc::new(FaultStore::around(Arc::new(Batching(paused::store(), batch_support))));
    (store.clone(), paused::builder().store(store.clone()), paused::builder().store(store))
}

async fn all_free(client: &Leasehold, names: &[&str]) -> bool {
    for name in names {
        if !is_free(client, name).await {
            return false;
        }
    }
    true
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn each_lock_has_its_own_token() {
    for batch_support in BATCH_SUPPORT {
        let store = Arc::new(Batching(paused::store(), batch_support));
        let client = paused::builder().namespace("bank").store(store);
        let set = client.lock_all(["b", "a", "b"]).note("transfer").acquire().await.unwrap();
        let names: Vec<_> = set.tokens().map(|(name, _)| name.to_string()).collect();
        assert_eq!(names, ["bank:a", "bank:b"], "sorted, and each once");
        let tokens = [set.token_of("a").unwrap(), set.token_of("b").unwrap()];
        assert_ne!(tokens[0], tokens[1]);
        assert_eq!(set.token_of("c"), None);
        set.check().unwrap();
        assert_eq!(set.state(), LeaseState::Held);
        assert!(set.remaining() > DEFAULT_TTL / 2 && set.remaining() < DEFAULT_TTL);
        for name in ["a", "b"] {
            let Err(Error::Busy(busy)) = client.lock(name).attempt().await else {
                panic!("the lock is held")
            };
            assert_eq!(busy.holder.unwrap().note.text(), Some("transfer"));
        }
        set.ensure(DEFAULT_TTL / 2).await.unwrap();
        // The set is renewed like any lease.
        sleep(DEFAULT_TTL * 2).await;
        set.check().unwrap();
        set.release().await.unwrap();
        assert!(all_free(&client, &["a", "b"]).await);
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn accepts_1_to_64_names() {
    let client = paused::builder().memory();
    let names = |count: usize| (0..count).map(|number| format!("shelf:{number}")).collect::<Vec<_>>();
    for wrong in [0, 65, 1000] {
        let error = client.lock_all(names(wrong)).acquire().await.unwrap_err();
        assert!(matches!(error, Error::Config(_)) && error.help().is_some(), "{error}");
    }
    assert!(matches!(client.lock_all(["a", ""]).acquire().await, Err(Error::Name(_))));
    assert!(matches!(client.lock_all(["a"]).note("\n").acquire().await, Err(Error::Config(_))));
    for batch_support in BATCH_SUPPORT {
        let (_, client, other) = clients(batch_support);
        let set = client.lock_all(names(64)).acquire().await.unwrap();
        assert_eq!(set.tokens().count(), 64);
        let last = other.lock("shelf:63");
        assert!(last.try_acquire().await.unwrap().is_none());
        set.release().await.unwrap();
        last.try_acquire().await.unwrap().unwrap().release().await.unwrap();
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn busy_names_the_blocker_and_leaves_nothing() {
    for batch_support in BATCH_SUPPORT {
        let (_, client, other) = clients(batch_support);
        let all = client.lock_all(["c", "a", "b"]);
        let held = other.lock("b").acquire().await.unwrap();
        let Err(Error::Busy(busy)) = all.attempt().await else { panic!("one is held") };
        assert_eq!((busy.name.as_str(), &*busy.holder.unwrap().id), ("b", held.owner_id()));
        assert!(all_free(&other, &["a", "c"]).await, "{batch_support:?}: a failed attempt leaves nothing");
        assert!(all.try_acquire().await.unwrap().is_none());
        assert!(all_free(&other, &["a", "c"]).await);
        assert!(
            matches!(all.try_run(async |_| ()).await, Ok(Outcome::Skipped(busy)) if busy.name.as_str() == "b")
        );
        let Err(Error::TimedOut { waited, busy }) = all.acquire_within(ms(30)).await else {
            panic!("one is held")
        };
        assert_eq!((waited, busy.name.as_str()), (ms(30), "b"));
        paused::settle().await;
        assert!(all_free(&other, &["a", "c"]).await, "nothing is left");
        held.release().await.unwrap();
        let three = all.run_within(secs(3), async |set| set.tokens().count()).await.unwrap();
        assert_eq!(three, 3);
        assert!(matches!(all.try_run(async |_| 1).await, Ok(Outcome::Ran(1))));
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn timeout_covers_all_locks() {
    let (_, client, other) = clients(BatchSupport::Full);
    let names = ["a", "b", "c", "d", "e"];
    let mut held = Vec::new();
    for name in names {
        held.push(other.lock(name).acquire().await.unwrap());
    }
    let waits = tokio::spawn({
        let all = client.lock_all(names);
        async move { all.acquire_within(ms(300)).await }
    });
    // Each lock stays held for half of the total timeout.
    for lease in held {
        sleep(ms(150)).await;
        lease.release().await.unwrap();
    }
    let result = waits.await.unwrap();
    assert!(matches!(result, Err(Error::TimedOut { waited, .. }) if waited == ms(300)), "{result:?}");
    paused::settle().await;
    assert!(all_free(&other, &names).await, "nothing is left");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn opposite_orders_do_not_deadlock() {
    for batch_support in BATCH_SUPPORT {
        let (_, client, other) = clients(batch_support);
        let tasks: Vec<_> = [["a", "b", "c"], ["c", "b", "a"], ["b", "c", "a"], ["c", "a", "b"]]
            .into_iter()
            .enumerate()
            .map(|(index, names)| {
                let all = if index % 2 == 0 { &client } else { &other }.lock_all(names);
                tokio::spawn(async move {
                    for _ in 0..10 {
                        let ran = all.run_within(DEFAULT_TTL / 2, async |set| {
                            sleep(ms(1)).await;
                            set.check()
                        });
                        ran.await.expect("opposite lock orders must not deadlock").unwrap();
                    }
                })
            })
            .collect();
        for task in tasks {
            task.await.unwrap();
        }
        paused::settle().await;
        assert!(all_free(&other, &["a", "b", "c"]).await, "nothing is left");
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn held_locks_are_renewed_while_waiting() {
    for batch_support in BATCH_SUPPORT {
        let (_, client, other) = clients(batch_support);
        let blocker = other.lock("b").acquire().await.unwrap();
        let waits = tokio::spawn({
            let all = client.lock_all(["a", "b", "c"]);
            async move { all.acquire().await.unwrap() }
        });
        paused::settle().await;
        assert_eq!(other.inspect("b").await.unwrap().waiters.len(), 1, "the acquire is waiting");
        let token = other.inspect("a").await.unwrap().holders[0].token;
        assert!(is_free(&other, "c").await, "later locks are not acquired yet");
        sleep(DEFAULT_TTL * 3).await;
        blocker.release().await.unwrap();
        let set = waits.await.unwrap();
        assert_eq!(set.token_of("a"), token);
        set.release().await.unwrap();
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn max_hold_starts_when_all_are_held() {
    let (_, client, other) = clients(BatchSupport::Full);
    let blocker = other.lock("b").acquire().await.unwrap();
    let waits = tokio::spawn({
        let all = client.lock_all(["a", "b"]).ttl(DEFAULT_TTL * 100).max_hold(DEFAULT_TTL);
        async move { all.acquire().await.unwrap() }
    });
    paused::settle().await;
    assert_eq!(other.inspect("b").await.unwrap().waiters.len(), 1, "the acquire is waiting");
    let token = other.inspect("a").await.unwrap().holders[0].token;
    sleep(DEFAULT_TTL * 2).await;
    blocker.release().await.unwrap();
    let set = waits.await.unwrap();
    assert_eq!(set.token_of("a"), token, "the lease was kept while waiting");
    set.check().unwrap();
    // Long before the first renewal.
    assert_eq!(set.lost().await.reason, LostReason::HeldTooLong);
    let lease = client.lock("c").ttl(DEFAULT_TTL * 100).max_hold(DEFAULT_TTL).acquire().await.unwrap();
    let clock = paused::clock();
    let since = clock.now();
    assert_eq!(lease.lost().await.reason, LostReason::HeldTooLong);
    assert!(clock.now().since(since) < DEFAULT_TTL * 20, "max_hold must not wait for a renewal");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn locks_of_an_unpolled_future_expire() {
    let (_, client, other) = clients(BatchSupport::Full);
    let blocker = other.lock("b").acquire().await.unwrap();
    let all = client.lock_all(["a", "b"]);
    let mut waits = Box::pin(all.acquire());
    // Poll until it holds the first lock and waits for the second.
    for _ in 0..4 {
        assert!(waits.as_mut().now_or_never().is_none());
        paused::settle().await;
    }
    assert_eq!(other.inspect("b").await.unwrap().waiters.len(), 1, "the acquire is waiting");
    assert!(!is_free(&other, "a").await);
    sleep(DEFAULT_TTL * 3).await;
    assert!(is_free(&other, "a").await, "the locks of the unpolled future expire");
    // When polled again, the future resumes and returns valid leases.
    blocker.release().await.unwrap();
    waits.await.unwrap().check().unwrap();
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn lock_lost_while_waiting_is_reacquired() {
    let (store, client, other) = clients(BatchSupport::Full);
    let blocker = other.lock("b").acquire().await.unwrap();
    let waits = tokio::spawn({
        let all = client.lock_all(["a", "b"]);
        async move { all.acquire().await.unwrap() }
    });
    paused::settle().await;
    assert_eq!(other.inspect("b").await.unwrap().waiters.len(), 1, "the acquire is waiting");
    let entry = other.inspect("a").await.unwrap().holders.remove(0);
    store.store().release(&LockName::parse("a").unwrap(), entry.id, ReleaseMode::Open).await.unwrap();
    sleep(DEFAULT_TTL / 2).await;
    assert!(
        other.inspect("a").await.unwrap().holders.first().is_some_and(|holder| holder.token > entry.token),
        "the lock is reacquired"
    );
    blocker.release().await.unwrap();
    let set = waits.await.unwrap();
    set.check().unwrap();
    assert!(set.token_of("a") > entry.token);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn losing_one_loses_the_set() {
    let (store, client, other) = clients(BatchSupport::Full);
    let set = client.lock_all(["a", "b", "c"]).acquire().await.unwrap();
    let cancelled = set.cancelled();
    assert!(!cancelled.is_cancelled());
    let id = other.inspect("b").await.unwrap().holders[0].id;
    store.store().release(&LockName::parse("b").unwrap(), id, ReleaseMode::Open).await.unwrap();
    assert_eq!(set.lost().await.reason, LostReason::StoreForgot);
    cancelled.cancelled().await;
    assert_eq!(set.state(), LeaseState::Lost);
    assert_eq!(set.check().unwrap_err().reason, LostReason::StoreForgot);
    assert_eq!(set.remaining(), Duration::ZERO);
    assert!(set.ensure(ms(1)).await.is_err());
    assert!(set.cancelled().is_cancelled());
    assert!(set.leases()[0].check().is_ok(), "the other locks are held until the release");
    assert!(set.token_of("b").is_some(), "for logs");
    assert!(matches!(set.release().await, Err(Error::Lost(_))));
    paused::settle().await;
    assert!(all_free(&other, &["a", "b", "c"]).await, "nothing is left");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn work_is_stopped_when_one_is_lost() {
    let (store, client, _) = clients(BatchSupport::Full);
    let all = client.lock_all(["a", "b"]);
    let ran = all.run(async |set| {
        set.check().unwrap();
        let name = LockName::parse("b").unwrap();
        let id = store.store().inspect(&name).await.unwrap().holders[0].id;
        store.store().release(&name, id, ReleaseMode::Open).await.unwrap();
        std::future::pending::<()>().await;
    });
    assert!(matches!(ran.await, Err(Error::Lost(_))));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn store_failure_leaves_nothing() {
    let (store, client, other) = clients(BatchSupport::Full);
    for fault in FAILURES {
        store.always(Op::Claim, fault);
        let clock = paused::clock();
        let started = clock.now();
        let all = client.lock_all(["a", "b"]);
        let error = all.acquire().await.unwrap_err();
        assert!(matches!(error, Error::Store(_)), "{fault:?}: {error}");
        assert!(clock.now().since(started) >= DEFAULT_TIMEOUT, "ended too early");
        let error = all.acquire_within(DEFAULT_TIMEOUT / 3).await.unwrap_err();
        assert!(matches!(error, Error::Store(_) | Error::TimedOut { .. }), "{fault:?}: {error}");
        paused::settle().await;
        assert!(all_free(&other, &["a", "b"]).await, "the unacknowledged grant is released");
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn lost_replies_are_retried_with_the_same_ids() {
    for batch_support in BATCH_SUPPORT {
        let (store, client, other) = clients(batch_support);
        store.next(Op::Claim, InjectedFault::ReplyLost, 3);
        let set = client.lock_all(["a", "b"]).acquire_within(secs(3)).await.unwrap();
        for name in ["a", "b"] {
            let holders = other.inspect(name).await.unwrap().holders;
            assert_eq!(holders.iter().map(|holder| holder.token).collect::<Vec<_>>(), [set.token_of(name)]);
        }
        store.next(Op::Release, InjectedFault::ReplyLost, 2);
        set.release().await.expect("the first tries succeeded, though their replies were lost");
        assert!(all_free(&other, &["a", "b"]).await);
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn cancellation_leaves_nothing() {
    let names = ["a", "b", "c"];
    for batch_support in BATCH_SUPPORT {
        let (_, client, other) = clients(batch_support);
        let all = client.lock_all(names);
        for blocker in [None, Some("a"), Some("b"), Some("c")] {
            for polls in 0..=MAX_POLLS {
                for method in 0..6 {
                    let held = match blocker {
                        Some(name) => Some(other.lock(name).acquire().await.unwrap()),
                        None => None,
                    };
                    match method {
                        0 => drop(drop_after(polls, all.acquire()).await),
                        1 => drop(drop_after(polls, all.acquire_within(ms(4))).await),
                        2 => drop(drop_after(polls, all.try_acquire()).await),
                        3 => drop(drop_after(polls, all.run(async |_| ms(1))).await),
                        4 => drop(drop_after(polls, all.attempt()).await),
                        // The response is waiting when the future is dropped.
                        _ => {
                            let mut acquire = Box::pin(all.acquire());
                            drop(acquire.as_mut().now_or_never());
                            paused::settle().await;
                        }
                    }
                    if let Some(held) = held {
                        held.release().await.unwrap();
                    }
                    paused::settle().await;
                    assert!(all_free(&other, &names).await, "the cancelled acquire releases its locks");
                }
            }
        }
        for polls in 0..=MAX_POLLS {
            let set = all.acquire().await.unwrap();
            drop(drop_after(polls, set.release()).await);
            paused::settle().await;
            assert!(all_free(&other, &names).await, "nothing is left");
        }
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn close_while_waiting_leaves_nothing() {
    let (_, client, other) = clients(BatchSupport::Full);
    let held = other.lock("b").acquire().await.unwrap();
    let waits = tokio::spawn({
        let all = client.lock_all(["a", "b"]);
        async move { all.acquire().await }
    });
    paused::settle().await;
    assert_eq!(other.inspect("b").await.unwrap().waiters.len(), 1, "the acquire is waiting");
    client.close().await.unwrap();
    assert!(waits.await.unwrap().is_err());
    held.release().await.unwrap();
    assert!(is_free(&other, "b").await, "the queue entry is withdrawn");
    // Like any lease that a closed client holds, the first lock is left to expire.
    sleep(DEFAULT_TTL).await;
    assert!(is_free(&other, "a").await, "nothing is left");
}
