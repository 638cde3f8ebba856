//! The `sqlx` example, on MariaDB. Deadlocks are also tested on MySQL.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../../crates/leasehold/tests/integration/support/warnings.rs"]
mod warnings;

use std::time::Duration;

use leasehold::db::{self, Dialect};
use leasehold::{Code, Error, JobOutcome, Lease, Leasehold};
use leasehold_examples::sqlx_database::SqlxDatabase;
use leasehold_testbed::servers::mysql::{Flavor, Mysqld, url};
use leasehold_testbed::servers::or_skip;
use sqlx::mysql::MySqlPoolOptions;
use sqlx::{Connection as _, MySqlConnection, MySqlPool};

use self::warnings::Warnings;

fn strict_client() -> Leasehold {
    Leasehold::builder().strict(true).memory()
}

async fn book(db: &mut SqlxDatabase) -> sqlx::Result<u64> {
    let done = sqlx::query("INSERT INTO payment () VALUES ()").execute(db.connection().await?).await?;
    Ok(done.last_insert_id())
}

/// Each call has a store of its own, so only the row can tell it that the work is done.
async fn pay(pool: MySqlPool) -> leasehold::Result<u64> {
    let payment = strict_client().idempotent("charge:1");
    let paid = payment.run_in(&mut SqlxDatabase::new(pool), async |_, db| book(db).await).await?;
    Ok(paid.unwrap())
}

async fn number(pool: &MySqlPool, query: &'static str) -> i64 {
    sqlx::query_scalar(query).fetch_one(pool).await.unwrap()
}

#[tokio::test]
async fn payment_is_booked_once_and_its_connection_is_left_as_it_was() {
    let Some(server) = or_skip(Mysqld::new(Flavor::MariaDb).start()) else { return };
    let pool = MySqlPoolOptions::new().max_connections(1).connect(&url(&server)).await.unwrap();
    let idle_limit = "SELECT CAST(@@SESSION.wait_timeout AS SIGNED)";
    let payments = "SELECT COUNT(*) FROM payment";
    let usual_limit = number(&pool, idle_limit).await;
    assert_eq!(pay(pool.clone()).await.unwrap_err().code(), Code::DATABASE);
    let payment_table = "CREATE TABLE payment (id BIGINT AUTO_INCREMENT PRIMARY KEY)";
    for table in [db::done_table(Dialect::MySql), db::fence_table(Dialect::MySql), payment_table] {
        sqlx::raw_sql(table).execute(&pool).await.unwrap();
    }
    let mut database = SqlxDatabase::new(pool.clone());

    let (booked, is_booked) = tokio::sync::oneshot::channel();
    let hang = async |_: &Lease, db: &mut SqlxDatabase| {
        booked.send(book(db).await?).unwrap();
        std::future::pending::<sqlx::Result<u64>>().await
    };
    let cancelled = strict_client().idempotent("charge:1");
    tokio::select! {
        _ = cancelled.run_in(&mut database, hang) => unreachable!("the work hangs"),
        id = is_booked => assert!(id.is_ok()),
    }
    assert_eq!(number(&pool, payments).await, 0, "dropping the future rolls back");

    let receipt = tokio::spawn(pay(pool.clone())).await.unwrap().unwrap();
    assert_eq!(pay(pool.clone()).await.unwrap(), receipt);
    assert_eq!(number(&pool, payments).await, 1);

    let lock = strict_client().lock("account:1");
    lock.run_in(Duration::from_secs(60), &mut database, async |_, db| book(db).await).await.unwrap().unwrap();
    assert_eq!(number(&pool, payments).await, 2);
    assert_eq!(number(&pool, idle_limit).await, usual_limit);

    let payment = strict_client().idempotent("charge:1");
    assert!(payment.forget_in(&mut database).await.unwrap().unwrap());
    assert_ne!(pay(pool.clone()).await.unwrap(), receipt);

    sqlx::raw_sql("UPDATE leasehold_done SET expires_ms = 1").execute(&pool).await.unwrap();
    assert_eq!(db::sweep(&mut database).await.unwrap().unwrap(), 1);

    Box::pin(inner_locks_lose_no_debit(&url(&server))).await;
    Box::pin(row_lock_loses_no_debit(&url(&server))).await;
    Box::pin(early_read_ignores_an_open_transaction(&url(&server))).await;
    Box::pin(begin_in_the_work_makes_a_savepoint(&pool)).await;
    Box::pin(deadlock_is_reported_only_if_the_work_goes_on(&url(&server))).await;
}

#[tokio::test]
async fn deadlock_on_mysql_is_reported_only_if_the_work_goes_on() {
    let Some(server) = or_skip(Mysqld::new(Flavor::MySql).start()) else { return };
    let pool = MySqlPool::connect(&url(&server)).await.unwrap();
    for table in [db::done_table(Dialect::MySql), db::fence_table(Dialect::MySql)] {
        sqlx::raw_sql(table).execute(&pool).await.unwrap();
    }
    Box::pin(deadlock_is_reported_only_if_the_work_goes_on(&url(&server))).await;
}

async fn execute(db: &mut SqlxDatabase, sql: &'static str) -> sqlx::Result<()> {
    sqlx::query(sql).execute(db.connection().await?).await.map(drop)
}

/// Makes `step` lose a deadlock when it asks for seat 2, or for the fence of the lock `taken`.
async fn lose_deadlock(
    url: &str,
    db: &mut SqlxDatabase,
    step: impl AsyncFnOnce(&mut SqlxDatabase) -> sqlx::Result<()>,
) -> sqlx::Result<()> {
    // InnoDB rolls back the transaction that has changed fewer rows.
    let change_many = "BEGIN; INSERT INTO seat SELECT a.id * 100 + b.id FROM seat a, seat b; \
                       INSERT INTO leasehold_fence VALUES ('taken', 1)";
    let mut rival = MySqlConnection::connect(url).await.unwrap();
    sqlx::raw_sql("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
        .execute(&mut rival)
        .await
        .unwrap();
    sqlx::raw_sql(change_many).execute(&mut rival).await.unwrap();
    sqlx::raw_sql("DELETE FROM seat WHERE id = 2").execute(&mut rival).await.unwrap();
    execute(db, "DELETE FROM seat WHERE id = 1").await.unwrap();
    let win = sqlx::raw_sql("DELETE FROM seat WHERE id = 1; ROLLBACK").execute(&mut rival);
    let (won, lost) = tokio::join!(win, step(db));
    won.unwrap();
    assert!(lost.as_ref().is_err_and(|error| error.to_string().contains("Deadlock")), "{lost:?}");
    lost
}

/// The pool has one connection, so no case may leave a trace on it that changes the next one.
async fn deadlock_is_reported_only_if_the_work_goes_on(url: &str) {
    let pool = MySqlPoolOptions::new().max_connections(1).connect(url).await.unwrap();
    let seats =
        "CREATE TABLE seat (id INT PRIMARY KEY); INSERT INTO seat VALUES (1), (2), (3), (4), (5), (6), (7)";
    sqlx::raw_sql(seats).execute(&pool).await.unwrap();
    let database = &mut SqlxDatabase::new(pool);
    let client = strict_client();
    let warnings = Warnings::collect();
    let is_reported = || warnings.take().iter().any(|line| line.contains("LH0567"));
    let take_seat = async |db: &mut SqlxDatabase| execute(db, "DELETE FROM seat WHERE id = 2").await;
    let call = client.idempotent("seat");

    let work = async |_: &Lease, db: &mut SqlxDatabase| lose_deadlock(url, db, take_seat).await;
    call.run_in(database, work).await.unwrap().unwrap_err();
    assert!(!is_reported(), "a call");

    let job = client.job("seats").period("1d");
    let outcome = job.run_in(database, async |_, db| lose_deadlock(url, db, take_seat).await).await.unwrap();
    assert!(matches!(outcome, JobOutcome::Ran(Err(_))), "{outcome:?}");
    assert!(!is_reported(), "a job");

    let work = async |_: &Lease, db: &mut SqlxDatabase| {
        execute(db, "ROLLBACK").await?;
        Err::<(), _>(sqlx::Error::RowNotFound)
    };
    call.run_in(database, work).await.unwrap().unwrap_err();
    assert!(is_reported(), "the work's own rollback");

    for name in ["free", "taken"] {
        let lock = client.lock(name);
        let inner = async |db: &mut SqlxDatabase| {
            lock.run_in(Duration::from_secs(60), db, async |_, db| take_seat(db).await).await.unwrap()
        };
        let work = async |_: &Lease, db: &mut SqlxDatabase| lose_deadlock(url, db, inner).await;
        call.run_in(database, work).await.unwrap().unwrap_err();
        assert!(!is_reported(), "the inner lock {name}");

        let work = async |_: &Lease, db: &mut SqlxDatabase| {
            let lost = lose_deadlock(url, db, inner).await;
            execute(db, "INSERT INTO seat SELECT MAX(id) + 1 FROM seat").await.unwrap();
            lost
        };
        call.run_in(database, work).await.unwrap().unwrap_err();
        assert!(is_reported(), "a write after the inner lock {name}");
    }

    let work = async |_: &Lease, db: &mut SqlxDatabase| {
        let lost = lose_deadlock(url, db, take_seat).await;
        execute(db, "INSERT INTO seat SELECT MAX(id) + 1 FROM seat").await.unwrap();
        lost
    };
    call.run_in(database, work).await.unwrap().unwrap_err();
    assert!(is_reported(), "a write after the deadlock");
}

/// The pool has one connection, so each call also shows that the one before has left sqlx without a transaction.
async fn begin_in_the_work_makes_a_savepoint(pool: &MySqlPool) {
    let payments = "SELECT COUNT(*) FROM payment";
    for (inner_commits, succeeds, booked) in
        [(true, false, 0), (false, false, 0), (true, true, 2), (false, true, 1)]
    {
        let before = number(pool, payments).await;
        let work = async |_: &Lease, db: &mut SqlxDatabase| {
            book(db).await?;
            let mut inner = db.connection().await?.begin().await?;
            sqlx::query("INSERT INTO payment () VALUES ()").execute(&mut *inner).await?;
            if inner_commits {
                inner.commit().await?;
            }
            if succeeds { Ok(()) } else { Err(sqlx::Error::RowNotFound) }
        };
        let call = strict_client().idempotent(format!("begin:{inner_commits}:{succeeds}"));
        let paid = call.run_in(&mut SqlxDatabase::new(pool.clone()), work).await.unwrap();
        assert_eq!(paid.is_ok(), succeeds, "{paid:?}");
        assert_eq!(number(pool, payments).await, before + booked);
        assert!(!pool.acquire().await.unwrap().is_in_transaction());
    }
}

async fn debit(db: &mut SqlxDatabase) -> sqlx::Result<()> {
    let connection = db.connection().await?;
    let balance: i64 = sqlx::query_scalar("SELECT balance FROM account").fetch_one(&mut *connection).await?;
    sqlx::query("UPDATE account SET balance = ?").bind(balance - 1).execute(connection).await.map(drop)
}

async fn debit_locked_row(db: &mut SqlxDatabase) -> sqlx::Result<()> {
    let connection = db.connection().await?;
    let read = sqlx::query_scalar("SELECT balance FROM account FOR UPDATE");
    let balance: i64 = read.fetch_one(&mut *connection).await?;
    sqlx::query("UPDATE account SET balance = ?").bind(balance - 1).execute(connection).await.map(drop)
}

/// The guide's form: calls with a row lock, each of which is sent twice.
async fn row_lock_loses_no_debit(url: &str) {
    let pool = MySqlPoolOptions::new().max_connections(4).connect(url).await.unwrap();
    sqlx::raw_sql("UPDATE account SET balance = 100").execute(&pool).await.unwrap();
    let client = strict_client();
    let mut calls = tokio::task::JoinSet::new();
    for order in (0..9).chain(0..9) {
        let call = client.idempotent(format!("row:{order}")).remember_forever();
        let mut database = SqlxDatabase::new(pool.clone());
        let work = async |_: &Lease, db: &mut SqlxDatabase| debit_locked_row(db).await;
        calls.spawn(async move { call.run_in(&mut database, work).await.unwrap().unwrap() });
    }
    calls.join_all().await;
    assert_eq!(number(&pool, "SELECT balance FROM account").await, 91);
}

/// Calls with different keys debit one account, each under a lock inside its work. There are more than connections.
async fn inner_locks_lose_no_debit(url: &str) {
    let read_committed = MySqlPoolOptions::new().max_connections(4).after_connect(|connection, _| {
        let level = sqlx::raw_sql("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED");
        Box::pin(async move { sqlx::Executor::execute(connection, level).await.map(drop) })
    });
    let read_committed = read_committed.connect(url).await.unwrap();
    let pool = MySqlPoolOptions::new().max_connections(4).connect(url).await.unwrap();
    sqlx::raw_sql("CREATE TABLE account AS SELECT CAST(100 AS SIGNED) AS balance")
        .execute(&pool)
        .await
        .unwrap();
    let client = Leasehold::builder().strict(false).memory();
    let plain = async |_: &Lease, _: &mut SqlxDatabase| {
        let refused = client.lock("account").run(async |_| ()).await;
        assert_eq!(refused.unwrap_err().code().to_string(), "LH0543");
        client.lock("gateway").without_db().run(async |_| Ok::<_, sqlx::Error>(())).await.unwrap()
    };
    let database = &mut SqlxDatabase::new(pool.clone());
    client.idempotent("snapshot").run_in(database, plain).await.unwrap().unwrap();
    client.lock("outer").run_in(Duration::from_secs(60), database, plain).await.unwrap().unwrap();

    for (has_db, pool, balance) in [(false, read_committed, 91), (true, pool, 82)] {
        let mut calls = tokio::task::JoinSet::new();
        for order in 0..9 {
            let call = client.idempotent(format!("debit:{has_db}:{order}"));
            let lock = client.lock("account");
            let mut database = SqlxDatabase::new(pool.clone());
            let work = async move |_: &Lease, db: &mut SqlxDatabase| {
                if has_db {
                    lock.run_in(Duration::from_secs(60), db, async |_, db| debit(db).await).await.unwrap()
                } else {
                    lock.run(async |_| debit(db).await).await.unwrap()
                }
            };
            calls.spawn(async move { call.run_in(&mut database, work).await.unwrap().unwrap() });
        }
        calls.join_all().await;
        assert_eq!(number(&pool, "SELECT balance FROM account").await, balance);
    }
}

/// The read of a busy key neither replays an uncommitted result nor waits for it, and leaves the session's level alone.
async fn early_read_ignores_an_open_transaction(url: &str) {
    let mut writer = MySqlPool::connect(url).await.unwrap().begin().await.unwrap();
    let insert = r#"INSERT INTO leasehold_done (name, slot, run, result, expires_ms)
                    VALUES ('open', 'done', 'run', '{"idempotent":1,"result":7}', 9000000000000)"#;
    sqlx::raw_sql(insert).execute(&mut *writer).await.unwrap();
    let client = strict_client();
    let _holder = client.lock("open").acquire().await.unwrap();
    let call = client.idempotent("open").wait(Duration::ZERO);
    let pool = MySqlPoolOptions::new().max_connections(1).connect(url).await.unwrap();
    sqlx::raw_sql("SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED").execute(&pool).await.unwrap();
    let mut database = SqlxDatabase::new(pool.clone());
    let early = call.run_in(&mut database, async |_, db| book(db).await).await;
    assert!(matches!(early, Err(Error::Busy(_))), "{early:?}");
    assert_eq!(number(&pool, "SELECT COUNT(*) FROM leasehold_done WHERE name = 'open'").await, 1);
    writer.commit().await.unwrap();
    assert_eq!(call.run_in(&mut database, async |_, db| book(db).await).await.unwrap().unwrap(), 7);
}
