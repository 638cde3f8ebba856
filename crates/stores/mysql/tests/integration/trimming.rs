//! The limit on the records of one lock, and how many rows a recorded run reads.

use std::time::Duration;

use leasehold_conformance::direct::claim;
use leasehold_core::{Ledger as _, Record, RecordId, RecordKind, Store as _};
use leasehold_mysql::MySqlStore;
use leasehold_testbed::servers::mysql::{Flavor, Mysqld, query, url};
use leasehold_testbed::servers::or_skip;

use crate::listing::rows_read;

/// One of them trims.
const RUNS: u64 = 100;
/// The records that a run reads.
const WINDOW: usize = 32;

async fn a_run_reads_neither_its_whole_history_nor_that_of_other_jobs(flavor: Flavor) {
    let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
    let store = MySqlStore::open(&format!("{}?timeout=30s", url(&server)).parse().unwrap()).unwrap();
    store.list("", None).await.unwrap();
    let fill = "INSERT INTO leasehold_record (kind, name, made_by, body, made)
                WITH RECURSIVE n (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 999)
                SELECT 'run', CONCAT('job', a.i), '', REPEAT('x', 500), 0 FROM n a, n b WHERE a.i < 3 ORDER BY a.i;
                ANALYZE TABLE leasehold_record";
    query(&server, fill).unwrap();
    let name = claim("job0").name;
    let run =
        Record { kind: RecordKind::Run, name, by: String::new(), text: String::new(), age: Duration::ZERO };
    let before = rows_read(&server);
    for _ in 0..RUNS {
        assert_eq!(store.records(Some(&run.name), RecordId(0), WINDOW).await.unwrap().len(), WINDOW);
        store.record(&run).await.unwrap();
    }
    let rows = (rows_read(&server) - before) / RUNS;
    assert!(rows < 100, "{rows} rows for each run");
    assert_eq!(query(&server, "SELECT COUNT(*) FROM leasehold_record").unwrap(), "3000");
}

on_both_servers!(a_run_reads_neither_its_whole_history_nor_that_of_other_jobs);
