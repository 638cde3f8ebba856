//! `doctor` checks for PostgreSQL.

mod sequence;
mod stalled;

use leasehold_core::{Check, Code, Health};
use leasehold_sql::{Connection as _, Replication, Result};

use self::sequence::lagging_sequence;
use self::stalled::stalled_sessions;
use crate::config::Settings;
use crate::conn::PostgresLink;
use crate::conn::subscription::Subscription;

/// From this many names, a listing without the index of cooldowns is worth a warning.
const MANY_NAMES: i64 = 10_000;

pub(crate) async fn describe(conn: &mut PostgresLink) -> Result<String> {
    let query = "SELECT current_setting('server_version'), current_user::text, current_database()::text";
    let mut row = conn.query_row(query.into()).await?;
    let version = row.text()?;
    let user = row.text()?;
    let database = row.text()?;
    let version = version.split(' ').next().unwrap_or("").to_owned();
    Ok(format!("PostgreSQL {version}, primary, database {database:?}, login {user:?}"))
}

pub(crate) async fn checkup(conn: &mut PostgresLink, settings: &Settings) -> Vec<Check> {
    let mut results = vec![
        ("durability", durability(conn).await),
        ("tables", logged(conn, &settings.tables).await),
        ("failover", standbys(conn).await),
        ("encryption", encryption(conn).await),
    ];
    if let Some(table) = &settings.shedlock {
        results.push(("shedlock", shedlock_columns(conn, table).await));
    }
    if let Some(result) = missing_index(conn, &settings.tables).await.transpose() {
        results.push(("index", result));
    }
    if let Some(result) = lagging_sequence(conn, &settings.tables).await.transpose() {
        results.push(("sequence", result));
    }
    // A server may hide its sessions from this user, which is no fault.
    if let Ok(Some(check)) = stalled_sessions(conn, &settings.tables).await {
        results.push(("sessions", Ok(check)));
    }
    let mut checks = Vec::new();
    for (name, result) in results {
        checks.push(result.unwrap_or_else(|failure| {
            Check::unknown(
                name,
                format!("cannot check: {}", failure.message()),
                "ask an administrator of the database",
            )
        }));
    }
    // The caller knows the TTL, and turns this into a warning if that is too short.
    checks.extend(conn.may_be_pooled().then(|| Check::ok("pooler", "the connection goes through a pooler")));
    checks
}

/// Returns a warning if the only host of a URL subscribes to the lock tables of another server.
pub(crate) async fn lone_subscriber(conn: &PostgresLink, tables: &str) -> Option<Check> {
    let Subscription { replication, stop } = conn.subscription(tables).await.ok()?;
    if !matches!(replication, Replication::Connected | Replication::Interrupted) {
        return None;
    }
    let message = "this server subscribes to Leasehold's tables: if clients use its source too, a lock can have two \
                   holders, and any write here can stop the subscription";
    let fix = format!("connect to the source; or, if this server has replaced it, run `{stop}`");
    Some(Check::warning("hosts", Code::FAILOVER, message, fix))
}

/// Returns a warning if there are many names, in tables that an older version created without the index of cooldowns.
async fn missing_index(conn: &mut PostgresLink, tables: &str) -> Result<Option<Check>> {
    let query = format!(
        "SELECT count(*) FROM (SELECT FROM {tables}name LIMIT {MANY_NAMES}) names
         WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_index
                           WHERE indexrelid = to_regclass('{tables}name_cooldown') AND indisvalid)"
    );
    // This check must not fail before the tables exist, or for a user who may not read them. Others report that.
    let may_read =
        format!("SELECT count(*) WHERE has_table_privilege(to_regclass('{tables}name'), 'SELECT')");
    if conn.query_row(may_read.as_str().into()).await?.int()? == 0
        || conn.query_row(query.as_str().into()).await?.int()? < MANY_NAMES
    {
        return Ok(None);
    }
    let message =
        "the table of names is large and has no index of cooldowns, so each listing reads all of it";
    let fix = format!(
        "as its owner, run `CREATE INDEX CONCURRENTLY leasehold_name_cooldown ON {tables}name (name, shut_until) \
         WHERE shut_until IS NOT NULL`"
    );
    let mut check = Check::unknown("index", message, fix);
    // No error code is about speed.
    check.health = Health::Warning;
    Ok(Some(check))
}

/// Checks that the times in ShedLock's table mean the same in every session.
async fn shedlock_columns(conn: &mut PostgresLink, table: &str) -> Result<Check> {
    let query = format!(
        "SELECT count(*) FROM pg_attribute WHERE attrelid = '{table}'::regclass
         AND attname IN ('lock_until', 'locked_at') AND atttypid = 'timestamptz'::regtype"
    );
    if conn.query_row(query.as_str().into()).await?.int()? == 0 {
        return Ok(Check::ok("shedlock", "its times do not depend on the session's time zone"));
    }
    let message = "ShedLock's table has timestamptz columns: a node with usingDbTime() in a JVM outside UTC \
                   and Leasehold do not exclude each other";
    let fix = "change lock_until and locked_at to timestamp; `leasehold explain LH0210` shows how";
    Ok(Check::warning("shedlock", Code::TIME_ZONE, message, fix))
}

/// Checks that commits are synced to disk.
async fn durability(conn: &mut PostgresLink) -> Result<Check> {
    let query = "SELECT current_setting('fsync'), current_setting('full_page_writes'),
                        current_setting('synchronous_commit')";
    let mut row = conn.query_row(query.into()).await?;
    let fsync = row.text()?;
    let pages = row.text()?;
    let commit = row.text()?;
    if fsync != "on" || pages != "on" {
        let message = format!(
            "fsync is {fsync}, full_page_writes is {pages}: a crash may lose leases or corrupt the tables"
        );
        return Ok(Check::warning("durability", Code::VOLATILE, message, "set both to on, and reload"));
    }
    Ok(Check::ok(
        "durability",
        format!("fsync on, synchronous_commit {commit}; leases are always committed to disk"),
    ))
}

/// Checks that the tables are logged, so that they survive a crash.
async fn logged(conn: &mut PostgresLink, tables: &str) -> Result<Check> {
    let query = format!(
        "SELECT count(*) FILTER (WHERE relpersistence <> 'p'), count(*) FROM pg_class
         WHERE oid IN ('{tables}name'::regclass, '{tables}claim'::regclass, '{tables}ended'::regclass,
                       '{tables}mark'::regclass, '{tables}layout'::regclass)"
    );
    let mut row = conn.query_row(query.as_str().into()).await?;
    let unlogged = row.int()?;
    let all = row.int()?;
    if unlogged > 0 {
        let message =
            format!("{unlogged} of {all} lock tables are unlogged: a crash empties them and frees all locks");
        return Ok(Check::failed("tables", Code::VOLATILE, message, "ALTER TABLE .. SET LOGGED"));
    }
    Ok(Check::ok("tables", "logged, so they survive a crash"))
}

/// Checks whether a failover could promote a standby that lacks commits.
async fn standbys(conn: &mut PostgresLink) -> Result<Check> {
    // Without `pg_read_all_stats`, each standby has a row but no state.
    let query = "SELECT count(*), count(*) FILTER (WHERE sync_state IN ('sync', 'quorum')),
                        count(*) FILTER (WHERE sync_state IS NULL), current_setting('synchronous_standby_names')
                 FROM pg_stat_replication";
    let mut row = conn.query_row(query.into()).await?;
    let all = row.int()?;
    let synchronous = row.int()?;
    let hidden = row.int()?;
    let names = row.text()?;
    if synchronous == 0 && hidden > 0 && !names.is_empty() {
        let message = format!(
            "{all} standby, and synchronous_standby_names is set, but this user cannot see which is synchronous"
        );
        return Ok(Check::unknown("failover", message, "run doctor as a member of pg_read_all_stats"));
    }
    if all > 0 && synchronous == 0 {
        let message = format!("{all} standby, asynchronous: a lock can be lost in a failover");
        let fix = "if a rare duplicate run is unacceptable, use tokens (leasehold explain fencing) or \
                   synchronous_standby_names";
        return Ok(Check::warning("failover", Code::FAILOVER, message, fix));
    }
    Ok(Check::ok(
        "failover",
        if all == 0 { "no standby found" } else { "a synchronous standby has every commit" },
    ))
}

/// Checks that a remote connection is encrypted.
async fn encryption(conn: &mut PostgresLink) -> Result<Check> {
    let query = "SELECT coalesce((SELECT version FROM pg_stat_ssl WHERE pid = pg_backend_pid() AND ssl), ''),
                        coalesce(host(inet_client_addr()), '')";
    let mut row = conn.query_row(query.into()).await?;
    let version = row.text()?;
    let from = row.text()?;
    let is_local = from.is_empty() || from.starts_with("127.") || from == "::1";
    if version.is_empty() && !is_local {
        let message = "the connection is not encrypted: claims and their ids can be read in transit";
        return Ok(Check::warning("encryption", Code::CLEARTEXT, message, "sslmode=verify-full in the URL"));
    }
    Ok(Check::ok("encryption", if version.is_empty() { "none, on this machine".to_owned() } else { version }))
}
