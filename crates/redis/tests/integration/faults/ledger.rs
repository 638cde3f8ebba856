//! Markers and records: several prefixes on one server, other versions' data, and eviction.

use leasehold_core::{Code, Ledger, Record, RecordId, RecordKind};

use crate::faults::*;

async fn write(store: &RedisStore, text: &str) {
    let (by, text) = ("me".to_owned(), text.to_owned());
    store
        .record(&Record { kind: RecordKind::Run, name: name("job"), by, text, age: Duration::ZERO })
        .await
        .unwrap();
}

/// The texts of the newest records, which must be the same by name and over all names.
async fn read(store: &RedisStore, limit: usize) -> Vec<String> {
    let texts = |records: Vec<(RecordId, Record)>| -> Vec<String> {
        records.into_iter().map(|(_, record)| record.text).collect()
    };
    let by_name = texts(store.records(Some(&name("job")), RecordId(0), limit).await.unwrap());
    assert_eq!(by_name, texts(store.records(None, RecordId(0), limit).await.unwrap()));
    by_name
}

#[tokio::test]
async fn records_are_per_prefix_and_old_ones_stay_visible() {
    let server = server!();
    let old = "1700000000000000\u{1f}run\u{1f}job\u{1f}me\u{1f}old";
    let _: i64 = command(&server, &["HSET", "leasehold:{records}:all", "7", old]);
    let _: i64 = command(&server, &["ZADD", "leasehold:{records}:ids", "7", "7"]);
    let _: i64 = command(&server, &["ZADD", "leasehold:{records}:of:job", "7", "7"]);
    let [default, staging, prod] =
        ["", "?prefix=staging:", "?prefix=prod:"].map(|options| store(&server, options));
    write(&staging, "staging").await;
    write(&default, "default").await;

    assert_eq!(read(&default, 10).await, ["old", "default"]);
    assert_eq!(read(&staging, 10).await, ["old", "staging"]);
    assert_eq!(read(&staging, 1).await, ["staging"]);
    assert_eq!(read(&prod, 10).await, ["old"]);
    assert_eq!(read(&prod, 1).await, ["old"]);
    assert_eq!(command::<i64>(&server, &["ZCARD", "leasehold:{records}:of:job"]), 2);
}

#[tokio::test]
async fn unknown_marker_format_is_an_error() {
    let server = server!();
    let store = store(&server, "");
    let key = "lh:{lock:job}:m:once";
    for args in [&["HSET", key, "today", "v2|1|2|me|"][..], &["SET", key, "v2"]] {
        let _: redis::Value = command(&server, args);
        let before: Vec<u8> = command(&server, &["DUMP", key]);
        for error in [
            store.marks(MarkerKind::Once, &name("job")).await.unwrap_err(),
            store.mark(&marker("today")).await.unwrap_err(),
            store.mark(&marker("tomorrow")).await.unwrap_err(),
            store.unmark(MarkerKind::Once, &name("job"), "today").await.unwrap_err(),
        ] {
            assert_eq!((error.code(), error.outcome_unknown()), (Code::NEWER_SCHEMA, false), "{error}");
            assert!(error.to_string().contains(key), "{error}");
        }
        assert_eq!(command::<Vec<u8>>(&server, &["DUMP", key]), before);
    }
}

#[tokio::test]
async fn reports_the_eviction_policy() {
    let server = server!("--maxmemory", "100mb");
    let store = store(&server, "");
    let evicts = Some("maxmemory-policy volatile-lru");
    for (args, expected) in [
        (["CONFIG", "SET", "maxmemory-policy", "noeviction"], None),
        (["CONFIG", "SET", "maxmemory-policy", "volatile-lru"], evicts),
        (["CONFIG", "SET", "maxmemory", "0"], None),
        (["CONFIG", "SET", "maxmemory", "100mb"], evicts),
        (["ACL", "SETUSER", "default", "-info"], evicts),
        (["ACL", "SETUSER", "default", "-config"], None),
    ] {
        let _: () = command(&server, &args);
        assert_eq!(store.eviction_policy().await.as_deref(), expected, "after {args:?}");
    }
}
