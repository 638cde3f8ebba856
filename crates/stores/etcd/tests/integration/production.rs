//! Tokens that the cluster no longer accepts, silent connections, and a database that fills up.

use std::io::Write as _;

use futures_util::future::join_all;
use leasehold_conformance::direct::{claim, granted, soon};
use leasehold_core::{Doctor as _, Health, LockName, Store as _};
use leasehold_etcd::EtcdStore;
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::etcd::{Etcd, Members, put_all, url, url_at};
use leasehold_testbed::servers::{Server, or_skip, patient};
use leasehold_testbed::wait;

fn open(url: &str) -> EtcdStore {
    EtcdStore::open(&url.parse().unwrap()).unwrap()
}

#[tokio::test]
async fn requests_on_a_silent_connection_share_the_next_one() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let store = open(&(url_at(&server, proxy.address()) + "?timeout=5s"));
    let name = LockName::parse("a").unwrap();
    store.inspect(&name).await.unwrap();
    proxy.set(Mode::FreezeOld);
    for snapshot in join_all((0..100).map(|_| store.inspect(&name))).await {
        snapshot.unwrap();
    }
    assert_eq!(proxy.counts().connections, 2);
}

/// The new cluster holds back its response until its log has reached the index in the token.
#[tokio::test]
async fn token_of_a_cluster_with_a_longer_log_is_replaced() {
    let Some(old) = or_skip(Etcd::default().start()) else { return };
    let Some(new) = or_skip(Etcd::default().start()) else { return };
    for _ in 0..20 {
        put_all(&old, &["key".to_owned()], "").unwrap();
    }
    let proxy = Proxy::start(old.address(), 1).unwrap();
    let store = open(&url_at(&old, proxy.address()));
    let name = LockName::parse("a").unwrap();
    soon("the old cluster responds", async { while store.inspect(&name).await.is_err() {} }).await;
    proxy.redirect_to(new.address());
    soon("the new cluster responds", async { while store.inspect(&name).await.is_err() {} }).await;
}

#[tokio::test]
async fn watch_replaces_an_expired_token() {
    let Some(server) = or_skip(Etcd::default().arg("--auth-token-ttl=1").start()) else { return };
    let store = open(&(url(&server) + "?timeout=5s"));
    let name = LockName::parse("job").unwrap();
    let cursor = store.inspect(&name).await.unwrap().cursor;
    // The server checks once a second for unused tokens, and shows nothing of that.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    granted(&open(&patient(&url(&server))), &claim("job")).await;
    soon("the change is seen", store.changed(&name, &cursor)).await.unwrap();
}

#[tokio::test]
async fn doctor_warns_without_compaction_and_near_the_quota() {
    let Some(one) = or_skip(Members::start(1, &Etcd::default().arg("--quota-backend-bytes=2097152"))) else {
        return;
    };
    let store = open(&one.url("?timeout=20s"));
    let health =
        async |name: &str| store.checkup().await.into_iter().find(|check| check.name == name).unwrap().health;
    assert_eq!([health("compaction").await, health("quota").await], [Health::Warning, Health::Ok]);
    for _ in 0..50 {
        put_all(&one.servers[0], &["key".to_owned()], &"x".repeat(50_000)).unwrap();
        if health("quota").await == Health::Warning {
            break;
        }
    }
    one.compact(0).unwrap();
    assert_eq!([health("compaction").await, health("quota").await], [Health::Ok, Health::Warning]);
}

/// Counts the reads that have waited for a leader in vain.
fn stalled_reads(server: &Server) -> u64 {
    let mut stream = std::net::TcpStream::connect(server.address()).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let metrics = std::io::read_to_string(stream).unwrap();
    let count =
        |name: &str| metrics.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok()).unwrap();
    count("etcd_server_slow_read_indexes_total ") + count("etcd_server_read_indexes_failed_total ")
}

#[tokio::test]
async fn member_without_a_leader_is_left_without_waiting_for_one() {
    let config = Etcd::default().without_login();
    let Some(mut three) = or_skip(Members::start(3, &config)) else { return };
    let Some(healthy) = or_skip(config.start()) else { return };
    three.servers[1..].iter_mut().for_each(Server::kill);
    let has_no_leader = || Ok(three.query(0, "/v3/maintenance/status", "{}")?["leader"].is_null());
    wait::try_until("the member has no leader", has_no_leader).unwrap();

    let before = stalled_reads(&three.servers[0]);
    let url = format!("etcd://{},{}?timeout=60s", three.servers[0].address(), healthy.address());
    // Each client starts at a random member.
    let inspect = async |_| open(&url).inspect(&LockName::parse("a").unwrap()).await.unwrap();
    join_all((0..30).map(inspect)).await;
    assert_eq!(stalled_reads(&three.servers[0]), before);
}
