//! Upgrades, handovers and atomic multi-lock claims across processes.

use std::time::Duration;

use leasehold_core::{
    BatchResult, Claim, ClaimKind, LockMode, QueuePolicy, ReleaseMode, Renewal, State, Store,
};

use crate::faults::renewed;
use crate::support::{ChildProcess, LONG, acquire, claim, granted, name, open};

/// Long enough for a wait to finish its initial check, so that a later wake-up is not caused by that check.
const SETTLE: Duration = Duration::from_millis(300);

fn upgradeable() -> Claim {
    Claim { lock_mode: LockMode::UPGRADEABLE, ..claim("a", QueuePolicy::Any) }
}

fn writer(reader: &Claim) -> Claim {
    Claim { lock_mode: LockMode::EXCLUSIVE, mode_sequence: reader.mode_sequence + 1, ..reader.clone() }
}

#[tokio::test]
async fn upgrade_proceeds_when_the_other_reader_ends() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    for ends_by in ["release", "death"] {
        let mut other = ChildProcess::start("read", &[path.to_str().unwrap()]);
        other.recv();
        let mine = upgradeable();
        granted(&store.claim(&mine, ClaimKind::Ordinary).await.unwrap());
        let status = store.claim(&writer(&mine), ClaimKind::Ordinary).await.unwrap();
        assert!(matches!(status.state, State::Waiting { .. }), "{status:?}");
        let mut wait = std::pin::pin!(store.changed(&mine.name, &status.cursor));
        assert!(tokio::time::timeout(SETTLE, &mut wait).await.is_err(), "nothing has changed yet");
        if ends_by == "release" {
            other.send("go");
        } else {
            other.kill();
        }
        tokio::time::timeout(Duration::from_secs(10), wait).await.expect(ends_by).unwrap();
        granted(&store.claim(&writer(&mine), ClaimKind::Ordinary).await.unwrap());
        store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
    }
}

/// A detached lease has no live process to send a notification to.
#[tokio::test]
async fn detached_lease_is_woken_for_its_upgrade() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path).detached();
    let mut other = ChildProcess::start("read", &[path.to_str().unwrap()]);
    other.recv();
    let mine = upgradeable();
    granted(&store.claim(&mine, ClaimKind::Ordinary).await.unwrap());
    let status = store.claim(&writer(&mine), ClaimKind::Ordinary).await.unwrap();
    let mut wait = std::pin::pin!(store.changed(&mine.name, &status.cursor));
    assert!(tokio::time::timeout(SETTLE, &mut wait).await.is_err(), "nothing has changed yet");
    other.send("go");
    tokio::time::timeout(Duration::from_secs(10), wait).await.expect("the upgrade is woken").unwrap();
    granted(&store.claim(&writer(&mine), ClaimKind::Ordinary).await.unwrap());
}

#[tokio::test]
async fn reader_proceeds_when_a_pending_upgrade_ends() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let reader = Claim { lock_mode: LockMode::SHARED, ..claim("a", QueuePolicy::Any) };
    granted(&store.claim(&reader, ClaimKind::Ordinary).await.unwrap());
    for ends_by in ["giving up", "death"] {
        let mut other = ChildProcess::start("upgrade", &[path.to_str().unwrap()]);
        other.recv();
        let mine = Claim { lock_mode: LockMode::SHARED, ..claim("a", QueuePolicy::Fifo) };
        let status = store.claim(&mine, ClaimKind::Ordinary).await.unwrap();
        assert!(
            matches!(status.state, State::Waiting { .. }),
            "a pending upgrade must block readers: {status:?}"
        );
        let mut wait = std::pin::pin!(store.changed(&mine.name, &status.cursor));
        assert!(tokio::time::timeout(SETTLE, &mut wait).await.is_err(), "nothing has changed yet");
        if ends_by == "death" {
            other.kill();
        } else {
            other.send("give up");
        }
        tokio::time::timeout(Duration::from_secs(10), wait).await.expect(ends_by).unwrap();
        granted(&store.claim(&mine, ClaimKind::Ordinary).await.unwrap());
        store.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
    }
}

#[tokio::test]
async fn transferred_lease_outlives_its_first_process() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let mut other = ChildProcess::start("detach", &[path.to_str().unwrap()]);
    let id = u128::from_str_radix(&other.recv(), 16).unwrap();
    let old = leasehold_core::ClaimId::from_bytes(id.to_be_bytes());
    let successor = Claim { succeeds: Some(old), ..claim("a", QueuePolicy::Now) };
    let token = granted(&store.claim(&successor, ClaimKind::Ordinary).await.unwrap()).token;
    other.expect_success();
    assert!(matches!(renewed(&store, &successor, token).await.unwrap(), Renewal::Kept { .. }));
    let busy = open(&path).claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(busy.state, State::Waiting { .. }), "{busy:?}");
}

/// Two processes claim the same locks in opposite orders, and one is killed while doing so.
#[tokio::test]
async fn multi_lock_claim_is_atomic() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let names = ["b", "c", "a"];
    let mut others =
        ["a b c", "c b a"].map(|order| ChildProcess::start("all", &[path.to_str().unwrap(), order]));
    others.iter_mut().for_each(|other| assert_eq!(other.recv(), "working"));
    let mut won = 0;
    let clock = leasehold_core::Clock::system();
    let until = clock.now().after(LONG);
    let mut killed = false;
    while won < 100 {
        assert!(clock.now() < until, "only {won} of 100 in {LONG:?}");
        let claims = names.map(|text| claim(text, QueuePolicy::Now));
        match store.claim_all(&claims).await.unwrap() {
            BatchResult::All(statuses) => {
                assert_eq!(statuses.len(), 3);
                won += 1;
            }
            BatchResult::None { .. } => tokio::task::yield_now().await,
        }
        for claim in &claims {
            store.release(&claim.name, claim.id, ReleaseMode::Open).await.unwrap();
        }
        if won == 50 && !killed {
            let [one, two] = others;
            one.kill();
            others = [two, ChildProcess::start("all", &[path.to_str().unwrap(), "b a c"])];
            killed = true;
        }
    }
    for other in others {
        other.kill();
    }
    for text in names {
        acquire(&store, &claim(text, QueuePolicy::Any)).await;
    }
    assert_eq!(store.list("", None).await.unwrap(), [name("a"), name("b"), name("c")]);
}
