//! `doctor` checks for MySQL and MariaDB.

use leasehold_core::{Check, Code};
use leasehold_sql::{Connection as _, Failure, Recovery, Replication, Result, Statement};

use crate::config::Settings;
use crate::conn::MySqlLink;
use crate::conn::role::Role;
use crate::dialect::TABLES;

/// A wait for a semi-synchronous replica that ends sooner than this, an hour, may well end in an ordinary outage.
const LONG_SEMI_SYNC_WAIT_MILLIS: u64 = 3_600_000;

pub(crate) async fn describe(settings: &Settings, conn: &mut MySqlLink) -> Result<String> {
    let mut row = conn.query_row("SELECT VERSION(), DATABASE()".into()).await?;
    let version = row.text()?;
    let database = row.text()?;
    Ok(format!("{}, database {database:?}, login {:?}", product_and_version(&version), settings.user))
}

/// Shortens a version such as `10.11.14-MariaDB-0+deb12u2` or `8.0.36-0ubuntu0.22.04.1` to product and
/// number.
fn product_and_version(version: &str) -> String {
    let kind = if version.contains("MariaDB") { "MariaDB" } else { "MySQL" };
    // Some MariaDB versions add a `5.5.5-` prefix for compatibility with old replicas.
    let number = version.trim_start_matches("5.5.5-").split('-').next().unwrap_or(version);
    format!("{kind} {number}")
}

pub(crate) async fn checkup(settings: &Settings, conn: &mut MySqlLink) -> Vec<Check> {
    let variables = match Variables::of(conn).await {
        Ok(variables) => variables,
        Err(failure) => return vec![unchecked("settings", &failure)],
    };
    let mut checks = vec![
        durability(&variables),
        writers(&variables),
        idle_timeout(&variables),
        encryption(settings, &variables),
    ];
    for (name, check) in [("tables", tables(conn).await), ("failover", replicas(conn, &variables).await)] {
        checks.push(check.unwrap_or_else(|failure| unchecked(name, &failure)));
    }
    if settings.shedlock {
        checks.push(shedlock_columns(conn).await.unwrap_or_else(|failure| unchecked("shedlock", &failure)));
    }
    checks
}

/// Returns a warning if the only host of a URL is a running replica.
pub(crate) async fn lone_replica(conn: &mut MySqlLink) -> Option<Check> {
    let role = Role::of(conn).await.ok()?;
    (role.replication == Replication::Connected).then(|| {
        let message = "this server is a running replica: if its source has Leasehold's tables too, a lock can have two \
                       holders, and any write here can stop the replication";
        Check::warning("hosts", Code::FAILOVER, message, "connect to the primary, and make the replica read-only")
    })
}

/// Checks whether the times in ShedLock's table mean the same in every session.
async fn shedlock_columns(conn: &mut MySqlLink) -> Result<Check> {
    const NAME: &str = "shedlock";
    let text = "SELECT COUNT(*), IF(@@time_zone = 'SYSTEM', @@system_time_zone, @@time_zone)
                FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME = 'shedlock'
                AND COLUMN_NAME IN ('lock_until', 'locked_at') AND DATA_TYPE = 'timestamp'";
    let mut row = conn.query_row(text.into()).await?;
    let count = row.int()?;
    let zone = row.text()?;
    if count == 0 {
        return Ok(Check::ok(NAME, "its times do not depend on the session's time zone"));
    }
    let message = format!(
        "ShedLock's table has TIMESTAMP columns, so its nodes must keep the server's time zone ({zone}) in their sessions"
    );
    let fix =
        "check that their JDBC URL or pool sets no session time zone, or change both columns to DATETIME(3)";
    let mut check = Check::unknown(NAME, message, fix);
    check.code = Some(Code::TIME_ZONE);
    Ok(check)
}

fn unchecked(name: &'static str, failure: &Failure) -> Check {
    Check::unknown(name, format!("cannot check: {}", failure.message()), "ask an administrator of the server")
}

/// Server variables and status values. Which ones exist depends on the product and version.
struct Variables(Vec<(String, String)>);

impl Variables {
    async fn of(conn: &mut MySqlLink) -> Result<Self> {
        let names = "'innodb_flush_log_at_trx_commit', 'sync_binlog', 'log_bin', 'wsrep_on', 'wait_timeout', \
                     'group_replication_single_primary_mode', 'binlog_format', \
                     'rpl_semi_sync_source_wait_point', 'rpl_semi_sync_source_timeout', \
                     'rpl_semi_sync_master_wait_point', 'rpl_semi_sync_master_timeout'";
        let batch = [
            Statement::from(&*format!("SHOW GLOBAL VARIABLES WHERE Variable_name IN ({names})")),
            Statement::from(
                "SHOW SESSION STATUS WHERE Variable_name IN ('Ssl_version', 'wsrep_cluster_size', 'Slaves_connected')",
            ),
        ];
        let rows = conn.run(&batch).await?.into_iter().flatten();
        let pairs = rows.map(|mut row| Ok((row.text()?.to_ascii_lowercase(), row.text()?)));
        Ok(Self(pairs.collect::<Result<_>>()?))
    }

    /// Returns a variable's value, or an empty string if it does not exist.
    fn get(&self, name: &str) -> &str {
        self.0.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value)
    }

    fn is_on(&self, name: &str) -> bool {
        matches!(self.get(name), "ON" | "1")
    }
}

/// Checks that commits are synced to disk.
fn durability(variables: &Variables) -> Check {
    const NAME: &str = "durability";
    let log = variables.get("innodb_flush_log_at_trx_commit");
    if log != "1" {
        let message =
            format!("innodb_flush_log_at_trx_commit is {log}: a crash may lose the last second of leases");
        return Check::warning(
            NAME,
            Code::VOLATILE,
            message,
            "SET GLOBAL innodb_flush_log_at_trx_commit = 1",
        );
    }
    let binlog = variables.get("sync_binlog");
    if variables.is_on("log_bin") && binlog != "1" {
        let message =
            format!("sync_binlog is {binlog}: after a crash, replicas may lack leases that are held");
        return Check::warning(NAME, Code::VOLATILE, message, "SET GLOBAL sync_binlog = 1");
    }
    Check::ok(NAME, "leases are on disk when they are granted")
}

/// Checks for multiple writable nodes. They do not see each other's row locks, so two could grant the same
/// lock.
fn writers(variables: &Variables) -> Check {
    const NAME: &str = "writers";
    if variables.is_on("wsrep_on") && !matches!(variables.get("wsrep_cluster_size"), "" | "0" | "1") {
        let message = format!(
            "a Galera cluster of {}: locks are safe only as long as all clients write to one node",
            variables.get("wsrep_cluster_size")
        );
        let fix = "have all clients write to one node: list the nodes in the same order in every URL, or use one \
                   address that routes to a single node";
        // Only a warning, because this client cannot tell which node the others write to.
        return Check::warning(NAME, Code::FAILOVER, message, fix);
    }
    if variables.get("group_replication_single_primary_mode") == "OFF" {
        let message = "group replication with several primaries: two clients can both be granted a lock";
        return Check::failed(NAME, Code::FAILOVER, message, "group_replication_single_primary_mode = ON");
    }
    Check::ok(NAME, "one")
}

/// Checks that `wait_timeout` keeps connections open between renewals.
fn idle_timeout(variables: &Variables) -> Check {
    const NAME: &str = "idle";
    match variables.get("wait_timeout").parse::<u32>() {
        Ok(seconds) if seconds < 30 => Check::warning(
            NAME,
            Code::SHORT_TTL,
            format!("wait_timeout is {seconds} s: nearly every request needs a new connection"),
            "SET GLOBAL wait_timeout = 600",
        ),
        _ => Check::ok(NAME, format!("connections may be idle for {} s", variables.get("wait_timeout"))),
    }
}

/// Checks that a remote connection is encrypted.
fn encryption(settings: &Settings, variables: &Variables) -> Check {
    const NAME: &str = "encryption";
    match variables.get("ssl_version") {
        "" if settings.is_local() => Check::ok(NAME, "none, on this machine"),
        "" => Check::warning(
            NAME,
            Code::CLEARTEXT,
            "the connection is not encrypted: claims and their ids can be read in transit",
            "enable TLS on the server, and add ssl-mode=verify_identity to the URL",
        ),
        version => Check::ok(NAME, version),
    }
}

/// Checks that the tables use InnoDB, which provides transactions and row locks.
async fn tables(conn: &mut MySqlLink) -> Result<Check> {
    const NAME: &str = "tables";
    let text = format!(
        "SELECT TABLE_NAME, ENGINE FROM information_schema.TABLES
         WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME LIKE '{}%' AND ENGINE <> 'InnoDB'",
        TABLES.replace('_', "\\_")
    );
    let others = conn.run(&[Statement::from(&*text)]).await?.into_iter().flatten();
    let others = others.map(|mut row| row.text()).collect::<Result<Vec<_>>>()?;
    if let Some(first) = others.first() {
        let message =
            format!("{} is not InnoDB: without row locks, two clients can hold one lock", others.join(", "));
        return Ok(Check::failed(
            NAME,
            Code::VOLATILE,
            message,
            format!("ALTER TABLE {first} ENGINE = InnoDB"),
        ));
    }
    Ok(Check::ok(NAME, "InnoDB"))
}

/// Checks whether a failover could promote a replica that lacks commits.
async fn replicas(conn: &mut MySqlLink, variables: &Variables) -> Result<Check> {
    const NAME: &str = "failover";
    if !variables.is_on("log_bin") {
        return Ok(Check::ok(NAME, "no replicas: the binary log is off"));
    }
    let Some(count) = count_replicas(conn, variables).await? else {
        let message = "the binary log is on, but this user cannot see whether there are replicas";
        return Ok(Check::unknown(NAME, message, "run doctor as a user with the PROCESS privilege"));
    };
    let semi_sync = conn.run(&[Statement::from("SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_%_clients'")]).await?;
    let mut semi_sync = semi_sync.into_iter().flatten();
    let semi_sync = semi_sync.try_fold(0, |sum, mut row| {
        row.text()?;
        Ok::<_, Failure>(sum + row.text()?.parse::<i64>().unwrap_or(0))
    })?;
    if count > semi_sync {
        let message = format!(
            "{count} replicas, {semi_sync} of them semi-synchronous: a lock can be lost in a failover"
        );
        let fix = "if a rare duplicate run is unacceptable, use tokens (leasehold explain fencing) or \
                   semi-synchronous replication";
        return Ok(Check::warning(NAME, Code::FAILOVER, message, fix));
    }
    Ok(if count == 0 { Check::ok(NAME, "no replica found") } else { semi_synchronous(variables) })
}

/// Checks that no client sees a commit before a semi-synchronous replica has it.
fn semi_synchronous(variables: &Variables) -> Check {
    const NAME: &str = "failover";
    let is_renamed = !variables.get("rpl_semi_sync_source_timeout").is_empty();
    let prefix = if is_renamed { "rpl_semi_sync_source" } else { "rpl_semi_sync_master" };
    if variables.get(&format!("{prefix}_wait_point")) == "AFTER_COMMIT" {
        let message = "clients see a commit before a replica has it: a lock can be lost in a failover";
        let fix = format!("SET GLOBAL {prefix}_wait_point = AFTER_SYNC");
        return Check::warning(NAME, Code::FAILOVER, message, fix);
    }
    match variables.get(&format!("{prefix}_timeout")).parse::<u64>() {
        Ok(millis) if millis < LONG_SEMI_SYNC_WAIT_MILLIS => {
            let message = format!(
                "replication turns asynchronous after {millis} ms without a replica: a lock can then be lost in a failover"
            );
            let fix = format!(
                "if a rare duplicate run is unacceptable, use tokens (leasehold explain fencing) or raise {prefix}_timeout"
            );
            Check::warning(NAME, Code::FAILOVER, message, fix)
        }
        _ => Check::ok(NAME, "replicas have every commit"),
    }
}

/// Returns the number of connected replicas, or `None` if this user cannot see them.
async fn count_replicas(conn: &mut MySqlLink, variables: &Variables) -> Result<Option<i64>> {
    // Only MariaDB tells every user.
    if let Ok(count) = variables.get("slaves_connected").parse() {
        return Ok(Some(count));
    }
    // Without `PROCESS`, the process list silently omits other users' threads, but this table is refused.
    match conn.query_row("SELECT COUNT(*) FROM information_schema.INNODB_TRX".into()).await {
        Ok(_) => {}
        Err(failure) if failure.recovery() == Recovery::Final => return Ok(None),
        Err(failure) => return Err(failure),
    }
    let text = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'";
    conn.query_row(text.into()).await?.int().map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(pairs: &[(&str, &str)]) -> Variables {
        Variables(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
    }

    #[test]
    fn version_is_shortened_to_product_and_number() {
        assert_eq!(product_and_version("5.5.5-10.11.14-MariaDB-0+deb12u2"), "MariaDB 10.11.14");
        assert_eq!(product_and_version("8.0.36-0ubuntu0.22.04.1"), "MySQL 8.0.36");
    }

    #[test]
    fn semi_synchronous_replication_that_can_lose_a_lock_is_reported() {
        use leasehold_core::Health;
        for prefix in ["rpl_semi_sync_source", "rpl_semi_sync_master"] {
            let health = |point, timeout| {
                let names = ["wait_point", "timeout"].map(|name| format!("{prefix}_{name}"));
                semi_synchronous(&variables(&[(&names[0], point), (&names[1], timeout)])).health
            };
            assert_eq!(health("AFTER_COMMIT", "4294967295"), Health::Warning);
            assert_eq!(health("AFTER_SYNC", "10000"), Health::Warning);
            assert_eq!(health("AFTER_SYNC", "4294967295"), Health::Ok);
        }
    }

    #[test]
    fn multiple_writers_are_reported() {
        use leasehold_core::Health;
        let galera = |size| writers(&variables(&[("wsrep_on", "ON"), ("wsrep_cluster_size", size)])).health;
        assert_eq!((galera("3"), galera("1")), (Health::Warning, Health::Ok));
        let group = |single| writers(&variables(&[("group_replication_single_primary_mode", single)])).health;
        assert_eq!((group("OFF"), group("ON")), (Health::Failed, Health::Ok));
    }
}
