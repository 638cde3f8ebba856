//! Session locks: the holder is notified when its session ends, and a transaction-mode pooler is detected.

use std::time::Duration;

use leasehold_conformance::by_hand::soon;
use leasehold_core::{LockName, StoreUrl};
use leasehold_harness::faults::proxy::{Mode, Proxy};
use leasehold_harness::servers::pgbouncer::{self, PgBouncer};
use leasehold_harness::servers::postgres::{Postgres, ask, terminate_backends, url};
use leasehold_harness::servers::{Server, there};
use leasehold_postgres::advisory::SessionLock;

fn job() -> LockName {
    LockName::parse("job").unwrap()
}

fn start() -> Option<(Server, StoreUrl)> {
    let server = there(Postgres::default().start())?;
    let url = url(&server).parse().unwrap();
    Some((server, url))
}

/// Waits until the given numbers of advisory locks are held and waited for.
async fn locks(server: &Server, held: &str, waited_for: &str) {
    let counts = "SELECT count(*) FILTER (WHERE granted), count(*) FILTER (WHERE NOT granted)
                  FROM pg_locks WHERE locktype = 'advisory'";
    let wanted = format!("{held}|{waited_for}");
    soon(&wanted, async {
        while ask(server, counts).unwrap() != wanted {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn one_has_it_the_next_one_waits_and_nothing_is_left() {
    let Some((server, url)) = start() else { return };
    let lock = SessionLock::lock(&url, &job()).await.unwrap();
    assert!(SessionLock::try_lock(&url, &job()).await.unwrap().is_none());
    let next = tokio::spawn({
        let url = url.clone();
        async move { SessionLock::lock(&url, &job()).await }
    });
    locks(&server, "1", "1").await;
    lock.release().await.unwrap();
    let next = soon("its turn", next).await.unwrap().unwrap();
    let waiting = tokio::spawn({
        let url = url.clone();
        async move { SessionLock::lock(&url, &job()).await }
    });
    locks(&server, "1", "1").await;
    waiting.abort();
    locks(&server, "1", "0").await;
    drop(next);
    locks(&server, "0", "0").await;
    assert!(SessionLock::try_lock(&url, &job()).await.unwrap().is_some());
}

#[tokio::test]
async fn who_has_it_is_told_when_its_session_ends() {
    let Some((server, url)) = start() else { return };
    let lock = SessionLock::lock(&url, &job()).await.unwrap();
    assert!(terminate_backends(&server).unwrap() > 0);
    let why = soon("told", lock.lost()).await;
    assert!(why.to_string().contains("ended"), "{why}");
    let other = SessionLock::try_lock(&url, &job()).await.unwrap();
    assert!(other.is_some(), "it is free, and nobody took it back behind our back");
    assert!(lock.release().await.is_err());
}

#[tokio::test]
async fn who_has_it_is_told_before_the_server_gives_it_to_another() {
    let Some((server, direct)) = start() else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let url = format!("postgres://locks@{}/locks", proxy.address()).parse().unwrap();
    let lock = SessionLock::lock(&url, &job()).await.unwrap();
    proxy.set(Mode::FreezeOld);
    let next = tokio::spawn(async move { SessionLock::lock(&direct, &job()).await });
    soon("told", lock.lost()).await;
    assert!(!next.is_finished(), "the server still waits for the silent one");
    soon("its turn", next).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_pooler_that_lends_sessions_by_the_transaction_is_refused() {
    let Some((server, _)) = start() else { return };
    for order in ["server_round_robin = 0", "server_round_robin = 1"] {
        let Some(pooler) = there(PgBouncer::at(server.address()).line(order).start()) else { return };
        let url = pgbouncer::url(&pooler).parse().unwrap();
        for _ in 0..3 {
            let refused = SessionLock::try_lock(&url, &job()).await.unwrap_err();
            assert!(refused.to_string().contains("transaction mode"), "{refused}");
            assert!(refused.help().unwrap().contains("connect directly to the server"));
        }
    }
    locks(&server, "0", "0").await;
    let whole = PgBouncer::at(server.address()).line("pool_mode = session").start();
    let Some(pooler) = there(whole) else { return };
    let lock = SessionLock::lock(&pgbouncer::url(&pooler).parse().unwrap(), &job()).await.unwrap();
    locks(&server, "1", "0").await;
    lock.release().await.unwrap();
}
