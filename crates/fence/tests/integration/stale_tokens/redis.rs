//! Redis: the token check and the command run atomically.

use leasehold_fence::redis::{SCRIPT, STALE_TOKEN, fence_key};
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::redis::{Redis, query, url};
use redis::{Commands as _, Connection, RedisResult, Script, Value};

/// Runs one fenced command on a key that has the same name as its lock.
fn fenced(db: &mut Connection, key: &str, token: &str, args: &[&str]) -> RedisResult<Value> {
    Script::new(SCRIPT).key(fence_key(key)).key(key).arg(token).arg(args).invoke(db)
}

#[test]
fn stale_token_blocks_reads_and_writes() {
    let Some(server) = or_skip(Redis::default().start()) else { return };
    let mut db = redis::Client::open(url(&server)).unwrap().get_connection().unwrap();
    let last = ((1_u64 << 53) - 1).to_string();
    assert_eq!(fenced(&mut db, "order:17", "41", &["SET", "old"]), Ok(Value::Okay));
    assert_eq!(fenced(&mut db, "order:17", "41", &["SET", "older", "XX"]), Ok(Value::Okay));
    // The next holder has read but not yet written.
    assert_eq!(fenced(&mut db, "order:17", "42", &["GET"]), Ok(Value::BulkString(b"older".to_vec())));
    let error = fenced(&mut db, "order:17", "41", &["SET", "late"]).unwrap_err();
    assert_eq!(error.code(), Some(STALE_TOKEN), "{error}");
    assert!(error.to_string().contains("41 comes too late: 42"), "{error}");
    assert_eq!(db.get("order:17"), Ok("older".to_owned()));
    assert_eq!(fenced(&mut db, "order:17", &last, &["APPEND", "!"]), Ok(Value::Int(6)));
    assert!(fenced(&mut db, "order:17", "9007199254740990", &["DEL"]).is_err(), "compared as whole numbers");
    assert_eq!(fenced(&mut db, "order:17", &last, &["DEL"]), Ok(Value::Int(1)));
    assert!(fenced(&mut db, "order:17", "42", &["SET", "late"]).is_err(), "also after the key is deleted");
    for invalid in ["", "0", "-1", "1.5", "soon", "9007199254740992"] {
        let error = fenced(&mut db, "order:18", invalid, &["SET", "x"]).unwrap_err();
        assert!(error.to_string().contains("whole number"), "{invalid}: {error}");
    }
}

#[test]
fn fence_key_shares_the_slot_of_the_lock() {
    let Some(server) = or_skip(Redis::default().clustered().start()) else { return };
    let slot = |key: &str| query(&server, &["CLUSTER", "KEYSLOT", key]).unwrap();
    for name in ["order:17", "{shop}:17", "shop:{17}:log", "a{b", "{{x}}"] {
        assert_eq!(slot(&fence_key(name)), slot(name), "{name}");
    }
    assert_eq!(slot(&fence_key("order:17")), slot("{order:17}:log"));
    let names = ["a", "{a}", "{a}a", "{a}{a}", "a}", "{a"];
    let keys: std::collections::HashSet<_> = names.map(fence_key).into();
    assert_eq!(keys.len(), names.len(), "fence keys must be distinct: {keys:?}");
}
