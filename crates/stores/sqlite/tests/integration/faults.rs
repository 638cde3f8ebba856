//! Reboots, replaced files, full disks, other kernels, other versions and clock steps.

use std::path::Path;
use std::time::Duration;

use leasehold_core::{
    Claim, ClaimKind, Clock, Code, Ledger, Marker, MarkerKind, MarkerOutcome, Note, QueuePolicy, Release,
    ReleaseMode, Renew, Renewal, State, Store, StoreErrorKind, Token,
};
use leasehold_sqlite::SqliteStore;

use crate::opening::Mount;
use crate::support::{ChildProcess, claim, granted, liveness_files, name, open, reboot, sql, url};

pub(crate) async fn renewed(
    store: &SqliteStore,
    claim: &Claim,
    token: Token,
) -> leasehold_core::Result<Renewal> {
    store.renew(&[Renew::first(claim, token)]).await.remove(0)
}

fn mark() -> Marker {
    Marker {
        kind: MarkerKind::Once,
        name: name("a"),
        key: "2025-06-03".into(),
        by: "h/1/x".into(),
        text: "{}".into(),
        lasting: Duration::from_secs(3600),
        age: Duration::ZERO,
    }
}

#[tokio::test]
async fn reboot_ends_claims_and_keeps_markers_and_cooldowns() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let clock = Clock::frozen();
    let store = SqliteStore::open_with(&url(&path), clock.clone()).unwrap();
    let held = claim("held", QueuePolicy::Now);
    let cooling = claim("shut", QueuePolicy::Now);
    let last = granted(&store.claim(&held, ClaimKind::Ordinary).await.unwrap()).token;
    store.claim(&claim("held", QueuePolicy::Any), ClaimKind::Ordinary).await.unwrap();
    granted(&store.claim(&cooling, ClaimKind::Ordinary).await.unwrap());
    let mode = ReleaseMode::Closed { lasting: Duration::from_secs(3600), note: Note::NONE };
    store.release(&cooling.name, cooling.id, mode).await.unwrap();
    let ledger = store.ledger().unwrap();
    assert_eq!(ledger.mark(&mark()).await.unwrap(), MarkerOutcome::Made);
    store.close().await.unwrap();

    reboot(&path);
    // The machine was off for half an hour, and its boot clock restarts.
    let clock = Clock::frozen();
    clock.step_wall(30 * 60 * 1_000_000);
    let store = SqliteStore::open_with(&url(&path), clock.clone()).unwrap();
    let names: Vec<_> = store.list("", None).await.unwrap();
    assert_eq!(names, [name("shut")]);
    let closed = store.inspect(&cooling.name).await.unwrap().closed.unwrap();
    assert_eq!(closed.left.as_secs(), 1800);
    let MarkerOutcome::Already(status) = store.mark(&mark()).await.unwrap() else {
        panic!("the marker is gone")
    };
    assert_eq!((status.lasting.as_secs(), status.age.as_secs()), (1800, 1800));
    assert!(
        granted(&store.claim(&claim("held", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap()).token
            > last
    );
    assert_eq!(renewed(&store, &held, last).await.unwrap(), Renewal::Lost);
}

#[tokio::test]
async fn reboot_into_1970_extends_no_marker() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = SqliteStore::open_with(&url(&path), Clock::frozen()).unwrap();
    store.mark(&mark()).await.unwrap();
    store.close().await.unwrap();
    reboot(&path);
    let clock = Clock::frozen();
    clock.step_wall(-1_700_000_000_000_000);
    let store = SqliteStore::open_with(&url(&path), clock).unwrap();
    let marks = store.markers(MarkerKind::Once, &name("a")).await.unwrap();
    assert_eq!((marks[0].lasting.as_secs(), marks[0].age.as_secs()), (3600, 0));
}

#[tokio::test]
async fn tokens_increase_across_a_power_cut_and_a_clock_reset() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let clock = Clock::frozen();
    let store = SqliteStore::open_with(&url(&path), clock.clone()).unwrap();
    // Advance past the file's initial token high-water mark, so that it must be raised.
    clock.advance(Duration::from_secs(600));
    let last = granted(&store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap()).token;
    store.close().await.unwrap();
    // Simulate a power cut that loses all non-durable commits and resets the wall clock.
    reboot(&path);
    sql(&path, "UPDATE state SET last = 1");
    clock.step_wall(-1_700_000_000_000_000);
    let store = SqliteStore::open_with(&url(&path), clock).unwrap();
    let next = granted(&store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap()).token;
    assert!(next > last, "tokens must rise over a power cut: {next} after {last}");
}

#[tokio::test]
async fn use_by_another_kernel_fails_every_operation() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let mine = claim("a", QueuePolicy::Now);
    let token = granted(&store.claim(&mine, ClaimKind::Ordinary).await.unwrap()).token;
    sql(&path, "UPDATE state SET boot = 'of another kernel'");
    for error in [
        store.claim(&claim("b", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap_err(),
        renewed(&store, &mine, token).await.unwrap_err(),
        store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap_err(),
        store.inspect(&mine.name).await.unwrap_err(),
    ] {
        assert_eq!(error.code(), Code::OTHER_MACHINE, "{error}");
    }
}

#[cfg_attr(windows, ignore = "Windows does not let an open database be deleted")]
#[tokio::test]
async fn replacing_the_file_loses_its_leases() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let elsewhere = open(&dir.path().join("other.db"));
    let mine = claim("a", QueuePolicy::Now);
    let token = granted(&store.claim(&mine, ClaimKind::Ordinary).await.unwrap()).token;
    elsewhere.close().await.unwrap();
    std::fs::rename(dir.path().join("other.db"), &path).unwrap();
    for suffix in ["-wal", "-shm"] {
        std::fs::remove_file(dir.path().join(format!("locks.db{suffix}"))).unwrap();
    }
    assert_eq!(
        renewed(&store, &mine, token).await.unwrap(),
        Renewal::Lost,
        "a lease in the replaced file must be lost"
    );
    // A fresh process and this one see the same file.
    let mut other = ChildProcess::start("hold", &[path.to_str().unwrap()]);
    other.recv();
    let busy = store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(busy.state, State::Waiting { .. }));
    other.kill();
}

#[cfg_attr(windows, ignore = "Windows does not let an open database be deleted")]
#[tokio::test]
async fn removing_the_file_loses_its_leases() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let mine = claim("a", QueuePolicy::Now);
    let token = granted(&store.claim(&mine, ClaimKind::Ordinary).await.unwrap()).token;
    std::fs::remove_file(&path).unwrap();
    assert_eq!(renewed(&store, &mine, token).await.unwrap(), Renewal::Lost);
    assert!(
        granted(&store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap()).token
            > token
    );
    assert!(path.exists());
}

/// Copies the database as an offline backup would.
pub(crate) fn copy(from: &Path, to: &Path) {
    sql(from, "PRAGMA wal_checkpoint(TRUNCATE)");
    std::fs::copy(from, to).unwrap();
}

#[tokio::test]
async fn restored_copy_revives_no_dead_holder() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let backup = dir.path().join("backup.db");
    let mut holder = ChildProcess::start("hold", &[path.to_str().unwrap()]);
    let last: u64 = holder.recv().parse().unwrap();
    copy(&path, &backup);
    holder.kill();
    // The next client removes the dead holder's files. Restoring the copy then brings its rows back.
    let store = open(&path);
    granted(&store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap());
    store.close().await.unwrap();
    for suffix in ["-wal", "-shm"] {
        std::fs::remove_file(dir.path().join(format!("locks.db{suffix}"))).unwrap();
    }
    std::fs::rename(&backup, &path).unwrap();
    let store = open(&path);
    assert!(
        granted(&store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap()).token.get()
            > last
    );
}

#[tokio::test]
async fn deleting_the_run_directory_frees_no_lease() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let mut holder = ChildProcess::start("hold", &[path.to_str().unwrap()]);
    holder.recv();
    liveness_files(&path).into_iter().try_for_each(std::fs::remove_file).unwrap();
    // Older versions of Windows keep the name of a deleted file until it is closed.
    assert!(std::fs::remove_dir_all(dir.path().join("locks.db-run")).is_ok() || cfg!(windows));
    let store = open(&path);
    let busy = store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(busy.state, State::Waiting { .. }), "the holder is still alive: {busy:?}");
    holder.kill();
}

#[tokio::test]
async fn a_closed_store_keeps_its_leases_while_the_process_lives() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let other = open(&path);
    granted(&store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap());
    store.close().await.unwrap();
    let busy = other.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(busy.state, State::Waiting { .. }));
    let error = store.claim(&claim("b", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap_err();
    assert!(!error.outcome_unknown(), "{error}");
}

#[tokio::test]
async fn full_disk_is_reported_and_releases_still_work() {
    let dir = tempfile::tempdir().unwrap();
    let Some(_mount) = Mount::run(&["-t", "tmpfs", "-o", "size=2m", "none"], dir.path()) else {
        println!("skipped: only root can mount a small tmpfs");
        return;
    };
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let held: Vec<Claim> = (0..20).map(|index| claim(&format!("held-{index}"), QueuePolicy::Now)).collect();
    for mine in &held {
        granted(&store.claim(mine, ClaimKind::Ordinary).await.unwrap());
    }
    let filler = dir.path().join("filler");
    let fill = || {
        use std::io::Write;
        let mut file = std::fs::OpenOptions::new().create(true).append(true).open(&filler).unwrap();
        while file.write_all(&[1; 512]).is_ok() {}
    };
    fill();
    // Claims succeed until the disk is full, then fail with a clear error.
    let mut refused = None;
    for index in 0..2000 {
        let mine = Claim {
            note: Note::parse(&"x".repeat(1000)).unwrap(),
            ..claim(&format!("n{index}"), QueuePolicy::Now)
        };
        if let Err(error) = store.claim(&mine, ClaimKind::Ordinary).await {
            refused = Some(error);
            break;
        }
        fill();
    }
    let error = refused.expect("the disk is full");
    let leasehold_core::Error::Store(shown) = &error else { panic!("{error:?}") };
    assert_eq!((shown.kind, error.code()), (StoreErrorKind::Full, Code::FULL), "{error}");
    assert!(error.is_retryable() && !error.outcome_unknown(), "{error}");
    for mine in &held {
        assert_eq!(store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap(), Release::Released);
    }
    std::fs::remove_file(&filler).unwrap();
    granted(&store.claim(&claim("again", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap());
}

#[tokio::test]
async fn a_time_namespace_sees_the_same_leases() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let under = ["unshare", "--time", "--boottime", "86400"];
    let works = std::process::Command::new("unshare").args(["--time", "--boottime", "1", "true"]).status();
    if !works.is_ok_and(|status| status.success()) {
        println!("skipped: cannot create a time namespace; run as root on Linux 5.6 or later");
        return;
    }
    let store = open(&path);
    let mut holder = ChildProcess::start_under(&under, "hold", &[path.to_str().unwrap()]);
    holder.recv();
    let seen = store.inspect(&name("a")).await.unwrap();
    let left = seen.holders[0].left;
    assert!(left <= Duration::from_secs(30) && left > Duration::from_secs(20), "{left:?}");
    let busy = store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(busy.state, State::Waiting { .. }));
    holder.send("");
    assert_eq!(holder.recv(), "released");
}

#[tokio::test]
async fn kill_during_a_write_leaves_the_file_intact() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    for round in 0..20 {
        let mut worker = ChildProcess::start("work", &[path.to_str().unwrap()]);
        worker.recv();
        std::thread::sleep(Duration::from_micros(fastrand::u64(..3000)));
        worker.kill();
        let mine = claim("a", QueuePolicy::Any);
        crate::support::acquire(&store, &mine).await;
        store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
        let _ = round;
    }
    let found: String =
        crate::support::connection(&path).query_row("PRAGMA integrity_check", [], |row| row.get(0)).unwrap();
    assert_eq!(found, "ok");
}
