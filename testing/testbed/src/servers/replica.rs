//! A MariaDB or MySQL replica that tests can pause and promote.

use std::io;

use super::mysql::{Flavor, Mysqld, query};
use super::{Server, StartError};
use crate::wait;

/// An asynchronous replica, read-only except for administrators.
#[derive(Debug)]
pub struct Replica {
    /// The replica's server.
    pub server: Server,
}

/// Returns the configuration that a source needs, including a promoted replica. Initial setup is not logged
/// (see `setup`), so replication starts with the first client write.
pub(super) fn source_lines(flavor: Flavor) -> &'static [&'static str] {
    match flavor {
        Flavor::MariaDb => &["log-bin = changes", "log-slave-updates = on"],
        Flavor::MySql => &["log-bin = changes", "gtid-mode = on", "enforce-gtid-consistency = on"],
    }
}

impl Replica {
    /// Starts a replica of `primary`, which must have been [configured as a source](Mysqld::with_replication)
    /// since its first start.
    ///
    /// # Errors
    ///
    /// Fails if the server or replication does not start.
    pub fn start(config: Mysqld, primary: &Server) -> Result<Self, StartError> {
        let server = config.with_replication().line("read-only = on").start()?;
        follow(&server, primary)?;
        Ok(Self { server })
    }

    /// Waits until the replica has everything that `primary` has now.
    ///
    /// # Errors
    ///
    /// Fails if either server does not respond, or on timeout.
    pub fn wait_until_caught_up(&self, primary: &Server) -> io::Result<()> {
        let has = match Flavor::of(primary) {
            Flavor::MariaDb => {
                format!("SELECT master_gtid_wait('{}', 0) = 0", query(primary, "SELECT @@gtid_binlog_pos")?)
            }
            Flavor::MySql => {
                format!(
                    "SELECT gtid_subset('{}', @@gtid_executed)",
                    query(primary, "SELECT @@gtid_executed")?
                )
            }
        };
        wait::try_until("the replica has caught up", || Ok(query(&self.server, &has)? == "1"))
    }

    /// Pauses replication until [`resume_replication`](Self::resume_replication).
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn pause_replication(&self) -> io::Result<()> {
        query(&self.server, "STOP REPLICA IO_THREAD").map(drop)
    }

    /// Resumes replication.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn resume_replication(&self) -> io::Result<()> {
        query(&self.server, "START REPLICA IO_THREAD").map(drop)
    }

    /// Promotes the replica with the data it has and makes it writable. The old primary is not told.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn promote(&self) -> io::Result<()> {
        query(&self.server, "STOP REPLICA; RESET REPLICA ALL; SET GLOBAL read_only = off").map(drop)
    }

    /// Makes a planned switchover. Afterwards `primary` is the former replica, and this is the former primary.
    ///
    /// # Errors
    ///
    /// Fails if either server does not respond, or on timeout.
    pub fn switch_with(&mut self, primary: &mut Server) -> io::Result<()> {
        query(primary, "SET GLOBAL read_only = on")?;
        self.wait_until_caught_up(primary)?;
        self.promote()?;
        std::mem::swap(&mut self.server, primary);
        if Flavor::of(primary) == Flavor::MariaDb {
            query(&self.server, "SET GLOBAL gtid_slave_pos = @@gtid_binlog_pos")?;
        }
        follow(&self.server, primary)
    }

    /// Returns whether the replica has committed a transaction that `primary` lacks.
    ///
    /// # Errors
    ///
    /// Fails if either server does not respond.
    pub fn has_diverged_from(&self, primary: &Server) -> io::Result<bool> {
        if Flavor::of(primary) == Flavor::MySql {
            let own = query(&self.server, "SELECT @@gtid_executed")?;
            return Ok(query(primary, &format!("SELECT gtid_subset('{own}', @@gtid_executed)"))? != "1");
        }
        // The state lists the last transaction that each server has originated.
        let own_id = format!("-{}-", query(&self.server, "SELECT @@server_id")?);
        let last_own = |server| {
            let state = query(server, "SELECT @@gtid_binlog_state")?;
            io::Result::Ok(state.split(',').find(|gtid| gtid.contains(&own_id)).map(str::to_owned))
        };
        Ok(last_own(&self.server)? != last_own(primary)?)
    }
}

/// Makes `server` replicate from `primary`.
fn follow(server: &Server, primary: &Server) -> io::Result<()> {
    let ip = primary.address().ip();
    let port = primary.address().port();
    let sql = match Flavor::of(server) {
        Flavor::MariaDb => format!(
            "CHANGE MASTER TO master_host = '{ip}', master_port = {port}, master_user = 'replica', \
                 master_use_gtid = slave_pos, master_connect_retry = 1; START REPLICA"
        ),
        Flavor::MySql => format!(
            "CHANGE REPLICATION SOURCE TO source_host = '{ip}', source_port = {port}, source_user = 'replica', \
                 source_auto_position = 1, source_connect_retry = 1, source_retry_count = 86400; START REPLICA"
        ),
    };
    query(server, &sql).map(drop)
}

#[cfg(test)]
mod tests {
    use super::super::or_skip;
    use super::*;

    fn follows_falls_behind_and_takes_over(flavor: Flavor) {
        let Some(primary) = or_skip(Mysqld::new(flavor).with_replication().start()) else { return };
        query(&primary, "CREATE TABLE a (b int); INSERT INTO a VALUES (1)").unwrap();
        let replica = Replica::start(Mysqld::new(flavor), &primary).unwrap();
        let has = |server| query(server, "SELECT max(b) FROM a").unwrap();
        query(&primary, "INSERT INTO a VALUES (2)").unwrap();
        replica.wait_until_caught_up(&primary).unwrap();
        assert_eq!(has(&replica.server), "2");
        replica.pause_replication().unwrap();
        query(&primary, "INSERT INTO a VALUES (4)").unwrap();
        assert_eq!(has(&replica.server), "2");
        replica.resume_replication().unwrap();
        replica.wait_until_caught_up(&primary).unwrap();
        replica.pause_replication().unwrap();
        query(&primary, "INSERT INTO a VALUES (5)").unwrap();
        replica.promote().unwrap();
        query(&replica.server, "INSERT INTO a VALUES (0)").unwrap();
        assert_eq!(has(&replica.server), "4");
        // A new replica gets the full history from the promoted server.
        let next = Replica::start(Mysqld::new(flavor), &replica.server).unwrap();
        next.wait_until_caught_up(&replica.server).unwrap();
        assert_eq!(has(&next.server), "4");
    }

    #[test]
    fn mariadb_follows_falls_behind_and_takes_over() {
        follows_falls_behind_and_takes_over(Flavor::MariaDb);
    }

    #[test]
    fn mysql_follows_falls_behind_and_takes_over() {
        follows_falls_behind_and_takes_over(Flavor::MySql);
    }
}
