//! Locks in user transactions: keeping a lease until the transaction ends, and PostgreSQL's own locks for
//! callers that need no lease.

use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, soon};
use leasehold_core::{
    Claim, ClaimKind, LockMode, QueuePolicy, Release, Renew, Renewal, State, Store as _, Token,
};
use leasehold_fence::postgres::KEEP_LEASE;
use leasehold_postgres::{PostgresStore, advisory};
use leasehold_testbed::servers::postgres::{Postgres, query, url};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_testbed::wait;
use tokio_postgres::{Client, NoTls};

async fn connect(server: &Server) -> Client {
    let (client, connection) = tokio_postgres::connect(&url(server), NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

fn open(server: &Server) -> PostgresStore {
    PostgresStore::open(&format!("{}?timeout=10s", url(server)).parse().unwrap()).unwrap()
}

async fn keeps_lease(db: &Client, name: &str, token: Token) -> bool {
    db.query_opt(KEEP_LEASE, &[&name, &token.as_i64()]).await.unwrap().is_some()
}

async fn execute(db: &Client, sql: &str) {
    db.batch_execute(sql).await.unwrap();
}

/// Waits until a transaction is blocked on a lock.
async fn wait_until_blocked(server: &Server) {
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
    wait::until_async("a transaction blocks on a row lock", async || query(server, waiting).unwrap() != "0")
        .await;
}

#[tokio::test]
async fn expired_lease_is_kept_until_the_transaction_ends() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let store = open(&server);
    let other = open(&server);
    let db = connect(&server).await;
    for level in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        let held = Claim { ttl: Duration::from_secs(3), ..claim("job") };
        let token = granted(&store, &held).await;
        execute(&db, &format!("BEGIN ISOLATION LEVEL {level}")).await;
        assert!(keeps_lease(&db, "job", token).await);
        // While the lease is valid, a non-blocking claim returns without waiting for the transaction.
        let tried = other
            .claim(&Claim { queue_policy: QueuePolicy::Now, ..claim("job") }, ClaimKind::Ordinary)
            .await
            .unwrap();
        assert!(matches!(tried.state, State::Waiting { .. }), "{tried:?}");
        let next = claim("job");
        let wanted = next.clone();
        let store = other.clone();
        let acquiring = tokio::spawn(async move {
            loop {
                let status = store.claim(&wanted, ClaimKind::Ordinary).await.unwrap();
                if let State::Granted(grant) = status.state {
                    return grant.token;
                }
                drop(
                    tokio::time::timeout(Duration::from_secs(1), store.changed(&wanted.name, &status.cursor))
                        .await,
                );
            }
        });
        // The waiter blocks on the row only after the lease has expired.
        wait_until_blocked(&server).await;
        assert!(!acquiring.is_finished());
        execute(&db, "COMMIT").await;
        let newer = soon("the next claim is granted", acquiring).await.unwrap();
        assert!(newer > token);
        assert!(!keeps_lease(&db, "job", token).await, "the old lease has ended");
        assert!(keeps_lease(&db, "job", newer).await && !keeps_lease(&db, "other", newer).await);
        assert_eq!(end(&other, &next).await, Release::Released);
    }
}

#[tokio::test]
async fn lease_check_sees_concurrent_changes() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let store = open(&server);
    let one = connect(&server).await;
    let token = granted(&store, &claim("job")).await;
    for (sql, end, kept) in [
        ("DELETE FROM leasehold_claim", "ROLLBACK", true),
        ("UPDATE leasehold_claim SET renewals = renewals + 1", "COMMIT", true),
        ("DELETE FROM leasehold_claim", "COMMIT", false),
    ] {
        execute(&one, &format!("BEGIN; {sql}")).await;
        let db = connect(&server).await;
        let checking = tokio::spawn(async move { keeps_lease(&db, "job", token).await });
        wait_until_blocked(&server).await;
        execute(&one, end).await;
        assert_eq!(soon("a response", checking).await.unwrap(), kept, "{sql}, {end}");
    }
}

#[tokio::test]
async fn lease_check_accepts_local_handoff_tokens() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let db = connect(&server).await;
    let first = granted(&open(&server), &Claim { tokens: 5, ..claim("job") }).await.as_i64();
    for (token, kept) in [(first - 1, false), (first, true), (first + 4, true), (first + 5, false)] {
        assert_eq!(
            db.query_opt(KEEP_LEASE, &[&"job", &token]).await.unwrap().is_some(),
            kept,
            "{}",
            token - first
        );
    }
}

#[tokio::test]
async fn advisory_lock_ends_with_its_transaction_or_savepoint() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let one = connect(&server).await;
    let other = connect(&server).await;
    let free = async || -> bool { other.query_one(advisory::TRY_LOCK, &[&"job"]).await.unwrap().get(0) };
    for end in ["COMMIT", "ROLLBACK", "ROLLBACK TO before"] {
        execute(&one, "BEGIN; SAVEPOINT before").await;
        one.execute(advisory::LOCK, &[&"job"]).await.unwrap();
        assert!(!free().await);
        execute(&one, end).await;
        assert!(free().await, "{end}");
        execute(&one, "ROLLBACK").await;
    }
    execute(&one, "BEGIN").await;
    one.execute(advisory::LOCK, &[&"job"]).await.unwrap();
    granted(&open(&server), &claim("job")).await;
}

#[tokio::test]
async fn pinned_leases_cost_no_other_renewal() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let store = open(&server);
    let db = connect(&server).await;
    let reader = || Claim { lock_mode: LockMode::SHARED, ..claim("readers") };
    let mut batch = Vec::new();
    // More pinned leases than renewals have connections. The last one expires beside another holder of its lock.
    let pinned = ["a", "b", "c", "d"].map(claim).into_iter();
    let pinned = pinned.chain([reader(), Claim { ttl: Duration::from_secs(3), ..reader() }]);
    for claim in (0..20).map(|at| claim(&format!("free:{at}"))).chain([reader()]).chain(pinned) {
        batch.push(Renew::first(&claim, granted(&store, &claim).await));
    }
    let (free, pinned) = batch.split_at(21);
    execute(&db, "BEGIN").await;
    for Renew { claim, tenure, .. } in pinned {
        assert!(keeps_lease(&db, claim.name.as_str(), tenure.token).await);
    }
    let is_kept = |result: &leasehold_core::Result<Renewal>| matches!(result, Ok(Renewal::Kept { .. }));
    let results = store.renew(&batch).await;
    assert!(results[..21].iter().all(is_kept) && results[21..].iter().all(Result::is_err), "{results:?}");

    let mut retries = tokio::task::JoinSet::new();
    for renew in pinned[..5].iter().rev() {
        let store = store.clone();
        let alone = [renew.clone()];
        retries.spawn(async move { store.renew(&alone).await.remove(0) });
    }
    wait_until_blocked(&server).await;
    wait::until_async("the short lease expires", async || {
        store.inspect(&reader().name).await.unwrap().holders.len() != 3
    })
    .await;
    for batch in [&free[..20], &free[..1], &free[20..]] {
        let results = store.renew(batch).await;
        assert!(results.iter().all(is_kept), "{results:?}");
    }
    assert_eq!(store.inspect(&reader().name).await.unwrap().holders[0].renewals, 2);
    let leases: Vec<_> = free[..20].iter().map(|it| (it.claim.name.clone(), it.claim.id)).collect();
    store.release_settled(&leases, &|_, result| assert_eq!(result.unwrap(), Release::Released)).await;
    execute(&db, "COMMIT").await;
    let results = retries.join_all().await;
    assert!(results.iter().all(is_kept), "{results:?}");
}
