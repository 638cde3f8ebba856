//! Grant on release: what it costs, and the cases in which the waiter must not rely on it.

use leasehold_conformance::direct::{claim, end, granted, renewed, soon, waits};
use leasehold_core::{
    Claim, Clock, Cursor, Note, Release, ReleaseMode, Renewal, State, Store, Token, WAITER_TTL,
};
use leasehold_etcd::EtcdStore;
use leasehold_testbed::servers::etcd::{Etcd, query, url};
use leasehold_testbed::servers::{Server, or_skip};

use crate::fresh::{fresh_one, lease_of, revoke, settle, token};

/// A holder that was granted the lock after waiting, and the two waiters that it saw behind it.
struct Queue {
    store: EtcdStore,
    clock: Clock,
    holder: Claim,
    token: Token,
    waiters: [(Claim, Cursor); 2],
}

impl Queue {
    async fn new(server: &Server) -> Self {
        let clock = Clock::frozen();
        let url = format!("{}?timeout=20s", url(server)).parse().unwrap();
        let store = EtcdStore::open_with(&url, clock.clone()).unwrap();
        let first = claim("job");
        granted(&store, &first).await;
        let join = async || {
            let waiter = claim("job");
            let cursor = fresh_one(&store, &waiter).await.unwrap().cursor;
            (waiter, cursor)
        };
        let ((holder, cursor), waiters) = (join().await, [join().await, join().await]);
        end(&store, &first).await;
        soon("the first waiter is woken", store.changed(&holder.name, &cursor)).await.unwrap();
        let token = token(store.claim(&holder).await);
        Self { store, clock, holder, token, waiters }
    }

    /// Waits for a waiter's turn.
    async fn woken(&self, index: usize) -> &Claim {
        let (waiter, cursor) = &self.waiters[index];
        soon("the waiter is woken", self.store.changed(&waiter.name, cursor)).await.unwrap();
        waiter
    }

    async fn is_held_by(&self, claim: &Claim) -> bool {
        let holders = self.store.inspect(&claim.name).await.unwrap().holders;
        holders.iter().map(|holder| holder.id).eq([claim.id])
    }
}

fn revision(server: &Server) -> String {
    let response = query(server, "/v3/kv/range", r#"{"key":"AA=="}"#).unwrap();
    response.split("\"revision\":\"").nth(1).unwrap().split_once('"').unwrap().0.to_owned()
}

#[tokio::test]
async fn release_grants_the_lock_and_the_waiter_only_reads() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let queue = Queue::new(&server).await;
    let (mut holder, mut last) = (&queue.holder, queue.token);
    for index in 0..2 {
        end(&queue.store, holder).await;
        holder = queue.woken(index).await;
        assert!(queue.is_held_by(holder).await);
        let before = revision(&server);
        let next = token(queue.store.claim(holder).await);
        assert_eq!(revision(&server), before, "the waiter must not write");
        assert!(next > std::mem::replace(&mut last, next));
    }
    assert!(matches!(renewed(&queue.store, holder, last).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(
        queue.store.release(&holder.name, holder.id, ReleaseMode::Open).await.unwrap(),
        Release::Released
    );
}

#[tokio::test]
async fn grant_to_an_old_entry_moves_to_a_new_lease() {
    for is_woken in [true, false] {
        let Some(server) = or_skip(Etcd::default().start()) else { return };
        let queue = Queue::new(&server).await;
        end(&queue.store, &queue.holder).await;
        let old = lease_of(&server, "job");
        let waiter = if is_woken { queue.woken(0).await } else { &queue.waiters[0].0 };
        queue.clock.advance(WAITER_TTL / 2);
        granted(&queue.store, waiter).await;
        revoke(&server, old);
        assert!(queue.is_held_by(waiter).await, "the grant must not depend on the old lease");
    }
}

#[tokio::test]
async fn waiter_that_has_left_is_not_granted_the_lock() {
    for leaves_first in [true, false] {
        let Some(server) = or_skip(Etcd::default().start()) else { return };
        let queue = Queue::new(&server).await;
        let (other, left) = (EtcdStore::open(&url(&server).parse().unwrap()).unwrap(), &queue.waiters[0].0);
        if leaves_first {
            end(&other, left).await;
        }
        end(&queue.store, &queue.holder).await;
        queue.woken(0).await;
        end(&other, left).await;
        assert_eq!(queue.store.claim(left).await.unwrap().state, State::Spent);
        granted(&queue.store, queue.woken(1).await).await;
    }
}

#[tokio::test]
async fn release_with_a_cooldown_grants_nothing() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let Queue { store, holder, waiters: [(waiter, _), _], .. } = Queue::new(&server).await;
    let closed = ReleaseMode::Closed { lasting: 30 * WAITER_TTL, note: Note::NONE };
    store.release(&holder.name, holder.id, closed).await.unwrap();
    assert!(matches!(store.claim(&waiter).await.unwrap().state, State::Closed(_)));
}

#[tokio::test]
async fn release_fits_a_low_limit_on_operations() {
    let Some(server) = or_skip(Etcd::default().arg("--max-txn-ops=5").start()) else { return };
    let queue = Queue::new(&server).await;
    end(&queue.store, &queue.holder).await;
    granted(&queue.store, queue.woken(0).await).await;
}

#[tokio::test]
async fn lock_that_had_a_long_queue_is_granted_with_the_full_ttl() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let Queue { store, holder, waiters: [(first, _), (second, _)], .. } = Queue::new(&server).await;
    for gone in [second, first, holder] {
        end(&store, &gone).await;
    }
    for _ in 0..2 {
        let next = claim("job");
        let state = fresh_one(&store, &next).await.unwrap().state;
        assert!(matches!(state, State::Granted(grant) if grant.ttl >= next.ttl), "{state:?}");
        assert_eq!(settle(&store, &[next]).await.remove(0).unwrap(), Release::Released);
    }
}

#[tokio::test]
async fn repeated_claim_follows_a_short_grant_that_another_client_extends() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let open = || EtcdStore::open(&format!("{}?timeout=20s", url(&server)).parse().unwrap()).unwrap();
    let (store, other, first, waiter) = (open(), open(), claim("job"), claim("job"));
    granted(&other, &first).await;
    waits(&store, &waiter).await;
    end(&other, &first).await;
    let short = granted(&store, &waiter).await;
    // The repeat reads the key on its short lease, and continues after that lease has been revoked.
    let mut repeat = other.claim(&waiter);
    assert!(futures_util::future::poll_immediate(&mut repeat).await.is_none());
    other.inspect(&waiter.name).await.unwrap();
    assert!(matches!(renewed(&store, &waiter, short).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(token(repeat.await), short);
}
