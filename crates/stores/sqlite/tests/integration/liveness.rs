//! A holder's death frees its lease immediately and wakes waiters in other processes.

use std::time::Duration;

use leasehold_core::{Claim, ClaimId, ClaimKind, Clock, QueuePolicy, Release, ReleaseMode, State, Store};
use leasehold_sqlite::SqliteStore;

use crate::support::{ChildProcess, claim, granted, name, open};
#[cfg(unix)]
use crate::support::{connection, until};

#[tokio::test]
async fn killed_holder_frees_its_lease_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let mut holder = ChildProcess::start("hold", &[path.to_str().unwrap()]);
    holder.recv();
    let mine = claim("a", QueuePolicy::Any);
    let status = store.claim(&mine, ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(status.state, State::Waiting { .. }));
    holder.kill();
    // The timeout is well below the lease's 30 s TTL.
    let woken =
        tokio::time::timeout(Duration::from_secs(10), store.changed(&mine.name, &status.cursor)).await;
    let state = store.claim(&mine, ClaimKind::Ordinary).await.unwrap().state;
    assert!(matches!(state, State::Granted(_)), "a killed holder's lease must be free: {state:?}");
    woken.expect("the holder's death wakes the waiter").unwrap();
}

#[tokio::test]
async fn try_acquires_the_lock_of_a_dead_holder() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let mut holder = ChildProcess::start("hold", &[path.to_str().unwrap()]);
    let old: u64 = holder.recv().parse().unwrap();
    let busy = store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(busy.state, State::Waiting { .. }));
    holder.kill();
    assert!(store.list("", None).await.unwrap().is_empty(), "a dead holder must not be listed");
    let grant = granted(&store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap());
    assert!(grant.token.get() > old);
}

#[tokio::test]
async fn a_release_wakes_a_waiter_of_another_process() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let mut other = ChildProcess::start("ping", &[path.to_str().unwrap()]);
    let clock = Clock::system();
    let mut took = Vec::new();
    for _ in 0..200 {
        assert_eq!(other.recv(), "held");
        let mine = claim("a", QueuePolicy::Fifo);
        let status = store.claim(&mine, ClaimKind::Ordinary).await.unwrap();
        let wait = store.changed(&mine.name, &status.cursor);
        other.send("go");
        tokio::time::timeout(Duration::from_secs(10), wait).await.expect("the release woke us").unwrap();
        granted(&store.claim(&mine, ClaimKind::Ordinary).await.unwrap());
        let now = clock.now().as_nanos();
        let released: u64 = other.recv().parse().unwrap();
        took.push(Duration::from_nanos(now - released));
        store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
    }
    other.kill();
    took.sort();
    println!("woken and granted: median {:?}, longest {:?}", took[100], took[199]);
}

#[tokio::test]
async fn detached_lease_outlives_its_process_and_is_released_by_id() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let mut other = ChildProcess::start("detach", &[path.to_str().unwrap()]);
    let id = u128::from_str_radix(&other.recv(), 16).unwrap();
    other.expect_success();
    let store = open(&path);
    let busy = store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(busy.state, State::Waiting { .. }), "a detached lease must outlive its process");
    let id = ClaimId::from_bytes(id.to_be_bytes());
    assert_eq!(store.release(&name("a"), id, ReleaseMode::Open).await.unwrap(), Release::Released);
    granted(&store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap());
}

#[cfg(unix)]
#[tokio::test]
async fn frozen_waiter_with_a_full_socket_blocks_nobody_and_is_woken() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let mine = claim("a", QueuePolicy::Now);
    granted(&store.claim(&mine, ClaimKind::Ordinary).await.unwrap());
    let mut other = ChildProcess::start("hold", &[path.to_str().unwrap()]);
    let clock = Clock::system();
    until("the child is queued", async || !store.inspect(&mine.name).await.unwrap().waiters.is_empty()).await;
    // A process that stopped in the middle of a write would lock the file, so keep it from writing until it has stopped.
    let writer = connection(&path);
    writer.execute_batch("BEGIN IMMEDIATE").unwrap();
    other.stop();
    writer.execute_batch("ROLLBACK").unwrap();
    // Make more changes than the notification socket can buffer. Each one notifies the first waiter.
    let start = clock.now();
    for _ in 0..40 {
        let waiter = claim("a", QueuePolicy::Any);
        store.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
        store.release(&waiter.name, waiter.id, ReleaseMode::Open).await.unwrap();
    }
    store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
    let took = clock.now().since(start);
    assert!(took < Duration::from_secs(20), "{took:?}");
    other.signal(rustix::process::Signal::CONT);
    other.recv();
    other.kill();
}

/// Checks that `mine` has to wait, and that it is woken and granted after `end`.
async fn waits_until(store: &SqliteStore, mine: &Claim, end: impl FnOnce()) {
    let status = store.claim(mine, ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(status.state, State::Waiting { .. }), "{status:?}");
    let mut wait = std::pin::pin!(store.changed(&mine.name, &status.cursor));
    assert!(
        tokio::time::timeout(Duration::from_millis(100), &mut wait).await.is_err(),
        "nothing has changed"
    );
    end();
    tokio::time::timeout(Duration::from_secs(10), wait).await.expect("the waiter is woken").unwrap();
    granted(&store.claim(mine, ClaimKind::Ordinary).await.unwrap());
}

#[tokio::test]
async fn a_child_with_the_liveness_handle_keeps_the_lease_of_its_dead_parent() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let mut parent = ChildProcess::start("bequeath", &[path.to_str().unwrap()]);
    assert!(parent.child.wait().unwrap().success());
    // Dropping the parent closes the input of its child.
    waits_until(&open(&path), &claim("a", QueuePolicy::Any), || drop(parent)).await;
}

#[tokio::test]
async fn a_release_wakes_a_waiter_whose_path_is_too_long_for_a_socket() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("d".repeat(150)).join("f".repeat(150));
    std::fs::create_dir(path.parent().unwrap()).unwrap();
    let mut other = ChildProcess::start("read", &[path.to_str().unwrap()]);
    other.recv();
    waits_until(&open(&path), &claim("a", QueuePolicy::Any), || other.send("go")).await;
    other.kill();
}

/// A native build locks a FIFO, and a portable build a plain file.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn both_kinds_of_liveness_file_are_understood() {
    use rustix::fs::{CWD, FileType, Mode, mknodat};

    for kind in [FileType::Fifo, FileType::RegularFile] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("locks.db");
        let mut holder = ChildProcess::start("hold", &[path.to_str().unwrap()]);
        holder.recv();
        holder.kill();
        let file = crate::support::liveness_files(&path).remove(0);
        std::fs::remove_file(&file).unwrap();
        mknodat(CWD, &file, kind, Mode::RWXU, 0).unwrap();
        let life = std::fs::File::options().read(true).write(true).open(file).unwrap();
        life.lock().unwrap();
        waits_until(&open(&path), &claim("a", QueuePolicy::Any), || drop(life)).await;
    }
}
