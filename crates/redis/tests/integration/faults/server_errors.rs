//! Server-side rejections: each has its own message, causes no damage, and ends when its cause is removed.

use leasehold_core::{Code, Error, Store};

use crate::faults::*;

/// Asserts that the request was not executed and is retryable, and that the error contains `why` and `help`.
fn says(error: &Error, why: &str, help: &str) {
    assert_eq!((error.code(), error.outcome_unknown()), (Code::UNREACHABLE, false), "{error}");
    assert!(error.is_retryable(), "{error}");
    assert!(error.to_string().contains(why), "{error}");
    assert!(error.help().unwrap().contains(help), "{error}: {:?}", error.help());
}

/// Asserts that a renewal and a new claim fail with this message, and that a claim on a new connection does
/// too.
async fn all_refuse(server: &Server, held: (&RedisStore, &Claim, Token), why: &str, help: &str) {
    let (store, claim, token) = held;
    says(&renew(store, claim, token).await.unwrap_err(), why, help);
    says(&store.claim(&attempt(crate::faults::claim("new"))).await.unwrap_err(), why, help);
    let fresh = crate::faults::store(server, "");
    says(&fresh.claim(&attempt(crate::faults::claim("new"))).await.unwrap_err(), why, help);
}

#[tokio::test]
async fn a_server_that_is_loading_is_waited_for() {
    // Each key loads slowly, and the server handles requests between keys.
    let server = server!("--key-load-delay", "20000", "--loading-process-events-interval-bytes", "1024");
    let mut server = server;
    let store = store(&server, "");
    let claim = claim("loading");
    let token = granted(&store, &claim).await;
    let ballast = "x".repeat(2000);
    for number in 0..100 {
        let _: () = say(&server, &["SET", &format!("ballast{number}"), &ballast]);
    }
    let _: () = say(&server, &["SAVE"]);
    server.restart();
    // The restart closed the old connection.
    drop(store.inspect(&claim.name).await);
    says(
        &renew(&store, &claim, token).await.unwrap_err(),
        "still loading its data",
        "when loading has finished",
    );
    until("it has loaded its data", || info(&server, "persistence").contains("\nloading:0")).await;
    is_kept(&store, &claim, token).await;
}

#[tokio::test]
async fn a_server_that_is_busy_with_a_script_says_what_ends_it() {
    let server = server!("--lua-time-limit", "20");
    let store = store(&server, "");
    let claim = claim("busy");
    let token = granted(&store, &claim).await;
    let mut other = server.connect();
    let script =
        std::thread::spawn(move || redis::cmd("EVAL").arg("while true do end").arg(0).exec(&mut other));
    let busy = || redis::cmd("PING").exec(&mut server.connect()).is_err();
    until("it says that it is busy", busy).await;
    all_refuse(&server, (&store, &claim, token), "busy running a script", "SCRIPT KILL").await;
    let _: () = say(&server, &["SCRIPT", "KILL"]);
    assert!(script.join().unwrap().is_err());
    is_kept(&store, &claim, token).await;
}

#[tokio::test]
async fn a_server_that_cannot_save_renews_nothing_until_it_can() {
    let server = server!("--save", "3600 1");
    let store = store(&server, "");
    let claim = claim("unsaved");
    let token = granted(&store, &claim).await;
    // A directory in place of the dump file makes saving fail.
    let obstacle = server.home().join("dump.rdb");
    std::fs::create_dir(&obstacle).unwrap();
    let saved =
        |status: &str| info(&server, "persistence").contains(&format!("rdb_last_bgsave_status:{status}"));
    let _: String = say(&server, &["BGSAVE"]);
    until("it could not be saved", || saved("err")).await;
    says(&renew(&store, &claim, token).await.unwrap_err(), "cannot save its data", "BGSAVE");
    let error = store.claim(&attempt(crate::faults::claim("new"))).await.unwrap_err();
    says(&error, "cannot save its data", "BGSAVE");
    // Reads still work.
    assert_eq!(store.inspect(&claim.name).await.unwrap().holders.len(), 1);
    std::fs::remove_dir(&obstacle).unwrap();
    let _: String = say(&server, &["BGSAVE"]);
    until("it could be saved", || saved("ok")).await;
    is_kept(&store, &claim, token).await;
}

#[tokio::test]
async fn a_replica_that_lost_its_master_says_so() {
    let server = server!("--replica-serve-stale-data", "no");
    let store = store(&server, "?timeout=2s");
    let claim = claim("orphan");
    let token = granted(&store, &claim).await;
    let _: () = say(&server, &["REPLICAOF", "127.0.0.1", "1"]);
    says(&renew(&store, &claim, token).await.unwrap_err(), "a replica that has lost its master", "sentinel");
    says(&renew(&store, &claim, token).await.unwrap_err(), "a replica of", "sentinel");
    let _: () = say(&server, &["REPLICAOF", "NO", "ONE"]);
    is_kept(&store, &claim, token).await;
}

#[tokio::test]
async fn a_master_without_the_replicas_that_it_wants_says_so() {
    let server = server!();
    let store = store(&server, "");
    let claim = claim("alone");
    let token = granted(&store, &claim).await;
    let _: () = say(&server, &["CONFIG", "SET", "min-replicas-to-write", "1"]);
    says(&renew(&store, &claim, token).await.unwrap_err(), "too few replicas", "INFO replication");
    let _: () = say(&server, &["CONFIG", "SET", "min-replicas-to-write", "0"]);
    is_kept(&store, &claim, token).await;
}
