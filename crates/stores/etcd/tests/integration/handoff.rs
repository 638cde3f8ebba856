//! A change of holder: the woken waiter's lease, and grants that the release of an older client wrote.

use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, renewed, soon, waits};
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{
    Claim, ClaimKind, Clock, Cursor, Grant, LockDelay, Note, Release, ReleaseMode, Renewal, SHORT_GRANT,
    State, Store, WAITER_TTL,
};
use leasehold_etcd::EtcdStore;
use leasehold_testbed::servers::etcd::{Etcd, encode_base64, keys, query, url};
use leasehold_testbed::servers::{Server, or_skip, patient};

use crate::fresh::{fresh_one, lease_of, revoke, settle, token};

/// A holder, and three waiters on a shared lease.
struct Queue {
    store: EtcdStore,
    clock: Clock,
    holder: Claim,
    waiters: Vec<(Claim, Cursor)>,
}

impl Queue {
    async fn new(server: &Server) -> Self {
        let clock = Clock::frozen();
        let url = format!("{}?timeout=20s", url(server)).parse().unwrap();
        let store = EtcdStore::open_with(&url, clock.clone(), PROCESS_VARIABLES).unwrap();
        let holder = claim("job");
        granted(&store, &holder).await;
        let mut waiters = Vec::new();
        for _ in 0..3 {
            let waiter = claim("job");
            let cursor = fresh_one(&store, &waiter).await.unwrap().cursor;
            waiters.push((waiter, cursor));
        }
        Self { store, clock, holder, waiters }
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

fn grant(state: State) -> Grant {
    match state {
        State::Granted(grant) => grant,
        other => panic!("{other:?}"),
    }
}

/// Writes what the release of an older client writes for the next waiter: tenure 1 on the same lease, and its tombstone.
fn grant_as_older_client(server: &Server, waiter: &Claim) {
    let id = leasehold_core::store_support::hex_id(waiter.id);
    let waiting = format!("{id} 0 ");
    let (key, value) = keys(server).unwrap().into_iter().find(|(_, value)| value.contains(&waiting)).unwrap();
    let key = encode_base64(&key);
    let value = encode_base64(&value.replace(&waiting, &format!("{id} 1 ")));
    query(server, "/v3/kv/put", &format!(r#"{{"key":"{key}","value":"{value}","ignore_lease":true}}"#))
        .unwrap();
    let tombstone = encode_base64(&format!("lock/~spent/job/{id}"));
    query(server, "/v3/kv/put", &format!(r#"{{"key":"{tombstone}"}}"#)).unwrap();
}

#[tokio::test]
async fn release_grants_nothing_and_the_woken_waiter_leaves_its_short_lease() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let queue = Queue::new(&server).await;
    let mut holder = &queue.holder;
    let mut tokens = Vec::new();
    for index in 0..3 {
        end(&queue.store, holder).await;
        holder = queue.woken(index).await;
        assert_eq!(queue.store.inspect(&holder.name).await.unwrap().holders, []);
        let short = lease_of(&server, "job");
        let grant = grant(queue.store.claim(holder, ClaimKind::Woken).await.unwrap().state);
        assert_eq!(grant.ttl, holder.ttl);
        tokens.push(grant.token);
        if index == 2 {
            revoke(&server, short);
        }
    }
    assert!(tokens.is_sorted());
    assert!(queue.is_held_by(holder).await);
    let shared = lease_of(&server, "job");
    assert!(matches!(renewed(&queue.store, holder, tokens[2]).await.unwrap(), Renewal::Kept { .. }));
    revoke(&server, shared);
    assert_eq!(end(&queue.store, holder).await, Release::Released);
}

#[tokio::test]
async fn grant_by_an_older_client_moves_to_a_new_lease() {
    for is_woken in [true, false] {
        let Some(server) = or_skip(Etcd::default().start()) else { return };
        let queue = Queue::new(&server).await;
        grant_as_older_client(&server, &queue.waiters[0].0);
        end(&queue.store, &queue.holder).await;
        let old = lease_of(&server, "job");
        let waiter = queue.woken(0).await;
        queue.clock.advance(WAITER_TTL / 2);
        let status = if is_woken {
            queue.store.claim(waiter, ClaimKind::Woken).await
        } else {
            queue.store.claim(waiter, ClaimKind::Ordinary).await
        };
        assert_eq!(grant(status.unwrap().state).ttl, if is_woken { waiter.ttl } else { SHORT_GRANT });
        revoke(&server, old);
        assert!(queue.is_held_by(waiter).await, "the grant must not depend on the old lease");
    }
}

#[tokio::test]
async fn repeat_does_not_shorten_a_woken_grant_whose_reply_is_unread() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let queue = Queue::new(&server).await;
    end(&queue.store, &queue.holder).await;
    let waiter = queue.woken(0).await;
    let mut first = queue.store.claim(waiter, ClaimKind::Woken);
    assert!(futures_util::future::poll_immediate(&mut first).await.is_none());
    soon("the grant is written", async { while !queue.is_held_by(waiter).await {} }).await;
    granted(&queue.store, waiter).await;
    assert_eq!(grant(first.await.unwrap().state).ttl, waiter.ttl);
    let holders = queue.store.inspect(&waiter.name).await.unwrap().holders;
    assert!(holders[0].left > WAITER_TTL, "{holders:?}");
}

#[tokio::test]
async fn woken_waiter_with_a_lock_delay_leaves_it_behind() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let store = EtcdStore::open(&format!("{}?timeout=20s", url(&server)).parse().unwrap()).unwrap();
    let holder = claim("job");
    let lock_delay = LockDelay { delay: Duration::from_secs(600), ..LockDelay::NONE };
    let waiter = Claim { lock_delay, ..claim("job") };
    granted(&store, &holder).await;
    waits(&store, &waiter).await;
    end(&store, &holder).await;
    assert_eq!(grant(store.claim(&waiter, ClaimKind::Woken).await.unwrap().state).ttl, waiter.ttl);
    // The key is named after the claim's own lease.
    let is_claim = |key: &str| i64::from_str_radix(key.strip_prefix("lock/job/")?, 16).ok();
    revoke(&server, keys(&server).unwrap().iter().find_map(|(key, _)| is_claim(key)).unwrap());
    assert!(matches!(store.claim(&claim("job"), ClaimKind::Ordinary).await.unwrap().state, State::Closed(_)));
}

#[tokio::test]
async fn woken_waiter_that_has_left_is_not_granted_the_lock() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let queue = Queue::new(&server).await;
    end(&queue.store, &queue.holder).await;
    let left = queue.woken(0).await;
    end(&EtcdStore::open(&patient(&url(&server)).parse().unwrap()).unwrap(), left).await;
    assert_eq!(queue.store.claim(left, ClaimKind::Woken).await.unwrap().state, State::Spent);
    granted(&queue.store, queue.woken(1).await).await;
}

#[tokio::test]
async fn woken_waiter_is_kept_out_by_a_cooldown() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let Queue { store, holder, waiters, .. } = Queue::new(&server).await;
    let closed = ReleaseMode::Closed { lasting: 30 * WAITER_TTL, note: Note::NONE };
    store.release(&holder.name, holder.id, closed).await.unwrap();
    assert!(matches!(store.claim(&waiters[0].0, ClaimKind::Woken).await.unwrap().state, State::Closed(_)));
}

#[tokio::test]
async fn lock_that_had_a_long_queue_is_granted_with_the_full_ttl() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let Queue { store, holder, waiters, .. } = Queue::new(&server).await;
    for gone in waiters.iter().map(|(waiter, _)| waiter).chain([&holder]) {
        end(&store, gone).await;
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
    let store = open();
    let other = open();
    let first = claim("job");
    let waiter = claim("job");
    granted(&other, &first).await;
    waits(&store, &waiter).await;
    end(&other, &first).await;
    let short = granted(&store, &waiter).await;
    // The repeat reads the key on its short lease, and continues after that lease has been revoked.
    let mut repeat = other.claim(&waiter, ClaimKind::Ordinary);
    assert!(futures_util::future::poll_immediate(&mut repeat).await.is_none());
    other.inspect(&waiter.name).await.unwrap();
    assert!(matches!(renewed(&store, &waiter, short).await.unwrap(), Renewal::Kept { .. }));
    assert_eq!(token(repeat.await), short);
}
