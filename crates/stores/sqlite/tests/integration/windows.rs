//! The guards that only Windows needs.

use leasehold_core::{ClaimKind, Code, QueuePolicy, State, Store};
use leasehold_sqlite::SqliteStore;

use crate::support::{ChildProcess, claim, connection, granted, open, sql, url};

#[tokio::test]
async fn a_changed_boot_time_ends_no_lease_of_a_running_client() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let mut holder = ChildProcess::start("hold", &[path.to_str().unwrap()]);
    holder.recv();
    sql(&path, "UPDATE state SET boot = 'before'");
    let error = SqliteStore::open(&url(&path)).unwrap_err();
    assert!(error.to_string().contains("is still running"), "{error}");
    assert_eq!(connection(&path).query_row("SELECT count(*) FROM member", [], |row| row.get(0)), Ok(1));
    holder.kill();
    granted(&open(&path).claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap());
}

#[tokio::test]
async fn every_spelling_of_the_path_has_the_same_locks() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let store = open(&path);
    let text = path.to_str().unwrap();
    granted(&store.claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap());
    for other in [text.to_uppercase(), format!("///{}", text.replace('\\', "/")), format!(r"\\?\{text}")] {
        let status =
            open(other.as_ref()).claim(&claim("a", QueuePolicy::Now), ClaimKind::Ordinary).await.unwrap();
        assert!(matches!(status.state, State::Waiting { .. }), "{other}: {status:?}");
    }
}

#[test]
fn a_hard_link_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("locks.db");
    let link = dir.path().join("link.db");
    let _store = open(&path);
    std::fs::hard_link(&path, &link).unwrap();
    assert_eq!(SqliteStore::open(&url(&link)).unwrap_err().code(), Code::SECOND_PATH);
}

#[test]
fn an_open_database_cannot_be_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let _store = open(&dir.path().join("db"));
    for file in ["db", "db-wal", "db-shm"] {
        assert!(std::fs::remove_file(dir.path().join(file)).is_err(), "{file}");
    }
}
