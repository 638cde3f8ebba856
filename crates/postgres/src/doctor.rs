//! `doctor` checks for PostgreSQL.

use leasehold_core::{Check, Code};
use leasehold_sql::Result;

use crate::conn::Link;

pub(crate) async fn greet(link: &mut Link) -> Result<String> {
    let asked = "SELECT current_setting('server_version'), current_user::text, current_database()::text";
    let mut said = link.query_row(asked.into()).await?;
    let (version, user, database) = (said.text()?, said.text()?, said.text()?);
    let version = version.split(' ').next().unwrap_or("").to_owned();
    Ok(format!("PostgreSQL {version}, primary, database {database:?}, login {user:?}"))
}

pub(crate) async fn checkup(link: &mut Link, tables: &str) -> Vec<Check> {
    let mut checks = Vec::new();
    for (name, look) in [
        ("durability", durability(link).await),
        ("tables", logged(link, tables).await),
        ("failover", stand_bys(link).await),
        ("encryption", encryption(link).await),
    ] {
        checks.push(look.unwrap_or_else(|fail| {
            Check::unknown(
                name,
                format!("cannot check: {}", fail.message()),
                "ask an administrator of the database",
            )
        }));
    }
    checks
}

/// Checks that commits are synced to disk.
async fn durability(link: &mut Link) -> Result<Check> {
    let asked = "SELECT current_setting('fsync'), current_setting('full_page_writes'),
                        current_setting('synchronous_commit')";
    let mut said = link.query_row(asked.into()).await?;
    let (fsync, pages, commit) = (said.text()?, said.text()?, said.text()?);
    if fsync != "on" || pages != "on" {
        let says = format!(
            "fsync is {fsync}, full_page_writes is {pages}: a crash may lose leases or corrupt the tables"
        );
        return Ok(Check::warning("durability", Code::VOLATILE, says, "set both to on, and reload"));
    }
    Ok(Check::ok(
        "durability",
        format!("fsync on, synchronous_commit {commit}; leases are always committed to disk"),
    ))
}

/// Checks that the tables are logged, so that they survive a crash.
async fn logged(link: &mut Link, tables: &str) -> Result<Check> {
    let asked = format!(
        "SELECT count(*) FILTER (WHERE relpersistence <> 'p'), count(*) FROM pg_class
         WHERE oid IN ('{tables}name'::regclass, '{tables}claim'::regclass, '{tables}ended'::regclass,
                       '{tables}mark'::regclass, '{tables}layout'::regclass)"
    );
    let mut said = link.query_row(asked.as_str().into()).await?;
    let (unlogged, all) = (said.int()?, said.int()?);
    if unlogged > 0 {
        let says =
            format!("{unlogged} of {all} lock tables are unlogged: a crash empties them and frees all locks");
        return Ok(Check::failed("tables", Code::VOLATILE, says, "ALTER TABLE .. SET LOGGED"));
    }
    Ok(Check::ok("tables", "logged, so they survive a crash"))
}

/// Checks whether a failover could promote a standby that lacks commits.
async fn stand_bys(link: &mut Link) -> Result<Check> {
    let asked =
        "SELECT count(*), count(*) FILTER (WHERE sync_state IN ('sync', 'quorum')) FROM pg_stat_replication";
    let mut said = link.query_row(asked.into()).await?;
    let (all, synchronous) = (said.int()?, said.int()?);
    if all > 0 && synchronous == 0 {
        let says = format!("{all} standby, asynchronous: a lock can be lost in a failover");
        let fix = "if a rare duplicate run is unacceptable, use tokens (leasehold explain fencing) or \
                   synchronous_standby_names";
        return Ok(Check::warning("failover", Code::FAILOVER, says, fix));
    }
    Ok(Check::ok(
        "failover",
        if all == 0 { "no standby found" } else { "a synchronous standby has every commit" },
    ))
}

/// Checks that a remote connection is encrypted.
async fn encryption(link: &mut Link) -> Result<Check> {
    let asked = "SELECT coalesce((SELECT version FROM pg_stat_ssl WHERE pid = pg_backend_pid() AND ssl), ''),
                        coalesce(host(inet_client_addr()), '')";
    let mut said = link.query_row(asked.into()).await?;
    let (version, from) = (said.text()?, said.text()?);
    let near = from.is_empty() || from.starts_with("127.") || from == "::1";
    if version.is_empty() && !near {
        let says = "the connection is not encrypted: claims and their ids can be read in transit";
        return Ok(Check::warning("encryption", Code::CLEARTEXT, says, "sslmode=verify-full in the URL"));
    }
    Ok(Check::ok("encryption", if version.is_empty() { "none, on this machine".to_owned() } else { version }))
}
