//! Counts the rows that `leasehold jobs` reads from PostgreSQL, with a short and a long history.

use std::convert::Infallible;
use std::time::Duration;

use leasehold::blocking::Leasehold;
use leasehold_harness::BoxError;
use leasehold_harness::servers::postgres;

use super::Rows;
use crate::metrics::format_number;
use crate::process::leasehold;
use crate::report::Row;
use crate::runner::Budget;
use crate::{durable, postgres_counts};

const JOBS: usize = 20;
const OVERDUE: Duration = Duration::from_secs(24 * 3600);

pub(super) fn rows(_budget: Budget) -> Rows {
    let short = rows_read(100)?;
    let long = rows_read(1000)?;
    Ok(vec![Row::count(
        "Rows that `jobs` reads for 20 jobs with 100 runs each, and with 1,000",
        format!("{short} and {long}: {} times as many", format_number(long / short)),
    )])
}

/// Measures a monitor's steady state: `jobs` has run before, and each job has run once since.
fn rows_read(runs: u32) -> Result<f64, BoxError> {
    let server = durable::postgres_with(&["shared_preload_libraries = 'pg_stat_statements'"])?;
    let url = postgres::url(&server);
    run_each_job(&url)?;
    // Real runs would take minutes, so the one record of each job becomes a record per minute.
    let copy = format!(
        "WITH real AS (DELETE FROM leasehold_record RETURNING *)
         INSERT INTO leasehold_record (kind, name, made_by, body, made)
         SELECT kind, name, made_by, body, made - ago * 60000000::bigint
         FROM real, generate_series(1, {runs} - 1) ago ORDER BY ago DESC, id"
    );
    postgres::query(&server, &copy)?;
    list(&url)?;
    run_each_job(&url)?;
    postgres_counts::rows(&server, || list(&url))
}

fn run_each_job(url: &str) -> Result<(), BoxError> {
    let client = Leasehold::connect(url)?;
    for job in 0..JOBS {
        let outcome = client.job(format!("job:{job}")).overdue(OVERDUE).run(|_| Ok::<_, Infallible>(()))?;
        outcome.into_result()?.ok_or("a job was skipped")?;
    }
    Ok(client.close()?)
}

fn list(url: &str) -> Result<(), BoxError> {
    let printed = leasehold(url, &["jobs"])?;
    if printed.matches("job:").count() == JOBS {
        Ok(())
    } else {
        Err(format!("`jobs` printed {printed}").into())
    }
}
