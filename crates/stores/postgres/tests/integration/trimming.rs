//! The limit on the records of one lock, and how many pages a recorded run reads.
#![cfg_attr(xtask, tier(default))]

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_conformance::direct::claim;
use leasehold_core::{Ledger as _, Record, RecordId, RecordKind, Store as _};
use leasehold_testbed::servers::postgres::{Postgres, query, url};
use leasehold_testbed::servers::{Server, or_skip};

use crate::shortcuts::open;

const JOBS: u64 = 20;
/// One of them trims.
const RUNS: u64 = 100;
/// The records that a run reads.
const WINDOW: usize = 32;

fn run_of(job: u64) -> Record {
    let name = claim(&format!("job{job}")).name;
    Record { kind: RecordKind::Run, name, by: String::new(), text: "x".repeat(500), age: Duration::ZERO }
}

async fn start() -> Option<Server> {
    let server = or_skip(Postgres::default().without_login().line("autovacuum = off").start())?;
    open(&url(&server)).list("", None).await.unwrap();
    Some(server)
}

/// Replaces the history. `job` and `made` are SQL expressions of the record's number `i`.
fn fill(server: &Server, records: u64, job: &str, made: &str) {
    let sql = format!(
        "TRUNCATE leasehold_record;
         INSERT INTO leasehold_record (kind, name, made_by, body, made)
         SELECT 'run', 'job' || {job}, '', repeat('x', 500), {made} FROM generate_series(0, {records} - 1) i"
    );
    query(server, &sql).unwrap();
}

fn count(server: &Server) -> u64 {
    query(server, "SELECT count(*) FROM leasehold_record").unwrap().parse().unwrap()
}

/// Returns the pages of the history and its indexes that have been read so far.
fn pages_read(server: &Server) -> u64 {
    // A session has reported its counts once it has ended. That includes the one that has filled the table.
    let end_others = "SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity
                      WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()";
    query(server, end_others).unwrap();
    let sql = "SELECT heap_blks_read + heap_blks_hit + idx_blks_read + idx_blks_hit
               FROM pg_statio_user_tables WHERE relname = 'leasehold_record'";
    query(server, sql).unwrap().parse().unwrap()
}

/// Returns the pages that a run reads on average, if each job has this many records.
async fn pages_per_run(server: &Server, records: u64) -> u64 {
    let rounds = RUNS / JOBS;
    // The jobs have taken turns. Only the last one reaches its next trim.
    fill(server, JOBS * records, &format!("i % {JOBS}"), &format!("i % {JOBS} * {rounds}"));
    let before = pages_read(server);
    for _ in 0..rounds {
        // A connection's first statements have other plans than those that it has prepared.
        let store = open(&url(server));
        for run in (0..JOBS).map(run_of) {
            assert_eq!(store.records(Some(&run.name), RecordId(0), WINDOW).await.unwrap().len(), WINDOW);
            store.record(&run).await.unwrap();
        }
    }
    (pages_read(server) - before) / RUNS
}

#[tokio::test]
async fn a_run_reads_about_as_many_pages_with_a_full_history() {
    let Some(server) = start().await else { return };
    let short = pages_per_run(&server, 50).await;
    let full = pages_per_run(&server, 1095).await;
    assert_eq!(count(&server), (JOBS - 1) * 1100 + 1000);
    println!("{full} pages with a full history, and {short} with 50 records");
    assert!(2 * full < 3 * short, "{full} pages with a full history, and {short} with 50 records");
}

#[tokio::test]
async fn a_run_does_not_read_the_newer_records_of_other_jobs() {
    let Some(server) = start().await else { return };
    fill(&server, 5000, "i / 1000", "0");
    query(&server, "ANALYZE").unwrap();
    let before = pages_read(&server);
    let store = open(&url(&server));
    let run = run_of(0);
    assert_eq!(store.records(Some(&run.name), RecordId(0), WINDOW).await.unwrap().len(), WINDOW);
    store.record(&run).await.unwrap();
    let pages = pages_read(&server) - before;
    assert!(pages < 100, "{pages} pages, while the other jobs have about 300");
}

#[tokio::test]
async fn every_hundredth_record_trims_although_clients_write_at_once() {
    let Some(server) = start().await else { return };
    fill(&server, 1000, "0", "0");
    let stores: Vec<_> = (0..5).map(|_| open(&url(&server))).collect();
    let run = run_of(0);
    for round in 1..=10 {
        // Each client sends its records as a batch.
        try_join_all(stores.iter().cycle().take(20).map(|store| store.record(&run))).await.unwrap();
        assert_eq!(count(&server), 1000 + round * 20 % 100);
    }
}

#[tokio::test]
async fn a_failed_trim_keeps_its_record_and_the_next_makes_up_for_it() {
    let Some(server) = start().await else { return };
    fill(&server, 1099, "0", "99");
    let store = open(&url(&server));
    let run = run_of(0);
    query(&server, "REVOKE DELETE ON leasehold_record FROM locks").unwrap();
    store.record(&run).await.unwrap();
    assert_eq!(count(&server), 1100);
    query(&server, "GRANT DELETE ON leasehold_record TO locks").unwrap();
    try_join_all((0..100).map(|_| store.record(&run))).await.unwrap();
    assert_eq!(count(&server), 1000);
}
