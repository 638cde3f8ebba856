//! MariaDB and MySQL: two concurrent transactions.

use std::time::Duration;

use leasehold_fence::mysql::{HIGHEST_TOKEN, SHOW_TOKEN, TABLE};
use leasehold_testbed::servers::mysql::{Flavor, Mysqld, query, url};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_testbed::wait;
use sqlx::{AssertSqlSafe, Connection as _, MySqlConnection};

/// Runs each `async fn(Flavor)` as two tests, `mariadb::NAME` and `mysql::NAME`.
macro_rules! on_both_servers {
    ($($test:ident),+ $(,)?) => {
        on_both_servers!(mariadb: MariaDb, $($test),+);
        on_both_servers!(#[cfg_attr(xtask, tier(full))] mysql: MySql, $($test),+);
    };
    ($(#[$attribute:meta])* $module:ident: $flavor:ident, $($test:ident),+) => {
        $(#[$attribute])*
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
    let server = or_skip(Mysqld::new(flavor).start())?;
    let mut db = connect(&server).await;
    execute(&mut db, TABLE).await;
    execute(&mut db, TABLE).await;
    execute(&mut db, "CREATE TABLE account (balance BIGINT); INSERT INTO account VALUES (100)").await;
    Some((server, db))
}

async fn connect(server: &Server) -> MySqlConnection {
    MySqlConnection::connect(&url(server)).await.unwrap()
}

async fn execute(db: &mut MySqlConnection, sql: &'static str) {
    sqlx::raw_sql(sql).execute(db).await.unwrap();
}

async fn is_admitted(db: &mut MySqlConnection, name: &str, token: i64) -> sqlx::Result<bool> {
    sqlx::query(SHOW_TOKEN).bind(name).bind(token).bind(token).execute(&mut *db).await?;
    Ok(highest(db, name).await? == token)
}

async fn highest(db: &mut MySqlConnection, name: &str) -> sqlx::Result<i64> {
    sqlx::query_scalar(HIGHEST_TOKEN).bind(name).fetch_one(db).await
}

async fn balance(db: &mut MySqlConnection) -> i64 {
    sqlx::query_scalar("SELECT balance FROM account").fetch_one(db).await.unwrap()
}

async fn rejects_lower_tokens_and_compares_names_as_bytes(flavor: Flavor) {
    let Some((_server, mut db)) = start(flavor).await else { return };
    for (token, passes) in [(41, true), (41, true), (43, true), (42, false), (43, true)] {
        assert_eq!(is_admitted(&mut db, "Größe", token).await.unwrap(), passes, "{token}");
    }
    for other in ["größe", "Grosse", "Größe ", "Gro\u{308}ße"] {
        assert!(is_admitted(&mut db, other, 1).await.unwrap(), "{other:?} is another lock");
    }
    for invalid in [0, -1, 1 << 53] {
        assert!(is_admitted(&mut db, "order:18", invalid).await.is_err(), "{invalid}");
    }
}

async fn accepts_text_tokens_and_other_character_sets(flavor: Flavor) {
    let Some((_server, mut db)) = start(flavor).await else { return };
    for (token, expected) in [("9", 9), ("10", 10), ("9", 10)] {
        sqlx::query(SHOW_TOKEN).bind("Größe").bind(token).bind(token).execute(&mut db).await.unwrap();
        assert_eq!(highest(&mut db, "Größe").await.unwrap(), expected);
    }
    let latin = SHOW_TOKEN.replacen('?', "CONVERT('Größe' USING latin1)", 1).replace('?', "11");
    sqlx::raw_sql(AssertSqlSafe(latin)).execute(&mut db).await.unwrap();
    assert_eq!(highest(&mut db, "Größe").await.unwrap(), 11);
}

/// Presents the second token while the first transaction is open, then ends the first with `end`. Returns
/// whether the second token was accepted and the balance that its transaction then reads.
async fn race(server: &Server, name: &str, tokens: [i64; 2], end: &'static str) -> (bool, i64) {
    let mut one = connect(server).await;
    let mut other = connect(server).await;
    execute(&mut one, "BEGIN").await;
    execute(&mut other, "BEGIN").await;
    assert!(is_admitted(&mut one, name, tokens[0]).await.unwrap());
    execute(&mut one, "UPDATE account SET balance = balance + 1").await;
    let name = name.to_owned();
    let blocked = tokio::spawn(async move {
        let passes = is_admitted(&mut other, &name, tokens[1]).await.unwrap();
        (passes, balance(&mut other).await)
    });
    // `innodb_trx` is unusable here: its cache never refreshes if it is polled more than ten times a second.
    let waiting = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'";
    wait::until_async("the second transaction blocks", async || {
        query(server, waiting).unwrap().ends_with("\t1")
    })
    .await;
    execute(&mut one, end).await;
    tokio::time::timeout(Duration::from_secs(30), blocked).await.unwrap().unwrap()
}

async fn concurrent_stale_token_is_rejected(flavor: Flavor) {
    let Some((server, _db)) = start(flavor).await else { return };
    // The name has no row in the first round and has one in the second.
    assert_eq!(race(&server, "a", [42, 41], "COMMIT").await, (false, 101));
    assert_eq!(race(&server, "a", [44, 43], "COMMIT").await, (false, 102));
    assert_eq!(race(&server, "b", [41, 42], "COMMIT").await, (true, 103));
    assert_eq!(race(&server, "b", [43, 44], "COMMIT").await, (true, 104));
    // A token that was rolled back has no effect.
    assert_eq!(race(&server, "c", [42, 41], "ROLLBACK").await, (true, 104));
    assert_eq!(race(&server, "c", [44, 43], "ROLLBACK").await, (true, 104));
}

/// Shows why the docs require the fence check to be the transaction's first statement.
async fn early_read_keeps_its_snapshot_but_the_fence_is_current(flavor: Flavor) {
    let Some((server, mut new)) = start(flavor).await else { return };
    let mut old = connect(&server).await;
    execute(&mut old, "BEGIN").await;
    assert_eq!(balance(&mut old).await, 100);
    assert!(is_admitted(&mut new, "a", 42).await.unwrap());
    execute(&mut new, "UPDATE account SET balance = 50").await;
    assert!(!is_admitted(&mut old, "a", 41).await.unwrap(), "the fence must not read an old snapshot");
    assert!(is_admitted(&mut old, "a", 43).await.unwrap());
    assert_eq!(balance(&mut old).await, 100);
}

on_both_servers!(
    rejects_lower_tokens_and_compares_names_as_bytes,
    accepts_text_tokens_and_other_character_sets,
    concurrent_stale_token_is_rejected,
    early_read_keeps_its_snapshot_but_the_fence_is_current,
);
