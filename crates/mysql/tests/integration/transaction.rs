//! A user transaction can keep a lease from passing to another holder until the transaction ends.

use std::time::Duration;

use leasehold_conformance::by_hand::{claim, end, granted, soon};
use leasehold_core::{Claim, Release, State, Store as _, Token};
use leasehold_fence::mysql::KEEP_LEASE;
use leasehold_harness::servers::mysql::{Flavor, Mysqld, ask, url};
use leasehold_harness::servers::{Server, there};
use leasehold_mysql::MySqlStore;
use sqlx::{AssertSqlSafe, Connection as _, MySqlConnection};

async fn connect(server: &Server) -> MySqlConnection {
    MySqlConnection::connect(&url(server)).await.unwrap()
}

fn open(server: &Server) -> MySqlStore {
    MySqlStore::open(&format!("{}?timeout=10s", url(server)).parse().unwrap()).unwrap()
}

async fn keeps(db: &mut MySqlConnection, name: &str, token: Token) -> bool {
    let asked = sqlx::query(KEEP_LEASE).bind(name).bind(token.as_i64());
    asked.fetch_optional(db).await.unwrap().is_some()
}

async fn tell(db: &mut MySqlConnection, words: &str) {
    sqlx::raw_sql(AssertSqlSafe(words.to_owned())).execute(db).await.unwrap();
}

/// Waits until a transaction is blocked on a row lock.
async fn somebody_waits(server: &Server) {
    // `innodb_trx` is unusable here: its cache never refreshes if it is polled more than ten times a second.
    let waiting = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'";
    soon("somebody waits for a row", async {
        while ask(server, waiting).unwrap().ends_with("\t0") {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

async fn a_lease_that_runs_out_under_a_transaction_is_nobody_elses_before_that_ends(flavor: Flavor) {
    let Some(server) = there(Mysqld::new(flavor).start()) else { return };
    let (store, other, mut db) = (open(&server), open(&server), connect(&server).await);
    for level in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        let held = Claim { ttl: Duration::from_secs(1), ..claim("job") };
        let token = granted(&store, &held).await;
        tell(&mut db, &format!("SET TRANSACTION ISOLATION LEVEL {level}; START TRANSACTION")).await;
        assert!(keeps(&mut db, "job", token).await);
        let next = claim("job");
        let (wanted, store) = (next.clone(), other.clone());
        let taking = tokio::spawn(async move {
            loop {
                // Retry if the wait for the row lock times out.
                let Ok(standing) = store.claim(&wanted).await else { continue };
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
        let over = "SELECT count(*) FROM leasehold_claim WHERE token IS NOT NULL
                    AND until_at > TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";
        soon("it has run out", async {
            while ask(&server, over).unwrap() != "0" {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
        .await;
        somebody_waits(&server).await;
        assert!(!taking.is_finished());
        tell(&mut db, "COMMIT").await;
        let newer = soon("the next one has it", taking).await.unwrap();
        assert!(newer > token);
        assert!(!keeps(&mut db, "job", token).await, "it is over");
        assert!(keeps(&mut db, "job", newer).await && !keeps(&mut db, "Job", newer).await);
        assert_eq!(end(&other, &next).await, Release::Released);
    }
}

async fn what_happens_to_the_lease_while_a_transaction_asks_for_it_counts(flavor: Flavor) {
    let Some(server) = there(Mysqld::new(flavor).start()) else { return };
    let (store, mut one) = (open(&server), connect(&server).await);
    let token = granted(&store, &claim("job")).await;
    for (words, end, kept) in [
        ("DELETE FROM leasehold_claim", "ROLLBACK", true),
        ("UPDATE leasehold_claim SET renewals = renewals + 1", "COMMIT", true),
        ("DELETE FROM leasehold_claim", "COMMIT", false),
    ] {
        tell(&mut one, &format!("START TRANSACTION; {words}")).await;
        let mut db = connect(&server).await;
        let asking = tokio::spawn(async move { keeps(&mut db, "job", token).await });
        somebody_waits(&server).await;
        tell(&mut one, end).await;
        assert_eq!(soon("an answer", asking).await.unwrap(), kept, "{words}, {end}");
    }
}

async fn a_blocked_claim_is_not_granted_after_its_caller_gave_up(flavor: Flavor) {
    let Some(server) = there(Mysqld::new(flavor).start()) else { return };
    let (store, mut db) = (open(&server), connect(&server).await);
    let (first, abandoned) = (claim("job"), claim("job"));
    granted(&store, &first).await;
    end(&store, &first).await;
    tell(&mut db, "START TRANSACTION; SELECT 1 FROM leasehold_name FOR UPDATE").await;
    tokio::select! {
        answer = store.claim(&abandoned) => panic!("it was not blocked: {answer:?}"),
        () = somebody_waits(&server) => {}
    }
    tell(&mut db, "COMMIT").await;
    granted(&store, &claim("job")).await;
}

on_both_servers!(
    a_lease_that_runs_out_under_a_transaction_is_nobody_elses_before_that_ends,
    what_happens_to_the_lease_while_a_transaction_asks_for_it_counts,
    a_blocked_claim_is_not_granted_after_its_caller_gave_up,
);
