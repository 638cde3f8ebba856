//! A PostgreSQL standby that tests can pause and promote.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use super::net::Host;
use super::postgres::{Postgres, ask};
use super::raw_client::stdout_of;
use super::{NoServer, Server, unprivileged, until};

/// An asynchronous hot standby.
#[derive(Debug)]
pub struct Standby {
    /// The standby's read-only server.
    pub server: Server,
}

impl Standby {
    /// Starts a standby of `primary` and waits until it responds.
    ///
    /// # Errors
    ///
    /// Fails if the base backup fails or the standby does not start.
    pub fn of(primary: &Server) -> Result<Self, NoServer> {
        Self::like(Postgres::default(), primary)
    }

    /// Starts a standby configured as `like`.
    ///
    /// # Errors
    ///
    /// As [`of`](Self::of).
    pub fn like(like: Postgres, primary: &Server) -> Result<Self, NoServer> {
        Ok(Self { server: Postgres { primary: Some(primary.address()), ..like }.start()? })
    }

    /// Waits until the standby has everything that `primary` has now.
    ///
    /// # Errors
    ///
    /// Fails if either server does not respond, or on timeout.
    pub fn caught_up(&self, primary: &Server) -> io::Result<()> {
        let there = ask(primary, "SELECT pg_current_wal_flush_lsn()")?;
        let has = format!("SELECT pg_last_wal_replay_lsn() >= '{there}'");
        until("the standby has caught up", || Ok(ask(&self.server, &has)? == "t"))
    }

    /// Pauses replication until [`follow`](Self::follow).
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond or keeps replicating.
    pub fn fall_behind(&self) -> io::Result<()> {
        self.configure("ALTER SYSTEM SET primary_conninfo = ''")?;
        until("the standby stops receiving", || Ok(ask(&self.server, COUNT_WAL_RECEIVERS)? == "0"))
    }

    /// Resumes replication.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn follow(&self) -> io::Result<()> {
        self.configure("ALTER SYSTEM RESET primary_conninfo")
    }

    /// Promotes the standby with the data it has and waits until it is writable. The old primary is not told.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond or is not promoted.
    pub fn promote(&self) -> io::Result<()> {
        ask(&self.server, "SELECT pg_promote(false)")?;
        until("the standby is promoted", || Ok(ask(&self.server, "SELECT pg_is_in_recovery()")? == "f"))
    }

    fn configure(&self, sql: &str) -> io::Result<()> {
        ask(&self.server, sql)?;
        ask(&self.server, "SELECT pg_reload_conf()").map(drop)
    }
}

const COUNT_WAL_RECEIVERS: &str = "SELECT count(*) FROM pg_stat_wal_receiver";

/// Takes a base backup of `primary` for a new standby.
pub(super) fn copy(program: &Path, host: Option<&Host>, primary: SocketAddr, data: &Path) -> io::Result<()> {
    let mut backup = unprivileged::command_on(host, program);
    backup.args(["--username=postgres", "--no-password", "--checkpoint=fast", "--no-sync", "--pgdata"]);
    backup.arg(data).arg(format!("--host={}", primary.ip())).arg(format!("--port={}", primary.port()));
    stdout_of(&mut backup)?;
    // This file makes it a standby until it is promoted.
    std::fs::write(data.join("standby.signal"), "")
}

/// Returns the configuration lines for replicating from `primary`.
pub(super) fn follows(primary: SocketAddr) -> [String; 2] {
    let (ip, port) = (primary.ip(), primary.port());
    let whom = format!("primary_conninfo = 'host={ip} port={port} user=postgres connect_timeout=2'");
    // The default retry interval is five seconds.
    [whom, "wal_retrieve_retry_interval = 100ms".to_owned()]
}

#[cfg(test)]
mod tests {
    use super::super::net::Net;
    use super::super::there;
    use super::*;

    #[test]
    fn postgres_standby_replicates_lags_and_is_promoted() {
        let Some(primary) = there(Postgres::default().start()) else { return };
        ask(&primary, "CREATE TABLE a (b int); INSERT INTO a VALUES (1)").unwrap();
        let standby = Standby::of(&primary).unwrap();
        let has = || ask(&standby.server, "SELECT max(b) FROM a").unwrap();
        ask(&primary, "INSERT INTO a VALUES (2)").unwrap();
        standby.caught_up(&primary).unwrap();
        assert_eq!(has(), "2");
        assert!(ask(&standby.server, "INSERT INTO a VALUES (3)").is_err());
        standby.fall_behind().unwrap();
        ask(&primary, "INSERT INTO a VALUES (4)").unwrap();
        assert_eq!(has(), "2");
        standby.follow().unwrap();
        standby.caught_up(&primary).unwrap();
        assert_eq!(has(), "4");
        standby.fall_behind().unwrap();
        ask(&primary, "INSERT INTO a VALUES (5)").unwrap();
        standby.promote().unwrap();
        ask(&standby.server, "INSERT INTO a VALUES (0)").unwrap();
        assert_eq!(has(), "4");
    }

    #[test]
    fn postgres_standby_stops_replicating_during_a_partition() {
        let Some(net) = there(Net::start(2)) else { return };
        let on = |host: usize| Postgres { host: Some(net.hosts[host].clone()), ..Postgres::default() };
        let Some(primary) = there(on(0).start()) else { return };
        let standby = Standby::like(on(1), &primary).unwrap();
        standby.caught_up(&primary).unwrap();
        net.cut(&[0], &[1]).unwrap();
        ask(&primary, "CREATE TABLE a (b int)").unwrap();
        assert!(ask(&standby.server, "SELECT b FROM a").is_err());
        net.heal().unwrap();
        standby.caught_up(&primary).unwrap();
        assert_eq!(ask(&standby.server, "SELECT b FROM a").unwrap(), "");
    }
}
