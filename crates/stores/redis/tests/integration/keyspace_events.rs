//! Waiting for a third-party client's key: keyspace notifications where available, polling otherwise.

use std::time::Duration;

use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{Claim, ClaimKind, Clock, Cursor, QueuePolicy, ReleaseMode, State, Store};
use leasehold_redis::RedisStore;
use leasehold_testbed::servers::patient;
use leasehold_testbed::wait;

use crate::support::server::{Server, skip_reason};

const TIMEOUT: Duration = Duration::from_secs(10);

fn start(options: &[&str]) -> Option<Server> {
    if let Some(reason) = skip_reason() {
        leasehold_testbed::servers::skip(reason);
        return None;
    }
    Some(Server::start(options).unwrap())
}

fn store(server: &Server) -> RedisStore {
    RedisStore::open(&patient(&server.url()).parse().unwrap()).unwrap()
}

/// A store whose waiters never poll, because its clock is frozen: only the server can wake them.
fn non_polling_store(server: &Server) -> RedisStore {
    RedisStore::open_with(&patient(&server.url()).parse().unwrap(), Clock::frozen(), PROCESS_VARIABLES)
        .unwrap()
}

fn claim(text: &str) -> Claim {
    crate::support::claims::claim(text, QueuePolicy::Fifo)
}

fn command<T: redis::FromRedisValue>(connection: &mut redis::Connection, args: &[&str]) -> T {
    let (name, rest) = args.split_first().unwrap();
    redis::cmd(name).arg(rest).query(connection).unwrap()
}

async fn waiting(store: &RedisStore, claim: &Claim) -> Cursor {
    let status = store.claim(claim, ClaimKind::Ordinary).await.unwrap();
    assert!(matches!(status.state, State::Waiting { .. }), "{status:?}");
    status.cursor
}

/// Queues a claim, waits for the one wake-up that confirms its subscription, and repeats the claim.
async fn listening(store: &RedisStore, claim: &Claim) -> Cursor {
    let first = waiting(store, claim).await;
    let result = tokio::time::timeout(TIMEOUT, store.changed(&claim.name, &first)).await;
    assert!(matches!(result, Ok(Ok(()))), "the waiter must subscribe to keyspace events: {result:?}");
    waiting(store, claim).await
}

#[tokio::test]
async fn removal_of_a_foreign_key_wakes_the_waiter() {
    let Some(server) = start(&["--notify-keyspace-events", "Kgx"]) else { return };
    let mut other = server.connect();
    let store = non_polling_store(&server);
    for removal in [&["DEL", "lock:job"][..], &["PEXPIRE", "lock:job", "1"], &["RENAME", "lock:job", "gone"]]
    {
        let claim = claim("job");
        let _: String = command(&mut other, &["SET", "lock:job", "their-secret"]);
        let cursor = listening(&store, &claim).await;
        let _: redis::Value = command(&mut other, removal);
        let result = tokio::time::timeout(TIMEOUT, store.changed(&claim.name, &cursor)).await;
        assert!(matches!(result, Ok(Ok(()))), "{removal:?} must wake the waiter: {result:?}");
        let state = store.claim(&claim, ClaimKind::Ordinary).await.unwrap().state;
        assert!(matches!(state, State::Granted(_)), "{state:?}");
        store.release(&claim.name, claim.id, ReleaseMode::Open).await.unwrap();
    }
}

#[tokio::test]
async fn waiter_polls_without_events() {
    let Some(server) = start(&[]) else { return };
    let mut other = server.connect();
    for events in ["", "Kgx"] {
        let _: () = command(&mut other, &["CONFIG", "SET", "notify-keyspace-events", events]);
        // In the second round the server publishes events, but the ACL forbids subscribing to them.
        let _: () = command(&mut other, &["ACL", "SETUSER", "default", "resetchannels", "&lh:wake:*"]);
        let store = store(&server);
        let claim = claim("job");
        let _: String = command(&mut other, &["SET", "lock:job", "their-secret"]);
        let mut cursor = waiting(&store, &claim).await;
        let _: i64 = command(&mut other, &["DEL", "lock:job"]);
        let clock = Clock::system();
        let ended = clock.now();
        loop {
            store.changed(&claim.name, &cursor).await.unwrap();
            let status = store.claim(&claim, ClaimKind::Ordinary).await.unwrap();
            if matches!(status.state, State::Granted(_)) {
                break;
            }
            cursor = status.cursor;
            assert!(clock.now().since(ended) < TIMEOUT, "{events:?}: never noticed");
        }
        store.release(&claim.name, claim.id, ReleaseMode::Open).await.unwrap();
    }
}

#[tokio::test]
async fn foreign_renewal_wakes_no_waiter() {
    let Some(server) = start(&["--notify-keyspace-events", "KA"]) else { return };
    let mut other = server.connect();
    let store = non_polling_store(&server);
    let claim = claim("job");
    let _: String = command(&mut other, &["SET", "lock:job", "their-secret"]);
    let cursor = listening(&store, &claim).await;
    let changed = store.changed(&claim.name, &cursor);
    tokio::pin!(changed);
    for _ in 0..20 {
        let _: i64 = command(&mut other, &["PEXPIRE", "lock:job", "60000"]);
        let _: String = command(&mut other, &["SET", "lock:job", "their-secret", "XX"]);
        // Long enough for each event to arrive.
        let woken = tokio::time::timeout(Duration::from_millis(10), &mut changed).await;
        assert!(woken.is_err(), "woken by a renewal");
    }
    let _: i64 = command(&mut other, &["DEL", "lock:job"]);
    changed.await.unwrap();
}

#[tokio::test]
async fn only_the_first_waiter_subscribes() {
    let Some(server) = start(&["--notify-keyspace-events", "Kgx"]) else { return };
    let mut other = server.connect();
    let _: String = command(&mut other, &["SET", "lock:job", "their-secret"]);
    let stores = [store(&server), store(&server), store(&server)];
    let claims = [claim("job"), claim("job"), claim("job")];
    let mut cursors = vec![listening(&stores[0], &claims[0]).await];
    for (store, claim) in stores.iter().zip(&claims).skip(1) {
        cursors.push(waiting(store, claim).await);
    }
    let channel = "__keyspace@0__:lock:job";
    let listeners = |other: &mut redis::Connection| -> i64 {
        command::<(String, i64)>(other, &["PUBSUB", "NUMSUB", channel]).1
    };
    assert_eq!(listeners(&mut other), 1);
    // No subscription is needed for a Leasehold holder, whose release notifies the next waiter.
    let _: i64 = command(&mut other, &["DEL", "lock:job"]);
    stores[0].changed(&claims[0].name, &cursors[0]).await.unwrap();
    assert!(matches!(
        stores[0].claim(&claims[0], ClaimKind::Ordinary).await.unwrap().state,
        State::Granted(_)
    ));
    wait::until_async("the holder unsubscribes", async || listeners(&mut other) == 0).await;
}
