//! A test PostgreSQL with an unprivileged role that owns one database.

use std::fs::Permissions;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;

use super::certificates::{CertificateKind, Certificates};
use super::locate::beside;
use super::net::Host;
use super::raw_client::stdout_of;
use super::{Recipe, Server, StartError, clock, raw_client, standby, template, unprivileged};

/// The role's password, if [required](Postgres::password). It has characters that URLs must escape.
pub const PASSWORD: &str = "open/sesame:100%@";
/// The role and its password in a URL.
pub const LOGIN: &str = "locks:open%2Fsesame%3A100%25%40@";

/// Arguments for `initdb`. Where ICU is available, text does not sort bytewise, as in most installations.
const INITDB: [&str; 5] =
    ["--username=postgres", "--auth=trust", "--encoding=UTF8", "--locale=C.UTF-8", "--no-sync"];
const ICU_ARGS: [&str; 2] = ["--locale-provider=icu", "--icu-locale=en"];
/// A startup message followed by a terminate message.
const HELLO: &str = "\0\0\0\x29\0\x03\0\0user\0postgres\0database\0postgres\0\0X\0\0\0\x04";
/// The error field for a rejected login (SQLSTATE 28000).
const LOGIN_REJECTED: &str = "C28000";

/// The configuration of a test PostgreSQL.
#[derive(Debug, Clone)]
pub struct Postgres {
    /// Lines of its configuration, such as `max_connections = 10`.
    pub lines: Vec<String>,
    /// TCP connections need the [`PASSWORD`], as they do by default.
    pub password: bool,
    /// TCP connections must use TLS. See [`Certificates::of`] for the CA.
    pub tls: bool,
    /// The certificate to present with [`tls`](Self::tls).
    pub certificate: CertificateKind,
    /// With [`tls`](Self::tls), clients must present a certificate of the server's CA.
    pub needs_client_certificate: bool,
    /// The fake clock library: see [`clock::library`].
    pub clock: Option<PathBuf>,
    /// The host of a test network to run on, instead of this machine.
    pub host: Option<Host>,
    /// The primary, if this is a standby.
    pub(super) primary: Option<SocketAddr>,
}

impl Default for Postgres {
    fn default() -> Self {
        Self {
            lines: Vec::new(),
            password: true,
            tls: false,
            certificate: CertificateKind::default(),
            needs_client_certificate: false,
            clock: None,
            host: None,
            primary: None,
        }
    }
}

impl Postgres {
    /// Starts the server and waits until it responds.
    ///
    /// # Errors
    ///
    /// Fails if it is not installed or does not start.
    pub fn start(self) -> Result<Server, StartError> {
        Server::start(self)
    }

    /// Lets any role in without a password.
    #[must_use]
    pub fn without_login(self) -> Self {
        Self { password: false, ..self }
    }

    /// Adds a configuration line.
    #[must_use]
    pub fn line(mut self, line: impl Into<String>) -> Self {
        self.lines.push(line.into());
        self
    }
}

/// Returns the store URL for role `locks` and database `locks`.
#[must_use]
pub fn url(server: &Server) -> String {
    format!("postgres://{}{}/locks", server.login(), server.address())
}

/// Returns the URL's login for a SQL server that does or does not require the password.
pub(super) const fn login(password: bool) -> &'static str {
    if password { LOGIN } else { "locks@" }
}

/// Runs SQL as the superuser in the database `locks`. Returns one row per line, with `|` between columns.
///
/// # Errors
///
/// Fails if the server does not respond or a statement fails.
pub fn query(server: &Server, sql: &str) -> io::Result<String> {
    query_as(&beside(&server.program, "psql")?, server, ["--username=postgres", "--dbname=locks"], sql)
}

/// Runs `psql` against the Unix socket in the server's directory.
pub(super) fn query_as(psql: &Path, server: &Server, who: [&str; 2], sql: &str) -> io::Result<String> {
    let mut psql = Command::new(psql);
    psql.env("PGCONNECT_TIMEOUT", "5").args(["--no-psqlrc", "--no-password", "--quiet", "--no-align"]);
    psql.args(["--tuples-only", "--set=ON_ERROR_STOP=1"]).args(who);
    psql.arg(format!("--host={}", server.folder().display()));
    psql.arg(format!("--port={}", server.address().port())).arg(format!("--command={sql}"));
    stdout_of(&mut psql)
}

/// Terminates all sessions of the role `locks`, waits for them to end and returns their number.
///
/// # Errors
///
/// Fails if the server does not respond.
pub fn terminate_backends(server: &Server) -> io::Result<u32> {
    let end = "SELECT count(pg_terminate_backend(pid, 30000)) FROM pg_stat_activity WHERE usename = 'locks'";
    query(server, end)?.parse().map_err(io::Error::other)
}

/// Shuts the server down cleanly and restarts it, as a package upgrade does.
///
/// # Errors
///
/// Fails if it does not exit or does not come back.
pub fn restart(server: &mut Server) -> Result<(), StartError> {
    server.stop(Signal::INT)?;
    server.restart()
}

impl Recipe for Postgres {
    fn tool(&self) -> &'static str {
        "postgres"
    }

    fn command(&self, program: &Path, folder: &Path, port: u16) -> io::Result<Command> {
        let Self { lines, password, tls, certificate: kind, needs_client_certificate, clock, host, primary } =
            self;
        let data = folder.join("data");
        if !data.exists() {
            unprivileged::give(folder)?;
        }
        if let Some(primary) = primary
            && !data.exists()
        {
            standby::copy(&beside(program, "pg_basebackup")?, host.as_ref(), *primary, &data)?;
        }
        if !data.exists() {
            template::copy(program, &format!("{INITDB:?} {ICU_ARGS:?} {SETUP}"), &data, |new| {
                make(program, new)
            })?;
        }
        let mut all = vec![
            format!("listen_addresses = '{}'", self.ip()),
            format!("port = {port}"),
            format!("unix_socket_directories = '{}'", folder.display()),
            // Keep shared memory in the data directory, so that a kill does not leak it.
            "dynamic_shared_memory_type = mmap".to_owned(),
        ];
        if *tls {
            let made = Certificates::of(folder);
            kind.make(&made)?;
            let Certificates { ca, certificate, key } = made;
            all.extend(needs_client_certificate.then(|| format!("ssl_ca_file = '{}'", ca.display())));
            // PostgreSQL rejects a key that others can read.
            std::fs::set_permissions(&key, Permissions::from_mode(0o600))?;
            let files = [("ssl_cert_file", certificate), ("ssl_key_file", key)];
            all.extend(files.map(|(name, file)| format!("{name} = '{}'", file.display())));
            all.push("ssl = on".to_owned());
        }
        all.extend(primary.map(standby::follows).into_iter().flatten());
        all.extend(lines.iter().cloned());
        std::fs::write(data.join("postgresql.conf"), all.join("\n") + "\n")?;
        let login = if *password { "scram-sha-256" } else { "trust" };
        let over = if *tls { "hostssl" } else { "host" };
        let check = if *needs_client_certificate { " clientcert=verify-ca" } else { "" };
        // The harness administers the server over its socket, and its standbys log in as the superuser.
        let who = format!(
            "local all all trust\nhost replication all all trust\n{over} all all all {login}{check}\n"
        );
        std::fs::write(data.join("pg_hba.conf"), who)?;
        let mut command = unprivileged::command_on(host.as_ref(), &program.canonicalize()?);
        command.arg("-D").arg(data).current_dir(folder);
        if let Some(library) = clock {
            clock::install(&mut command, library, folder)?;
        }
        Ok(command)
    }

    fn is_ready(&self, _folder: &Path, port: u16) -> bool {
        // A ready server accepts us, asks for a password, or rejects us for not using TLS. Before that it
        // reports that it is starting up.
        let reply = raw_client::tcp_request(self.host(), (self.ip(), port).into(), HELLO);
        reply.is_ok_and(|reply| reply.starts_with('R') || reply.contains(LOGIN_REJECTED))
    }

    fn host(&self) -> Option<&Host> {
        self.host.as_ref()
    }

    fn login(&self) -> &'static str {
        login(self.password)
    }

    /// PostgreSQL forks one process per session, plus background workers.
    fn is_multi_process(&self) -> bool {
        true
    }

    fn clean_up(&self, folder: &Path) {
        remove_shared_memory(folder);
    }
}

/// Creates the role and its database, one statement per line.
const SETUP: &str = "CREATE ROLE locks LOGIN PASSWORD '{}';\nCREATE DATABASE locks OWNER locks;\n";

/// Initializes a data directory.
fn make(program: &Path, data: &Path) -> io::Result<()> {
    let folder = data.parent().unwrap_or(data);
    unprivileged::give(folder)?;
    let initdb = |order: &[&str]| {
        let mut initdb = unprivileged::command_on(None, &beside(program, "initdb")?);
        stdout_of(initdb.args(INITDB).args(order).arg("-D").arg(data).current_dir(folder))
    };
    match initdb(&ICU_ARGS) {
        Err(error) if error.to_string().contains("ICU is not supported") => initdb(&[]),
        result => result,
    }?;
    let mut script = tempfile::tempfile()?;
    script.write_all(SETUP.replace("{}", PASSWORD).as_bytes())?;
    io::Seek::rewind(&mut script)?;
    // Single-user mode needs no port.
    let mut alone = unprivileged::command_on(None, &program.canonicalize()?);
    alone.args(["--single", "-D"]).arg(data).arg("postgres").current_dir(folder);
    stdout_of(alone.stdin(script)).map(drop)
}

/// Removes the System V shared memory segment that a killed PostgreSQL leaks. The system allows only a few
/// thousand.
fn remove_shared_memory(folder: &Path) {
    let notes = std::fs::read_to_string(folder.join("data/postmaster.pid")).unwrap_or_default();
    let id = notes.lines().nth(6).and_then(|line| line.split_whitespace().nth(1));
    if let Some(id) = id {
        let mut forget = Command::new("ipcrm");
        drop(stdout_of(forget.args(["-m", id])));
    }
}

#[cfg(test)]
mod tests {
    use std::process::Stdio;

    use super::super::certificates::HOST;
    use super::super::clock::FakeClock;
    use super::super::or_skip;
    use super::*;

    #[test]
    fn keeps_its_data_when_killed_or_restarted() {
        let Some(mut server) = or_skip(Postgres::default().start()) else { return };
        query(&server, "CREATE TABLE a (b text); INSERT INTO a VALUES ('c')").unwrap();
        server.kill();
        assert!(query(&server, "SELECT b FROM a").is_err());
        server.restart().unwrap();
        assert_eq!(query(&server, "SELECT b FROM a").unwrap(), "c");
        restart(&mut server).unwrap();
        assert_eq!(query(&server, "SELECT b FROM a").unwrap(), "c");
    }

    /// Builds a `psql` command that connects by URL.
    fn query_by_url(server: &Server, url: &str, sql: &str) -> Command {
        let mut psql = Command::new(beside(&server.program, "psql").unwrap());
        psql.args(["--no-psqlrc", "--no-password", "--quiet", "--tuples-only", "--no-align"]);
        psql.arg(format!("--command={sql}")).arg(url).stdin(Stdio::null());
        psql
    }

    #[test]
    fn role_has_permissions_only_in_its_database() {
        let Some(server) = or_skip(Postgres::default().start()) else { return };
        let asks = |sql| query_by_url(&server, &url(&server), sql).output().unwrap().status.success();
        assert!(asks("CREATE TABLE a (b text)") && !asks("CREATE ROLE other"));
    }

    #[test]
    fn enforces_the_password() {
        let Some(server) = or_skip(Postgres::default().start()) else { return };
        let asks = |url: String| query_by_url(&server, &url, "SELECT 1").output().unwrap().status.success();
        assert!(asks(url(&server)) && !asks(url(&server).replace(LOGIN, "locks@")));
    }

    #[test]
    fn enforces_tls() {
        let Some(server) = or_skip(Postgres { tls: true, ..Postgres::default() }.start()) else { return };
        let ca = Certificates::of(server.folder()).ca;
        let asks = |more: String| {
            let url = format!("postgres://{LOGIN}{HOST}:{}/locks?{more}", server.address().port());
            query_by_url(&server, &url, "SELECT 1").output().unwrap().status.success()
        };
        assert!(asks(format!("sslmode=verify-full&sslrootcert={}", ca.display())));
        assert!(!asks("sslmode=disable".to_owned()));
    }

    #[test]
    fn session_survives_a_pause_and_ends_when_terminated() {
        let Some(server) = or_skip(Postgres::default().start()) else { return };
        let count = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'locks' AND state = 'active'";
        let mut session = query_by_url(&server, &url(&server), "SELECT pg_sleep(600)");
        let mut session = session.stderr(Stdio::null()).spawn().unwrap();
        crate::wait::try_until("the session sleeps", || Ok(query(&server, count)? == "1")).unwrap();
        server.signal(Signal::STOP).unwrap();
        assert!(query(&server, "SELECT 1").is_err());
        server.signal(Signal::CONT).unwrap();
        assert_eq!(query(&server, count).unwrap(), "1");
        assert_eq!(terminate_backends(&server).unwrap(), 1);
        assert!(!session.wait().unwrap().success());
    }

    #[test]
    fn follows_the_test_clock() {
        let Some(clock) = or_skip(clock::library()).map(Some) else { return };
        let Some(server) = or_skip(Postgres { clock, ..Postgres::default() }.start()) else { return };
        let now = || -> i64 {
            query(&server, "SELECT extract(epoch FROM clock_timestamp())::bigint").unwrap().parse().unwrap()
        };
        let before = now();
        FakeClock::of(&server).unwrap().step(-3_600_000_000_000).unwrap();
        assert!(now() + 3000 < before);
    }
}
