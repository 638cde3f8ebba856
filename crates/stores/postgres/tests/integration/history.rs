//! The limit on the history records of all locks together, and the sequence of their ids.

use std::time::Duration;

use leasehold_conformance::direct::{claim, granted};
use leasehold_core::{Check, Doctor as _, Health, Ledger as _, Record, RecordKind, Store as _, Sweeper as _};
use leasehold_postgres::PostgresStore;
use leasehold_testbed::servers::or_skip;
use leasehold_testbed::servers::postgres::{Postgres, query, url};

use crate::shortcuts::open;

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

async fn append(store: &PostgresStore) -> u64 {
    let name = claim("job").name;
    let record =
        Record { kind: RecordKind::Run, name, by: String::new(), text: String::new(), age: Duration::ZERO };
    store.record(&record).await.unwrap().0
}

async fn sequence_check(store: &PostgresStore) -> Option<Check> {
    store.checkup().await.into_iter().find(|check| check.name == "sequence")
}

#[tokio::test]
#[cfg_attr(xtask, tier(default))]
async fn sequence_behind_copied_records_is_repaired_or_reported() {
    let Some(server) = or_skip(Postgres::default().without_login().start()) else { return };
    let owner = open(&url(&server));
    owner.list("", None).await.unwrap();
    let least_url = url(&server).replace("locks@", "least@");
    let grants = PostgresStore::setup(&least_url.parse().unwrap()).unwrap().grants;
    query(&server, &format!("CREATE ROLE least LOGIN;\n{grants}")).unwrap();
    let least = open(&least_url);
    // Logical replication inserts rows with their ids, and leaves the sequence alone.
    let copy = |id: u64| {
        query(&server, &format!("INSERT INTO leasehold_record VALUES ({id}, 'run', 'job', '', '', 0)"))
            .unwrap();
    };

    copy(1);
    assert_eq!(append(&owner).await, 2);
    copy(5_000_000_000);
    assert!(sequence_check(&owner).await.is_none());
    assert_eq!(append(&owner).await, 5_000_000_001);

    // The printed grants allow drawing values, but not setting the sequence.
    copy(5_000_001_000);
    assert_eq!(append(&least).await, 5_000_001_001);
    assert!(sequence_check(&least).await.is_none());

    query(&server, "REVOKE ALL ON SEQUENCE leasehold_record_id_seq FROM least").unwrap();
    // The next id is taken in the first case, and free but too low in the second.
    for highest in [5_000_001_003, 6_000_000_000] {
        copy(highest);
        let check = sequence_check(&least).await.unwrap();
        assert_eq!(check.health, Health::Failed);
        query(&server, check.fix.unwrap().split('`').nth(1).unwrap()).unwrap();
        assert_eq!(append(&least).await, highest + 1);
    }
    assert!(sequence_check(&least).await.is_none());
    assert_eq!(query(&server, "SELECT count(*) FROM leasehold_record WHERE name <> 'job'").unwrap(), "0");
}
