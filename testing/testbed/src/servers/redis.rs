//! A test Redis or compatible server that listens on a port and on a Unix socket.

use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use leasehold_core::Clock;

use super::certificates::{Certificates, HOST};
use super::clock::FakeClock;
use super::net::Host;
use super::{Recipe, Server, StartError, clock};

/// The password of the user `default`.
pub const PASSWORD: &str = "open-sesame";
/// The same in a URL.
pub const LOGIN: &str = ":open-sesame@";

/// The configuration of a test Redis.
#[derive(Debug, Clone)]
pub struct Redis {
    /// Lines of its configuration, such as `maxmemory 2mb`. By default it keeps nothing on disk.
    pub lines: Vec<String>,
    /// Clients need the [`PASSWORD`], as they do by default.
    pub password: bool,
    /// The fake clock library: see [`clock::library`].
    pub clock: Option<PathBuf>,
    /// The TCP port requires TLS; the Unix socket does not. See [`Certificates::of`] for the CA.
    pub tls: bool,
    /// A directory of certificates shared with other servers. By default it has its own.
    pub certificates: Option<PathBuf>,
    /// The host of a test network to run on, instead of this machine.
    pub host: Option<Host>,
}

impl Default for Redis {
    fn default() -> Self {
        Self { lines: Vec::new(), password: true, clock: None, tls: false, certificates: None, host: None }
    }
}

impl Redis {
    /// Starts the server and waits until it responds.
    ///
    /// # Errors
    ///
    /// Fails if it is not installed or does not start.
    pub fn start(self) -> Result<Server, StartError> {
        Server::start(self)
    }

    /// Lets anyone in, for tests that set up their own logins, count commands or use a raw socket.
    #[must_use]
    pub fn without_login(self) -> Self {
        Self { password: false, ..self }
    }

    /// Enables cluster mode.
    #[must_use]
    pub fn clustered(self) -> Self {
        self.line("cluster-enabled yes")
    }

    /// Runs it on `host`.
    #[must_use]
    pub fn on(self, host: &Host) -> Self {
        Self { host: Some(host.clone()), ..self }
    }

    /// Adds a configuration line.
    #[must_use]
    pub fn line(mut self, line: impl Into<String>) -> Self {
        self.lines.push(line.into());
        self
    }
}

/// Returns the store URL for the TCP port.
#[must_use]
pub fn url(server: &Server) -> String {
    format!("redis://{}{}", server.login(), server.address())
}

/// Returns the TLS store URL, with the certificate's host name and the CA.
#[must_use]
pub fn tls_url(server: &Server) -> String {
    let ca = Certificates::of(server.folder()).ca;
    format!("rediss://{}{HOST}:{}?ca={}", server.login(), server.address().port(), ca.display())
}

/// Returns the store URL for the Unix socket.
#[must_use]
pub fn socket_url(server: &Server) -> String {
    format!("redis+unix://{}{}", server.login(), socket(server).display())
}

/// Offsets the server's [fake clock](Redis::clock) from the system time.
///
/// # Errors
///
/// Fails if the clock file cannot be written.
pub fn step(server: &Server, nanos: i64) -> io::Result<()> {
    FakeClock::of(server)?.step(nanos)
}

/// Freezes the server's fake clock, so that nothing expires.
///
/// # Errors
///
/// Fails if the clock file cannot be written.
pub fn freeze(server: &Server, clock: &Clock) -> io::Result<()> {
    FakeClock::of(server)?.set(clock.wall_micros())
}

/// Returns the `redis` crate's URL for the Unix socket.
#[must_use]
pub fn driver_url(server: &Server) -> String {
    let options = password_of(server).map(|password| format!("?pass={password}")).unwrap_or_default();
    format!("unix://{}{options}", socket(server).display())
}

/// Returns the password that the server was started with.
#[must_use]
pub fn password_of(server: &Server) -> Option<&'static str> {
    (server.login() == LOGIN).then_some(PASSWORD)
}

/// Returns the path of the Unix socket.
#[must_use]
pub fn socket(server: &Server) -> PathBuf {
    socket_in(server.folder())
}

fn socket_in(folder: &Path) -> PathBuf {
    folder.join("redis.sock")
}

/// Sends a command without a client library and returns the first chunk of the raw reply.
///
/// # Errors
///
/// Fails if the server does not respond.
pub fn query(server: &Server, args: &[&str]) -> io::Result<String> {
    query_within(server.reply_timeout(), &socket(server), password_of(server), args)
}

/// Sends a command over a Unix socket and returns the raw reply.
pub fn query_socket(socket: &Path, password: Option<&str>, args: &[&str]) -> io::Result<String> {
    query_within(super::PROBE_TIMEOUT, socket, password, args)
}

fn query_within(
    timeout: Duration,
    socket: &Path,
    password: Option<&str>,
    args: &[&str],
) -> io::Result<String> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(timeout))?;
    if let Some(password) = password {
        let reply = send(&mut stream, &["AUTH", password])?;
        if !reply.starts_with("+OK") {
            return Ok(reply);
        }
    }
    send(&mut stream, args)
}

fn send(stream: &mut UnixStream, args: &[&str]) -> io::Result<String> {
    let mut request = format!("*{}\r\n", args.len());
    for word in args {
        request.push_str(&format!("${}\r\n{word}\r\n", word.len()));
    }
    stream.write_all(request.as_bytes())?;
    let mut bytes = vec![0; 64 * 1024];
    let count = stream.read(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes[..count]).into_owned())
}

/// Returns the configuration for TLS on `port` with the certificates in `folder`.
pub(super) fn tls_lines(port: u16, folder: &Path) -> io::Result<[String; 5]> {
    let certificates = Certificates::of(folder);
    certificates.make()?;
    let Certificates { ca, certificate, key } = certificates;
    Ok([
        format!("tls-port {port}"),
        format!("tls-ca-cert-file {}", ca.display()),
        format!("tls-cert-file {}", certificate.display()),
        format!("tls-key-file {}", key.display()),
        "tls-auth-clients no".to_owned(),
    ])
}

/// Sends a command and returns its bulk string reply.
pub fn bulk_reply(server: &Server, args: &[&str]) -> io::Result<String> {
    let answer = query(server, args)?;
    check_reply(&answer)?;
    let text = answer.split_once("\r\n").map(|(_length, text)| text.trim_end());
    text.map(str::to_owned).ok_or_else(|| io::Error::other(answer.clone()))
}

/// Converts an error reply to an error.
pub fn check_reply(answer: &str) -> io::Result<()> {
    if answer.starts_with('-') { Err(io::Error::other(answer.trim().to_owned())) } else { Ok(()) }
}

/// Sends a command and expects `+OK`.
pub fn ok(server: &Server, args: &[&str]) -> io::Result<()> {
    let answer = query(server, args)?;
    if answer.starts_with("+OK") { Ok(()) } else { Err(io::Error::other(format!("{args:?}: {answer}"))) }
}

impl Recipe for Redis {
    fn tool(&self) -> &'static str {
        "redis-server"
    }

    fn command(&self, program: &Path, folder: &Path, port: u16) -> io::Result<Command> {
        let mut lines = vec![
            format!("bind {}", self.ip()),
            format!("port {}", if self.tls { 0 } else { port }),
            format!("unixsocket {}", socket_in(folder).display()),
            format!("dir {}", folder.display()),
            // A restart must lose the data unless a test asks for persistence.
            "save \"\"".to_owned(),
            "daemonize no".to_owned(),
        ];
        if self.tls {
            lines.extend(tls_lines(port, self.certificates.as_deref().unwrap_or(folder))?);
        }
        if self.password {
            lines.extend([format!("requirepass {PASSWORD}"), format!("masterauth {PASSWORD}")]);
        } else if self.host.is_some() {
            // Without a password, the server would refuse the other hosts. Only the test can reach them.
            lines.push("protected-mode no".to_owned());
        }
        lines.extend(self.lines.iter().cloned());
        let file = folder.join("redis.conf");
        std::fs::write(&file, lines.join("\n") + "\n")?;
        let mut command = Host::command_on(self.host.as_ref(), program);
        command.arg(file).current_dir(folder);
        if let Some(library) = &self.clock {
            clock::install(&mut command, library, folder)?;
        }
        Ok(command)
    }

    fn is_ready(&self, folder: &Path, _port: u16) -> bool {
        // A server that demands a test's own password is also ready.
        let answer = query_socket(&socket_in(folder), self.password.then_some(PASSWORD), &["PING"]);
        answer.is_ok_and(|answer| ["+PONG", "-NOAUTH", "-WRONGPASS"].iter().any(|it| answer.starts_with(it)))
    }

    fn login(&self) -> &'static str {
        if self.password { LOGIN } else { "" }
    }

    fn host(&self) -> Option<&Host> {
        self.host.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::super::or_skip;
    use super::*;

    #[test]
    fn keeps_its_data_when_killed() {
        let redis = Redis::default().line("appendonly yes").line("appendfsync always");
        let Some(mut server) = or_skip(redis.start()) else { return };
        assert_eq!(query(&server, &["SET", "a", "b"]).unwrap(), "+OK\r\n");
        server.kill();
        assert!(query(&server, &["GET", "a"]).is_err());
        server.restart().unwrap();
        assert_eq!(query(&server, &["GET", "a"]).unwrap(), "$1\r\nb\r\n");
    }

    #[test]
    fn requires_a_login_by_default() {
        for (redis, expected) in [(Redis::default(), "-NOAUTH"), (Redis::default().without_login(), "+PONG")]
        {
            let Some(server) = or_skip(redis.start()) else { return };
            assert!(query_socket(&socket(&server), None, &["PING"]).unwrap().starts_with(expected));
            assert_eq!(query(&server, &["PING"]).unwrap(), "+PONG\r\n");
        }
    }

    #[test]
    fn follows_the_test_clock() {
        let Some(clock) = or_skip(clock::library()) else { return };
        let redis = Redis { clock: Some(clock), ..Redis::default() };
        let Some(server) = or_skip(redis.start()) else { return };
        let time = || -> u64 { query(&server, &["TIME"]).unwrap().lines().nth(2).unwrap().parse().unwrap() };
        let before = time();
        step(&server, -3_600_000_000_000).unwrap();
        // Redis caches the time and updates it a few times per second.
        crate::wait::until("the server sees the step", || time() + 3000 <= before);
    }

    #[test]
    fn invalid_config_line_is_reported() {
        match Redis::default().line("no-such-thing 1").start() {
            Err(missing @ StartError::Missing(_)) => crate::servers::skip(missing),
            Err(StartError::Broken { why, .. }) => assert!(!why.is_empty()),
            other => panic!("{other:?}"),
        }
    }
}
