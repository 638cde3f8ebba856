//! A MariaDB or MySQL server for tests, with a user `locks` that has rights only in the database `locks`.

use std::io::{self, Read as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::certificates::Certificates;
use super::locate::beside;
use super::net::Host;
use super::postgres::login;
pub use super::postgres::{LOGIN, PASSWORD};
use super::raw_client::stdout_of;
use super::{Recipe, Server, StartError, clock, replica, require, template};

/// An option, and the name of the file in a server's directory that turns it on.
const INNODB_READ_ONLY: &str = "innodb-read-only";

/// Which of the two servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flavor {
    /// MariaDB.
    MariaDb,
    /// MySQL. It checks passwords with `caching_sha2_password`, and by default offers TLS with a self-signed certificate.
    MySql,
}

impl Flavor {
    /// The name of the server's program.
    #[must_use]
    pub const fn tool(self) -> &'static str {
        match self {
            Self::MariaDb => "mariadbd",
            Self::MySql => "mysqld",
        }
    }

    /// The flavor of a server that [`Mysqld`] started.
    #[must_use]
    pub fn of(server: &Server) -> Self {
        if server.recipe.tool() == Self::MySql.tool() { Self::MySql } else { Self::MariaDb }
    }

    /// Settings that let many servers start quickly on one machine. They also apply when its data directory is created.
    fn small(self) -> impl Iterator<Item = &'static str> {
        let both = [
            // It must fit in the smaller redo log.
            "innodb-log-buffer-size=4M",
            // Asynchronous I/O contexts are limited per machine.
            "innodb-use-native-aio=OFF",
            // MySQL allocates and clears about 200 MB for it at startup.
            "performance-schema=OFF",
            // A test network has no name server.
            "skip-name-resolve",
        ];
        // Each server copies its data directory, most of which is the redo log and the doublewrite files.
        let own: &[&str] = match self {
            Self::MariaDb => &["innodb-log-file-size=8M"],
            Self::MySql => &[
                "innodb-redo-log-capacity=32M",
                "innodb-doublewrite=OFF",
                // The dedicated log threads spin.
                "innodb-log-writer-threads=OFF",
                // The X protocol has a fixed port.
                "loose-mysqlx=OFF",
            ],
        };
        both.into_iter().chain(own.iter().copied())
    }

    /// Creates a data directory.
    fn initialize(self, program: &Path, data: &Path) -> io::Result<()> {
        let mut command = match self {
            Self::MariaDb => Command::new(require("mariadb-install-db").map_err(io::Error::other)?),
            Self::MySql => Command::new(program),
        };
        command.arg("--no-defaults").args(self.small().map(|setting| format!("--{setting}")));
        match self {
            Self::MariaDb => command.args(["--auth-root-authentication-method=normal", "--skip-test-db"]),
            Self::MySql => command.arg("--initialize-insecure").args(as_root()),
        };
        command.arg(format!("--tmpdir={}", data.parent().unwrap_or(data).display()));
        stdout_of(command.arg(format!("--datadir={}", data.display())))?;
        if self == Self::MySql {
            // It holds the server's UUID, which must differ between a source and its replica.
            std::fs::remove_file(data.join("auto.cnf"))?;
        }
        Ok(())
    }
}

/// The configuration of a MariaDB or MySQL server.
#[derive(Debug, Clone)]
pub struct Mysqld {
    /// Which server.
    pub flavor: Flavor,
    /// Additional configuration lines, such as `wait_timeout = 2`.
    pub lines: Vec<String>,
    /// The user `locks` needs the [`PASSWORD`], as it does by default.
    pub password: bool,
    /// TCP connections must use TLS. See [`Certificates::of`] for the authority to trust.
    pub tls: bool,
    /// The library of a clock that tests control: see [`clock::library`].
    pub clock: Option<PathBuf>,
    /// The host of a test network to run on, instead of this machine.
    pub host: Option<Host>,
}

impl Mysqld {
    /// The default configuration.
    #[must_use]
    pub fn new(flavor: Flavor) -> Self {
        Self { flavor, lines: Vec::new(), password: true, tls: false, clock: None, host: None }
    }

    /// A MariaDB with the default configuration.
    #[must_use]
    pub fn mariadb() -> Self {
        Self::new(Flavor::MariaDb)
    }

    /// A MySQL with the default configuration.
    #[must_use]
    pub fn mysql() -> Self {
        Self::new(Flavor::MySql)
    }

    /// Starts the server, and returns once it answers.
    ///
    /// # Errors
    ///
    /// When it is not installed, or does not start.
    pub fn start(self) -> Result<Server, StartError> {
        if self.flavor == Flavor::MariaDb {
            require("mariadb")?;
        }
        Server::start(self)
    }

    /// Gives the user `locks` an empty password.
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

    /// Lets [replicas](replica::Replica) follow it.
    #[must_use]
    pub fn with_replication(self) -> Self {
        replica::source_lines(self.flavor).iter().fold(self, |server, line| server.line(*line))
    }
}

impl Recipe for Mysqld {
    fn tool(&self) -> &'static str {
        self.flavor.tool()
    }

    fn command(&self, program: &Path, folder: &Path, port: u16) -> io::Result<Command> {
        let Self { flavor, lines, password, tls, clock, host } = self;
        // MySQL finds its plugins and messages relative to its own path.
        let program = program.canonicalize()?;
        let small: Vec<String> = flavor.small().map(str::to_owned).collect();
        let data = folder.join("data");
        if !data.exists() {
            template::copy(&program, &small.join(" "), &data, |new| flavor.initialize(&program, new))?;
        }
        let init = folder.join("init.sql");
        std::fs::write(&init, setup(if *password { PASSWORD } else { "" }))?;
        let mut all = vec![
            "[mysqld]".to_owned(),
            format!("datadir = {}", data.display()),
            // A starting server deletes the temporary tables in this directory, including those of other servers.
            format!("tmpdir = {}", folder.display()),
            format!("socket = {}", socket_in(folder).display()),
            format!("bind-address = {}", self.ip()),
            format!("port = {port}"),
            // A source and its replica need different ids.
            format!("server-id = {port}"),
            if folder.join(INNODB_READ_ONLY).exists() {
                INNODB_READ_ONLY.to_owned()
            } else {
                format!("init-file = {}", init.display())
            },
        ];
        all.extend(small);
        if *tls {
            let made = Certificates::of(folder);
            made.make()?;
            let Certificates { ca, certificate, key } = made;
            let files = [("ssl-ca", ca), ("ssl-cert", certificate), ("ssl-key", key)];
            all.extend(files.map(|(name, file)| format!("{name} = {}", file.display())));
            all.push("require-secure-transport = on".to_owned());
        }
        all.extend(lines.iter().cloned());
        let file = folder.join("my.cnf");
        std::fs::write(&file, all.join("\n") + "\n")?;
        let mut command = Host::command_on(host.as_ref(), &program);
        command.arg(format!("--defaults-file={}", file.display())).args(as_root()).current_dir(folder);
        if let Some(library) = clock {
            clock::install(&mut command, library, folder)?;
        }
        Ok(command)
    }

    /// The server sends its greeting only after it has run the init file.
    fn is_ready(&self, folder: &Path, _port: u16) -> bool {
        let greeting = UnixStream::connect(socket_in(folder)).and_then(|mut stream| {
            stream.set_read_timeout(Some(Duration::from_secs(2)))?;
            stream.read_exact(&mut [0; 5])
        });
        greeting.is_ok()
    }

    fn login(&self) -> &'static str {
        login(self.password)
    }

    fn host(&self) -> Option<&Host> {
        self.host.as_ref()
    }
}

/// The server refuses to run as root without this flag.
fn as_root() -> Option<&'static str> {
    rustix::process::geteuid().is_root().then_some("--user=root")
}

fn socket_in(folder: &Path) -> PathBuf {
    folder.join("mysql.sock")
}

/// The statements that run at every start, and are not replicated. An anonymous local account would take precedence over
/// one for any host, so each user also gets local accounts. `replica` has no password, because MySQL would accept one
/// only over TLS.
fn setup(password: &str) -> String {
    let users = ["localhost", "127.0.0.1", "%"].map(|host| {
        let user = format!("'locks'@'{host}'");
        let replica = format!("'replica'@'{host}'");
        format!(
            "CREATE USER IF NOT EXISTS {user}, {replica};\n\
             ALTER USER {user} IDENTIFIED BY '{password}';\n\
             GRANT ALL ON locks.* TO {user};\n\
             GRANT REPLICATION SLAVE ON *.* TO {replica};\n"
        )
    });
    format!("SET sql_log_bin = 0;\nCREATE DATABASE IF NOT EXISTS locks;\n{}", users.concat())
}

/// The store URL for the user `locks`.
#[must_use]
pub fn url(server: &Server) -> String {
    format!("mysql://{}{}/locks", server.login(), server.address())
}

/// Runs statements as the administrator in the database `locks`. Returns one row per line, with tabs between columns.
///
/// # Errors
///
/// When the server does not answer, or a statement fails.
pub fn query(server: &Server, sql: &str) -> io::Result<String> {
    let mut client = client(server)?;
    client.args(["--user=root", "--connect-timeout=10", "--batch", "--raw", "--skip-column-names"]);
    stdout_of(
        client.arg(format!("--socket={}", socket_in(server.folder()).display())).args(["--execute", sql]),
    )
}

/// The server's own command-line client.
fn client(server: &Server) -> io::Result<Command> {
    let mut client = Command::new(match Flavor::of(server) {
        Flavor::MariaDb => require("mariadb").map_err(io::Error::other)?,
        Flavor::MySql => beside(&server.program, "mysql")?,
    });
    client.args(["--no-defaults", "--database=locks", "--default-character-set=utf8mb4"]);
    Ok(client)
}

/// Restarts the server with `innodb_read_only`, as Aurora's readers have it. `read_only` stays off.
///
/// # Errors
///
/// When it does not exit or does not come back.
pub fn restart_with_innodb_read_only(server: &mut Server) -> Result<(), StartError> {
    server.stop(rustix::process::Signal::TERM)?;
    std::fs::write(server.folder().join(INNODB_READ_ONLY), "")?;
    server.restart()
}

/// Kills all connections of the user `locks`.
///
/// # Errors
///
/// When the server does not answer.
pub fn kill_connections(server: &Server) -> io::Result<()> {
    if Flavor::of(server) == Flavor::MariaDb {
        return query(server, "KILL HARD CONNECTION USER locks").map(drop);
    }
    // MySQL kills only by id. Connections that are opened from now on are spared.
    let newest = query(server, "SELECT connection_id()")?;
    let list = format!(
        "SELECT concat('KILL ', id, ';') FROM information_schema.processlist WHERE user = 'locks' AND id < {newest}"
    );
    loop {
        let kills = query(server, &list)?;
        if kills.is_empty() {
            return Ok(());
        }
        match query(server, &kills) {
            // One closed by itself, and the client stopped at that statement.
            Err(error) if error.to_string().contains("Unknown thread id") => {}
            result => return result.map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Stdio;

    use super::super::certificates::HOST;
    use super::super::clock::FakeClock;
    use super::super::or_skip;
    use super::*;
    use crate::wait;

    /// Runs a statement over TCP as the user `locks`.
    fn as_user(server: &Server, password: &str, sql: &str) -> Command {
        let mut client = client(server).unwrap();
        client.args(["--user=locks", "--host=127.0.0.1", "--execute", sql]);
        client.arg(format!("--port={}", server.address().port())).arg(format!("--password={password}"));
        client.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        client
    }

    fn keeps_its_data_when_killed(flavor: Flavor) {
        let Some(mut server) = or_skip(Mysqld::new(flavor).start()) else { return };
        assert_eq!(
            query(&server, "SELECT version()").unwrap().contains("MariaDB"),
            flavor == Flavor::MariaDb
        );
        query(&server, "CREATE TABLE a (b text); INSERT INTO a VALUES ('c')").unwrap();
        server.kill();
        assert!(query(&server, "SELECT b FROM a").is_err());
        server.restart().unwrap();
        assert_eq!(query(&server, "SELECT b FROM a").unwrap(), "c");
    }

    fn enforces_password_tls_and_rights(flavor: Flavor) {
        let config = Mysqld { tls: true, ..Mysqld::new(flavor) };
        let Some(server) = or_skip(config.start()) else { return };
        let (verify, plain) = match flavor {
            Flavor::MariaDb => ("--ssl-verify-server-cert", "--skip-ssl"),
            Flavor::MySql => ("--ssl-mode=VERIFY_IDENTITY", "--ssl-mode=DISABLED"),
        };
        let ca = format!("--ssl-ca={}", Certificates::of(server.folder()).ca.display());
        let tls = [verify, "--protocol=tcp", &format!("--host={HOST}"), &ca];
        let succeeds = |password, sql| as_user(&server, password, sql).args(tls).status().unwrap().success();
        assert!(succeeds(PASSWORD, "CREATE TABLE a (b text)"));
        assert!(!succeeds(PASSWORD, "CREATE DATABASE other"));
        assert!(!succeeds("", "SELECT 1"));
        assert!(!as_user(&server, PASSWORD, "SELECT 1").arg(plain).status().unwrap().success());
    }

    fn kills_connections(flavor: Flavor) {
        let Some(server) = or_skip(Mysqld::new(flavor).start()) else { return };
        let mut session =
            as_user(&server, PASSWORD, "SELECT sleep(600)").arg("--skip-reconnect").spawn().unwrap();
        let sleeps = "SELECT count(*) FROM information_schema.processlist WHERE state = 'User sleep'";
        wait::try_until("the session sleeps", || Ok(query(&server, sleeps)? == "1")).unwrap();
        kill_connections(&server).unwrap();
        assert!(!session.wait().unwrap().success());
    }

    fn follows_the_test_clock(flavor: Flavor) {
        let Some(library) = or_skip(clock::library()) else { return };
        let Some(server) = or_skip(Mysqld { clock: Some(library), ..Mysqld::new(flavor) }.start()) else {
            return;
        };
        let now = || -> i64 { query(&server, "SELECT unix_timestamp()").unwrap().parse().unwrap() };
        let before = now();
        let clock = FakeClock::of(&server).unwrap();
        clock.step(-3_600_000_000_000).unwrap();
        assert!(now() + 3000 < before);
        clock.set(1_900_000_000_000_000).unwrap();
        assert_eq!(now(), 1_900_000_000);
    }

    macro_rules! for_both {
        ($($test:ident),*) => {
            mod mariadb {
                $(#[test] fn $test() { super::$test(super::Flavor::MariaDb); })*
            }
            mod mysql {
                $(#[test] fn $test() { super::$test(super::Flavor::MySql); })*
            }
        };
    }

    for_both!(
        keeps_its_data_when_killed,
        enforces_password_tls_and_rights,
        kills_connections,
        follows_the_test_clock
    );
}
