//! The limit on the history records of all locks together.

use leasehold_conformance::direct::{claim, granted};
use leasehold_core::Sweeper as _;
use leasehold_postgres::PostgresStore;
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::postgres::{Postgres, query, url};

#[tokio::test]
async fn a_sweep_removes_old_skips_and_counts_only_other_records_against_runs() {
    let Some(server) = or_skip(Postgres::default().start()) else { return };
    let store = PostgresStore::open(&format!("{}?timeout=30s", url(&server)).parse().unwrap()).unwrap();
    let held = claim("job");
    granted(&store, &held).await;
    // 100,001 runs, of which the first three are followed by ten skips.
    let fill = "INSERT INTO leasehold_record (id, kind, name, made_by, body, made)
                SELECT id, CASE WHEN id BETWEEN 4 AND 13 THEN 'skip' ELSE 'run' END, id::text, '', '', 0
                FROM generate_series(1, 100011) id";
    query(&server, fill).unwrap();
    let mut position = Some(String::new());
    while let Some(from) = position {
        position = store.sweep(&from, false).await.unwrap().next;
    }
    let oldest = "SELECT string_agg(id::text, ' ' ORDER BY id) FROM leasehold_record WHERE id <= 14";
    assert_eq!(query(&server, oldest).unwrap(), "2 3 12 13 14");
}
