//! Core engine guarantees, tested against the memory store.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::engine::common::{Fault, FaultyStore, Log, TTL, ms, until};
use leasehold::sim::Sim;
use leasehold::{
    Clock, Error, Event, LeaseState, LeaseTicket, Leasehold, LostReason, MemoryStore, Op, Outcome, Token,
};

#[tokio::test]
async fn busy_lock_reports_its_holder() {
    let client = Leasehold::memory();
    let lock = client.lock("report:daily").note("first");
    let lease = lock.acquire().await.unwrap();
    assert_eq!(lease.check().unwrap(), lease.token());
    assert_eq!(lease.state(), LeaseState::Held);
    assert!(lock.try_acquire().await.unwrap().is_none());
    let Err(Error::Busy(busy)) = lock.attempt().await else { panic!("the lock is held") };
    let holder = busy.holder.unwrap();
    assert!(holder.is_you && holder.token == lease.token() && holder.note.text() == Some("first"));
    let Err(Error::TimedOut { busy, .. }) = lock.acquire_within(ms(20)).await else {
        panic!("the lock is held")
    };
    assert_eq!(busy.holder.unwrap().id, lease.owner_id());
    assert!(matches!(lock.try_run(async |_| ()).await, Ok(Outcome::Skipped(busy)) if busy.holder.is_some()));
    let first = lease.token();
    lease.release().await.unwrap();
    let second = lock.try_acquire().await.unwrap().unwrap();
    assert!(second.token() > first);
}

#[tokio::test]
async fn invalid_names_notes_and_ttls_are_rejected() {
    let client = Leasehold::memory();
    assert!(matches!(client.lock("").acquire().await, Err(Error::Name(_))));
    assert!(matches!(client.lock("a").note("\n").acquire().await, Err(Error::Config(_))));
    for ttl in [ms(0), ms(99), Duration::from_secs(86_401), Duration::MAX] {
        assert!(
            matches!(client.lock("a").ttl(ttl).try_acquire().await, Err(Error::Unsupported(_))),
            "{ttl:?}"
        );
    }
}

#[tokio::test]
async fn tokens_rise_with_each_local_handoff() {
    let log = Arc::new(Log::default());
    let client = Leasehold::builder().observer(log.clone()).memory();
    let inside = Arc::new(Mutex::new(Vec::<Token>::new()));
    let tasks: Vec<_> = (0..50)
        .map(|_| {
            let lock = client.lock("busy").ttl(ms(5000));
            let inside = inside.clone();
            tokio::spawn(async move {
                lock.run(async |lease| {
                    let alone = inside.try_lock().is_ok();
                    tokio::task::yield_now().await;
                    inside.lock().unwrap().push(lease.check().unwrap());
                    alone
                })
                .await
                .unwrap()
            })
        })
        .collect();
    for task in tasks {
        assert!(task.await.unwrap());
    }
    let tokens = inside.lock().unwrap();
    assert_eq!(tokens.len(), 50);
    assert!(
        tokens.windows(2).all(|pair| pair[0] < pair[1]),
        "tokens must rise with each handoff: {tokens:?}"
    );
    let handed = log.count(|event| matches!(event, Event::Released { handed_on: true, .. }));
    assert!(handed >= 25, "expected mostly local handoffs, got {handed}");
    let claims = log.count(|event| matches!(event, Event::Asked { op: leasehold::Op::Claim, .. }));
    assert!(claims <= 25, "{claims} claims for 50 tenures");
}

#[tokio::test]
async fn local_handoffs_do_not_starve_other_clients() {
    // Two clients of one store behave like two processes.
    let store = Arc::new(MemoryStore::new());
    let log = Arc::new(Log::default());
    let busy = Leasehold::builder().observer(log.clone()).store(store.clone());
    let other = Leasehold::builder().store(store);
    let handed = || log.count(|event| matches!(event, Event::Released { handed_on: true, .. }));
    let ttl = Duration::from_secs(60);
    let stop = Arc::new(AtomicBool::new(false));
    let tasks: Vec<_> = (0..4)
        .map(|_| {
            let lock = busy.lock("x").ttl(ttl);
            let stop = stop.clone();
            tokio::spawn(async move {
                while !stop.load(Ordering::SeqCst) {
                    lock.run(async |_| tokio::time::sleep(ms(50)).await).await.unwrap();
                }
            })
        })
        .collect();
    for _ in 0..3 {
        let before = handed();
        until("a local handoff happens", async || handed() > before).await;
        let lease = other.lock("x").ttl(ttl).acquire_within(TTL * 20).await;
        let lease = lease.expect("local handoffs must not starve another client");
        lease.release().await.unwrap();
    }
    stop.store(true, Ordering::SeqCst);
    for task in tasks {
        task.await.unwrap();
    }
}

#[tokio::test]
async fn cancellation_leaves_nothing() {
    let store = Arc::new(MemoryStore::new());
    let client = Leasehold::builder().store(store.clone());
    let other = Leasehold::builder().store(store);
    for polls in 0..6 {
        for held in [false, true] {
            let name = format!("x:{polls}:{held}");
            let blocker = if held { Some(other.lock(&name).acquire().await.unwrap()) } else { None };
            {
                let lock = client.lock(&name);
                let mut future = std::pin::pin!(lock.acquire());
                for _ in 0..polls {
                    let mut context = Context::from_waker(Waker::noop());
                    let poll = future.as_mut().poll(&mut context);
                    if let Poll::Ready(lease) = poll {
                        drop(lease);
                        break;
                    }
                    tokio::time::sleep(ms(1)).await;
                }
            }
            if let Some(blocker) = blocker {
                blocker.release().await.unwrap();
            }
            until("nothing is left", async || {
                let snapshot = other.inspect(&name).await.unwrap();
                snapshot.holders.is_empty() && snapshot.waiters.is_empty()
            })
            .await;
        }
    }
}

#[tokio::test]
async fn drop_releases_the_lease() {
    let client = Leasehold::memory();
    drop(client.lock("x").acquire().await.unwrap());
    let next = client.lock("x").acquire_within(TTL * 20).await.expect("a dropped lease must be released");
    next.release().await.unwrap();
}

#[tokio::test]
async fn panic_releases_the_lease() {
    let client = Leasehold::memory();
    let lock = client.lock("x");
    let panicked = tokio::spawn(async move { lock.run(async |_| panic!("work fails")).await }).await;
    assert!(panicked.unwrap_err().is_panic());
    client.lock("x").acquire_within(TTL).await.unwrap().release().await.unwrap();
}

#[test]
fn blocked_runtime_keeps_its_lease() {
    let store = Arc::new(MemoryStore::new());
    let client = Leasehold::builder().store(store.clone());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let lease = client.lock("x").ttl(TTL).acquire().await.unwrap();
        std::thread::sleep(TTL * 5);
        let token = lease.check().expect("the lease must be renewed while the thread is blocked");
        let other = Leasehold::builder().store(store);
        assert!(other.lock("x").try_acquire().await.unwrap().is_none(), "other clients are excluded");
        assert_eq!(token, lease.token());
        lease.release().await.unwrap();
    });
}

#[test]
fn works_without_tokio() {
    let client = Leasehold::memory();
    smol::block_on(async {
        let first = client.lock("x").acquire().await.unwrap();
        let task = smol::spawn({
            let lock = client.lock("x");
            async move { lock.acquire_within(TTL * 10).await.map(|lease| lease.token()) }
        });
        smol::Timer::after(ms(20)).await;
        let token = first.token();
        first.release().await.unwrap();
        assert!(task.await.unwrap() > token);
    });
    smol::block_on(client.close()).unwrap();
}

#[tokio::test]
async fn boot_clock_jump_expires_the_lease() {
    let clock = Clock::system();
    // The store has its own clock, which does not jump.
    let client = Leasehold::builder().clock(clock.clone()).store(Arc::new(MemoryStore::new()));
    let lease = client.lock("x").ttl(Duration::from_secs(3600)).acquire().await.unwrap();
    let lost = tokio::spawn({
        let cancelled = lease.cancelled();
        async move { cancelled.cancelled().await }
    });
    clock.advance(Duration::from_secs(3600));
    assert_eq!(lease.check().unwrap_err().reason, LostReason::Expired);
    assert_eq!(lease.lost().await.reason, LostReason::Expired);
    tokio::time::timeout(TTL * 20, lost).await.expect("reported immediately").unwrap();
    assert_eq!(lease.state(), LeaseState::Lost);
    // The lease is still valid in the store, but a lost lease never recovers.
    assert!(lease.ensure(ms(1)).await.is_err());
    assert!(lease.check().is_err());
    assert!(matches!(lease.release().await, Err(Error::Lost(_))));
}

#[tokio::test]
async fn work_is_stopped_when_the_lease_is_lost() {
    let clock = Clock::system();
    let client = Leasehold::builder().clock(clock.clone()).store(Arc::new(MemoryStore::new()));
    let ran = client
        .lock("x")
        .run(async |_| {
            clock.advance(Duration::from_secs(3600));
            std::future::pending::<()>().await;
        })
        .await;
    assert!(matches!(ran, Err(Error::Lost(_))), "{ran:?}");
}

#[tokio::test]
async fn max_hold_ends_the_lease() {
    let client = Leasehold::memory();
    let lease = client.lock("x").ttl(TTL).max_hold(TTL * 2).acquire().await.unwrap();
    let started = client.clock().now();
    assert_eq!(lease.lost().await.reason, LostReason::HeldTooLong);
    assert!(client.clock().now().since(started) >= TTL, "ended too early");
}

#[tokio::test]
async fn ensure_renews_if_too_little_is_left() {
    let client = Leasehold::memory();
    let lease = client.lock("x").ttl(ms(3000)).acquire().await.unwrap();
    tokio::time::sleep(ms(200)).await;
    lease.ensure(ms(2900)).await.unwrap();
    assert!(lease.remaining() > ms(2800));
    assert!(matches!(lease.ensure(ms(4000)).await, Err(Error::Config(_))), "longer than its ttl");
    lease.release().await.unwrap();
}

#[tokio::test]
async fn closed_client_rejects_acquires() {
    let client = Leasehold::memory();
    let clone = client.clone();
    let lease = client.lock("x").acquire().await.unwrap();
    client.close().await.unwrap();
    assert!(clone.lock("y").acquire().await.is_err());
    drop(lease);
}

#[tokio::test]
async fn close_endangers_held_leases() {
    let client = Leasehold::memory();
    let lease = client.lock("x").ttl(TTL * 5).acquire().await.unwrap();
    let other = client.lock("y").ttl(TTL).acquire().await.unwrap();
    client.close().await.unwrap();
    tokio::time::timeout(TTL * 20, lease.endangered()).await.expect("closing must endanger the lease");
    assert_eq!(
        lease.state(),
        LeaseState::Endangered,
        "a closed client's lease must be endangered until its end"
    );
    // Releasing one lease now has no effect and does not disturb the other.
    drop(other);
    let lost = tokio::time::timeout(TTL * 20, lease.lost()).await.expect("the loss is reported");
    assert_eq!(lost.reason, LostReason::Expired);
    assert!(lease.check().is_err());
}

#[tokio::test]
async fn close_while_waiting_leaves_no_queue_entry() {
    let store = Arc::new(MemoryStore::new());
    let holder = Leasehold::builder().store(store.clone());
    let _held = holder.lock("x").acquire().await.unwrap();
    let client = Leasehold::builder().store(store);
    let waits = tokio::spawn({
        let lock = client.lock("x");
        async move { lock.acquire().await.map(drop) }
    });
    until("the waiter is queued", async || holder.inspect("x").await.unwrap().waiters.len() == 1).await;
    client.close().await.unwrap();
    assert!(holder.inspect("x").await.unwrap().waiters.is_empty());
    assert!(waits.await.unwrap().is_err());
}

#[tokio::test]
async fn kept_lease_can_be_found_and_resumed() {
    let store = Arc::new(MemoryStore::new());
    let first = Leasehold::builder().store(store.clone());
    let second = Leasehold::builder().store(store);
    let lease = first.lock("x").ttl(TTL).acquire().await.unwrap();
    let token = lease.token();
    lease.keep();
    let ticket = second.find("x", token).await.unwrap().expect("the lease is still held");
    let ticket = LeaseTicket::from_bytes(&ticket.to_bytes()).unwrap();
    let resumed = second.resume(ticket.clone()).await.unwrap();
    assert_eq!(resumed.token(), token);
    tokio::time::sleep(TTL * 2).await;
    assert_eq!(resumed.check().unwrap(), token, "the resuming client renews the lease");
    resumed.release().await.unwrap();
    assert!(second.find("x", token).await.unwrap().is_none());
    assert!(matches!(second.resume(ticket).await, Err(Error::Lost(_))), "a released lease cannot be resumed");
}

#[tokio::test]
async fn resume_retries_a_failed_renewal() {
    let store = Arc::new(FaultyStore::new());
    let client = Leasehold::builder().store(store.clone());
    for fault in [Fault::Refuse, Fault::LoseReply] {
        let lease = client.lock("x").acquire().await.unwrap();
        let token = lease.token();
        let ticket = lease.ticket().await.unwrap();
        lease.keep();
        store.inject(Op::Renew, fault, 2);
        let resumed = client.resume(ticket).await.unwrap();
        assert_eq!(resumed.check().unwrap(), token);
        resumed.release().await.unwrap();
    }
}

#[tokio::test]
async fn break_lease_needs_the_current_token() {
    let client = Leasehold::memory();
    let lease = client.lock("x").ttl(TTL).acquire().await.unwrap();
    let other = Token::new(lease.token().get() - 1).unwrap();
    assert!(client.break_lease("x", other).await.unwrap().is_none());
    lease.check().expect("the lease is unaffected");
    let holder = client.break_lease("x", lease.token()).await.unwrap().expect("the token is the holder's");
    assert_eq!(holder.token, lease.token());
    lease.lost().await;
    assert!(client.lock("x").try_acquire().await.unwrap().is_some());
}

#[tokio::test]
async fn release_can_start_a_cooldown() {
    let client = Leasehold::memory();
    let lock = client.lock("x");
    lock.acquire().await.unwrap().release_with_cooldown(TTL, "cooling").await.unwrap();
    let Err(Error::Busy(busy)) = lock.attempt().await else { panic!("the lock is in cooldown") };
    assert_eq!(busy.closed.unwrap().note.text(), Some("cooling"));
    lock.acquire_within(TTL * 5).await.expect("the cooldown ends").release().await.unwrap();
}

#[tokio::test]
async fn names_are_listed_within_their_namespace() {
    let store = Arc::new(MemoryStore::new());
    let prod = Leasehold::builder().namespace("prod").store(store.clone());
    let test = Leasehold::builder().namespace("test").store(store);
    let one = prod.lock("a").acquire().await.unwrap();
    let two = test.lock("a").acquire().await.unwrap();
    assert_eq!(one.name().as_str(), "prod:a");
    let names = prod.list("").await.unwrap();
    assert_eq!(names, [one.name().clone()]);
    two.release().await.unwrap();
}

#[tokio::test]
async fn busy_reports_holder_age_note_and_position() {
    let sim = Sim::new();
    let a = sim.client();
    let b = sim.host("b");
    let c = sim.host("c");
    let lease = a.lock("import").note("import of June").acquire().await.unwrap();
    sim.advance(Duration::from_secs(72)).await;
    let mut waits = Vec::new();
    // The last waiter to arrive times out first.
    for (client, max_wait) in [(&b, 60), (&c, 50), (&c, 40)] {
        let lock = client.lock("import").fair();
        waits.push(tokio::spawn(async move { lock.acquire_within(Duration::from_secs(max_wait)).await }));
        sim.advance(Duration::from_secs(1)).await;
    }
    sim.advance(Duration::from_secs(60)).await;
    let mut ahead = Vec::new();
    for wait in waits {
        let Err(Error::TimedOut { busy, .. }) = wait.await.unwrap() else { panic!("the lock is held") };
        let holder = busy.holder.as_ref().unwrap();
        assert_eq!((holder.host.as_str(), holder.is_you, holder.token), ("a", false, lease.token()));
        assert_eq!(holder.note.text(), Some("import of June"));
        assert!(holder.held >= Duration::from_secs(72 + 42), "{:?}", holder.held);
        assert!(busy.to_string().contains("held by a (sim, pid 1000, sim) for "), "{busy}");
        assert!(busy.to_string().contains(" (import of June)"), "{busy}");
        ahead.extend(busy.ahead);
    }
    // The count includes the holder, earlier waiters on other hosts, and earlier tasks on the same host.
    assert_eq!(ahead, [1, 2, 3]);
    let Err(Error::Busy(busy)) = b.lock("import").attempt().await else { panic!("the lock is held") };
    assert_eq!(busy.ahead, Some(1));
}
