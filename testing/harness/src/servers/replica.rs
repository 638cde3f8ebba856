//! A MariaDB or MySQL replica that tests can pause and promote.

use std::io;

use super::mysql::{Flavor, Mysqld, ask};
use super::{NoServer, Server, until};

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
    /// Starts a replica of `primary`, which must have been [configured as a source](Mysqld::followed) since
    /// its first start.
    ///
    /// # Errors
    ///
    /// Fails if the server or replication does not start.
    pub fn like(like: Mysqld, primary: &Server) -> Result<Self, NoServer> {
        let server = like.followed().line("read-only = on").start()?;
        let (ip, port) = (primary.address().ip(), primary.address().port());
        let follow = match Flavor::of(&server) {
            Flavor::MariaDb => format!(
                "CHANGE MASTER TO master_host = '{ip}', master_port = {port}, master_user = 'replica', \
                 master_use_gtid = slave_pos, master_connect_retry = 1; START REPLICA"
            ),
            Flavor::MySql => format!(
                "CHANGE REPLICATION SOURCE TO source_host = '{ip}', source_port = {port}, source_user = 'replica', \
                 source_auto_position = 1, source_connect_retry = 1, source_retry_count = 86400; START REPLICA"
            ),
        };
        ask(&server, &follow)?;
        Ok(Self { server })
    }

    /// Waits until the replica has everything that `primary` has now.
    ///
    /// # Errors
    ///
    /// Fails if either server does not respond, or on timeout.
    pub fn caught_up(&self, primary: &Server) -> io::Result<()> {
        let has = match Flavor::of(primary) {
            Flavor::MariaDb => {
                format!("SELECT @@gtid_slave_pos = '{}'", ask(primary, "SELECT @@gtid_binlog_pos")?)
            }
            Flavor::MySql => {
                format!("SELECT gtid_subset('{}', @@gtid_executed)", ask(primary, "SELECT @@gtid_executed")?)
            }
        };
        until("the replica has caught up", || Ok(ask(&self.server, &has)? == "1"))
    }

    /// Pauses replication until [`follow`](Self::follow).
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn fall_behind(&self) -> io::Result<()> {
        ask(&self.server, "STOP REPLICA IO_THREAD").map(drop)
    }

    /// Resumes replication.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn follow(&self) -> io::Result<()> {
        ask(&self.server, "START REPLICA IO_THREAD").map(drop)
    }

    /// Promotes the replica with the data it has and makes it writable. The old primary is not told.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn promote(&self) -> io::Result<()> {
        ask(&self.server, "STOP REPLICA; RESET REPLICA ALL; SET GLOBAL read_only = off").map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::super::there;
    use super::*;

    fn follows_falls_behind_and_takes_over(flavor: Flavor) {
        let Some(primary) = there(Mysqld::new(flavor).followed().start()) else { return };
        ask(&primary, "CREATE TABLE a (b int); INSERT INTO a VALUES (1)").unwrap();
        let replica = Replica::like(Mysqld::new(flavor), &primary).unwrap();
        let has = |server| ask(server, "SELECT max(b) FROM a").unwrap();
        ask(&primary, "INSERT INTO a VALUES (2)").unwrap();
        replica.caught_up(&primary).unwrap();
        assert_eq!(has(&replica.server), "2");
        replica.fall_behind().unwrap();
        ask(&primary, "INSERT INTO a VALUES (4)").unwrap();
        assert_eq!(has(&replica.server), "2");
        replica.follow().unwrap();
        replica.caught_up(&primary).unwrap();
        replica.fall_behind().unwrap();
        ask(&primary, "INSERT INTO a VALUES (5)").unwrap();
        replica.promote().unwrap();
        ask(&replica.server, "INSERT INTO a VALUES (0)").unwrap();
        assert_eq!(has(&replica.server), "4");
        // A new replica gets the full history from the promoted server.
        let next = Replica::like(Mysqld::new(flavor), &replica.server).unwrap();
        next.caught_up(&replica.server).unwrap();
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
