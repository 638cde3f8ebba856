//! A user transaction can keep a lease from passing to another holder until the transaction ends.

use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, soon};
use leasehold_core::{Claim, ClaimKind, LockMode, Release, Renew, Renewal, State, Store as _, Token};
use leasehold_fence::mysql::KEEP_LEASE;
use leasehold_mysql::MySqlStore;
use leasehold_testbed::servers::mysql::{Flavor, Mysqld, query, url};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_testbed::wait;
use sqlx::{AssertSqlSafe, Connection as _, MySqlConnection};

async fn connect(server: &Server) -> MySqlConnection {
    MySqlConnection::connect(&url(server)).await.unwrap()
}

fn open(server: &Server) -> MySqlStore {
    MySqlStore::open(&format!("{}?timeout=10s", url(server)).parse().unwrap()).unwrap()
}

async fn keeps_lease(db: &mut MySqlConnection, name: &str, token: Token) -> bool {
    let query = sqlx::query(KEEP_LEASE).bind(name).bind(token.as_i64());
    query.fetch_optional(db).await.unwrap().is_some()
}

async fn execute(db: &mut MySqlConnection, sql: &str) {
    sqlx::raw_sql(AssertSqlSafe(sql.to_owned())).execute(db).await.unwrap();
}

/// Waits until a transaction is blocked on a row lock.
async fn wait_until_blocked(server: &Server) {
    // `innodb_trx` is unusable here: its cache never refreshes if it is polled more than ten times a second.
    let waiting = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'";
    wait::until_async("a transaction blocks on a row lock", async || {
        !query(server, waiting).unwrap().ends_with("\t0")
    })
    .await;
}

async fn expired_lease_is_kept_until_the_transaction_ends(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let store = open(&server);
    let other = open(&server);
    let mut db = connect(&server).await;
    for level in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        let held = Claim { ttl: Duration::from_secs(3), ..claim("job") };
        let token = granted(&store, &held).await;
        execute(&mut db, &format!("SET TRANSACTION ISOLATION LEVEL {level}; START TRANSACTION")).await;
        assert!(keeps_lease(&mut db, "job", token).await);
        let next = claim("job");
        let wanted = next.clone();
        let store = other.clone();
        let acquiring = tokio::spawn(async move {
            loop {
                // Retry if the wait for the row lock times out.
                let Ok(status) = store.claim(&wanted, ClaimKind::Ordinary).await else { continue };
                if let State::Granted(grant) = status.state {
                    return grant.token;
                }
                drop(
                    tokio::time::timeout(Duration::from_secs(1), store.changed(&wanted.name, &status.cursor))
                        .await,
                );
            }
        });
        let unexpired = "SELECT count(*) FROM leasehold_claim WHERE token IS NOT NULL
                    AND until_at > TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";
        wait::until_async("the lease expires", async || query(&server, unexpired).unwrap() == "0").await;
        wait_until_blocked(&server).await;
        assert!(!acquiring.is_finished());
        execute(&mut db, "COMMIT").await;
        let newer = soon("the next claim is granted", acquiring).await.unwrap();
        assert!(newer > token);
        assert!(!keeps_lease(&mut db, "job", token).await, "the old lease has ended");
        assert!(keeps_lease(&mut db, "job", newer).await && !keeps_lease(&mut db, "Job", newer).await);
        assert_eq!(end(&other, &next).await, Release::Released);
    }
}

async fn lease_check_sees_concurrent_changes(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let store = open(&server);
    let mut one = connect(&server).await;
    let token = granted(&store, &claim("job")).await;
    for (sql, end, kept) in [
        ("DELETE FROM leasehold_claim", "ROLLBACK", true),
        ("UPDATE leasehold_claim SET renewals = renewals + 1", "COMMIT", true),
        ("DELETE FROM leasehold_claim", "COMMIT", false),
    ] {
        execute(&mut one, &format!("START TRANSACTION; {sql}")).await;
        let mut db = connect(&server).await;
        let checking = tokio::spawn(async move { keeps_lease(&mut db, "job", token).await });
        wait_until_blocked(&server).await;
        execute(&mut one, end).await;
        assert_eq!(soon("a response", checking).await.unwrap(), kept, "{sql}, {end}");
    }
}

async fn blocked_claim_is_not_granted_after_cancellation(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let store = open(&server);
    let mut db = connect(&server).await;
    let first = claim("job");
    let abandoned = claim("job");
    granted(&store, &first).await;
    end(&store, &first).await;
    execute(&mut db, "START TRANSACTION; SELECT 1 FROM leasehold_name FOR UPDATE").await;
    tokio::select! {
        answer = store.claim(&abandoned, ClaimKind::Ordinary) => panic!("it was not blocked: {answer:?}"),
        () = wait_until_blocked(&server) => {}
    }
    execute(&mut db, "COMMIT").await;
    granted(&store, &claim("job")).await;
}

async fn pinned_leases_cost_no_other_renewal(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let store = open(&server);
    let mut db = connect(&server).await;
    let reader = || Claim { lock_mode: LockMode::SHARED, ..claim("readers") };
    let mut batch = Vec::new();
    // More pinned leases than renewals have connections. The last one expires beside another holder of its lock.
    let pinned = ["a", "b", "c", "d"].map(claim).into_iter();
    let pinned = pinned.chain([reader(), Claim { ttl: Duration::from_secs(3), ..reader() }]);
    for claim in (0..20).map(|at| claim(&format!("free:{at}"))).chain([reader()]).chain(pinned) {
        batch.push(Renew::first(&claim, granted(&store, &claim).await));
    }
    let (free, pinned) = batch.split_at(21);
    execute(&mut db, "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; BEGIN").await;
    for Renew { claim, tenure, .. } in pinned {
        assert!(keeps_lease(&mut db, claim.name.as_str(), tenure.token).await);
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
    execute(&mut db, "COMMIT").await;
    let results = retries.join_all().await;
    assert!(results.iter().all(is_kept), "{results:?}");
}

on_both_servers!(
    pinned_leases_cost_no_other_renewal,
    expired_lease_is_kept_until_the_transaction_ends,
    lease_check_sees_concurrent_changes,
    blocked_claim_is_not_granted_after_cancellation,
);
