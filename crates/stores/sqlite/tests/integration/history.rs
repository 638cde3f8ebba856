//! The limit on the history records of all locks together.

use std::time::Duration;

use leasehold_conformance::direct::{claim, granted};
use leasehold_core::{Clock, Sweeper as _};
use leasehold_sqlite::SqliteStore;

#[tokio::test]
async fn a_sweep_removes_old_skips_and_counts_only_other_records_against_runs() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("locks.db");
    let clock = Clock::frozen();
    let url = format!("sqlite:{}", path.display()).parse().unwrap();
    let store = SqliteStore::open_with(&url, clock.clone()).unwrap();
    granted(&store, &claim("first")).await;
    clock.advance(Duration::from_secs(2 * 24 * 3600));
    // 100,001 runs, of which the first three are followed by ten skips.
    let fill = "WITH RECURSIVE ids (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM ids WHERE id < 100011)
                INSERT INTO record SELECT id, iif(id BETWEEN 4 AND 13, 'skip', 'run'), id, '', '', 0, 0 FROM ids";
    let db = rusqlite::Connection::open(&path).unwrap();
    db.busy_timeout(Duration::from_secs(60)).unwrap();
    db.execute(fill, []).unwrap();
    let mut position = Some(String::new());
    while let Some(from) = position {
        position = store.sweep(&from, false).await.unwrap().next;
    }
    let oldest = "SELECT group_concat(id, ' ' ORDER BY id) FROM record WHERE id <= 14";
    assert_eq!(db.query_row(oldest, [], |row| row.get::<_, String>(0)).unwrap(), "2 3 12 13 14");
}
