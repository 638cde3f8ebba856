//! The limits on the history records of one lock, and of all locks together.

use std::time::Duration;

use leasehold_conformance::direct::{claim, granted};
use leasehold_core::{Clock, Ledger as _, Record, RecordId, RecordKind, Sweeper as _};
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

#[tokio::test]
async fn every_hundredth_record_of_a_lock_trims_it_whichever_client_writes_that() {
    let home = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{}", home.path().join("locks.db").display()).parse().unwrap();
    let clock = Clock::frozen();
    let runs = ["one", "two"].map(|name| Record {
        kind: RecordKind::Run,
        name: claim(name).name,
        by: String::new(),
        text: String::new(),
        age: Duration::ZERO,
    });
    for (added, kept) in [(1000, 1000), (60, 1060), (39, 1099), (1, 1000)] {
        let store = SqliteStore::open_with(&url, clock.clone()).unwrap();
        for run in runs.iter().cycle().take(runs.len() * added) {
            store.record(run).await.unwrap();
            clock.advance(Duration::from_micros(37));
        }
        for run in &runs {
            assert_eq!(store.records(Some(&run.name), RecordId(0), 2000).await.unwrap().len(), kept);
        }
    }
}
