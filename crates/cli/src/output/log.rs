//! Writes this process's messages to stderr, the journal, syslog or a file. `printer` produces the messages.
//!
//! The destination is reopened for each message. A command may run for weeks, during which log files are
//! rotated and syslog is restarted.

mod encode;

use std::ffi::OsStr;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold::bindings::IgnorePoison as _;
use leasehold::config::{Config, LogTo, Origin, Setting};
use leasehold::{Clock, Code, Token};

use crate::output::error::Failure;
use crate::output::exit;
use crate::sys::{fd_passing, os};

/// The sockets of journald and syslog.
const JOURNAL: &str = "/run/systemd/journal/socket";
const SYSLOG: &str = "/dev/log";
/// Holds the device and inode of the stream that systemd connected to the journal.
const STREAM: &str = "JOURNAL_STREAM";

/// How long to wait for a busy log socket before falling back to stderr. Short, because this thread also
/// supervises the lease.
const SEND_TIMEOUT: Duration = Duration::from_millis(50);

/// The syslog severity of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Severity {
    Error = 3,
    Warning = 4,
    Notice = 5,
    Info = 6,
    Debug = 7,
}

/// A log message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Message<'a> {
    pub(crate) severity: Severity,
    /// The code, if the message is an error.
    pub(crate) code: Option<Code>,
    /// One or more lines, or a JSON object under `--json`.
    pub(crate) text: &'a str,
    pub(crate) json: bool,
}

/// The lease that messages are about.
#[derive(Debug, Default, Clone)]
struct LeaseFields {
    name: Option<String>,
    token: Option<String>,
    holder: Option<String>,
}

/// A log destination.
#[derive(Debug, Clone)]
struct Destination {
    to: LogTo,
    /// The socket or the file.
    path: PathBuf,
    /// Whether stderr goes to the same destination, so that writing to both would duplicate a message.
    receives_stderr: bool,
}

/// The log of a process.
#[derive(Debug)]
pub(crate) struct Log {
    destination: Mutex<Destination>,
    lease: Mutex<LeaseFields>,
    /// Whether a write failure has been reported.
    failed: AtomicBool,
}

static GLOBAL: Log = Log::new(Destination { to: LogTo::Stderr, path: PathBuf::new(), receives_stderr: true });

impl Log {
    const fn new(destination: Destination) -> Self {
        let lease = LeaseFields { name: None, token: None, holder: None };
        Self {
            destination: Mutex::new(destination),
            lease: Mutex::new(lease),
            failed: AtomicBool::new(false),
        }
    }

    /// Returns this process's log, which defaults to stderr.
    pub(crate) fn global() -> &'static Self {
        &GLOBAL
    }

    /// Switches to the journal if stderr is connected to it, because the native protocol carries structured
    /// fields.
    pub(crate) fn follow_stderr(&self) {
        let destination = Destination { to: LogTo::Journal, path: JOURNAL.into(), receives_stderr: true };
        if is_journal(io::stderr()) && destination.probe().is_ok() {
            *self.destination.lock().ignore_poison() = destination;
        }
    }

    /// Switches to the chosen destination. Fails if it is not writable.
    pub(crate) fn switch_to(&self, choice: &Setting<LogTo>) -> Result<(), Failure> {
        let (path, receives_stderr) = match &choice.value {
            LogTo::Journal => (JOURNAL.into(), is_journal(io::stderr())),
            LogTo::Syslog => (SYSLOG.into(), false),
            LogTo::File(path) => (path.clone(), false),
            _ => (PathBuf::new(), true),
        };
        let destination = Destination { to: choice.value.clone(), path, receives_stderr };
        destination.probe().map_err(|error| unusable(choice, &destination.path, &error))?;
        *self.destination.lock().ignore_poison() = destination;
        Ok(())
    }

    /// Tags later messages with this lock. Applies its configured log, unless a flag or the environment has
    /// set one.
    pub(crate) fn set_lock(&self, name: &OsStr, config: &Config) -> Result<(), Failure> {
        let name = name.to_string_lossy();
        *self.lease.lock().ignore_poison() =
            LeaseFields { name: Some(name.clone().into_owned()), ..LeaseFields::default() };
        match config.log(Some(&name)).filter(|choice| matches!(choice.origin, Origin::File { .. })) {
            Some(choice) => self.switch_to(&choice),
            None => Ok(()),
        }
    }

    /// Tags later messages with these lock names and, if there is a lease, its token and holder.
    pub(crate) fn set_lease(&self, names: String, token: Option<Token>, holder: Option<&str>) {
        let token = token.map(|token| token.to_string());
        let holder = holder.map(str::to_owned);
        *self.lease.lock().ignore_poison() = LeaseFields { name: Some(names), token, holder };
    }

    /// Returns the destination as a `--log` value for helper processes, or `None` for stderr.
    pub(crate) fn choice(&self) -> Option<String> {
        Some(self.destination.lock().ignore_poison().to.clone())
            .filter(|to| *to != LogTo::Stderr)
            .map(|to| to.to_string())
    }

    pub(crate) fn receives_stderr(&self) -> bool {
        self.destination.lock().ignore_poison().receives_stderr
    }

    /// Logs a message. Returns `false` if the caller should print it to stderr instead. Calls `report` on the
    /// first failure.
    pub(crate) fn write(&self, message: Message<'_>, report: impl FnOnce(&str)) -> bool {
        let destination = self.destination.lock().ignore_poison().clone();
        if destination.to == LogTo::Stderr {
            return false;
        }
        let lease = self.lease.lock().ignore_poison().clone();
        let written = destination.write(message, lease, !self.failed.load(Ordering::Relaxed));
        if let Err(error) = &written
            && !self.failed.swap(true, Ordering::Relaxed)
        {
            report(&format!(
                "cannot write to the log {}, using stderr instead: {error}",
                destination.path.display()
            ));
        }
        written.is_ok()
    }
}

impl Destination {
    fn write(&self, message: Message<'_>, lease: LeaseFields, may_wait: bool) -> io::Result<()> {
        let pid = std::process::id();
        let wall = Clock::system().wall_micros();
        match &self.to {
            LogTo::Journal => {
                let LeaseFields { name, token, holder } = lease;
                let fields = [("LEASE_NAME", name), ("LEASE_TOKEN", token), ("LEASE_HOLDER", holder)];
                let entry = encode::entry(message, fields);
                match self.send(&entry, may_wait) {
                    Err(error) if is_too_long(&error) => {
                        fd_passing::send(connect(&self.path)?, &[], Some(os::sealed_file(&entry)?.as_fd()))
                    }
                    sent => sent,
                }
            }
            LogTo::Syslog => encode::syslog_lines(message, pid, wall)
                .try_for_each(|line| self.send(line.as_bytes(), may_wait)),
            _ => self.open_file()?.write_all(encode::file_lines(message, pid, wall).as_bytes()),
        }
    }

    /// Opens the file in non-blocking mode, in case it is a pipe with no reader.
    fn open_file(&self) -> io::Result<std::fs::File> {
        let flags = libc::O_NONBLOCK | libc::O_NOCTTY;
        OpenOptions::new().append(true).create(true).custom_flags(flags).open(&self.path)
    }

    fn send(&self, bytes: &[u8], may_wait: bool) -> io::Result<()> {
        let socket = connect(&self.path)?;
        match fd_passing::send(&socket, bytes, None) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && may_wait => {
                wait_until_writable(&socket);
                fd_passing::send(&socket, bytes, None)
            }
            sent => sent,
        }
    }

    /// Checks that the destination exists. A refused connection is accepted, because the daemon may be
    /// restarting.
    fn probe(&self) -> io::Result<()> {
        let result = match self.to {
            LogTo::Stderr => Ok(()),
            LogTo::Journal | LogTo::Syslog => connect(&self.path).map(drop),
            _ => self.open_file().map(drop),
        };
        match result {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(()),
            result => result,
        }
    }
}

fn connect(path: &Path) -> io::Result<UnixDatagram> {
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    socket.connect(path)?;
    Ok(socket)
}

fn is_too_long(error: &io::Error) -> bool {
    // ENOBUFS occurs if the socket's buffer is smaller than the message.
    let long = [rustix::io::Errno::MSGSIZE, rustix::io::Errno::NOBUFS];
    error.raw_os_error().is_some_and(|number| long.iter().any(|errno| errno.raw_os_error() == number))
}

fn wait_until_writable(socket: &UnixDatagram) {
    use rustix::event::{PollFd, PollFlags, poll};
    let timeout = rustix::event::Timespec::try_from(SEND_TIMEOUT).ok();
    // The next send reports any error.
    let _ = poll(&mut [PollFd::new(socket, PollFlags::OUT)], timeout.as_ref());
}

/// Returns whether this file is the journal. The variable alone is not enough: a process with redirected
/// stderr inherits it too.
fn is_journal(file: impl AsFd) -> bool {
    let Ok(stream) = std::env::var(STREAM) else { return false };
    rustix::fs::fstat(file).is_ok_and(|stat| stream == format!("{}:{}", stat.st_dev, stat.st_ino))
}

fn unusable(choice: &Setting<LogTo>, path: &Path, error: &io::Error) -> Failure {
    let from_flag = matches!(choice.origin, Origin::Flag(_));
    let path = path.display();
    let message = match choice.value {
        LogTo::File(_) => format!("{} {path}: cannot write to the file: {error}", choice.origin),
        _ => format!("{} {}: cannot connect to {path}: {error}", choice.origin, choice.value),
    };
    let exit = if from_flag { exit::USAGE } else { exit::CONFIG };
    let hint = match choice.value {
        LogTo::File(_) => "name a file in an existing directory that this user can write to",
        LogTo::Journal => "without systemd, use --log syslog, a file or stderr",
        _ => "without syslog, use --log journal, a file or stderr",
    };
    Failure::new(Code::VALUE, exit, message).row("effect", "nothing was done").hint(hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(to: LogTo, path: &Path) -> Log {
        Log::new(Destination { to, path: path.to_owned(), receives_stderr: false })
    }

    fn message(text: &str) -> Message<'_> {
        Message { severity: Severity::Warning, code: None, text, json: false }
    }

    fn received(socket: &UnixDatagram) -> String {
        let mut bytes = vec![0; 1 << 16];
        let count = socket.recv(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes[..count]).into_owned()
    }

    #[test]
    #[cfg_attr(leasehold_portable, ignore = "Linux only: the journal")]
    fn journal_entry_has_lease_fields_and_uses_a_memfd_if_large() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let journal = UnixDatagram::bind(&path).unwrap();
        let log = log(LogTo::Journal, &path);
        log.set_lease("report:daily".to_owned(), Token::new(42), Some("web-1/7/k3"));
        assert!(log.write(message("slow"), |report| panic!("{report}")));
        let entry = received(&journal);
        for line in ["MESSAGE=slow", "PRIORITY=4", "LEASE_NAME=report:daily", "LEASE_TOKEN=42"] {
            assert!(entry.lines().any(|found| found == line), "{line}: {entry}");
        }
        let long = "x".repeat(4 << 20);
        assert!(log.write(message(&long), |report| panic!("{report}")));
        let (count, file) = fd_passing::receive(&journal, &mut [0; 16]).unwrap();
        let mut text = String::new();
        io::Read::read_to_string(&mut std::fs::File::from(file.unwrap()), &mut text).unwrap();
        assert!(count == 0 && text.contains(&long) && text.contains("\nLEASE_TOKEN=42\n"));
    }

    #[test]
    fn full_socket_does_not_block_and_is_reported_once() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let unread = UnixDatagram::bind(&path).unwrap();
        let log = log(LogTo::Syslog, &path);
        let reports = std::cell::Cell::new(0);
        let start = Clock::system().now();
        let lost = (0..5000).filter(|_| !log.write(message("x"), |_| reports.set(reports.get() + 1))).count();
        assert!(lost > 0 && reports.get() == 1, "{lost} lost, reported {} times", reports.get());
        assert!(Clock::system().now().since(start) < Duration::from_secs(20));
        // Logging resumes as soon as the socket has room.
        assert!(received(&unread).ends_with("]: x"));
        assert!(log.write(message("x"), |_| ()));
    }

    #[test]
    fn missing_destination_is_rejected_but_a_restarting_one_is_not() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let destination = Destination { to: LogTo::Syslog, path: path.clone(), receives_stderr: false };
        assert!(destination.probe().is_err());
        drop(UnixDatagram::bind(&path).unwrap());
        assert!(destination.probe().is_ok() && !Log::new(destination).write(message("x"), |_| ()));
        let invalid = Setting { value: LogTo::File("/nowhere/x.log".into()), origin: Origin::Flag("--log") };
        let failure = log(LogTo::Stderr, &path).switch_to(&invalid).unwrap_err();
        assert!(failure.exit == exit::USAGE && failure.message.starts_with("--log /nowhere/x.log: "));
    }
}
