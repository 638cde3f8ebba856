//! Counts what clients make a PostgreSQL server do.

use leasehold_harness::BoxError;
use leasehold_harness::servers::{Server, postgres};

/// Counts the transactions that got an id and committed. One that only reads gets none.
pub(crate) struct Commits<'a> {
    server: &'a Server,
    first_id: String,
}

impl<'a> Commits<'a> {
    /// The id after that of the latest transaction that has ended. Reading it takes none.
    const NEXT_ID: &'static str = "pg_snapshot_xmax(pg_current_snapshot())::text::bigint";

    pub(crate) fn start(server: &'a Server) -> Result<Self, BoxError> {
        Ok(Self { server, first_id: postgres::query(server, &format!("SELECT {}", Self::NEXT_ID))? })
    }

    /// Returns the commits since the start.
    pub(crate) fn count(&self) -> Result<f64, BoxError> {
        let ids = format!("generate_series({}, {} - 1) id", self.first_id, Self::NEXT_ID);
        let sql = format!("SELECT count(*) FROM {ids} WHERE pg_xact_status(id::text::xid8) = 'committed'");
        Ok(postgres::query(self.server, &sql)?.parse()?)
    }
}

/// Returns the logins of the store's user so far. The server must have `log_connections` on.
pub(crate) fn logins(server: &Server) -> f64 {
    server.log().matches("connection authorized: user=locks ").count() as f64
}

/// Returns the statements of the store's user so far, including `BEGIN` and `COMMIT`. The server must have the
/// extension `pg_stat_statements`.
pub(crate) fn statements(server: &Server) -> Result<f64, BoxError> {
    let sql = "SELECT coalesce(sum(calls), 0) FROM pg_stat_statements WHERE userid = 'locks'::regrole";
    Ok(postgres::query(server, sql)?.parse()?)
}

/// Returns the rows that the store's user receives or changes during `work`. The server must have loaded
/// `pg_stat_statements`.
pub(crate) fn rows(server: &Server, work: impl FnOnce() -> Result<(), BoxError>) -> Result<f64, BoxError> {
    sum_during(server, "rows", work)
}

/// Like `rows`, for the pages that the statements read, from the server's cache or from the disk.
pub(crate) fn pages(server: &Server, work: impl FnOnce() -> Result<(), BoxError>) -> Result<f64, BoxError> {
    sum_during(server, "shared_blks_hit + shared_blks_read", work)
}

fn sum_during(
    server: &Server,
    columns: &str,
    work: impl FnOnce() -> Result<(), BoxError>,
) -> Result<f64, BoxError> {
    postgres::query(server, "CREATE EXTENSION IF NOT EXISTS pg_stat_statements")?;
    postgres::query(server, "SELECT pg_stat_statements_reset()")?;
    work()?;
    let sql = format!("SELECT sum({columns}) FROM pg_stat_statements WHERE userid = 'locks'::regrole");
    Ok(postgres::query(server, &sql)?.parse()?)
}

#[cfg(test)]
#[cfg_attr(xtask, tier(default))]
mod tests {
    use leasehold_harness::servers::or_skip;
    use leasehold_harness::servers::postgres::Postgres;

    use super::*;

    #[test]
    fn reads_and_rollbacks_are_not_commits() {
        let Some(server) = or_skip(Postgres::default().line("autovacuum = off").start()) else { return };
        let run = |sql| postgres::query(&server, sql).unwrap();
        run("CREATE TABLE a (b int)");
        let commits = Commits::start(&server).unwrap();
        run("BEGIN; INSERT INTO a VALUES (1); ROLLBACK");
        run("SELECT b FROM a");
        assert_eq!(commits.count().unwrap(), 0.0);
        run("BEGIN; INSERT INTO a VALUES (1); INSERT INTO a VALUES (2); COMMIT");
        assert_eq!(commits.count().unwrap(), 1.0);
    }
}
