//! PostgreSQL: two concurrent transactions.

use std::time::Duration;

use leasehold_fence::postgres::{SHOW_TOKEN, TABLE};
use leasehold_testbed::servers::postgres::{Postgres, query, url};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_testbed::wait;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error, NoTls};

/// Starts a server with the fence table and an account table.
async fn start() -> Option<(Server, Client)> {
    let server = or_skip(Postgres::default().start())?;
    let db = connect(&server).await;
    db.batch_execute(TABLE).await.unwrap();
    db.batch_execute(TABLE).await.unwrap();
    db.batch_execute("CREATE TABLE account (balance bigint); INSERT INTO account VALUES (100)")
        .await
        .unwrap();
    Some((server, db))
}

async fn connect(server: &Server) -> Client {
    let (client, connection) = tokio_postgres::connect(&url(server), NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

async fn is_admitted(db: &Client, name: &str, token: i64) -> Result<bool, Error> {
    Ok(db.execute(SHOW_TOKEN, &[&name, &token]).await? == 1)
}

#[tokio::test]
async fn rejects_lower_tokens_and_compares_names_as_bytes() {
    let Some((_server, db)) = start().await else { return };
    for (token, passes) in [(41, true), (41, true), (43, true), (42, false), (43, true)] {
        assert_eq!(is_admitted(&db, "Größe", token).await.unwrap(), passes, "{token}");
    }
    for other in ["größe", "Grosse", "Größe ", "Gro\u{308}ße"] {
        assert!(is_admitted(&db, other, 1).await.unwrap(), "{other:?} is another lock");
    }
    for invalid in [0, -1, 1 << 53] {
        assert!(is_admitted(&db, "order:18", invalid).await.is_err(), "{invalid}");
    }
}

/// Presents the second token while the first transaction is open, then ends the first with `end`. Returns the
/// result for the second token.
async fn race(server: &Server, level: &str, name: &str, tokens: [i64; 2], end: &str) -> Result<bool, Error> {
    let one = connect(server).await;
    let other = connect(server).await;
    let begin = format!("BEGIN ISOLATION LEVEL {level}");
    one.batch_execute(&begin).await.unwrap();
    other.batch_execute(&begin).await.unwrap();
    assert!(is_admitted(&one, name, tokens[0]).await.unwrap());
    let name = name.to_owned();
    let blocked = tokio::spawn(async move { is_admitted(&other, &name, tokens[1]).await });
    wait::until_async("the second transaction blocks", async || {
        query(server, "SELECT count(*) FROM pg_locks WHERE NOT granted").unwrap() == "1"
    })
    .await;
    one.batch_execute(end).await.unwrap();
    tokio::time::timeout(Duration::from_secs(30), blocked).await.unwrap().unwrap()
}

#[tokio::test]
async fn concurrent_stale_token_is_rejected() {
    let Some((server, _db)) = start().await else { return };
    let level = "READ COMMITTED";
    // The name has no row in the first round and has one in the second.
    for tokens in [[42, 41], [44, 43]] {
        assert!(!race(&server, level, "a", tokens, "COMMIT").await.unwrap());
    }
    for tokens in [[41, 42], [43, 44]] {
        assert!(race(&server, level, "b", tokens, "COMMIT").await.unwrap());
    }
    // A token that was rolled back has no effect.
    for tokens in [[42, 41], [44, 43]] {
        assert!(race(&server, level, "c", tokens, "ROLLBACK").await.unwrap());
    }
    for (name, tokens) in [("d", [42, 41]), ("d", [44, 43]), ("e", [41, 42]), ("e", [43, 44])] {
        let error = race(&server, "REPEATABLE READ", name, tokens, "COMMIT").await.unwrap_err();
        assert_eq!(error.code(), Some(&SqlState::T_R_SERIALIZATION_FAILURE), "{error:?}");
    }
}

#[tokio::test]
async fn stale_snapshot_fails() {
    let Some((server, new)) = start().await else { return };
    let old = connect(&server).await;
    for name in ["a", "a"] {
        old.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ").await.unwrap();
        old.query_one("SELECT balance FROM account", &[]).await.unwrap();
        assert!(is_admitted(&new, name, 41).await.unwrap());
        let error = is_admitted(&old, name, 42).await.unwrap_err();
        assert_eq!(error.code(), Some(&SqlState::T_R_SERIALIZATION_FAILURE), "{error:?}");
        old.batch_execute("ROLLBACK").await.unwrap();
    }
}
