//! Read-write lock guarantees, including upgrades.

use std::sync::Arc;

use crate::engine::common::{ALWAYS, Fault, FaultyStore, Log, TTL, drop_unpolled, is_free, ms, until};
use leasehold::{Clock, Error, Event, Lease, Leasehold, LockMode, LostReason, Op, RwLock};
use leasehold_conformance::drop_after;
use leasehold_core::{Claim, ReleaseMode, State, Store};

/// More polls than any method here needs to complete or start waiting.
const MAX_POLLS: usize = 8;

struct Clients {
    store: Arc<FaultyStore>,
    log: Arc<Log>,
    /// Lock `x` as seen by this client (`here`) and by another process (`there`).
    here: RwLock,
    there: RwLock,
    client: Leasehold,
    other: Leasehold,
}

fn clients() -> Clients {
    let store = Arc::new(FaultyStore::new());
    let log = Arc::new(Log::default());
    let client = Leasehold::builder().timeout(TTL).observer(log.clone()).store(store.clone());
    let other = Leasehold::builder().store(store.clone());
    Clients { store, log, here: client.rwlock("x"), there: other.rwlock("x"), client, other }
}

impl Clients {
    async fn waiters(&self) -> usize {
        self.other.inspect("x").await.unwrap().waiters.len()
    }

    /// Returns whether a new reader can acquire, meaning there is no writer or pending upgrade.
    async fn lets_readers_in(&self) -> bool {
        match self.there.read().try_acquire().await.unwrap() {
            Some(reader) => {
                reader.release().await.unwrap();
                true
            }
            None => false,
        }
    }
}

async fn upgraded(mut lease: Lease) -> (leasehold::Result<leasehold::Token>, Lease) {
    (lease.upgrade().await, lease)
}

#[tokio::test]
async fn readers_share_and_writer_excludes() {
    let clients = clients();
    let readers =
        [clients.here.read().acquire().await.unwrap(), clients.there.read().acquire().await.unwrap()];
    assert_ne!(readers[0].token(), readers[1].token());
    assert_eq!(readers[0].share(), LockMode::SHARED);
    assert!(clients.here.write().try_acquire().await.unwrap().is_none());
    assert!(clients.client.lock("x").try_acquire().await.unwrap().is_none(), "a mutex excludes readers");
    for reader in readers {
        reader.release().await.unwrap();
    }
    let writer = clients.here.write().try_acquire().await.unwrap().unwrap();
    assert!(clients.there.read().try_acquire().await.unwrap().is_none());
    writer.release().await.unwrap();
}

#[tokio::test]
async fn waiting_writer_blocks_new_readers() {
    let clients = clients();
    let reader = clients.here.read().acquire().await.unwrap();
    let writer = tokio::spawn({
        let lock = clients.there.write();
        async move { lock.acquire().await.unwrap() }
    });
    until("the writer waits", async || clients.waiters().await == 1).await;
    assert!(!clients.lets_readers_in().await);
    let second = tokio::spawn({
        let lock = clients.here.read();
        async move { lock.acquire().await.unwrap() }
    });
    until("the reader waits behind it", async || clients.waiters().await == 2).await;
    reader.release().await.unwrap();
    let writer = writer.await.unwrap();
    assert!(!second.is_finished());
    let token = writer.token();
    writer.release().await.unwrap();
    assert!(second.await.unwrap().token() > token);
}

#[tokio::test]
async fn upgrade_waits_for_readers_and_gets_a_new_token() {
    let clients = clients();
    let reader = clients.there.read().acquire().await.unwrap();
    let lease = clients.here.upgradeable().ttl(TTL).acquire().await.unwrap();
    let before = lease.token();
    let upgrade = tokio::spawn(upgraded(lease));
    until("new readers are held back", async || !clients.lets_readers_in().await).await;
    assert!(!upgrade.is_finished());
    reader.release().await.unwrap();
    let (token, lease) = upgrade.await.unwrap();
    let token = token.unwrap();
    assert!(token > before, "an upgrade must get a new token");
    assert_eq!((lease.token(), lease.check().unwrap(), lease.share()), (token, token, LockMode::EXCLUSIVE));
    assert_eq!(
        clients.log.count(|event| matches!(event, Event::Reshaped { token: new, .. } if *new == token)),
        1
    );
    // Renewals, including one already in flight, keep the lease exclusive.
    let renewals = || clients.log.count(|event| matches!(event, Event::Renewed { .. }));
    let renewed = renewals();
    until("the lease is renewed", async || renewals() >= renewed + 3).await;
    let snapshot = clients.other.inspect("x").await.unwrap();
    assert_eq!((snapshot.holders[0].token, snapshot.holders[0].share), (Some(token), LockMode::EXCLUSIVE));
    assert!(!clients.lets_readers_in().await);
    let ticket = lease.ticket().await.unwrap();
    assert_eq!(ticket.token(), token, "the ticket has the new token");
    lease.release().await.unwrap();
}

#[tokio::test]
async fn concurrent_upgrades_do_not_deadlock() {
    let clients = clients();
    let tasks = [&clients.here, &clients.there].map(|lock| {
        let lock = lock.upgradeable().ttl(TTL);
        tokio::spawn(async move {
            for _ in 0..10 {
                let mut lease = lock.acquire_within(TTL * 20).await.unwrap();
                tokio::task::yield_now().await;
                lease.upgrade_within(TTL * 20).await.unwrap();
                lease.release().await.unwrap();
            }
        })
    });
    for task in tasks {
        task.await.unwrap();
    }
    let first = clients.here.upgradeable().acquire().await.unwrap();
    assert!(clients.there.upgradeable().try_acquire().await.unwrap().is_none(), "one at a time");
    assert!(clients.lets_readers_in().await, "readers are admitted");
    drop(first);
}

#[tokio::test]
async fn plain_reader_cannot_upgrade() {
    let clients = clients();
    let mut reader = clients.here.read().acquire().await.unwrap();
    for error in [reader.upgrade().await.unwrap_err(), reader.try_upgrade().await.unwrap_err()] {
        assert!(matches!(error, Error::Config(_)), "{error}");
        assert!(error.help().unwrap().contains("upgradeable()"));
    }
    reader.check().expect("the read lease is still held");
    assert!(clients.lets_readers_in().await);
    let mut permit = clients.client.semaphore("y", 3).permits(2).acquire().await.unwrap();
    assert!(matches!(permit.upgrade().await, Err(Error::Config(_))));
    assert!(matches!(permit.downgrade().await, Err(Error::Config(_))));
    permit.check().unwrap();
}

#[tokio::test]
async fn upgrade_timeout_names_the_reader_and_cancels() {
    let clients = clients();
    let reader = clients.there.read().note("a long report").acquire().await.unwrap();
    let mut lease = clients.here.upgradeable().acquire().await.unwrap();
    let before = lease.token();
    let Err(Error::TimedOut { waited, busy }) = lease.upgrade_within(ms(30)).await else {
        panic!("a reader holds the lock")
    };
    assert_eq!(waited, ms(30));
    assert_eq!(busy.holder.unwrap().note.text(), Some("a long report"), "the error names the other reader");
    until("new readers get in", async || clients.lets_readers_in().await).await;
    assert_eq!(lease.try_upgrade().await.unwrap(), None);
    assert!(clients.lets_readers_in().await, "a failed try leaves no pending upgrade");
    assert_eq!((lease.check().unwrap(), lease.share()), (before, LockMode::UPGRADEABLE));
    reader.release().await.unwrap();
    let token = lease.try_upgrade().await.unwrap().expect("nobody else reads");
    assert_eq!(lease.upgrade().await.unwrap(), token, "upgrading a writer changes nothing");
}

#[tokio::test]
async fn upgrade_fails_when_the_lease_is_lost() {
    let clients = clients();
    let _reader = clients.there.read().acquire().await.unwrap();
    let lease = clients.here.upgradeable().ttl(TTL * 100).acquire().await.unwrap();
    let token = lease.token();
    let upgrade = tokio::spawn(upgraded(lease));
    until("the acquire is waiting", async || !clients.lets_readers_in().await).await;
    clients.other.break_lease("x", token).await.unwrap().expect("the lease was held");
    let (result, lease) = upgrade.await.unwrap();
    assert!(matches!(result, Err(Error::Lost(_))), "{result:?}");
    assert!(lease.check().is_err());
    assert!(clients.lets_readers_in().await);

    let clock = Clock::system();
    let client = Leasehold::builder().clock(clock.clone()).store(clients.store.clone());
    let lease = client.rwlock("x").upgradeable().ttl(TTL * 100).acquire().await.unwrap();
    let upgrade = tokio::spawn(upgraded(lease));
    until("the acquire is waiting", async || !clients.lets_readers_in().await).await;
    clock.advance(TTL * 100);
    let (result, lease) = upgrade.await.unwrap();
    assert!(matches!(result, Err(Error::Lost(lost)) if lost.reason == LostReason::Expired));
    assert!(matches!(lease.release().await, Err(Error::Lost(_))));
}

#[tokio::test]
async fn upgrade_does_not_recreate_a_lost_lease() {
    // An upgrade resends its claim as its own successor, so that a store that lost it grants nothing new.
    let clients = clients();
    let lease = clients.here.upgradeable().acquire().await.unwrap();
    let ticket = lease.ticket().await.unwrap();
    let entry = clients.other.inspect("x").await.unwrap().holders.remove(0);
    let empty_store = FaultyStore::new();
    let claim = Claim {
        name: ticket.name().clone(),
        id: entry.id,
        owner: entry.owner.into(),
        share: LockMode::EXCLUSIVE,
        reshape: 0,
        turn: leasehold_core::QueuePolicy::Fifo,
        ttl: entry.ttl,
        note: entry.note,
        anchored: false,
        aftermath: leasehold_core::LockDelay::NONE,
        succeeds: Some(entry.id),
        tokens: 1,
        seen: None,
        proposed: None,
        not_after: None,
    };
    assert_eq!(empty_store.claim(&claim).await.unwrap().state, State::Spent);
    let snapshot = empty_store.inner.inspect(ticket.name()).await.unwrap();
    assert!(snapshot.holders.is_empty() && snapshot.waiters.is_empty());
    assert!(
        matches!(clients.store.claim(&claim).await.unwrap().state, State::Granted(_)),
        "a held lease is upgraded"
    );
}

#[tokio::test]
async fn a_downgrade_keeps_the_token_and_lets_readers_in() {
    let clients = clients();
    let mut writer = clients.here.write().ttl(TTL).acquire().await.unwrap();
    let token = writer.token();
    writer.downgrade().await.unwrap();
    assert!(clients.lets_readers_in().await);
    assert!(clients.there.write().try_acquire().await.unwrap().is_none());
    assert_eq!((writer.check().unwrap(), writer.share()), (token, LockMode::SHARED));
    writer.downgrade().await.expect("downgrading a reader changes nothing");
    assert!(matches!(writer.upgrade().await, Err(Error::Config(_))), "the lease is not upgradeable");
    let renewals = || clients.log.count(|event| matches!(event, Event::Renewed { .. }));
    let renewed = renewals();
    until("the lease is renewed", async || renewals() >= renewed + 2).await;
    assert!(clients.lets_readers_in().await);
    writer.release().await.unwrap();
    assert!(is_free(&clients.other, "x").await);

    let mut lease = clients.here.upgradeable().acquire().await.unwrap();
    let first = lease.upgrade().await.unwrap();
    lease.downgrade().await.unwrap();
    assert_eq!((lease.share(), lease.token()), (LockMode::UPGRADEABLE, first));
    assert!(lease.upgrade().await.unwrap() > first, "each upgrade gets a new token");
    lease.downgrade().await.unwrap();
    lease.downgrade().await.unwrap();
    assert_eq!(lease.share(), LockMode::SHARED);
    assert!(clients.there.upgradeable().try_acquire().await.unwrap().is_some());
}

#[tokio::test]
async fn downgrade_requeues_local_writers() {
    let clients = clients();
    let mut writer = clients.here.write().acquire().await.unwrap();
    let token = writer.token();
    let next = tokio::spawn({
        let lock = clients.here.write();
        async move { lock.acquire().await.unwrap() }
    });
    tokio::time::sleep(ms(5)).await;
    writer.downgrade().await.unwrap();
    until("the writer is queued in the store", async || clients.waiters().await == 1).await;
    assert!(!clients.lets_readers_in().await, "the queued writer blocks new readers");
    writer.release().await.unwrap();
    assert!(next.await.unwrap().token() > token);
}

#[tokio::test]
async fn conversions_retry_lost_replies() {
    let clients = clients();
    let mut lease = clients.here.upgradeable().acquire().await.unwrap();
    clients.store.inject(Op::Claim, Fault::LoseReply, 3);
    let token = lease.upgrade().await.unwrap();
    let held = async || clients.other.inspect("x").await.unwrap().holders.remove(0);
    assert_eq!(held().await.token, Some(token), "the lease was upgraded once");
    clients.store.inject(Op::Claim, Fault::LoseReply, 3);
    lease.downgrade().await.unwrap();
    assert_eq!((held().await.token, held().await.share), (Some(token), LockMode::UPGRADEABLE));
    lease.release().await.unwrap();
}

#[tokio::test]
async fn late_downgrade_request_is_ignored() {
    let clients = clients();
    let client = Leasehold::builder().timeout(ms(50)).store(clients.store.clone());
    let mut lease = client.rwlock("x").upgradeable().acquire().await.unwrap();
    lease.upgrade().await.unwrap();
    clients.store.inject(Op::Claim, Fault::ArriveLate(400), 1);
    // The retry, in the background, gets a response while the first request is still in flight.
    assert!(lease.downgrade().await.unwrap_err().outcome_unknown());
    until("the downgrade is repeated", async || {
        clients.store.inner.inspect(lease.name()).await.unwrap().holders[0].share == LockMode::UPGRADEABLE
    })
    .await;
    lease.upgrade().await.unwrap();
    until("the late request has arrived", async || clients.store.late_arrivals() == 1).await;
    assert!(!clients.lets_readers_in().await, "a late downgrade let a reader in beside the writer");
    lease.check().unwrap();
    lease.release().await.unwrap();
}

#[tokio::test]
async fn late_upgrade_request_is_undone() {
    let clients = clients();
    let client = Leasehold::builder().timeout(ms(50)).store(clients.store.clone());
    let mut lease = client.rwlock("x").upgradeable().acquire().await.unwrap();
    clients.store.inject(Op::Claim, Fault::ArriveLate(400), 1);
    assert!(lease.upgrade_within(ms(10)).await.is_err());
    until("the late request has arrived", async || clients.store.late_arrivals() == 1).await;
    until("new readers get in", async || clients.lets_readers_in().await).await;
    lease.check().unwrap();
    lease.release().await.unwrap();
}

#[tokio::test]
async fn conversions_under_store_failure() {
    let clients = clients();
    let mut lease = clients.here.upgradeable().acquire().await.unwrap();
    let before = lease.token();
    for fault in [Fault::Refuse, Fault::LoseReply, Fault::Hang] {
        clients.store.inject(Op::Claim, fault, ALWAYS);
        let error = lease.upgrade().await.unwrap_err();
        assert!(matches!(error, Error::Store(_)), "{fault:?}: {error}");
        let error = lease.upgrade_within(ms(30)).await.unwrap_err();
        assert!(matches!(error, Error::Store(_) | Error::TimedOut { .. }), "{fault:?}: {error}");
        assert_eq!((lease.check().unwrap(), lease.share()), (before, LockMode::UPGRADEABLE));
        clients.store.inject(Op::Claim, Fault::None, 0);
        until("the upgrade is cancelled in the store", async || clients.lets_readers_in().await).await;
    }
    lease.upgrade().await.unwrap();
    clients.store.inject(Op::Claim, Fault::Refuse, ALWAYS);
    assert!(matches!(lease.downgrade().await, Err(Error::Store(_))));
    assert_eq!(lease.share(), LockMode::UPGRADEABLE, "a downgrade takes effect locally at once");
    clients.store.inject(Op::Claim, Fault::None, 0);
    until("the downgrade continues in the background", async || clients.lets_readers_in().await).await;
    lease.release().await.unwrap();
}

#[tokio::test]
async fn cancelled_upgrade_unblocks_readers() {
    let clients = clients();
    for read in [false, true] {
        for polls in 0..=MAX_POLLS {
            for method in 0..5 {
                let reader = if read { Some(clients.there.read().acquire().await.unwrap()) } else { None };
                let mut lease = clients.here.upgradeable().acquire().await.unwrap();
                let before = lease.token();
                let completed = match method {
                    0 => drop_after(polls, lease.upgrade()).await.is_some(),
                    1 => drop_after(polls, lease.upgrade_within(ms(4))).await.is_some(),
                    2 => drop_after(polls, lease.try_upgrade()).await.is_some(),
                    3 => drop_unpolled(lease.upgrade()).await,
                    _ => drop_unpolled(lease.try_upgrade()).await,
                };
                // If the upgrade completed, the lease is exclusive.
                if completed && lease.share() == LockMode::EXCLUSIVE {
                    lease.downgrade().await.unwrap();
                }
                until("new readers get in", async || clients.lets_readers_in().await).await;
                assert!(lease.check().unwrap() >= before);
                assert_eq!(lease.share(), LockMode::UPGRADEABLE);
                lease.release().await.unwrap();
                drop(reader);
                until("nothing is left", async || is_free(&clients.other, "x").await).await;
            }
        }
    }
}

#[tokio::test]
async fn cancelled_downgrade_completes_and_cancelled_acquire_leaves_nothing() {
    let clients = clients();
    for polls in 0..=MAX_POLLS {
        let mut writer = clients.here.write().acquire().await.unwrap();
        drop(drop_after(polls, writer.downgrade()).await);
        if polls > 0 {
            until("readers get in", async || clients.lets_readers_in().await).await;
        }
        writer.release().await.unwrap();
        for lock in [clients.here.read(), clients.here.upgradeable(), clients.here.write()] {
            let reader = clients.there.read().acquire().await.unwrap();
            drop(drop_after(polls, lock.acquire()).await);
            drop(drop_after(polls, lock.acquire_within(ms(4))).await);
            drop(drop_after(polls, lock.try_acquire()).await);
            drop_unpolled(lock.acquire()).await;
            reader.release().await.unwrap();
            until("nothing is left", async || is_free(&clients.other, "x").await).await;
        }
    }
}

#[tokio::test]
async fn close_cancels_a_pending_upgrade() {
    let clients = clients();
    let _reader = clients.there.read().acquire().await.unwrap();
    let lease = clients.here.upgradeable().acquire().await.unwrap();
    let upgrade = tokio::spawn(upgraded(lease));
    until("the acquire is waiting", async || !clients.lets_readers_in().await).await;
    let Clients { client, .. } = &clients;
    client.clone().close().await.unwrap();
    assert!(clients.lets_readers_in().await);
    assert!(upgrade.await.unwrap().0.is_err());
    let id = clients
        .other
        .inspect("x")
        .await
        .unwrap()
        .holders
        .iter()
        .find(|h| h.share == LockMode::UPGRADEABLE)
        .unwrap()
        .id;
    clients
        .store
        .inner
        .release(&leasehold::LockName::parse("x").unwrap(), id, ReleaseMode::Open)
        .await
        .unwrap();
}
