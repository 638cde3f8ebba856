//! A test PgBouncer in transaction pooling mode.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use super::net::Host;
pub use super::postgres::url;
use super::postgres::{LOGIN, PASSWORD, query_as};
use super::{Recipe, Server, StartError, find, raw_client, unprivileged};

/// Begins a login to the admin console, which works even without a PostgreSQL backend.
const HELLO: &str = "\0\0\0\x2b\0\x03\0\0user\0pgbouncer\0database\0pgbouncer\0\0X\0\0\0\x04";

/// The configuration of a test PgBouncer.
#[derive(Debug, Clone)]
pub struct PgBouncer {
    /// Lines of its configuration, such as `default_pool_size = 2`.
    pub lines: Vec<String>,
    /// The host of a test network to run on, instead of this machine.
    pub host: Option<Host>,
    backend: SocketAddr,
}

impl PgBouncer {
    /// Configures a PgBouncer in front of the PostgreSQL or proxy at `backend`.
    #[must_use]
    pub fn new(backend: SocketAddr) -> Self {
        Self { lines: Vec::new(), host: None, backend }
    }

    /// Starts a PgBouncer in front of `server` and waits until it responds. Its [`url`] has the PostgreSQL
    /// format.
    ///
    /// # Errors
    ///
    /// Fails if it is not installed or does not start.
    pub fn start_for(server: &Server) -> Result<Server, StartError> {
        Self::new(server.address()).start()
    }

    /// Starts it and waits until it responds.
    ///
    /// # Errors
    ///
    /// As [`start_for`](Self::start_for).
    pub fn start(self) -> Result<Server, StartError> {
        Server::start(self)
    }

    /// Adds a configuration line.
    #[must_use]
    pub fn line(mut self, line: impl Into<String>) -> Self {
        self.lines.push(line.into());
        self
    }
}

/// Runs an admin command, such as `SHOW POOLS` or `KILL locks`, and returns one row per line.
///
/// # Errors
///
/// Fails if the command fails.
pub fn query(server: &Server, args: &str) -> io::Result<String> {
    let psql = find("psql").ok_or(io::ErrorKind::NotFound)?;
    query_as(&psql, server, ["--username=pgbouncer", "--dbname=pgbouncer"], args)
}

impl Recipe for PgBouncer {
    fn tool(&self) -> &'static str {
        "pgbouncer"
    }

    fn command(&self, program: &Path, folder: &Path, port: u16) -> io::Result<Command> {
        let Self { lines, host, backend } = self;
        unprivileged::give(folder)?;
        let users = folder.join("users.txt");
        let rules = folder.join("hba.conf");
        std::fs::write(&users, format!("\"locks\" \"{PASSWORD}\"\n\"pgbouncer\" \"\"\n"))?;
        // The harness administers it over its socket.
        std::fs::write(&rules, "local all all trust\nhost all all 0.0.0.0/0 scram-sha-256\n")?;
        let mut all = vec![
            "[databases]".to_owned(),
            format!("locks = host={} port={}", backend.ip(), backend.port()),
            "[pgbouncer]".to_owned(),
            format!("listen_addr = {}", self.ip()),
            format!("listen_port = {port}"),
            format!("unix_socket_dir = {}", folder.display()),
            format!("auth_file = {}", users.display()),
            "auth_type = hba".to_owned(),
            format!("auth_hba_file = {}", rules.display()),
            "admin_users = pgbouncer".to_owned(),
            // The mode in which sessions keep no state, which is the hard one for a client.
            "pool_mode = transaction".to_owned(),
        ];
        all.extend(lines.iter().cloned());
        let file = folder.join("pgbouncer.ini");
        std::fs::write(&file, all.join("\n") + "\n")?;
        let mut command = unprivileged::command_on(host.as_ref(), program);
        command.arg(file).current_dir(folder);
        Ok(command)
    }

    fn is_ready(&self, _folder: &Path, port: u16) -> bool {
        let reply = raw_client::tcp_request(self.host(), (self.ip(), port).into(), HELLO);
        reply.is_ok_and(|reply| reply.starts_with('R'))
    }

    fn login(&self) -> &'static str {
        LOGIN
    }

    fn host(&self) -> Option<&Host> {
        self.host.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use std::process::Stdio;

    use super::super::or_skip;
    use super::super::postgres::Postgres;
    use super::*;

    #[test]
    fn queries_reach_postgres_before_and_after_a_restart() {
        let Some(backend) = or_skip(Postgres::default().start()) else { return };
        let Some(mut server) = or_skip(PgBouncer::start_for(&backend)) else { return };
        let asks = |server: &Server| {
            let mut psql = Command::new(find("psql").unwrap());
            psql.args(["--no-psqlrc", "--no-password", "--tuples-only", "--no-align"]).arg(url(server));
            psql.arg("--command=SELECT current_user").stdin(Stdio::null()).output().unwrap().stdout
        };
        assert_eq!(asks(&server), b"locks\n");
        server.kill();
        assert_eq!(asks(&server), b"");
        server.restart().unwrap();
        assert_eq!(asks(&server), b"locks\n");
        assert!(query(&server, "SHOW POOLS").unwrap().contains("locks|locks|"));
    }
}
