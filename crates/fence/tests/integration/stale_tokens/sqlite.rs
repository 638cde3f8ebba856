//! SQLite: two connections to one file.

use leasehold_fence::sqlite::{SHOW_TOKEN, TABLE};
use rusqlite::{Connection, ErrorCode, TransactionBehavior};

fn is_admitted(db: &Connection, name: &str, token: i64) -> rusqlite::Result<bool> {
    Ok(db.execute(SHOW_TOKEN, (name, token))? == 1)
}

fn memory() -> Connection {
    let db = Connection::open_in_memory().unwrap();
    db.execute_batch(TABLE).unwrap();
    db.execute_batch(TABLE).unwrap();
    db
}

#[test]
fn rejects_lower_tokens() {
    let db = memory();
    for (token, passes) in [(41, true), (41, true), (43, true), (42, false), (43, true), (44, true)] {
        assert_eq!(is_admitted(&db, "order:17", token), Ok(passes), "{token}");
    }
    let last = (1 << 53) - 1;
    assert_eq!(is_admitted(&db, "order:17", last), Ok(true));
    assert_eq!(is_admitted(&db, "order:17", last - 1), Ok(false));
}

#[test]
fn compares_names_as_bytes_and_rejects_invalid_tokens() {
    let db = memory();
    assert_eq!(is_admitted(&db, "Größe", 50), Ok(true));
    for other in ["größe", "Grosse", "Größe ", "Gro\u{308}ße"] {
        assert_eq!(is_admitted(&db, other, 1), Ok(true), "{other:?} is another lock");
    }
    for invalid in [0, -1, 1 << 53] {
        assert!(is_admitted(&db, "order:18", invalid).is_err(), "{invalid}");
    }
    assert!(db.execute(SHOW_TOKEN, ("order:18", "soon")).is_err());
    assert!(db.execute(SHOW_TOKEN, (&b"order:18"[..], 1)).is_err());
}

#[test]
fn stale_snapshot_fails() {
    let folder = tempfile::tempdir().unwrap();
    let open = || Connection::open(folder.path().join("bank.db")).unwrap();
    let mut old = open();
    let mut new = open();
    new.pragma_update(None, "journal_mode", "WAL").unwrap();
    new.execute_batch(TABLE).unwrap();
    new.execute_batch("CREATE TABLE account (balance); INSERT INTO account VALUES (100)").unwrap();

    let early = old.transaction().unwrap();
    let balance: i64 = early.query_row("SELECT balance FROM account", [], |row| row.get(0)).unwrap();
    let round = new.transaction_with_behavior(TransactionBehavior::Immediate).unwrap();
    assert_eq!(is_admitted(&round, "account", 41), Ok(true));
    round.execute("UPDATE account SET balance = balance - 10", []).unwrap();
    round.commit().unwrap();
    // This token is higher, but the transaction's snapshot is stale.
    let error = is_admitted(&early, "account", 42).unwrap_err();
    assert_eq!((balance, error.sqlite_error_code()), (100, Some(ErrorCode::DatabaseBusy)));
    drop(early);
    assert_eq!(is_admitted(&old, "account", 42), Ok(true), "a new transaction passes");
}
