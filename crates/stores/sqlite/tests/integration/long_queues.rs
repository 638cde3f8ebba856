//! A request reads only part of a long queue, and has the same result as if it had read all.

use std::path::Path;
use std::time::Duration;

use leasehold_conformance::direct::{end, granted, renewed, soon, waits};
use leasehold_conformance::stages::marker;
use leasehold_core::{
    Claim, ClaimKind, Clock, Entry, LockDelay, LockMode, Marker, MarkerKind, MarkerOutcome, MemoryStore,
    QueuePolicy, Release, ReleaseMode, Renewal, State, Store, Token,
};
use leasehold_sqlite::SqliteStore;

use crate::support::{ChildProcess, claim, name, sql, url};

fn open_at(path: &Path, clock: &Clock) -> SqliteStore {
    SqliteStore::open_with(&url(path), clock.clone()).unwrap()
}

fn request(lock_mode: LockMode) -> Claim {
    Claim { lock_mode, ..claim("a", QueuePolicy::Any) }
}

async fn line_up(store: &SqliteStore, lock_mode: LockMode, count: usize) -> Vec<Claim> {
    let claims: Vec<Claim> = (0..count).map(|_| request(lock_mode)).collect();
    for claim in &claims {
        store.claim(claim, ClaimKind::Ordinary).await.unwrap();
    }
    claims
}

/// Gives entries an unknown queue policy, so that a request fails if it reads one.
fn make_unreadable(path: &Path, condition: &str) {
    sql(path, &format!("UPDATE member SET turn = 9 WHERE {condition}"));
}

#[tokio::test]
async fn a_request_reads_few_of_many_holders() {
    for lock_mode in [LockMode::SHARED, LockMode::permits(1, 101).unwrap()] {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("locks.db");
        let store = open_at(&path, &Clock::frozen());
        line_up(&store, lock_mode, 100).await;
        make_unreadable(&path, "place BETWEEN 2 AND 99");
        store.inspect(&name("a")).await.unwrap_err();

        let mine = request(lock_mode);
        let token = granted(&store, &mine).await;
        assert!(matches!(renewed(&store, &mine, token).await.unwrap(), Renewal::Kept { .. }));
        assert_eq!(end(&store, &mine).await, Release::Released);
    }
}

#[tokio::test]
async fn a_request_reads_few_of_many_waiters() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("locks.db");
    let clock = Clock::frozen();
    let store = open_at(&path, &clock);
    let line = line_up(&store, LockMode::EXCLUSIVE, 100).await;
    clock.advance(Duration::from_millis(500));
    make_unreadable(&path, "place BETWEEN 19 AND 79 OR place BETWEEN 82 AND 99");
    store.inspect(&name("a")).await.unwrap_err();

    let far_back = store.claim(&line[80], ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(far_back.state, State::Waiting { ahead: Some(80), .. }), "{far_back:?}");
    let next = waits(&store, &line[1]).await;
    assert_eq!(end(&store, &line[0]).await, Release::Released);
    waits(&store, &request(LockMode::EXCLUSIVE)).await;
    soon("the first waiter's turn", store.changed(&name("a"), &next)).await.unwrap();
    granted(&store, &line[1]).await;
    assert_eq!(end(&store, &line[80]).await, Release::Withdrawn);
}

#[tokio::test]
async fn a_release_with_a_marker_reads_few_of_many_waiters() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("locks.db");
    let store = open_at(&path, &Clock::frozen());
    let line = line_up(&store, LockMode::EXCLUSIVE, 100).await;
    make_unreadable(&path, "place BETWEEN 19 AND 99");

    let done = Marker { name: name("a"), ..marker(MarkerKind::Once, "today") };
    let marked = store.combined().unwrap().mark_and_release_ordinary(&done, line[0].id).await.unwrap();
    assert_eq!(marked, Some((MarkerOutcome::Made, true)));
}

#[tokio::test]
async fn a_dead_holder_is_noticed_in_a_long_queue() {
    for (role, others) in [("hold", LockMode::EXCLUSIVE), ("read", LockMode::SHARED)] {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("locks.db");
        let mut holder = ChildProcess::start(role, &[path.to_str().unwrap()]);
        holder.recv();
        // The holder's lease is on the real clock.
        let clock = Clock::frozen();
        clock.advance(Clock::system().now().since(clock.now()));
        let store = open_at(&path, &clock);
        let line = line_up(&store, others, 40).await;
        holder.kill();
        if others == LockMode::EXCLUSIVE {
            granted(&store, &line[0]).await;
        } else {
            let writer = store.claim(&request(LockMode::EXCLUSIVE), ClaimKind::Ordinary).await.unwrap();
            assert!(matches!(writer.state, State::Waiting { ahead: Some(40), .. }), "{writer:?}");
        }
    }
}

/// A random request on one of the claims.
#[derive(Debug, Clone, Copy)]
enum Step {
    Claim,
    Renew,
    Release(Duration),
}

/// Returns the outcome without its tokens and its time to retry, which need not be the same in two stores.
async fn outcome(store: &dyn Store, claim: &Claim, step: Step) -> String {
    match step {
        Step::Claim => match store.claim(claim, ClaimKind::Ordinary).await.unwrap().state {
            State::Granted(grant) => format!("granted for {:?}", grant.ttl),
            State::Waiting { .. } if claim.queue_policy == QueuePolicy::Now => "busy".to_owned(),
            State::Waiting { ahead, retry_after: _ } => format!("behind {ahead:?}"),
            other => format!("{other:?}"),
        },
        Step::Renew => {
            let renewal = renewed(store, claim, Token::new(1).unwrap()).await.unwrap();
            format!("lost: {}", renewal == Renewal::Lost)
        }
        Step::Release(lasting) => {
            let note = claim.note.clone();
            let mode =
                if lasting.is_zero() { ReleaseMode::Open } else { ReleaseMode::Closed { lasting, note } };
            format!("{:?}", store.release(&claim.name, claim.id, mode).await.unwrap())
        }
    }
}

async fn entries(store: &dyn Store) -> (Vec<Entry>, Vec<Entry>) {
    let mut snapshot = store.inspect(&name("a")).await.unwrap();
    for holder in &mut snapshot.holders {
        holder.token = None;
    }
    (snapshot.holders, snapshot.waiters)
}

fn random_claim(rng: &mut fastrand::Rng, usual: LockMode, rare: LockMode) -> Claim {
    let policies = [QueuePolicy::Now, QueuePolicy::Fifo, QueuePolicy::Any, QueuePolicy::Any];
    let delay = Duration::from_millis(if rng.u8(..60) == 0 { 30 } else { 0 });
    Claim {
        lock_mode: if rng.u8(..20) == 0 { rare } else { usual },
        ttl: Duration::from_secs(rng.u64(1..4)),
        lock_delay: LockDelay { delay, ..LockDelay::NONE },
        ..claim("a", policies[rng.usize(..policies.len())])
    }
}

#[tokio::test]
async fn random_requests_have_the_same_results_as_in_memory() {
    let permits = |take, of| LockMode::permits(take, of).unwrap();
    let mixes = [
        (LockMode::EXCLUSIVE, LockMode::SHARED),
        (LockMode::SHARED, LockMode::SHARED),
        (LockMode::SHARED, LockMode::EXCLUSIVE),
        (permits(1, 4), permits(3, 4)),
        (permits(1, 25), permits(1, 20)),
        (permits(1, 60), permits(5, 60)),
    ];
    for (seed, (usual, rare)) in (0..).zip(mixes) {
        let home = tempfile::tempdir().unwrap();
        let clock = Clock::frozen();
        let store = open_at(&home.path().join("locks.db"), &clock);
        let model = MemoryStore::with_clock(clock.clone());
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut claims: Vec<Claim> = (0..120).map(|_| random_claim(&mut rng, usual, rare)).collect();
        let mut longest = 0;
        for number in 0..1000 {
            let (holders, waiters) = entries(&model).await;
            longest = longest.max(holders.len() + waiters.len());
            if number % 10 == 0 {
                assert_eq!(entries(&store).await, (holders.clone(), waiters.clone()), "{seed}, {number}");
            }
            // The front of the queue must move.
            let front =
                if rng.u8(..4) == 0 { [holders.first(), waiters.first()][rng.usize(..2)] } else { None };
            let at = front.and_then(|entry| claims.iter().position(|claim| claim.id == entry.id));
            let at = at.unwrap_or_else(|| rng.usize(..claims.len()));
            let step = match rng.u8(..100) {
                0 => Step::Release(Duration::from_millis(30)),
                1..15 => Step::Release(Duration::ZERO),
                15..25 => Step::Renew,
                _ => Step::Claim,
            };
            let expected = outcome(&model, &claims[at], step).await;
            assert_eq!(outcome(&store, &claims[at], step).await, expected, "{seed}, {number}: {step:?}");
            if matches!(step, Step::Release(_)) || expected == "Spent" {
                claims[at] = random_claim(&mut rng, usual, rare);
            }
            clock.advance(Duration::from_millis(rng.u64(..16)));
        }
        assert!(longest > 40, "{seed}: the queue had only {longest} entries");
    }
}
