//! A PostgreSQL standby that tests can pause and promote.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use rustix::process::Signal;

use super::net::Host;
use super::postgres::{Postgres, query};
use super::raw_client::stdout_of;
use super::{Server, StartError, unprivileged};
use crate::wait;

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
    pub fn start(primary: &Server) -> Result<Self, StartError> {
        Self::start_with(Postgres::default(), primary)
    }

    /// Starts a standby configured as `like`.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_with(config: Postgres, primary: &Server) -> Result<Self, StartError> {
        Ok(Self { server: Postgres { primary: Some(primary.address()), ..config }.start()? })
    }

    /// Waits until the standby has everything that `primary` has now.
    ///
    /// # Errors
    ///
    /// Fails if either server does not respond, or on timeout.
    pub fn wait_until_caught_up(&self, primary: &Server) -> io::Result<()> {
        let lsn = query(primary, "SELECT pg_current_wal_flush_lsn()")?;
        let has = format!("SELECT pg_last_wal_replay_lsn() >= '{lsn}'");
        wait::try_until("the standby has caught up", || Ok(query(&self.server, &has)? == "t"))
    }

    /// Pauses replication until [`resume_replication`](Self::resume_replication).
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond or keeps replicating.
    pub fn pause_replication(&self) -> io::Result<()> {
        self.configure("ALTER SYSTEM SET primary_conninfo = ''")?;
        wait::try_until(
            "the standby stops receiving",
            || Ok(query(&self.server, COUNT_WAL_RECEIVERS)? == "0"),
        )
    }

    /// Resumes replication.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn resume_replication(&self) -> io::Result<()> {
        self.configure("ALTER SYSTEM RESET primary_conninfo")
    }

    /// Promotes the standby with the data it has and waits until it is writable. The old primary is not told.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond or is not promoted.
    pub fn promote(&self) -> io::Result<()> {
        query(&self.server, "SELECT pg_promote(false)")?;
        wait::try_until("the standby is promoted", || {
            Ok(query(&self.server, "SELECT pg_is_in_recovery()")? == "f")
        })
    }

    /// Makes a planned switchover: shuts `primary` down, promotes the standby, and restarts the other as its standby.
    /// Afterwards `primary` is the former standby, and this is the former primary.
    ///
    /// # Errors
    ///
    /// Fails if either server does not respond, or on timeout.
    pub fn switch_with(&mut self, primary: &mut Server) -> io::Result<()> {
        query(primary, &format!("ALTER SYSTEM SET {}", follows(self.server.address())[0]))?;
        // A clean shutdown sends the rest of the log to the standby.
        primary.stop(Signal::INT)?;
        self.promote()?;
        std::mem::swap(&mut self.server, primary);
        std::fs::write(self.server.folder().join("data/standby.signal"), "")?;
        self.server.restart().map_err(io::Error::other)
    }

    /// Like [`switch_with`](Self::switch_with), but `primary` is only made read-only. It keeps its sessions and follows nobody.
    ///
    /// # Errors
    ///
    /// Fails if either server does not respond, or on timeout.
    pub fn take_over_from_read_only(&mut self, primary: &mut Server) -> io::Result<()> {
        query(primary, "ALTER SYSTEM SET default_transaction_read_only = on")?;
        query(primary, "SELECT pg_reload_conf()")?;
        let is_quiet = "SELECT current_setting('transaction_read_only') = 'on' AND count(backend_xid) = 0 \
                        FROM pg_stat_activity";
        wait::try_until("the primary has stopped writing", || Ok(query(primary, is_quiet)? == "t"))?;
        self.wait_until_caught_up(primary)?;
        self.promote()?;
        std::mem::swap(&mut self.server, primary);
        Ok(())
    }

    fn configure(&self, sql: &str) -> io::Result<()> {
        query(&self.server, sql)?;
        query(&self.server, "SELECT pg_reload_conf()").map(drop)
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
    let ip = primary.ip();
    let port = primary.port();
    let whom = format!("primary_conninfo = 'host={ip} port={port} user=postgres connect_timeout=2'");
    // The default retry interval is five seconds.
    [whom, "wal_retrieve_retry_interval = 100ms".to_owned()]
}

#[cfg(test)]
mod tests {
    use super::super::net::Net;
    use super::super::or_skip;
    use super::*;

    #[test]
    fn postgres_standby_replicates_lags_and_is_promoted() {
        let Some(primary) = or_skip(Postgres::default().start()) else { return };
        query(&primary, "CREATE TABLE a (b int); INSERT INTO a VALUES (1)").unwrap();
        let standby = Standby::start(&primary).unwrap();
        let has = || query(&standby.server, "SELECT max(b) FROM a").unwrap();
        query(&primary, "INSERT INTO a VALUES (2)").unwrap();
        standby.wait_until_caught_up(&primary).unwrap();
        assert_eq!(has(), "2");
        assert!(query(&standby.server, "INSERT INTO a VALUES (3)").is_err());
        standby.pause_replication().unwrap();
        query(&primary, "INSERT INTO a VALUES (4)").unwrap();
        assert_eq!(has(), "2");
        standby.resume_replication().unwrap();
        standby.wait_until_caught_up(&primary).unwrap();
        assert_eq!(has(), "4");
        standby.pause_replication().unwrap();
        query(&primary, "INSERT INTO a VALUES (5)").unwrap();
        standby.promote().unwrap();
        query(&standby.server, "INSERT INTO a VALUES (0)").unwrap();
        assert_eq!(has(), "4");
    }

    #[test]
    fn postgres_standby_stops_replicating_during_a_partition() {
        let Some(net) = or_skip(Net::start(2)) else { return };
        let on = |host: usize| Postgres { host: Some(net.hosts[host].clone()), ..Postgres::default() };
        let Some(primary) = or_skip(on(0).start()) else { return };
        let standby = Standby::start_with(on(1), &primary).unwrap();
        standby.wait_until_caught_up(&primary).unwrap();
        net.cut(&[0], &[1]).unwrap();
        query(&primary, "CREATE TABLE a (b int)").unwrap();
        assert!(query(&standby.server, "SELECT b FROM a").is_err());
        net.heal().unwrap();
        standby.wait_until_caught_up(&primary).unwrap();
        assert_eq!(query(&standby.server, "SELECT b FROM a").unwrap(), "");
    }
}
