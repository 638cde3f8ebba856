//! Waiting for a third-party client's key: keyspace notifications where available, polling otherwise.

use std::time::Duration;

use leasehold_core::{Claim, Clock, Cursor, QueuePolicy, ReleaseMode, State, Store};
use leasehold_redis::RedisStore;

use crate::support::server::{Server, missing};

const PATIENCE: Duration = Duration::from_secs(10);

fn start(options: &[&str]) -> Option<Server> {
    if let Some(why) = missing() {
        eprintln!("skipped: {why}");
        return None;
    }
    Some(Server::start(options).unwrap())
}

fn store(server: &Server) -> RedisStore {
    RedisStore::open(&server.url().parse().unwrap()).unwrap()
}

/// A store whose waiters never poll, because its clock is frozen: only the server can wake them.
fn never_polling(server: &Server) -> RedisStore {
    RedisStore::open_with(&server.url().parse().unwrap(), Clock::frozen()).unwrap()
}

fn claim(text: &str) -> Claim {
    crate::support::claims::claim(text, QueuePolicy::Fifo)
}

fn say<T: redis::FromRedisValue>(connection: &mut redis::Connection, words: &[&str]) -> T {
    let (verb, rest) = words.split_first().unwrap();
    redis::cmd(verb).arg(rest).query(connection).unwrap()
}

async fn waiting(store: &RedisStore, claim: &Claim) -> Cursor {
    let standing = store.claim(claim).await.unwrap();
    assert!(matches!(standing.state, State::Waiting { .. }), "{standing:?}");
    standing.cursor
}

/// Queues a claim, waits for the one wake-up that confirms its subscription, and repeats the claim.
async fn listening(store: &RedisStore, claim: &Claim) -> Cursor {
    let first = waiting(store, claim).await;
    let told = tokio::time::timeout(PATIENCE, store.changed(&claim.name, &first)).await;
    assert!(matches!(told, Ok(Ok(()))), "the waiter must subscribe to keyspace events: {told:?}");
    waiting(store, claim).await
}

#[tokio::test]
async fn the_end_of_a_foreign_key_is_heard_where_the_server_tells_of_it() {
    let Some(server) = start(&["--notify-keyspace-events", "Kgx"]) else { return };
    let (mut other, store) = (server.connect(), never_polling(&server));
    for ending in [&["DEL", "lock:job"][..], &["PEXPIRE", "lock:job", "1"], &["RENAME", "lock:job", "gone"]] {
        let claim = claim("job");
        let _: String = say(&mut other, &["SET", "lock:job", "their-secret"]);
        let cursor = listening(&store, &claim).await;
        let _: redis::Value = say(&mut other, ending);
        let told = tokio::time::timeout(PATIENCE, store.changed(&claim.name, &cursor)).await;
        assert!(matches!(told, Ok(Ok(()))), "{ending:?} must wake the waiter: {told:?}");
        let state = store.claim(&claim).await.unwrap().state;
        assert!(matches!(state, State::Granted(_)), "{state:?}");
        store.release(&claim.name, claim.id, ReleaseMode::Open).await.unwrap();
    }
}

#[tokio::test]
async fn without_events_or_the_right_to_hear_them_it_is_looked_for() {
    let Some(server) = start(&[]) else { return };
    let mut other = server.connect();
    for events in ["", "Kgx"] {
        let _: () = say(&mut other, &["CONFIG", "SET", "notify-keyspace-events", events]);
        // In the second round the server publishes events, but the ACL forbids subscribing to them.
        let _: () = say(&mut other, &["ACL", "SETUSER", "default", "resetchannels", "&lh:wake:*"]);
        let store = store(&server);
        let claim = claim("job");
        let _: String = say(&mut other, &["SET", "lock:job", "their-secret"]);
        let mut cursor = waiting(&store, &claim).await;
        let _: i64 = say(&mut other, &["DEL", "lock:job"]);
        let clock = Clock::system();
        let ended = clock.now();
        loop {
            store.changed(&claim.name, &cursor).await.unwrap();
            let standing = store.claim(&claim).await.unwrap();
            if matches!(standing.state, State::Granted(_)) {
                break;
            }
            cursor = standing.cursor;
            assert!(clock.now().since(ended) < PATIENCE, "{events:?}: never noticed");
        }
        store.release(&claim.name, claim.id, ReleaseMode::Open).await.unwrap();
    }
}

#[tokio::test]
async fn a_renewal_by_a_foreign_holder_wakes_nobody() {
    let Some(server) = start(&["--notify-keyspace-events", "KA"]) else { return };
    let mut other = server.connect();
    let store = never_polling(&server);
    let claim = claim("job");
    let _: String = say(&mut other, &["SET", "lock:job", "their-secret"]);
    let cursor = listening(&store, &claim).await;
    let changed = store.changed(&claim.name, &cursor);
    tokio::pin!(changed);
    for _ in 0..20 {
        let _: i64 = say(&mut other, &["PEXPIRE", "lock:job", "60000"]);
        let _: String = say(&mut other, &["SET", "lock:job", "their-secret", "XX"]);
        // Long enough for each event to arrive.
        let woken = tokio::time::timeout(Duration::from_millis(10), &mut changed).await;
        assert!(woken.is_err(), "woken by a renewal");
    }
    let _: i64 = say(&mut other, &["DEL", "lock:job"]);
    changed.await.unwrap();
}

#[tokio::test]
async fn only_the_first_in_line_listens_and_only_while_it_waits() {
    let Some(server) = start(&["--notify-keyspace-events", "Kgx"]) else { return };
    let mut other = server.connect();
    let _: String = say(&mut other, &["SET", "lock:job", "their-secret"]);
    let stores = [store(&server), store(&server), store(&server)];
    let claims = [claim("job"), claim("job"), claim("job")];
    let mut cursors = vec![listening(&stores[0], &claims[0]).await];
    for (store, claim) in stores.iter().zip(&claims).skip(1) {
        cursors.push(waiting(store, claim).await);
    }
    let channel = "__keyspace@0__:lock:job";
    let listeners = |other: &mut redis::Connection| -> i64 {
        say::<(String, i64)>(other, &["PUBSUB", "NUMSUB", channel]).1
    };
    assert_eq!(listeners(&mut other), 1);
    // No subscription is needed for a Leasehold holder, whose release notifies the next waiter.
    let _: i64 = say(&mut other, &["DEL", "lock:job"]);
    stores[0].changed(&claims[0].name, &cursors[0]).await.unwrap();
    assert!(matches!(stores[0].claim(&claims[0]).await.unwrap().state, State::Granted(_)));
    let clock = Clock::system();
    let until = clock.now().after(Duration::from_secs(20));
    while listeners(&mut other) != 0 {
        assert!(clock.now() < until, "still listening");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
