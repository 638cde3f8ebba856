//! Unclean lease endings: the state left by a killed process, a reboot, a copied file or a dropped anchor.

use std::path::Path;
use std::time::Duration;

use leasehold_core::{
    Claim, ClaimKind, Clock, LockDelay, LockMode, QueuePolicy, Release, ReleaseMode, State, Store,
};
use leasehold_sqlite::SqliteStore;

use crate::faults::copy;
use crate::support::{ChildProcess, acquire, claim, granted, name, open, reboot, until, url};

fn delayed(delay: Duration) -> LockDelay {
    LockDelay { delay, at_least: Duration::ZERO }
}

fn is_most_of_an_hour(left: Option<Duration>) -> bool {
    left.is_some_and(|left| (3540..=3601).contains(&left.as_secs()))
}

async fn left(store: &SqliteStore, text: &str) -> Option<Duration> {
    store.inspect(&name(text)).await.unwrap().closed.map(|closed| closed.left)
}

#[tokio::test]
async fn killed_holder_starts_its_lock_delay_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let delay = Duration::from_millis(800);
    let mut holder = ChildProcess::start("lock-delay", &[path.to_str().unwrap(), "800", "0"]);
    holder.recv();
    let mine = claim("a", QueuePolicy::Fifo);
    let status = store.claim(&mine, ClaimKind::Ordinary).await.unwrap();
    let clock = Clock::system();
    let killed = clock.now();
    let wait = store.changed(&mine.name, &status.cursor);
    holder.kill();
    // The waiter is notified of the holder's death and records the cooldown itself.
    tokio::time::timeout(Duration::from_secs(10), wait).await.expect("the death wakes the waiter").unwrap();
    let state = store.claim(&mine, ClaimKind::Ordinary).await.unwrap().state;
    let listed = store.list("", None).await.unwrap();
    // After a stall the cooldown may be over.
    if clock.now().since(killed) < delay {
        assert!(matches!(state, State::Closed(_)), "{state:?}");
        assert_eq!(listed, std::slice::from_ref(&mine.name));
    }
    acquire(&store, &mine).await;
    let after = clock.now().since(killed);
    assert!(after >= delay, "the cooldown ended after {after:?}");
    assert!(after < delay + Duration::from_secs(5), "polling must not restart the cooldown: {after:?}");
}

#[tokio::test]
async fn observer_sees_the_lock_delay_of_a_dead_holder() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let mut holder = ChildProcess::start("lock-delay", &[path.to_str().unwrap(), "3600000", "0"]);
    holder.recv();
    assert_eq!(left(&store, "a").await, None);
    holder.kill();
    assert!(is_most_of_an_hour(left(&store, "a").await));
    assert!(store.inspect(&name("a")).await.unwrap().holders.is_empty());
    assert_eq!(store.list("", None).await.unwrap(), [name("a")]);
}

#[tokio::test]
async fn lock_delay_starts_when_the_anchor_closes() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let clock = Clock::frozen();
    let store = SqliteStore::open_with(&url(&path), clock.clone()).unwrap();
    let holder = SqliteStore::open_with(&url(&path), clock.clone()).unwrap();
    let anchored = Claim {
        anchored: true,
        lock_delay: delayed(Duration::from_secs(60)),
        ..claim("a", QueuePolicy::Now)
    };
    granted(&holder.claim(&anchored, ClaimKind::Ordinary).await.unwrap());
    let anchor = holder.liveness_handle().await.unwrap();
    // Advance far past the TTL with no request in between.
    clock.advance(Duration::from_secs(3600));
    drop((anchor, holder));
    until("the cooldown starts when the anchor closes", async || left(&store, "a").await.is_some()).await;
    assert_eq!(
        left(&store, "a").await.unwrap(),
        Duration::from_secs(60),
        "from now, not from the end of its ttl"
    );
    let state = store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap().state;
    assert!(matches!(state, State::Closed(_)), "{state:?}");
    clock.advance(Duration::from_secs(61));
    granted(&store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap());
}

/// Acquires leases, simulates a reboot after `up`, and reopens the file `off` seconds later.
async fn reopen_after_reboot(path: &Path, claims: &[Claim], up: Duration, off: i64) -> SqliteStore {
    let clock = Clock::frozen();
    let store = SqliteStore::open_with(&url(path), clock.clone()).unwrap();
    for claim in claims {
        granted(&store.claim(claim, ClaimKind::Ordinary).await.unwrap());
    }
    clock.advance(up);
    store.close().await.unwrap();
    reboot(path);
    let clock = Clock::frozen();
    clock.step_wall(i64::try_from(up.as_micros()).unwrap() + off * 1_000_000);
    SqliteStore::open_with(&url(path), clock).unwrap()
}

fn is_about(left: Option<Duration>, seconds: u64) -> bool {
    left.is_some_and(|left| left.abs_diff(Duration::from_secs(seconds)) < Duration::from_secs(2))
}

#[tokio::test]
async fn cooldown_after_a_reboot_follows_the_wall_clock() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let lease = |text, delay, at_least| {
        let delay = Duration::from_secs(delay);
        let at_least = Duration::from_secs(at_least);
        Claim { lock_delay: LockDelay { delay, at_least }, ..claim(text, QueuePolicy::Now) }
    };
    let claims = [lease("delay", 600, 0), lease("least", 0, 600), lease("none", 0, 0), lease("over", 20, 90)];
    // The reboot comes 10 s into the 30 s TTL, and the machine is off for 100 s.
    let store = reopen_after_reboot(&path, &claims, Duration::from_secs(10), 100).await;
    // The lease ended at most 20 s after the shutdown.
    assert!(is_about(left(&store, "delay").await, 600 - 80), "{:?}", left(&store, "delay").await);
    assert!(is_about(left(&store, "least").await, 600 - 110), "{:?}", left(&store, "least").await);
    assert_eq!((left(&store, "none").await, left(&store, "over").await), (None, None));
    let names = [name("delay"), name("least")];
    assert_eq!(store.list("", None).await.unwrap(), names);
    let closed = store.inspect(&names[0]).await.unwrap().closed.unwrap();
    assert_eq!(closed.by, *claims[0].owner);
    granted(&store.claim(&claim("none", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap());
}

#[tokio::test]
async fn reboot_into_1970_extends_no_cooldown() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let lock_delay = LockDelay { delay: Duration::from_secs(60), at_least: Duration::from_secs(600) };
    let lease = Claim { lock_delay, ..claim("a", QueuePolicy::Now) };
    let store = reopen_after_reboot(&path, &[lease], Duration::from_secs(10), -1_700_000_000).await;
    assert_eq!(left(&store, "a").await, Some(Duration::from_secs(600)));
}

#[tokio::test]
async fn longer_cooldown_wins_after_a_reboot() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let lock_mode = LockMode::SHARED;
    let cooldown = Claim { lock_mode, ..claim("a", QueuePolicy::Now) };
    let dies =
        Claim { lock_mode, lock_delay: delayed(Duration::from_secs(60)), ..claim("a", QueuePolicy::Now) };
    let store = open(&path);
    granted(&store.claim(&cooldown, ClaimKind::Ordinary).await.unwrap());
    granted(&store.claim(&dies, ClaimKind::Ordinary).await.unwrap());
    let mode = ReleaseMode::Closed { lasting: Duration::from_secs(3600), note: leasehold_core::Note::NONE };
    store.release(&cooldown.name, cooldown.id, mode).await.unwrap();
    store.close().await.unwrap();
    reboot(&path);
    assert!(is_most_of_an_hour(left(&open(&path), "a").await));
}

#[cfg_attr(windows, ignore = "Windows does not let an open database be deleted")]
#[tokio::test]
async fn restored_copy_ends_only_the_leases_of_dead_holders() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let backup = dir.path().join("backup.db");
    let mut dead = ChildProcess::start("lock-delay", &[path.to_str().unwrap(), "3600000", "0"]);
    dead.recv();
    let alive = open(&path);
    let mine = Claim { lock_delay: delayed(Duration::from_secs(60)), ..claim("mine", QueuePolicy::Now) };
    granted(&alive.claim(&mine, ClaimKind::Ordinary).await.unwrap());
    copy(&path, &backup);
    dead.kill();
    std::fs::remove_file(&path).unwrap();
    let _ = std::fs::remove_file(dir.path().join("locks.db-wal"));
    let _ = std::fs::remove_file(dir.path().join("locks.db-shm"));
    copy(&backup, &path);
    let store = open(&path);
    assert!(is_most_of_an_hour(left(&store, "a").await), "{:?}", left(&store, "a").await);
    assert_eq!(left(&store, "mine").await, None);
    assert_eq!(store.inspect(&mine.name).await.unwrap().holders.len(), 1);
    assert_eq!(alive.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap(), Release::Released);
}
