//! Session locks: the holder is notified when its session ends, and a transaction-mode pooler is detected.

use leasehold_conformance::direct::soon;
use leasehold_core::{LockName, StoreUrl};
use leasehold_postgres::advisory::SessionLock;
use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::pgbouncer::{self, PgBouncer};
use leasehold_testbed::servers::postgres::{LOGIN, Postgres, query, terminate_backends, url};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_testbed::wait;

fn job() -> LockName {
    LockName::parse("job").unwrap()
}

fn start() -> Option<(Server, StoreUrl)> {
    let server = or_skip(Postgres::default().start())?;
    let url = url(&server).parse().unwrap();
    Some((server, url))
}

/// Waits until the given numbers of advisory locks are held and waited for.
async fn wait_for_locks(server: &Server, held: &str, waited_for: &str) {
    let counts = "SELECT count(*) FILTER (WHERE granted), count(*) FILTER (WHERE NOT granted)
                  FROM pg_locks WHERE locktype = 'advisory'";
    let wanted = format!("{held}|{waited_for}");
    wait::until_async(&wanted, async || query(server, counts).unwrap() == wanted).await;
}

#[tokio::test]
async fn session_lock_excludes_and_leaves_nothing_behind() {
    let Some((server, url)) = start() else { return };
    let lock = SessionLock::lock(&url, &job()).await.unwrap();
    assert!(SessionLock::try_lock(&url, &job()).await.unwrap().is_none());
    let next = tokio::spawn({
        let url = url.clone();
        async move { SessionLock::lock(&url, &job()).await }
    });
    wait_for_locks(&server, "1", "1").await;
    lock.release().await.unwrap();
    let next = soon("the waiter is woken", next).await.unwrap().unwrap();
    let waiting = tokio::spawn({
        let url = url.clone();
        async move { SessionLock::lock(&url, &job()).await }
    });
    wait_for_locks(&server, "1", "1").await;
    waiting.abort();
    wait_for_locks(&server, "1", "0").await;
    drop(next);
    wait_for_locks(&server, "0", "0").await;
    assert!(SessionLock::try_lock(&url, &job()).await.unwrap().is_some());
}

#[tokio::test]
async fn holder_is_notified_when_its_session_ends() {
    let Some((server, url)) = start() else { return };
    let lock = SessionLock::lock(&url, &job()).await.unwrap();
    assert!(terminate_backends(&server).unwrap() > 0);
    let why = soon("the loss is reported", lock.lost()).await;
    assert!(why.to_string().contains("ended"), "{why}");
    let other = SessionLock::try_lock(&url, &job()).await.unwrap();
    assert!(other.is_some(), "the lock must be free, not reacquired");
    assert!(lock.release().await.is_err());
}

#[tokio::test]
async fn holder_is_notified_before_the_next_grant() {
    let Some((server, direct)) = start() else { return };
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let url = format!("postgres://{LOGIN}{}/locks", proxy.address()).parse().unwrap();
    let lock = SessionLock::lock(&url, &job()).await.unwrap();
    proxy.set(Mode::FreezeOld);
    let next = tokio::spawn(async move { SessionLock::lock(&direct, &job()).await });
    soon("the loss is reported", lock.lost()).await;
    assert!(!next.is_finished(), "the server has not yet ended the silent session");
    soon("the waiter is woken", next).await.unwrap().unwrap();
}

#[tokio::test]
async fn transaction_pooler_is_rejected() {
    let Some((server, _)) = start() else { return };
    for order in ["server_round_robin = 0", "server_round_robin = 1"] {
        let Some(pooler) = or_skip(PgBouncer::new(server.address()).line(order).start()) else { return };
        let url = pgbouncer::url(&pooler).parse().unwrap();
        for _ in 0..3 {
            let refused = SessionLock::try_lock(&url, &job()).await.unwrap_err();
            assert!(refused.to_string().contains("transaction mode"), "{refused}");
            assert!(refused.help().unwrap().contains("connect directly to the server"));
        }
    }
    wait_for_locks(&server, "0", "0").await;
    let session_mode = PgBouncer::new(server.address()).line("pool_mode = session").start();
    let Some(pooler) = or_skip(session_mode) else { return };
    let lock = SessionLock::lock(&pgbouncer::url(&pooler).parse().unwrap(), &job()).await.unwrap();
    wait_for_locks(&server, "1", "0").await;
    lock.release().await.unwrap();
}
