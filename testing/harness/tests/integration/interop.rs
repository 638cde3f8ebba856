//! A short version of `cargo xtask prove interop`: third-party clients share a lock with Leasehold, and the
//! checker detects broken clients.
#![cfg_attr(xtask, heavy)]

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use leasehold::{Clock, Leasehold};
use leasehold_harness::interop::clients::{
    Action, ClientError, DELETES, EXPIRES, THIRD_PARTY_CLIENTS, ThirdParty,
};
use leasehold_harness::interop::contenders::{LIBRARY, RUN};
use leasehold_harness::interop::deployment::Deployment;
use leasehold_harness::interop::journal::{JournalWriter, Verdict};
use leasehold_harness::interop::{RunConfig, RunResult, Testbed};
use leasehold_harness::servers;
use leasehold_testbed::wait;

const ROUND: Duration = Duration::from_secs(3);
/// How often each contender must hold the lock, over all rounds.
const MIN_GRANTS: u64 = 10;
/// No new round starts after this long.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Starts the servers, or prints a skip notice and returns `None`.
fn testbed(deployment: Deployment) -> Option<Testbed> {
    servers::or_skip(Testbed::open(deployment))
}

/// Unwraps the result, or prints a skip notice and returns `None` if the client is not installed.
fn or_skip<T>(result: Result<T, ClientError>) -> Option<T> {
    match result {
        Ok(result) => Some(result),
        Err(missing @ ClientError::Missing(_)) => {
            leasehold_harness::servers::skip(missing);
            None
        }
        Err(error) => panic!("{error}"),
    }
}

/// Lets the client hold the key alone, then contend with ours. The first check does not depend on timing.
async fn check_shared_lock(name: &str, deployment: Deployment) {
    let third_party: &ThirdParty = THIRD_PARTY_CLIENTS.iter().find(|one| one.name == name).unwrap();
    let Some(testbed) = testbed(deployment) else { return };
    let Some(()) = or_skip(testbed.check_lock_is_respected(third_party).await) else { return };
    println!("{}\n{}", testbed.version().unwrap(), RunResult::table_header());
    let clock = Clock::system();
    let deadline = clock.now().after(TIMEOUT);
    let mut grants = [(third_party.name, 0), (LIBRARY, 0), (RUN, 0)];
    while grants.iter().any(|(_, count)| *count < MIN_GRANTS) {
        assert!(clock.now() < deadline, "a contender had fewer than {MIN_GRANTS} grants: {grants:?}");
        let Some(outcome) = or_skip(testbed.contend(third_party, RunConfig::duration(ROUND)).await) else {
            return;
        };
        println!("{outcome}");
        outcome.verify().unwrap();
        grants.iter_mut().for_each(|(who, count)| *count += outcome.verdict.entries(who));
    }
}

/// Checks that a broken client is detected. Omits `leasehold run`, which would fail on its lost lease before
/// the journal is checked.
async fn check_is_detected(broken: &ThirdParty) {
    let Some(testbed) = testbed(Deployment::Redis) else { return };
    let config = RunConfig { duration: ROUND / 2, hold: Duration::from_millis(40), with_run: false };
    let clock = Clock::system();
    let deadline = clock.now().after(TIMEOUT);
    // The broken client causes an overlap only when it meets one of our holds.
    loop {
        let Some(outcome) = or_skip(testbed.contend(broken, config).await) else { return };
        println!("{}\n{outcome}\n{}", RunResult::table_header(), outcome.verdict);
        if !outcome.verdict.overlaps.is_empty() {
            outcome.verify().unwrap_err();
            return;
        }
        assert!(clock.now() < deadline, "no overlap was detected");
    }
}

mod redis {
    use super::*;

    #[tokio::test]
    async fn redis_py_shares_the_lock() {
        check_shared_lock("redis-py", Deployment::Redis).await;
    }

    #[tokio::test]
    async fn redis_py_asyncio_shares_the_lock() {
        check_shared_lock("redis-py-asyncio", Deployment::Redis).await;
    }

    #[tokio::test]
    async fn python_redis_lock_shares_the_lock() {
        check_shared_lock("python-redis-lock", Deployment::Redis).await;
    }

    #[tokio::test]
    async fn redlock4_shares_the_lock() {
        check_shared_lock("redlock-4", Deployment::Redis).await;
    }

    #[tokio::test]
    async fn redlock5_shares_the_lock() {
        check_shared_lock("redlock-5", Deployment::Redis).await;
    }

    #[tokio::test]
    #[cfg_attr(xtask, tier(default))]
    async fn rslock_shares_the_lock() {
        check_shared_lock("rslock", Deployment::Redis).await;
    }

    #[tokio::test]
    async fn set_nx_recipe_shares_the_lock() {
        check_shared_lock("five-lines", Deployment::Redis).await;
    }

    #[tokio::test]
    async fn client_whose_lock_expires_is_detected() {
        check_is_detected(&EXPIRES).await;
    }

    #[tokio::test]
    async fn client_that_deletes_another_holders_key_is_detected() {
        check_is_detected(&DELETES).await;
    }
}

mod redlock {
    use super::*;

    #[tokio::test]
    async fn redlock4_shares_the_lock() {
        check_shared_lock("redlock-4", Deployment::Quorum).await;
    }

    #[tokio::test]
    async fn redlock5_shares_the_lock() {
        check_shared_lock("redlock-5", Deployment::Quorum).await;
    }

    #[tokio::test]
    async fn rslock_shares_the_lock() {
        check_shared_lock("rslock", Deployment::Quorum).await;
    }
}

mod zookeeper {
    use super::*;

    #[tokio::test]
    async fn kazoo_shares_the_lock() {
        check_shared_lock("kazoo", Deployment::ZooKeeper).await;
    }

    #[tokio::test]
    async fn curator_shares_the_lock() {
        check_shared_lock("curator", Deployment::ZooKeeper).await;
    }

    #[tokio::test]
    async fn zookeeper_client_shares_the_lock() {
        check_shared_lock("zookeeper-client", Deployment::ZooKeeper).await;
    }
}

mod etcd {
    use super::*;

    #[tokio::test]
    async fn etcdctl_shares_the_lock() {
        check_shared_lock("etcdctl-lock", Deployment::Etcd).await;
    }
}

/// Queues again right after each release, so that the lock always has waiters. Counts its turns until `done` is set.
async fn never_pause(url: &str, journal: &Path, turns: &Cell<u64>, done: &Cell<bool>) {
    let client = Leasehold::builder().timeout(TIMEOUT).connect(url).await.unwrap();
    let lock = client.lock("job");
    let mut writer = JournalWriter::open(journal, LIBRARY).unwrap();
    while !done.get() {
        let lease = lock.acquire().await.unwrap();
        writer.enter(Some(lease.token())).unwrap();
        writer.leave().unwrap();
        lease.release().await.unwrap();
        turns.update(|turns| turns + 1);
    }
}

#[tokio::test]
async fn redis_py_gets_turns_among_four_clients_that_always_wait() {
    let Some(server) = servers::or_skip(servers::redis::Redis::default().start()) else { return };
    let redis_py = THIRD_PARTY_CLIENTS.iter().find(|one| one.name == "redis-py").unwrap();
    let url = servers::redis::url(&server);
    let journal = tempfile::NamedTempFile::new().unwrap();
    let journal = journal.path();
    let counts = [const { Cell::new(0) }; 4];
    let done = Cell::new(false);
    let third_party = async {
        wait::until_async("all have had a turn", async || counts.iter().all(|turns| turns.get() > 0)).await;
        let deadline = Clock::system().now().after(TIMEOUT);
        let mut turns = 0;
        while turns < MIN_GRANTS {
            assert!(Clock::system().now() < deadline, "redis-py had only {turns} turns");
            let contend = Action::Contend(ROUND, journal, Duration::from_millis(1));
            let Some(running) = or_skip(redis_py.start(&url, "lock:job", contend).await) else { break };
            turns += running.go(ROUND).await.unwrap();
        }
        done.set(true);
    };
    let ours = |index: usize| never_pause(&url, journal, &counts[index], &done);
    tokio::join!(third_party, ours(0), ours(1), ours(2), ours(3));
    let verdict = Verdict::of(&std::fs::read_to_string(journal).unwrap());
    assert!(verdict.passed(), "{verdict}");
    println!("{verdict}");
}
