//! A short version of `cargo xtask prove foreign`: third-party clients share a lock with Leasehold, and the
//! checker detects broken clients.

use std::time::Duration;

use leasehold::Clock;
use leasehold_harness::interop::clients::{DELETES, EXPIRES, FOREIGN, Foreign, NoClient};
use leasehold_harness::interop::deployment::Ground;
use leasehold_harness::interop::contenders::{LIBRARY, RUN};
use leasehold_harness::interop::{Arena, Contended, Contest};
use leasehold_harness::servers;

const ROUND: Duration = Duration::from_secs(3);
/// How often each contender must hold the lock, over all rounds.
const MIN_GRANTS: u64 = 10;
/// No new round starts after this long.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Starts the servers, or prints a skip notice and returns `None`.
fn arena(ground: Ground) -> Option<Arena> {
    servers::there(Arena::open(ground))
}

/// Unwraps the result, or prints a skip notice and returns `None` if the client is not installed.
fn there<T>(result: Result<T, NoClient>) -> Option<T> {
    match result {
        Ok(result) => Some(result),
        Err(missing @ NoClient::Missing(_)) => {
            eprintln!("skipped: {missing}");
            None
        }
        Err(error) => panic!("{error}"),
    }
}

/// Lets the client contend with ours, then hold the key alone.
async fn shares_on(name: &str, ground: Ground) {
    let foreign: &Foreign = FOREIGN.iter().find(|one| one.name == name).unwrap();
    let Some(arena) = arena(ground) else { return };
    println!("{}\n{}", arena.version().unwrap(), Contended::head());
    let clock = Clock::system();
    let deadline = clock.now().after(TIMEOUT);
    let mut grants = [(foreign.name, 0), (LIBRARY, 0), (RUN, 0)];
    while grants.iter().any(|(_, count)| *count < MIN_GRANTS) {
        assert!(clock.now() < deadline, "a contender had fewer than {MIN_GRANTS} grants: {grants:?}");
        let Some(contended) = there(arena.contend(foreign, Contest::lasting(ROUND)).await) else { return };
        println!("{contended}");
        contended.judge().unwrap();
        grants.iter_mut().for_each(|(who, count)| *count += contended.verdict.visits(who));
    }
    there(arena.leaves_alone(foreign).await).unwrap();
}

/// Checks that a broken client is detected. Omits `leasehold run`, which would fail on its lost lease before
/// the journal is checked.
async fn is_noticed(broken: &Foreign) {
    let Some(arena) = arena(Ground::Redis) else { return };
    let contest = Contest { lasting: ROUND / 2, hold: Duration::from_millis(40), with_run: false };
    let clock = Clock::system();
    let deadline = clock.now().after(TIMEOUT);
    // The broken client causes an overlap only when it meets one of our holds.
    loop {
        let Some(contended) = there(arena.contend(broken, contest).await) else { return };
        println!("{}\n{contended}\n{}", Contended::head(), contended.verdict);
        if !contended.verdict.overlaps.is_empty() {
            contended.judge().unwrap_err();
            return;
        }
        assert!(clock.now() < deadline, "no overlap was detected");
    }
}

mod redis {
    use super::*;

    #[tokio::test]
    async fn redis_py_shares_the_lock() {
        shares_on("redis-py", Ground::Redis).await;
    }

    #[tokio::test]
    async fn redis_py_asyncio_shares_the_lock() {
        shares_on("redis-py-asyncio", Ground::Redis).await;
    }

    #[tokio::test]
    async fn python_redis_lock_shares_the_lock() {
        shares_on("python-redis-lock", Ground::Redis).await;
    }

    #[tokio::test]
    async fn redlock4_shares_the_lock() {
        shares_on("redlock-4", Ground::Redis).await;
    }

    #[tokio::test]
    async fn redlock5_shares_the_lock() {
        shares_on("redlock-5", Ground::Redis).await;
    }

    #[tokio::test]
    async fn rslock_shares_the_lock() {
        shares_on("rslock", Ground::Redis).await;
    }

    #[tokio::test]
    async fn set_nx_recipe_shares_the_lock() {
        shares_on("five-lines", Ground::Redis).await;
    }

    #[tokio::test]
    async fn client_whose_lock_expires_is_detected() {
        is_noticed(&EXPIRES).await;
    }

    #[tokio::test]
    async fn client_that_deletes_another_holders_key_is_detected() {
        is_noticed(&DELETES).await;
    }
}

mod redlock {
    use super::*;

    #[tokio::test]
    async fn redlock4_shares_the_lock() {
        shares_on("redlock-4", Ground::Quorum).await;
    }

    #[tokio::test]
    async fn redlock5_shares_the_lock() {
        shares_on("redlock-5", Ground::Quorum).await;
    }

    #[tokio::test]
    async fn rslock_shares_the_lock() {
        shares_on("rslock", Ground::Quorum).await;
    }
}

mod zookeeper {
    use super::*;

    #[tokio::test]
    async fn kazoo_shares_the_lock() {
        shares_on("kazoo", Ground::ZooKeeper).await;
    }

    #[tokio::test]
    async fn curator_shares_the_lock() {
        shares_on("curator", Ground::ZooKeeper).await;
    }

    #[tokio::test]
    async fn zookeeper_client_shares_the_lock() {
        shares_on("zookeeper-client", Ground::ZooKeeper).await;
    }
}

mod etcd {
    use super::*;

    #[tokio::test]
    async fn etcdctl_shares_the_lock() {
        shares_on("etcdctl-lock", Ground::Etcd).await;
    }
}
