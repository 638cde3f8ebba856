//! Third-party lock keys: exclusion works both ways, and neither side changes the other's keys.

use leasehold_core::{ClaimKind, Code, Release, ReleaseMode, State, Store, Token};

use crate::faults::*;

#[tokio::test]
async fn plain_key_excludes_both_ways() {
    let server = server!();
    let store = store(&server, "");
    let ours = claim("report");
    granted(&store, &ours).await;
    // The command that redis-py, Redlock clients and the Redis tutorial use.
    let set = ["SET", "lock:report", "a-secret-of-theirs", "NX", "PX", "10000"];
    assert_eq!(command::<Option<String>>(&server, &set), None);
    assert_eq!(end(&store, &ours).await, Release::Released);
    assert_eq!(command::<Option<String>>(&server, &set).as_deref(), Some("OK"));

    waits(&store, &non_blocking(claim("report"))).await;
    waits(&store, &claim("report")).await;
    waits(&store, &non_blocking(shared("report"))).await;
    let holders = store.inspect(&name("report")).await.unwrap().holders;
    assert_eq!((holders[0].owner.program.as_str(), holders[0].token), ("foreign", None));
    assert!(holders[0].left <= Duration::from_secs(11));
    assert!(
        !format!("{holders:?}").contains("a-secret-of-theirs"),
        "a third-party value may be its holder's secret"
    );
    assert_eq!(command::<String>(&server, &["GET", "lock:report"]), "a-secret-of-theirs");
    assert_eq!(command::<i64>(&server, &["DEL", "lock:report"]), 1);

    // Readers also occupy the key.
    let reader = shared("report");
    store.release(&name("report"), reader.id, ReleaseMode::Open).await.unwrap();
    let reader = Claim { queue_policy: QueuePolicy::Now, ..shared("readers") };
    granted(&store, &reader).await;
    assert_eq!(
        command::<Option<String>>(&server, &["SET", "lock:readers", "x", "NX"]),
        None,
        "readers must occupy the plain key"
    );
    assert_eq!(end(&store, &reader).await, Release::Released);
    assert_eq!(command::<i64>(&server, &["EXISTS", "lock:readers"]), 0);
}

#[tokio::test]
async fn key_without_a_ttl_is_reported_and_unchanged() {
    let server = server!();
    let store = store(&server, "");
    let _: String = command(&server, &["SET", "lock:leak", "x"]);
    for ours in [non_blocking(claim("leak")), claim("leak"), non_blocking(shared("leak"))] {
        let state = store.claim(&ours, ClaimKind::Ordinary).await.unwrap().state;
        assert!(matches!(state, State::Waiting { .. }), "a foreign key must block us: {state:?}");
    }
    let holders = store.inspect(&name("leak")).await.unwrap().holders;
    assert!(holders[0].note.text().unwrap().contains("never expires"), "{holders:?}");
    assert_eq!(command::<i64>(&server, &["PTTL", "lock:leak"]), -1);
    assert_eq!(command::<String>(&server, &["GET", "lock:leak"]), "x");
}

#[tokio::test]
async fn key_of_another_type_is_an_error() {
    let server = server!();
    let store = store(&server, "");
    let _: i64 = command(&server, &["HSET", "lock:redisson", "uuid:1", "1"]);
    for claim in [claim("redisson"), non_blocking(claim("redisson")), shared("redisson")] {
        let error = store.claim(&claim, ClaimKind::Ordinary).await.unwrap_err();
        assert_eq!(error.code(), Code::FOREIGN);
        assert!(error.to_string().contains("Redisson") && error.help().is_some(), "{error}");
        assert_eq!(end(&store, &claim).await, Release::NotHeld);
        assert_lost(&store, &claim, Token::new(1).unwrap()).await;
    }
    assert!(store.inspect(&name("redisson")).await.is_err());
    assert_eq!(command::<i64>(&server, &["HLEN", "lock:redisson"]), 1);
}

#[tokio::test]
async fn expiring_key_of_any_type_is_a_held_lock() {
    let server = server!();
    let store = store(&server, "?timeout=30s");
    for write in
        [&["HSET", "lock:a", "uuid:1", "1"][..], &["ZADD", "lock:b", "1", "x"], &["SET", "lock:c", ""]]
    {
        let key = write[1];
        let lock = write[1].strip_prefix("lock:").unwrap();
        let _: redis::Value = command(&server, write);
        let _: i64 = command(&server, &["PEXPIRE", key, "600000"]);
        let before: Vec<u8> = command(&server, &["DUMP", key]);
        waits(&store, &non_blocking(claim(lock))).await;
        waits(&store, &non_blocking(shared(lock))).await;
        let waiter = claim(lock);
        let status = store.claim(&waiter, ClaimKind::Ordinary).await.unwrap();
        assert!(matches!(status.state, State::Waiting { .. }), "{status:?}");
        let holders = store.inspect(&waiter.name).await.unwrap().holders;
        assert_eq!((holders[0].owner.program.as_str(), holders[0].never_ends()), ("foreign", false));
        assert_eq!(command::<Vec<u8>>(&server, &["DUMP", key]), before);

        let _: i64 = command(&server, &["PEXPIREAT", key, "1"]);
        store.changed(&waiter.name, &status.cursor).await.unwrap();
        granted(&store, &waiter).await;
    }
}
