//! The limit on connections, hung servers, and an ensemble that is rebuilt.

use std::net::Ipv4Addr;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_conformance::direct::{claim, end, granted, renewed, soon};
use leasehold_core::StoreErrorKind::Protocol;
use leasehold_core::{Claim, ClaimKind, Renewal, State, Store as _};
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::zookeeper::{ZooKeeper, query, url, url_at};
use leasehold_testbed::servers::{Port, Server, or_skip};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;

use crate::support::{assert_error, name, open, use_lock, with_default_timeout};

/// Returns the number of connections, besides the one that asks.
fn connections(server: &Server) -> usize {
    let reply = query(server, "srvr").unwrap();
    reply.lines().find_map(|line| line.strip_prefix("Connections: ")).unwrap().parse::<usize>().unwrap() - 1
}

fn with_ttl(millis: u64) -> Claim {
    Claim { ttl: Duration::from_millis(millis), ..claim(&format!("job-{millis}")) }
}

#[tokio::test]
async fn ttls_above_the_limit_share_a_session() {
    let Some(server) = or_skip(ZooKeeper::default().start()) else { return };
    let store = open(&url(&server), "");
    for seconds in 100..170 {
        granted(&store, &with_ttl(seconds * 1000)).await;
    }
    assert!(connections(&server) <= 2, "the session that found the limit, and one for all later claims");
}

#[tokio::test]
async fn many_ttls_need_few_sessions_and_idle_ones_close() {
    let Some(server) = or_skip(ZooKeeper::default().start()) else { return };
    let store = open(&url(&server), "");
    let claims: Vec<_> = (0..70).map(|step| with_ttl(20_000 + step * 100)).collect();
    for (claim, status) in
        claims.iter().zip(join_all(claims.iter().map(|claim| store.claim(claim, ClaimKind::Ordinary))).await)
    {
        let State::Granted(grant) = status.unwrap().state else { panic!("{} is free", claim.name) };
        assert!(grant.ttl <= claim.ttl, "{grant:?}");
    }
    for claim in &claims {
        end(&store, claim).await;
    }
    soon("all but the last session close", async {
        while connections(&server) > 1 {
            store.inspect(&name("a")).await.unwrap();
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn full_server_is_told_from_a_proxy_without_a_server() {
    let Some(server) = or_skip(ZooKeeper::default().line("maxClientCnxns=2").start()) else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    proxy.set(Mode::Refuse);
    let error = open(&url_at(&server, proxy.address()), "").inspect(&name("a")).await.unwrap_err();
    assert!(!error.is_server_full(), "{error}");
    let stores = [(); 2].map(|()| open(&url(&server), ""));
    for store in &stores {
        soon("a connection is free", async { while store.inspect(&name("a")).await.is_err() {} }).await;
    }
    let error = open(&url(&server), "").inspect(&name("a")).await.unwrap_err();
    assert!(error.is_server_full() && error.help().unwrap().contains("maxClientCnxns"), "{error}");
    // An unused session makes room for the one that a claim needs.
    soon("the lock is granted", async {
        while stores[0].claim(&claim("a"), ClaimKind::Ordinary).await.is_err() {}
    })
    .await;
}

#[tokio::test]
async fn hung_server_is_left_and_then_avoided() {
    let Some(server) = or_skip(ZooKeeper::default().start()) else { return };
    let proxies = [(); 3].map(|()| Proxy::start(server.address(), 1).unwrap());
    let addresses = proxies.each_ref().map(|proxy| proxy.address().to_string()).join(",");
    let store = with_default_timeout(&url_at(&server, addresses));
    let held = claim("job");
    let token = granted(&store, &held).await;
    let hung = proxies.iter().max_by_key(|proxy| proxy.counts().requests).unwrap();
    hung.set(Mode::Freeze);
    let before = hung.counts().connections;
    // The first times out. The second may still be sent on the old connection.
    for _ in 0..2 {
        drop(renewed(&store, &held, token).await);
    }
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Kept { .. }));
    for seconds in 21..27 {
        granted(&store, &with_ttl(seconds * 1000)).await;
    }
    assert_eq!(hung.counts().connections, before);
}

#[tokio::test]
async fn rebuilt_ensemble_is_named() {
    let Some(old) = or_skip(ZooKeeper::default().start()) else { return };
    let Some(new) = or_skip(ZooKeeper::default().start()) else { return };
    let proxy = Proxy::start(old.address(), 1).unwrap();
    let store = open(&url_at(&old, proxy.address()), "");
    let held = claim("job");
    for _ in 0..20 {
        use_lock(&store, "earlier").await;
    }
    let token = granted(&store, &held).await;
    proxy.redirect_to(new.address());
    soon("the disconnect is reported", store.suspected_loss()).await;
    let error = renewed(&store, &held, token).await.unwrap_err();
    assert!(error.to_string().contains("rebuilt"), "{error}");
    assert!(matches!(renewed(&store, &held, token).await.unwrap(), Renewal::Lost));
    let error =
        store.claim(&Claim { seen: Some(token), ..claim("other") }, ClaimKind::Ordinary).await.unwrap_err();
    assert_error(&error, Protocol, "restart this program");
}

/// Only a server that is merely slow keeps its connection while the client tries another.
#[tokio::test]
async fn silent_connection_to_a_starting_server_is_given_up() {
    let port = Port::reserve().unwrap();
    let store = with_default_timeout(&format!("zookeeper://127.0.0.1:{}", port.number()));
    store.inspect(&name("a")).await.unwrap_err();

    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port.number())).await.unwrap();
    let client = async {
        loop {
            store.inspect(&name("a")).await.unwrap_err();
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let server = async {
        let (mut first, _) = listener.accept().await.unwrap();
        let mut received = Vec::new();
        tokio::select! {
            biased;
            closed = first.read_to_end(&mut received) => assert!(closed.unwrap() > 0),
            _ = listener.accept() => panic!("the silent connection is still open"),
        }
    };
    tokio::select! {
        () = client => {}
        () = server => {}
    }
}
