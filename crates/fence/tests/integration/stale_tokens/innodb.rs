//! MariaDB and MySQL: two concurrent transactions.

use std::time::Duration;

use leasehold_fence::mysql::{HIGHEST_TOKEN, SHOW_TOKEN, TABLE};
use leasehold_harness::servers::mysql::{Flavor, Mysqld, ask, url};
use leasehold_harness::servers::{Server, there};
use sqlx::{AssertSqlSafe, Connection as _, MySqlConnection};

use super::until;

/// Runs each `async fn(Flavor)` as two tests, `mariadb::NAME` and `mysql::NAME`.
macro_rules! on_both_servers {
    ($($test:ident),+ $(,)?) => {
        on_both_servers!(mariadb: MariaDb, $($test),+);
        on_both_servers!(mysql: MySql, $($test),+);
    };
    ($module:ident: $flavor:ident, $($test:ident),+) => {
        mod $module {
            $(#[tokio::test]
            async fn $test() {
                super::$test(super::Flavor::$flavor).await;
            })+
        }
    };
}

/// Starts a server with the fence table and an account table.
async fn start(flavor: Flavor) -> Option<(Server, MySqlConnection)> {
    let server = there(Mysqld::new(flavor).start())?;
    let mut db = connect(&server).await;
    tell(&mut db, TABLE).await;
    tell(&mut db, TABLE).await;
    tell(&mut db, "CREATE TABLE account (balance BIGINT); INSERT INTO account VALUES (100)").await;
    Some((server, db))
}

async fn connect(server: &Server) -> MySqlConnection {
    MySqlConnection::connect(&url(server)).await.unwrap()
}

async fn tell(db: &mut MySqlConnection, sql: &'static str) {
    sqlx::raw_sql(sql).execute(db).await.unwrap();
}

async fn shown(db: &mut MySqlConnection, name: &str, token: i64) -> sqlx::Result<bool> {
    sqlx::query(SHOW_TOKEN).bind(name).bind(token).bind(token).execute(&mut *db).await?;
    Ok(highest(db, name).await? == token)
}

async fn highest(db: &mut MySqlConnection, name: &str) -> sqlx::Result<i64> {
    sqlx::query_scalar(HIGHEST_TOKEN).bind(name).fetch_one(db).await
}

async fn balance(db: &mut MySqlConnection) -> i64 {
    sqlx::query_scalar("SELECT balance FROM account").fetch_one(db).await.unwrap()
}

async fn a_lower_token_is_refused_an_equal_one_passes_and_names_are_bytes(flavor: Flavor) {
    let Some((_server, mut db)) = start(flavor).await else { return };
    for (token, passes) in [(41, true), (41, true), (43, true), (42, false), (43, true)] {
        assert_eq!(shown(&mut db, "Größe", token).await.unwrap(), passes, "{token}");
    }
    for other in ["größe", "Grosse", "Größe ", "Gro\u{308}ße"] {
        assert!(shown(&mut db, other, 1).await.unwrap(), "{other:?} is another lock");
    }
    for wrong in [0, -1, 1 << 53] {
        assert!(shown(&mut db, "order:18", wrong).await.is_err(), "{wrong}");
    }
}

async fn tokens_that_are_bound_as_texts_and_names_in_another_character_set_are_the_same(flavor: Flavor) {
    let Some((_server, mut db)) = start(flavor).await else { return };
    for (token, then) in [("9", 9), ("10", 10), ("9", 10)] {
        sqlx::query(SHOW_TOKEN).bind("Größe").bind(token).bind(token).execute(&mut db).await.unwrap();
        assert_eq!(highest(&mut db, "Größe").await.unwrap(), then);
    }
    let latin = SHOW_TOKEN.replacen('?', "CONVERT('Größe' USING latin1)", 1).replace('?', "11");
    sqlx::raw_sql(AssertSqlSafe(latin)).execute(&mut db).await.unwrap();
    assert_eq!(highest(&mut db, "Größe").await.unwrap(), 11);
}

/// Presents the second token while the first transaction is open, then ends the first with `end`. Returns
/// whether the second token was accepted and the balance that its transaction then reads.
async fn second(server: &Server, name: &str, tokens: [i64; 2], end: &'static str) -> (bool, i64) {
    let (mut one, mut other) = (connect(server).await, connect(server).await);
    tell(&mut one, "BEGIN").await;
    tell(&mut other, "BEGIN").await;
    assert!(shown(&mut one, name, tokens[0]).await.unwrap());
    tell(&mut one, "UPDATE account SET balance = balance + 1").await;
    let name = name.to_owned();
    let waits = tokio::spawn(async move {
        let passes = shown(&mut other, &name, tokens[1]).await.unwrap();
        (passes, balance(&mut other).await)
    });
    // `innodb_trx` is unusable here: its cache never refreshes if it is polled more than ten times a second.
    let waiting = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'";
    until("the second waits", || ask(server, waiting).unwrap().ends_with("\t1")).await;
    tell(&mut one, end).await;
    tokio::time::timeout(Duration::from_secs(30), waits).await.unwrap().unwrap()
}

async fn of_two_at_once_the_older_never_comes_second_and_the_newer_reads_what_he_wrote(flavor: Flavor) {
    let Some((server, _db)) = start(flavor).await else { return };
    // The name has no row in the first round and has one in the second.
    assert_eq!(second(&server, "a", [42, 41], "COMMIT").await, (false, 101));
    assert_eq!(second(&server, "a", [44, 43], "COMMIT").await, (false, 102));
    assert_eq!(second(&server, "b", [41, 42], "COMMIT").await, (true, 103));
    assert_eq!(second(&server, "b", [43, 44], "COMMIT").await, (true, 104));
    // A token that was rolled back has no effect.
    assert_eq!(second(&server, "c", [42, 41], "ROLLBACK").await, (true, 104));
    assert_eq!(second(&server, "c", [44, 43], "ROLLBACK").await, (true, 104));
}

/// Shows why the docs require the fence check to be the transaction's first statement.
async fn who_reads_before_he_shows_his_token_goes_on_reading_the_past_and_still_learns_that_he_is_late(
    flavor: Flavor,
) {
    let Some((server, mut new)) = start(flavor).await else { return };
    let mut old = connect(&server).await;
    tell(&mut old, "BEGIN").await;
    assert_eq!(balance(&mut old).await, 100);
    assert!(shown(&mut new, "a", 42).await.unwrap());
    tell(&mut new, "UPDATE account SET balance = 50").await;
    assert!(!shown(&mut old, "a", 41).await.unwrap(), "the token is never read from the past");
    assert!(shown(&mut old, "a", 43).await.unwrap());
    assert_eq!(balance(&mut old).await, 100);
}

on_both_servers!(
    a_lower_token_is_refused_an_equal_one_passes_and_names_are_bytes,
    tokens_that_are_bound_as_texts_and_names_in_another_character_set_are_the_same,
    of_two_at_once_the_older_never_comes_second_and_the_newer_reads_what_he_wrote,
    who_reads_before_he_shows_his_token_goes_on_reading_the_past_and_still_learns_that_he_is_late,
);
