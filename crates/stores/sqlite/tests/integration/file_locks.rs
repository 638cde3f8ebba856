//! The store's file locks last exactly as long as its connection.

use crate::support::{ChildProcess, connection, open, sql};

#[test]
fn reading_the_files_keeps_them_locked() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let _store = open(&path);
    for file in ["db", "db-wal", "db-shm"] {
        std::fs::read(dir.path().join(file)).unwrap();
    }
    // A connection that finds no other user deletes the WAL when it closes.
    sql(&path, "SELECT * FROM state");
    assert!(dir.path().join("db-wal").exists());
}

#[test]
fn a_forked_child_keeps_no_file_lock_of_a_killed_parent() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let mut parent = ChildProcess::start("fork", &[path.to_str().unwrap()]);
    assert_eq!(parent.recv(), "forked");
    // The child lives until `parent` is dropped, which closes its input.
    parent.child.kill().unwrap();
    parent.child.wait().unwrap();
    let shm = std::fs::OpenOptions::new().write(true).open(dir.path().join("db-shm")).unwrap();
    rustix::fs::fcntl_lock(&shm, rustix::fs::FlockOperation::NonBlockingLockExclusive).unwrap();
    drop(shm);
    // Only the sole user of a file can leave WAL mode.
    let mode = connection(&path).query_row("PRAGMA journal_mode = DELETE", [], |row| row.get(0));
    assert_eq!(mode, Ok("delete".to_owned()));
}
