//! Locks in user transactions: keeping a lease until the transaction ends, and PostgreSQL's own locks for
//! callers that need no lease.

use std::time::Duration;

use leasehold_conformance::by_hand::{claim, end, granted, soon};
use leasehold_core::{Claim, QueuePolicy, Release, State, Store as _, Token};
use leasehold_fence::postgres::KEEP_LEASE;
use leasehold_harness::servers::postgres::{Postgres, ask, url};
use leasehold_harness::servers::{Server, there};
use leasehold_postgres::{PostgresStore, advisory};
use tokio_postgres::{Client, NoTls};

async fn connect(server: &Server) -> Client {
    let (client, connection) = tokio_postgres::connect(&url(server), NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

fn open(server: &Server) -> PostgresStore {
    PostgresStore::open(&format!("{}?timeout=10s", url(server)).parse().unwrap()).unwrap()
}

async fn keeps(db: &Client, name: &str, token: Token) -> bool {
    db.query_opt(KEEP_LEASE, &[&name, &token.as_i64()]).await.unwrap().is_some()
}

async fn tell(db: &Client, words: &str) {
    db.batch_execute(words).await.unwrap();
}

/// Waits until a transaction is blocked on a lock.
async fn somebody_waits(server: &Server) {
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
    soon("somebody waits for a row", async {
        while ask(server, waiting).unwrap() == "0" {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_lease_that_runs_out_under_a_transaction_is_nobody_elses_before_that_ends() {
    let Some(server) = there(Postgres::default().start()) else { return };
    let (store, other, db) = (open(&server), open(&server), connect(&server).await);
    for level in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        let held = Claim { ttl: Duration::from_secs(1), ..claim("job") };
        let token = granted(&store, &held).await;
        tell(&db, &format!("BEGIN ISOLATION LEVEL {level}")).await;
        assert!(keeps(&db, "job", token).await);
        // While the lease is valid, a non-blocking claim returns without waiting for the transaction.
        let tried = other.claim(&Claim { turn: QueuePolicy::Now, ..claim("job") }).await.unwrap();
        assert!(matches!(tried.state, State::Waiting { .. }), "{tried:?}");
        let next = claim("job");
        let (wanted, store) = (next.clone(), other.clone());
        let taking = tokio::spawn(async move {
            loop {
                let standing = store.claim(&wanted).await.unwrap();
                if let State::Granted(grant) = standing.state {
                    return grant.token;
                }
                drop(
                    tokio::time::timeout(
                        Duration::from_secs(1),
                        store.changed(&wanted.name, &standing.cursor),
                    )
                    .await,
                );
            }
        });
        // The waiter blocks on the row only after the lease has expired.
        somebody_waits(&server).await;
        assert!(!taking.is_finished());
        tell(&db, "COMMIT").await;
        let newer = soon("the next one has it", taking).await.unwrap();
        assert!(newer > token);
        assert!(!keeps(&db, "job", token).await, "it is over");
        assert!(keeps(&db, "job", newer).await && !keeps(&db, "other", newer).await);
        assert_eq!(end(&other, &next).await, Release::Released);
    }
}

#[tokio::test]
async fn what_happens_to_the_lease_while_a_transaction_asks_for_it_counts() {
    let Some(server) = there(Postgres::default().start()) else { return };
    let (store, one) = (open(&server), connect(&server).await);
    let token = granted(&store, &claim("job")).await;
    for (words, end, kept) in [
        ("DELETE FROM leasehold_claim", "ROLLBACK", true),
        ("UPDATE leasehold_claim SET renewals = renewals + 1", "COMMIT", true),
        ("DELETE FROM leasehold_claim", "COMMIT", false),
    ] {
        tell(&one, &format!("BEGIN; {words}")).await;
        let db = connect(&server).await;
        let asking = tokio::spawn(async move { keeps(&db, "job", token).await });
        somebody_waits(&server).await;
        tell(&one, end).await;
        assert_eq!(soon("an answer", asking).await.unwrap(), kept, "{words}, {end}");
    }
}

#[tokio::test]
async fn tokens_that_a_process_hands_on_by_itself_are_of_the_same_lease() {
    let Some(server) = there(Postgres::default().start()) else { return };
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
async fn a_lock_of_the_transactions_own_ends_with_it_or_with_a_savepoint_before_it() {
    let Some(server) = there(Postgres::default().start()) else { return };
    let (one, other) = (connect(&server).await, connect(&server).await);
    let free = async || -> bool { other.query_one(advisory::TRY_LOCK, &[&"job"]).await.unwrap().get(0) };
    for end in ["COMMIT", "ROLLBACK", "ROLLBACK TO before"] {
        tell(&one, "BEGIN; SAVEPOINT before").await;
        one.execute(advisory::LOCK, &[&"job"]).await.unwrap();
        assert!(!free().await);
        tell(&one, end).await;
        assert!(free().await, "{end}");
        tell(&one, "ROLLBACK").await;
    }
    tell(&one, "BEGIN").await;
    one.execute(advisory::LOCK, &[&"job"]).await.unwrap();
    granted(&open(&server), &claim("job")).await;
}
