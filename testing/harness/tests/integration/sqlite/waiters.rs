//! Tests processes that wait for one SQLite lock: their order, and the delay that a dead or frozen one
//! causes.

use std::time::Duration;

use leasehold_harness::workloads::lock_process::LockProcess;
use leasehold_testbed::wait;
use rustix::process::{Pid, Signal, kill_process};

/// A TTL so long that no lease expires during a test.
const LONG: &str = "60000";
/// The maximum delay per dead or frozen waiter, regardless of the TTL.
const MAX_DELAY: Duration = Duration::from_secs(2);

struct Fixture {
    folder: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap() }
    }

    fn url(&self) -> String {
        format!("sqlite:{}", self.folder.path().join("locks.db").display())
    }

    async fn process(&self) -> LockProcess {
        LockProcess::start(&self.url()).await.unwrap()
    }

    /// Stops a process outside of a transaction, which would block all other writers.
    async fn freeze(&self, process: &LockProcess) {
        let writer = rusqlite::Connection::open(self.folder.path().join("locks.db")).unwrap();
        writer.execute_batch("BEGIN IMMEDIATE").unwrap();
        process.signal(Signal::STOP).unwrap();
        // Its threads stop one after another.
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    /// Waits until the queue has `wanted` waiters.
    async fn wait_for_waiters(&self, wanted: usize) {
        let client = leasehold::Leasehold::connect(&self.url()).await.unwrap();
        wait::until_async("the waiters are queued", async || {
            client.inspect("x").await.unwrap().waiters.len() == wanted
        })
        .await;
        client.close().await.unwrap();
    }
}

fn acquire(extra: &str) -> String {
    format!("acquire x {LONG}{extra}")
}

#[tokio::test]
async fn release_wakes_the_next_process_with_a_higher_token() {
    let fixture = Fixture::new();
    let mut one = fixture.process().await;
    let mut two = fixture.process().await;
    let first = one.request(&acquire(""), "granted").await.unwrap();
    two.send(&acquire("")).await.unwrap();
    fixture.wait_for_waiters(1).await;
    let released = one.request("release", "released").await.unwrap();
    let second = two.expect("granted").await.unwrap();
    assert!(second.token().unwrap() > first.token().unwrap());
    assert!(second.at > released.at);
}

#[tokio::test]
async fn killed_holder_frees_its_lock_at_once() {
    let fixture = Fixture::new();
    let mut one = fixture.process().await;
    let mut two = fixture.process().await;
    one.request(&acquire(""), "granted").await.unwrap();
    two.send(&acquire("")).await.unwrap();
    fixture.wait_for_waiters(1).await;
    let killed = one.kill().await.unwrap();
    let granted = two.expect("granted").await.unwrap();
    // Half of the TTL.
    assert!(granted.at.since(killed) < Duration::from_secs(30), "{:?}", granted.at.since(killed));
}

#[tokio::test]
#[cfg_attr(xtask, alone)]
async fn killed_or_frozen_first_waiter_delays_the_queue_by_at_most_two_seconds() {
    for frozen in [false, true] {
        let fixture = Fixture::new();
        let mut one = fixture.process().await;
        let mut head = fixture.process().await;
        let mut next = fixture.process().await;
        one.request(&acquire(""), "granted").await.unwrap();
        head.send(&acquire(" fair")).await.unwrap();
        fixture.wait_for_waiters(1).await;
        next.send(&acquire(" fair")).await.unwrap();
        fixture.wait_for_waiters(2).await;
        let head = if frozen {
            fixture.freeze(&head).await;
            Some(head)
        } else {
            head.kill().await.unwrap();
            None
        };
        let released = one.request("release", "released").await.unwrap();
        let granted = next.expect("granted").await.unwrap();
        let cost = granted.at.since(released.at);
        // Allow for scheduling delays.
        assert!(cost < MAX_DELAY + Duration::from_millis(500), "{cost:?} (frozen: {frozen})");
        if let Some(mut head) = head {
            // On resuming, it rejoins the end of the queue and is served in turn.
            head.signal(Signal::CONT).unwrap();
            next.request("release", "released").await.unwrap();
            head.expect("granted").await.unwrap();
        }
    }
}

#[tokio::test]
async fn twenty_waiters_are_served_in_arrival_order() {
    let fixture = Fixture::new();
    let mut holder = fixture.process().await;
    holder.request(&acquire(""), "granted").await.unwrap();
    let mut waiters = Vec::new();
    for place in 1..=20 {
        let mut waiter = fixture.process().await;
        waiter.send(&acquire(" fair")).await.unwrap();
        fixture.wait_for_waiters(place).await;
        waiters.push(waiter);
    }
    holder.request("release", "released").await.unwrap();
    let mut last = 0;
    for mut waiter in waiters {
        let token = waiter.expect("granted").await.unwrap().token().unwrap();
        assert!(token > last, "served out of order");
        last = token;
        waiter.request("release", "released").await.unwrap();
    }
}

#[tokio::test]
async fn lease_is_renewed_while_the_only_thread_blocks() {
    let fixture = Fixture::new();
    let mut one = fixture.process().await;
    let mut two = fixture.process().await;
    let granted = one.request("acquire x 1000", "granted").await.unwrap();
    one.send("block 5000").await.unwrap();
    let clock = leasehold::Clock::system();
    let end = clock.now().after(Duration::from_millis(4500));
    while clock.now() < end {
        two.request("try x 1000", "busy").await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let held = one.expect("held").await.unwrap();
    assert_eq!(held.token().unwrap(), granted.token().unwrap());
}

#[tokio::test]
async fn frozen_holder_loses_its_lease_and_has_the_lower_token() {
    let fixture = Fixture::new();
    let mut one = fixture.process().await;
    let mut two = fixture.process().await;
    let first = one.request("acquire x 1000", "granted").await.unwrap();
    one.signal(Signal::STOP).unwrap();
    let second = two.request("acquire x 1000", "granted").await.unwrap();
    assert!(second.at.since(first.at) >= Duration::from_millis(900), "the lease expired early");
    one.signal(Signal::CONT).unwrap();
    let lost = one.request("check", "lost").await.unwrap();
    assert_eq!(lost.fields["reason"], "Expired");
    assert!(second.token().unwrap() > first.token().unwrap());
    // The old holder's release does not affect the new one.
    one.request("release", "failed").await.unwrap();
    two.request("check", "held").await.unwrap();
}

#[tokio::test]
async fn a_fork_does_not_inherit_the_lease() {
    let fixture = Fixture::new();
    let mut one = fixture.process().await;
    let mut two = fixture.process().await;
    one.request(&acquire(""), "granted").await.unwrap();
    one.send("fork-check").await.unwrap();
    let child = one.expect("lost").await.unwrap();
    assert_eq!(child.fields["reason"], "Forked");
    let refused = one.expect("client").await.unwrap();
    assert_eq!(refused.fields["code"], "LH0140");
    one.expect("held").await.unwrap();
    two.request("try x 1000", "busy").await.unwrap();
    one.request("release", "released").await.unwrap();
    two.request("try x 1000", "granted").await.unwrap();
}

#[tokio::test]
async fn anchored_lease_lasts_while_a_child_of_the_killed_holder_lives() {
    let fixture = Fixture::new();
    let mut one = fixture.process().await;
    let mut two = fixture.process().await;
    one.request("anchor x 1000", "granted").await.unwrap();
    let child = one.request("leave-child 60", "started").await.unwrap();
    let child = Pid::from_raw(child.fields["pid"].parse().unwrap()).unwrap();
    let killed = one.kill().await.unwrap();
    let clock = leasehold::Clock::system();
    while clock.now().since(killed) < Duration::from_secs(3) {
        two.request("try x 1000", "busy").await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    two.send("acquire x 1000").await.unwrap();
    fixture.wait_for_waiters(1).await;
    let ended = clock.now();
    kill_process(child, Signal::KILL).unwrap();
    let granted = two.expect("granted").await.unwrap();
    assert!(granted.at > ended, "freed under a living child");
    assert!(granted.at.since(ended) < MAX_DELAY, "{:?}", granted.at.since(ended));
}

#[tokio::test]
async fn cooldown_survives_a_killed_holder() {
    let fixture = Fixture::new();
    let mut one = fixture.process().await;
    let mut two = fixture.process().await;
    let granted = one.request("acquire x 60000 at-least=3000", "granted").await.unwrap();
    one.kill().await.unwrap();
    let client = leasehold::Leasehold::connect(&fixture.url()).await.unwrap();
    wait::until_async("the lease ends", async || client.inspect("x").await.unwrap().holders.is_empty()).await;
    two.request("try x 1000", "busy").await.unwrap();
    assert!(client.inspect("x").await.unwrap().closed.is_some());
    let next = two.request("acquire x 1000", "granted").await.unwrap();
    let after = next.at.since(granted.at);
    assert!(after >= Duration::from_millis(2900), "{after:?}");
    assert!(next.token().unwrap() > granted.token().unwrap());
    client.close().await.unwrap();
}
