//! Leader election: there is one leader at a time, and its term ends before the next can begin.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::engine::common::{ALWAYS, Fault, FaultyStore, TTL, ms, poll_and_drop, until, wait_until_free};
use leasehold::{Clock, Error, Leasehold, MemoryStore, Op, Token};

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Creates a client with a frozen clock and a fault-injecting store.
fn frozen() -> (Clock, Arc<FaultyStore>, Leasehold) {
    let clock = Clock::frozen();
    let store = Arc::new(FaultyStore::wrap(MemoryStore::with_clock(clock.clone())));
    let client = Leasehold::builder().clock(clock.clone()).store(store.clone());
    (clock, store, client)
}

#[tokio::test]
async fn term_ends_before_its_lease() {
    let (clock, store, client) = frozen();
    let election = client.election("x").ttl(secs(100)).grace(secs(20));
    let term = election.campaign().await.unwrap();
    store.inject(Op::Renew, Fault::Refuse, ALWAYS);
    // The lease lasts 100 s in the store and 1.002 s less in the client. The term is another 1.002 s shorter.
    clock.advance(ms(78_000));
    until("renewals fail", async || store.asked(Op::Renew) > 0).await;
    assert!(!term.cancelled().is_cancelled());
    clock.advance(ms(1_200));
    until("the term is cancelled", async || term.cancelled().is_cancelled()).await;
    term.check().expect("the term is valid during the grace period");
    clock.advance(ms(18_900));
    tokio::time::timeout(TTL * 10, term.ends()).await.expect("the term must end before its lease");
    assert!(term.check().is_err());
    let holder = &client.inspect("x").await.unwrap().holders[0];
    assert!(holder.left > secs(1), "the lease must outlast the term: {:?}", holder.left);
    assert_eq!(holder.token, Some(term.token()));
}

#[tokio::test]
async fn cancelled_term_never_recovers() {
    let (clock, store, client) = frozen();
    let term = client.election("x").ttl(secs(100)).grace(secs(20)).campaign().await.unwrap();
    store.inject(Op::Renew, Fault::Refuse, ALWAYS);
    clock.advance(ms(78_000));
    until("renewals fail", async || store.asked(Op::Renew) > 0).await;
    clock.advance(ms(1_200));
    until("the term is cancelled", async || term.cancelled().is_cancelled()).await;
    store.inject(Op::Renew, Fault::None, 0);
    clock.advance(ms(10_000));
    until("its lease is renewed", async || client.inspect("x").await.unwrap().holders[0].left > secs(90))
        .await;
    clock.advance(ms(10_000));
    tokio::time::timeout(TTL * 10, term.ends()).await.expect("the term ends despite the renewal");
    assert!(term.check().is_err() && term.remaining().is_zero());
    term.resign().await.expect("the lease is released");
}

#[tokio::test]
async fn check_after_the_deadline_ends_the_term() {
    let (clock, store, client) = frozen();
    let term = client.election("x").ttl(secs(100)).campaign().await.unwrap();
    // The lease is still valid after the step, so a renewal before the check would extend the term.
    store.inject(Op::Renew, Fault::Refuse, ALWAYS);
    clock.advance(ms(98_500));
    assert!(term.check().is_err(), "the term ends before its lease");
    assert!(term.cancelled().is_cancelled());
    tokio::time::timeout(TTL * 10, term.ends()).await.expect("the term has ended");
}

/// Lets renewals work again after a term: a candidate needs one to confirm its next grant.
struct HealOnDrop<'a>(&'a FaultyStore);

impl Drop for HealOnDrop<'_> {
    fn drop(&mut self) {
        self.0.inject(Op::Renew, Fault::None, 0);
    }
}

/// All leaders run on the test's one thread, so the order of their steps is exact however slow the machine is.
#[tokio::test]
async fn terms_never_overlap() {
    let shared = MemoryStore::new();
    let steps = Arc::new(Mutex::new(Vec::<Token>::new()));
    let lost = Arc::new(AtomicU32::new(0));
    let leaders: Vec<_> = (0..4)
        .map(|number| {
            let store = Arc::new(FaultyStore::wrap(shared.clone()));
            let client = Leasehold::builder().store(store.clone());
            let steps = steps.clone();
            let lost = lost.clone();
            tokio::spawn(async move {
                let election = client.election("x").ttl(secs(2));
                loop {
                    let leads = election.lead(async |term| {
                        if number < 2 {
                            store.inject(Op::Renew, Fault::Refuse, 100);
                        }
                        let _heal = HealOnDrop(&store);
                        lost.fetch_add(u32::from(number == 0), Ordering::SeqCst);
                        for step in 0.. {
                            steps.lock().unwrap().push(term.token());
                            match number {
                                // Works until it is stopped, since its renewals fail.
                                0 => {}
                                // Stops when it is cancelled.
                                1 if term.cancelled().is_cancelled() => break,
                                2 | 3 if step == 10 => break,
                                _ => {}
                            }
                            tokio::time::sleep(ms(2)).await;
                        }
                        ControlFlow::<()>::Continue(())
                    });
                    // One leader's future is dropped periodically.
                    let timeout = if number == 2 { ms(50) } else { secs(3600) };
                    assert!(tokio::time::timeout(timeout, leads).await.is_err(), "lead must not return");
                }
            })
        })
        .collect();
    let terms = || {
        let mut steps = steps.lock().unwrap();
        steps.dedup();
        steps.clone()
    };
    let clock = Clock::system();
    let deadline = clock.now().after(secs(60));
    while lost.load(Ordering::SeqCst) < 3 || terms().len() < 12 {
        assert!(clock.now() < deadline, "too few terms");
        tokio::time::sleep(ms(5)).await;
    }
    for leader in leaders {
        assert!(!leader.is_finished());
        leader.abort();
    }
    assert!(terms().is_sorted(), "a leader worked after its successor had begun: {:?}", terms());
}

#[tokio::test]
async fn lead_repeats_until_break() {
    let client = Leasehold::memory();
    let tokens = std::cell::RefCell::new(Vec::new());
    let stopped = client
        .election("x")
        .lead(async |term| {
            tokens.borrow_mut().push(term.token());
            if tokens.borrow().len() < 3 { ControlFlow::Continue(()) } else { ControlFlow::Break("enough") }
        })
        .await
        .unwrap();
    assert_eq!(stopped, "enough");
    let tokens = tokens.into_inner();
    assert!(tokens.len() == 3 && tokens.is_sorted());
    assert!(
        client.inspect("x").await.unwrap().holders.is_empty(),
        "the lease is released before lead returns"
    );
    // Resigning in the middle of the work stops the work there.
    let first = std::cell::Cell::new(None);
    let election = client.election("x");
    let leads = election.lead(async |term| {
        if let Some(first) = first.get() {
            return ControlFlow::Break((first, term.token()));
        }
        first.set(Some(term.token()));
        term.resign().await.unwrap();
        std::future::pending().await
    });
    let (first, second) = leads.await.unwrap();
    assert!(first < second);
}

#[tokio::test]
async fn resigned_leader_queues_behind_others() {
    let store = Arc::new(MemoryStore::new());
    let one = Leasehold::builder().store(store.clone());
    let two = Leasehold::builder().store(store);
    let first = one.election("x");
    let second = two.election("x");
    let term = first.campaign().await.unwrap();
    let campaigns = tokio::spawn(async move { second.campaign().await });
    until("the waiter is queued", async || one.inspect("x").await.unwrap().waiters.len() == 1).await;
    term.resign().await.unwrap();
    let again = tokio::spawn(async move { first.campaign().await });
    let term = campaigns.await.unwrap().unwrap();
    assert!(!again.is_finished());
    drop(term);
    drop(again.await.unwrap().unwrap());
}

#[tokio::test]
async fn lead_survives_store_errors_and_broken_leases() {
    let store = Arc::new(FaultyStore::new());
    let client = Leasehold::builder().timeout(TTL / 3).store(store.clone());
    store.inject(Op::Claim, Fault::Refuse, 8);
    let terms = Arc::new(AtomicU32::new(0));
    let leads = tokio::spawn({
        let election = client.election("x").ttl(TTL);
        let terms = terms.clone();
        async move {
            election
                .lead(async |_| {
                    terms.fetch_add(1, Ordering::SeqCst);
                    std::future::pending::<()>().await;
                })
                .await
        }
    });
    for wanted in 1..=2 {
        until("a term starts", async || terms.load(Ordering::SeqCst) == wanted).await;
        store.inject(Op::Claim, Fault::None, 0);
        let token = client.inspect("x").await.unwrap().holders[0].token.unwrap();
        client.break_lease("x", token).await.unwrap();
    }
    until("a new term starts", async || terms.load(Ordering::SeqCst) == 3).await;
    leads.abort();
    assert!(leads.await.unwrap_err().is_cancelled());
    wait_until_free(&client, "x").await;
    // A permanent error is not retried.
    let never = client.election("").lead(async |_| ()).await;
    assert!(matches!(never, Err(Error::Name(_))));
}

#[tokio::test]
async fn cancellation_leaves_nothing() {
    let store = Arc::new(MemoryStore::new());
    let client = Leasehold::builder().store(store.clone());
    let other = Leasehold::builder().store(store);
    for polls in 0..8 {
        for held in [false, true] {
            let name = format!("x:{polls}:{held}");
            let blocker = if held { Some(other.lock(&name).acquire().await.unwrap()) } else { None };
            let election = client.election(&name);
            poll_and_drop(polls, election.campaign()).await;
            poll_and_drop(polls, election.lead(async |_| std::future::pending::<()>().await)).await;
            poll_and_drop(polls, election.lead(async |_| ())).await;
            if let Some(blocker) = blocker {
                blocker.release().await.unwrap();
            }
            wait_until_free(&other, &name).await;
        }
    }
}

#[tokio::test]
async fn followers_see_each_change_promptly() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{}", folder.path().join("locks.db").display());
    let memory = Arc::new(MemoryStore::new());
    let pairs = [
        (Leasehold::builder().store(memory.clone()), Leasehold::builder().store(memory)),
        (Leasehold::connect(&url).await.unwrap(), Leasehold::connect(&url).await.unwrap()),
    ];
    for (leads, follows) in pairs {
        let election = leads.election("x").note("here");
        let mut followers: Vec<_> = (0..10).map(|_| follows.election("x").watch()).collect();
        for follower in &mut followers {
            assert!(follower.changed().await.unwrap().is_none(), "there is no leader yet");
        }
        for _ in 0..3 {
            let term = election.campaign().await.unwrap();
            for follower in &mut followers {
                let seen = tokio::time::timeout(ms(1500), follower.changed()).await.expect("in time");
                let holder = seen.unwrap().expect("there is a leader");
                assert_eq!((holder.token, holder.note.text()), (term.token(), Some("here")));
                assert_eq!(follower.latest().map(|holder| holder.token), Some(term.token()));
            }
            term.resign().await.unwrap();
            for follower in &mut followers {
                let seen = tokio::time::timeout(ms(1500), follower.changed()).await.expect("in time");
                assert!(seen.unwrap().is_none(), "the leader has resigned");
            }
        }
    }
}

#[tokio::test]
async fn follower_inspects_only_on_change() {
    let shared = MemoryStore::new();
    let store = Arc::new(FaultyStore::wrap(shared.clone()));
    let leads = Leasehold::builder().store(Arc::new(shared));
    let follows = Leasehold::builder().store(store.clone());
    let mut leader = follows.election("x").watch();
    assert!(leader.changed().await.unwrap().is_none());
    let before = store.asked(Op::Inspect);
    let term = leads.election("x").ttl(TTL).campaign().await.unwrap();
    leader.changed().await.unwrap().expect("there is a leader");
    // A renewal is not a change of leader.
    tokio::time::sleep(TTL * 3).await;
    assert!(term.check().is_ok());
    let looks = store.asked(Op::Inspect) - before;
    assert!(looks <= 2, "{looks} inspections for one change");
    drop(leader);
    term.resign().await.unwrap();
    until("the lease is released", async || leads.inspect("x").await.unwrap().holders.is_empty()).await;
    let after = store.asked(Op::Inspect);
    let _term = leads.election("x").campaign().await.unwrap();
    tokio::time::sleep(TTL).await;
    assert!(store.asked(Op::Inspect) <= after + 1, "a dropped watch must stop inspecting");
}

#[tokio::test]
async fn follower_reports_store_errors_and_recovers() {
    let store = Arc::new(FaultyStore::new());
    let client = Leasehold::builder().timeout(TTL / 2).store(store.clone());
    let term = client.election("x").campaign().await.unwrap();
    let mut leader = client.election("x").watch();
    leader.changed().await.unwrap().expect("there is a leader");
    store.inject(Op::Inspect, Fault::Refuse, ALWAYS);
    store.inject(Op::Wait, Fault::Refuse, ALWAYS);
    // The pending wait reports the end of the term. All later requests fail.
    term.resign().await.unwrap();
    let unknown = tokio::time::timeout(TTL * 20, leader.changed()).await.expect("the event is reported");
    assert!(matches!(unknown, Err(Error::Store(_))), "{unknown:?}");
    store.inject(Op::Inspect, Fault::None, 0);
    let known = tokio::time::timeout(TTL * 20, leader.changed()).await.expect("the event is reported");
    assert!(known.unwrap().is_none());
    assert!(matches!(client.election("").watch().changed().await, Err(Error::Name(_))));
    client.clone().close().await.unwrap();
    assert!(leader.changed().await.is_err());
}

#[test]
fn futures_and_handles_are_send() {
    fn check<T: Send + Sync>(_: &T) {}
    fn send<T: Send>(_: &T) {}
    let client = Leasehold::memory();
    let election = client.election("x");
    check(&election);
    check(&election.watch());
    send(&election.watch().changed());
    send(&election.campaign());
    send(&election.lead(async |term| {
        let cancelled = term.cancelled();
        cancelled.cancelled().await;
    }));
    smol::block_on(async {
        let term = election.campaign().await.unwrap();
        check(&term);
        send(&term.ends());
        send(&term.resign());
    });
}
