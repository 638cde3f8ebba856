//! Checks that Leasehold and the two kinds of Tair lock exclude each other. The tests exist only if
//! `LEASEHOLD_TEST_TAIR_URL` names a server with the TairString commands.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::process::ExitCode;
use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, renewed, soon, waits};
use leasehold_core::store_support::hex_id;
use leasehold_core::{Claim, ClaimId, LockMode, QueuePolicy, Release, Renewal, Store as _};
use leasehold_redis::RedisStore;
use libtest_mimic::{Arguments, Trial};
use redis::{RedisResult, Value};

/// The commands of a Tair lock, without the key.
#[derive(Clone, Copy)]
struct TairLock {
    name: &'static str,
    acquire: &'static str,
    renew: &'static str,
    release: &'static str,
}

const LOCKS: [TairLock; 2] = [
    TairLock { name: "cas", acquire: "SET mine NX EX 60", renew: "CAS mine mine EX 60", release: "CAD mine" },
    TairLock {
        name: "exset",
        acquire: "EXSET mine NX EX 60 ABS 1",
        renew: "EXSET mine XX EX 60 VER 1",
        release: "EXCAD 2",
    },
];

fn main() -> ExitCode {
    let mut tests = Vec::new();
    if let Ok(url) = std::env::var("LEASEHOLD_TEST_TAIR_URL") {
        for lock in LOCKS {
            tests.push(trial(&url, lock, "excludes_leasehold", excludes_leasehold));
            tests.push(trial(&url, lock, "is_excluded_by_leasehold", is_excluded_by_leasehold));
        }
    }
    libtest_mimic::run(&Arguments::from_args(), tests).exit_code()
}

/// Both clients of one lock with a random name.
struct Clients {
    store: RedisStore,
    tair: redis::Connection,
    lock: TairLock,
    name: String,
}

impl Clients {
    fn claim(&self, lock_mode: LockMode, queue_policy: QueuePolicy) -> Claim {
        Claim { lock_mode, queue_policy, ttl: Duration::from_secs(60), ..claim(&self.name) }
    }

    /// Sends a command of the Tair lock, and returns whether it took effect.
    fn tair(&mut self, command: &str) -> bool {
        let words: Vec<&str> = command.split(' ').collect();
        let key = format!("lock:{}", self.name);
        let reply: RedisResult<Value> = redis::cmd(words[0]).arg(key).arg(&words[1..]).query(&mut self.tair);
        match reply {
            Ok(reply) => matches!(reply, Value::Okay | Value::Int(1)),
            Err(error) => {
                assert_eq!(error.code(), Some("WRONGTYPE"), "{command}: {error}");
                false
            }
        }
    }
}

fn trial(url: &str, lock: TairLock, name: &str, test: impl AsyncFnOnce(Clients) + Send + 'static) -> Trial {
    let url = url.to_owned();
    Trial::test(format!("{}::{name}", lock.name), move || {
        let store = RedisStore::open(&url.parse()?)?;
        let tair = redis::Client::open(url)?.get_connection()?;
        let name = format!("leasehold-test:{}", hex_id(ClaimId::random()?));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(test(Clients { store, tair, lock, name }));
        Ok(())
    })
}

async fn excludes_leasehold(mut clients: Clients) {
    let store = clients.store.clone();
    let lock = clients.lock;
    assert!(clients.tair(lock.acquire));
    for lock_mode in [LockMode::EXCLUSIVE, LockMode::SHARED] {
        let refused = clients.claim(lock_mode, QueuePolicy::Now);
        waits(&store, &refused).await;
        assert_eq!(end(&store, &refused).await, Release::NotHeld);
    }
    let waiter = clients.claim(LockMode::EXCLUSIVE, QueuePolicy::Fifo);
    let cursor = waits(&store, &waiter).await;
    assert_eq!(store.inspect(&waiter.name).await.unwrap().holders.len(), 1);
    assert!(clients.tair(lock.renew) && clients.tair(lock.release), "the Tair lock must be unchanged");
    soon("the waiter notices the release", store.changed(&waiter.name, &cursor)).await.unwrap();
    granted(&store, &waiter).await;
    assert_eq!(end(&store, &waiter).await, Release::Released);
}

async fn is_excluded_by_leasehold(mut clients: Clients) {
    let store = clients.store.clone();
    let lock = clients.lock;
    for lock_mode in [LockMode::EXCLUSIVE, LockMode::SHARED] {
        let holder = clients.claim(lock_mode, QueuePolicy::Now);
        let token = granted(&store, &holder).await;
        for command in [lock.acquire, lock.renew, lock.release] {
            assert!(!clients.tair(command), "{command} must not touch a lease");
        }
        assert!(matches!(renewed(&store, &holder, token).await.unwrap(), Renewal::Kept { .. }));
        assert_eq!(end(&store, &holder).await, Release::Released);
    }
    assert!([lock.acquire, lock.renew, lock.release].into_iter().all(|command| clients.tair(command)));
}
