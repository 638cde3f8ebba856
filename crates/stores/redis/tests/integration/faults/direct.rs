//! The socket that blocking callers use from their own threads.

use std::os::unix::fs::symlink;

use leasehold_core::{ClaimKind, State, Store};
use leasehold_testbed::servers::certificates::Certificates;
use leasehold_testbed::servers::redis::{LOGIN, Redis, tls_url};
use rustix::process::Signal;

use crate::faults::*;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Counts the connections other than the one that asks.
fn connections(server: &Server) -> usize {
    command::<String>(server, &["CLIENT", "LIST"]).lines().count() - 1
}

#[tokio::test]
async fn opens_late_with_the_same_login_and_closes_with_the_store() {
    let server = server!("--user", "locks", "on", ">pw", "~*", "&*", "+@all");
    let tcp = format!("redis://locks:pw@{}/3?timeout=30s", server.running().address());
    for url in [tcp, format!("{}?db=3&timeout=30s", server.url())] {
        let store = RedisStore::open(&url.parse().unwrap()).unwrap();
        for _ in 0..5 {
            assert!(!cycle(&store).await);
        }
        wait::until_async("a short program has one connection", async || connections(&server) == 1).await;
        open_socket(&store).await;
        let clients: String = command(&server, &["CLIENT", "LIST"]);
        let is_ours =
            |line: &&str| line.contains(" db=3 ") && line.contains("user=locks") == url.contains("locks:");
        assert_eq!(clients.lines().filter(is_ours).count(), 2, "{clients}");

        let first = claim("job");
        let second = claim("job");
        let token = direct_grant(&store, &first).unwrap().token;
        assert_renewed(&store, &first, token).await;
        assert_eq!(direct_grant(&store, &second), None);
        assert!(store.inspect(&first.name).await.unwrap().waiters.is_empty());
        let _: () = command(&server, &["SCRIPT", "FLUSH"]);
        let release = || store.direct().unwrap().release(&first.name, first.id, TIMEOUT).unwrap().unwrap();
        assert_eq!([release(), release()], [Release::Released, Release::NotHeld]);
        assert!(direct_grant(&store, &second).unwrap().token > token);
        end(&store, &second).await;

        store.close().await.unwrap();
        wait::until_async("both connections are closed", async || connections(&server) == 0).await;
    }
}

#[tokio::test]
async fn respects_and_serves_the_queue() {
    let server = server!();
    let other = store(&server, "?timeout=30s");
    let store = store(&server, "?timeout=30s");
    open_socket(&store).await;
    let holder = claim("job");
    let waiter = Claim { queue_policy: QueuePolicy::Fifo, ..shared("job") };
    direct_grant(&store, &holder).unwrap();
    let cursor = waits(&other, &waiter).await;
    store.direct().unwrap().release(&holder.name, holder.id, TIMEOUT).unwrap().unwrap();
    other.changed(&waiter.name, &cursor).await.unwrap();
    granted(&other, &waiter).await;
    assert_eq!(direct_grant(&store, &claim("job")), None);
    assert_eq!(direct_grant(&store, &shared("free")), None);
}

#[tokio::test]
async fn timeout_has_an_unknown_outcome_and_discards_the_socket() {
    let server = server!();
    let store = store(&server, "?timeout=30s");
    let late = claim("job");
    open_socket(&store).await;
    server.signal(Signal::STOP);
    let result = store.direct().unwrap().claim(&late, Duration::from_millis(50));
    server.signal(Signal::CONT);
    let error = result.unwrap().unwrap_err();
    assert!(error.outcome_unknown() && error.is_retryable(), "{error}");
    assert_eq!(direct_grant(&store, &claim("next")), None);
    end(&store, &late).await;
    wait::until_async("the server has finished with the socket", async || connections(&server) == 1).await;
    granted(&store, &non_blocking(claim("job"))).await;
}

#[tokio::test]
async fn socket_closed_by_the_server_allows_a_retry_and_is_reopened() {
    let server = server!();
    let url = format!("redis://{LOGIN}{}?timeout=30s", server.running().address());
    let store = RedisStore::open(&url.parse().unwrap()).unwrap();
    let job = claim("job");
    open_socket(&store).await;
    let clients: String = command(&server, &["CLIENT", "LIST"]);
    let ids = clients.lines().filter(|line| line.contains("cmd=eval"));
    let newest =
        ids.filter_map(|line| line.strip_prefix("id=")?.split(' ').next()?.parse::<u64>().ok()).max();
    let _: i64 = command(&server, &["CLIENT", "KILL", "ID", &newest.unwrap().to_string()]);
    if let Some(result) = store.direct().unwrap().claim(&job, TIMEOUT) {
        assert!(result.unwrap_err().is_retryable());
    }
    store.persist(&job).await.unwrap();
    assert_eq!(store.claim(&job, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
    open_socket(&store).await;
}

#[tokio::test]
async fn another_server_at_the_same_address_is_not_used() {
    let server = server!();
    let other = server!();
    let link = server.dir().join("link");
    symlink(server.socket(), &link).unwrap();
    let store =
        RedisStore::open(&format!("redis+unix://{LOGIN}{}?timeout=30s", link.display()).parse().unwrap())
            .unwrap();
    cycle(&store).await;
    std::fs::remove_file(&link).unwrap();
    symlink(other.socket(), &link).unwrap();
    let mut observer = other.connect();
    let mut accepted = || {
        let stats: redis::InfoDict = redis::cmd("INFO").arg("stats").query(&mut observer).unwrap();
        stats.get::<u64>("total_connections_received").unwrap()
    };
    // A second connection shows that the first was rejected.
    let before = accepted();
    while accepted() < before + 2 {
        assert!(!cycle(&store).await);
    }
    assert_eq!(command::<i64>(&other, &["DBSIZE"]), 0);
}

#[tokio::test]
async fn works_over_tls_with_a_client_certificate() {
    if let Some(reason) = skip_reason() {
        return leasehold_testbed::servers::skip(reason);
    }
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let redis = Redis { tls: true, ..Redis::default() }.line("tls-auth-clients yes");
        let server = Server::with_config(redis.line(format!("tls-protocols {protocol}"))).unwrap();
        let identity = Certificates::of(server.running().folder()).identity();
        let url = format!("{}&{identity}&timeout=30s", tls_url(server.running()));
        let store = RedisStore::open(&url.parse().unwrap()).unwrap();
        let job = claim("job");
        open_socket(&store).await;
        let token = direct_grant(&store, &job).unwrap().token;
        assert_renewed(&store, &job, token).await;
        // The source of this script fills several TLS records.
        let _: () = command(&server, &["SCRIPT", "FLUSH"]);
        assert_eq!(
            store.direct().unwrap().release(&job.name, job.id, TIMEOUT).unwrap().unwrap(),
            Release::Released
        );

        server.signal(Signal::STOP);
        let result = store.direct().unwrap().claim(&claim("late"), Duration::from_millis(50));
        server.signal(Signal::CONT);
        assert!(result.unwrap().unwrap_err().outcome_unknown());
        open_socket(&store).await;
    }
}

#[test]
fn is_not_offered_with_tombstones_or_in_a_cluster() {
    for url in ["redis://localhost?tombstones=always", "redis+cluster://localhost"] {
        assert!(RedisStore::open(&url.parse().unwrap()).unwrap().direct().is_none(), "{url}");
    }
}
