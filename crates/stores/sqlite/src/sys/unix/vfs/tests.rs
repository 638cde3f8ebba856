//! Checks that this VFS and SQLite's own can share a database.

use rusqlite::{Connection, OpenFlags};

use super::*;

fn is_busy(error: &rusqlite::Error) -> bool {
    error.sqlite_error_code() == Some(rusqlite::ErrorCode::DatabaseBusy)
}

/// Runs `test` with two connections to a new database, for each pairing with this VFS.
fn with_pairs(journal_mode: &str, test: impl Fn(&Path, Connection, Connection)) {
    assert_eq!(name(), "leasehold");
    for pair in [[name(), "unix"], ["unix", name()], [name(), name()]] {
        let file = tempfile::tempdir().unwrap();
        let path = file.path().join("db");
        let setup = format!("PRAGMA journal_mode = {journal_mode}; CREATE TABLE t (x)");
        Connection::open(&path).unwrap().execute_batch(&setup).unwrap();
        let [first, second] = pair.map(|vfs| {
            let connection = Connection::open_with_flags_and_vfs(&path, OpenFlags::default(), vfs).unwrap();
            connection.busy_timeout(std::time::Duration::ZERO).unwrap();
            connection.execute_batch("PRAGMA synchronous = OFF; PRAGMA wal_autocheckpoint = 0").unwrap();
            connection
        });
        test(&path, first, second);
    }
}

fn count(connection: &Connection) -> rusqlite::Result<i64> {
    connection.query_row("SELECT count(*) FROM t", [], |row| row.get(0))
}

#[test]
fn lock_levels_conflict() {
    with_pairs("DELETE", |_, reader, writer| {
        writer.execute_batch("BEGIN; INSERT INTO t VALUES (1)").unwrap();
        assert!(is_busy(&reader.execute_batch("BEGIN IMMEDIATE").unwrap_err()));
        reader.execute_batch("BEGIN").unwrap();
        assert_eq!(count(&reader), Ok(0));
        assert!(is_busy(&writer.execute_batch("COMMIT").unwrap_err()));
        reader.execute_batch("COMMIT").unwrap();
        assert!(is_busy(&count(&reader).unwrap_err()), "a pending writer keeps new readers out");
        writer.execute_batch("COMMIT").unwrap();
        assert_eq!(count(&reader), Ok(1));
        reader.execute_batch("BEGIN EXCLUSIVE").unwrap();
    });
}

#[test]
fn a_long_wal_is_shared_and_only_its_last_user_deletes_it() {
    with_pairs("WAL", |path, reader, writer| {
        let size = |suffix| crate::sys::with_suffix(path, suffix).metadata().map(|found| found.len()).ok();
        reader.execute_batch("BEGIN").unwrap();
        assert_eq!(count(&reader), Ok(0));
        writer.execute_batch("INSERT INTO t VALUES (zeroblob(18000000))").unwrap();
        assert!(size("-shm") > Some(32 << 10), "the index needs a second region");
        let blocked = writer.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0));
        assert_eq!((blocked, count(&reader)), (Ok(true), Ok(0)));
        reader.execute_batch("COMMIT; BEGIN IMMEDIATE").unwrap();
        assert!(is_busy(&writer.execute_batch("BEGIN IMMEDIATE").unwrap_err()));
        drop(writer);
        assert!(size("-wal").is_some());
        assert_eq!(count(&reader), Ok(1));
        drop(reader);
        assert_eq!((size("-wal"), size("-shm")), (None, None));
        let check = Connection::open(path).unwrap().query_row("PRAGMA integrity_check", [], |row| row.get(0));
        assert_eq!(check, Ok("ok".to_owned()));
    });
}

#[test]
fn the_default_vfs_is_unchanged() {
    assert_eq!(name(), "leasehold");
    // SAFETY: a null name selects the default VFS, and both calls only look one up.
    unsafe { assert_eq!(ffi::sqlite3_vfs_find(ptr::null()), ffi::sqlite3_vfs_find(BASE.as_ptr())) };
}
