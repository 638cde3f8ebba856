//! Server-side rejections: each has its own message, causes no damage, and ends when its cause is removed.

use leasehold_core::{ClaimKind, Code, Error, Store};

use crate::faults::*;

/// Asserts that the request was not executed and is retryable, and that the error contains `reason` and `help`.
fn assert_error(error: &Error, reason: &str, help: &str) {
    assert_eq!((error.code(), error.outcome_unknown()), (Code::UNREACHABLE, false), "{error}");
    assert!(error.is_retryable(), "{error}");
    assert!(error.to_string().contains(reason), "{error}");
    assert!(error.help().unwrap().contains(help), "{error}: {:?}", error.help());
}

/// Asserts that a renewal and a new claim fail with this message, and that a claim on a new connection does
/// too.
async fn assert_all_fail(server: &Server, held: (&RedisStore, &Claim, Token), reason: &str, help: &str) {
    let (store, claim, token) = held;
    assert_error(&renew(store, claim, token).await.unwrap_err(), reason, help);
    assert_error(
        &store.claim(&non_blocking(crate::faults::claim("new")), ClaimKind::Ordinary).await.unwrap_err(),
        reason,
        help,
    );
    let fresh = crate::faults::store(server, "");
    assert_error(
        &fresh.claim(&non_blocking(crate::faults::claim("new")), ClaimKind::Ordinary).await.unwrap_err(),
        reason,
        help,
    );
}

#[tokio::test]
async fn loading_server() {
    // Each key loads slowly, and the server handles requests between keys. Loading all would take a minute.
    let mut server = server!(
        "--key-load-delay",
        "20000",
        "--rdbcompression",
        "no",
        "--loading-process-events-interval-bytes",
        "1024"
    );
    let store = store(&server, "");
    let claim = claim("loading");
    let token = granted(&store, &claim).await;
    let fill = "for at = 1, 3000 do redis.call('SET', 'ballast' .. at, string.rep('x', 2000)) end";
    let _: () = command(&server, &["EVAL", fill, "0"]);
    let _: () = command(&server, &["SAVE"]);
    server.restart();
    // The restart closed the old connection.
    drop(store.inspect(&claim.name).await);
    assert_error(
        &renew(&store, &claim, token).await.unwrap_err(),
        "still loading its data",
        "when loading has finished",
    );
    let _: () = command(&server, &["CONFIG", "SET", "key-load-delay", "0"]);
    wait::until_async("the server has loaded its data", async || {
        info(&server, "persistence").contains("\nloading:0")
    })
    .await;
    assert_renewed(&store, &claim, token).await;
}

#[tokio::test]
async fn busy_server() {
    let server = server!("--lua-time-limit", "20");
    let store = store(&server, "");
    let claim = claim("busy");
    let token = granted(&store, &claim).await;
    let mut other = server.connect();
    let script =
        std::thread::spawn(move || redis::cmd("EVAL").arg("while true do end").arg(0).exec(&mut other));
    let busy = async || redis::cmd("PING").exec(&mut server.connect()).is_err();
    wait::until_async("the server reports BUSY", busy).await;
    assert_all_fail(&server, (&store, &claim, token), "busy running a script", "SCRIPT KILL").await;
    let _: () = command(&server, &["SCRIPT", "KILL"]);
    assert!(script.join().unwrap().is_err());
    assert_renewed(&store, &claim, token).await;
}

#[tokio::test]
async fn server_that_cannot_save() {
    let server = server!("--save", "3600 1");
    let store = store(&server, "");
    let claim = claim("unsaved");
    let token = granted(&store, &claim).await;
    // A directory in place of the dump file makes saving fail.
    let obstacle = server.dir().join("dump.rdb");
    std::fs::create_dir(&obstacle).unwrap();
    let saved =
        |status: &str| info(&server, "persistence").contains(&format!("rdb_last_bgsave_status:{status}"));
    let _: String = command(&server, &["BGSAVE"]);
    wait::until_async("saving fails", async || saved("err")).await;
    assert_error(&renew(&store, &claim, token).await.unwrap_err(), "cannot save its data", "BGSAVE");
    let error =
        store.claim(&non_blocking(crate::faults::claim("new")), ClaimKind::Ordinary).await.unwrap_err();
    assert_error(&error, "cannot save its data", "BGSAVE");
    // Reads still work.
    assert_eq!(store.inspect(&claim.name).await.unwrap().holders.len(), 1);
    std::fs::remove_dir(&obstacle).unwrap();
    let _: String = command(&server, &["BGSAVE"]);
    wait::until_async("saving succeeds", async || saved("ok")).await;
    assert_renewed(&store, &claim, token).await;
}

#[tokio::test]
async fn replica_without_its_master() {
    let server = server!("--replica-serve-stale-data", "no");
    let store = store(&server, "");
    let claim = claim("orphan");
    let token = granted(&store, &claim).await;
    let _: () = command(&server, &["REPLICAOF", "127.0.0.1", "1"]);
    assert_error(
        &renew(&store, &claim, token).await.unwrap_err(),
        "a replica that has lost its master",
        "sentinel",
    );
    assert_error(&renew(&store, &claim, token).await.unwrap_err(), "a replica of", "sentinel");
    let _: () = command(&server, &["REPLICAOF", "NO", "ONE"]);
    assert_renewed(&store, &claim, token).await;
}

#[tokio::test]
async fn master_with_too_few_replicas() {
    let server = server!();
    let store = store(&server, "");
    let claim = claim("alone");
    let token = granted(&store, &claim).await;
    let _: () = command(&server, &["CONFIG", "SET", "min-replicas-to-write", "1"]);
    assert_error(&renew(&store, &claim, token).await.unwrap_err(), "too few replicas", "INFO replication");
    let _: () = command(&server, &["CONFIG", "SET", "min-replicas-to-write", "0"]);
    assert_renewed(&store, &claim, token).await;
}
