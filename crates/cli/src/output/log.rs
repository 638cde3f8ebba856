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
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold::config::{Config, LogTo, Origin, Setting};
use leasehold::{Clock, Code, Token};

use crate::output::error::Failure;
use crate::output::exit;
use crate::sys::fd_passing;

/// The sockets of journald and syslog.
const JOURNAL: &str = "/run/systemd/journal/socket";
const SYSLOG: &str = "/dev/log";
/// Holds the device and inode of the stream that systemd connected to the journal.
const STREAM: &str = "JOURNAL_STREAM";

/// How long to wait for a busy log socket before falling back to stderr. Short, because this thread also
/// supervises the lease.
const PATIENCE: Duration = Duration::from_millis(50);

/// The syslog severity of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Weight {
    Error = 3,
    Warning = 4,
    Notice = 5,
    Info = 6,
    Debug = 7,
}

/// A log message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Message<'a> {
    pub(crate) weight: Weight,
    /// The code, if the message is an error.
    pub(crate) code: Option<Code>,
    /// One or more lines, or a JSON object under `--json`.
    pub(crate) text: &'a str,
    pub(crate) json: bool,
}

/// The lease that messages are about.
#[derive(Debug, Default, Clone)]
struct About {
    name: Option<String>,
    token: Option<String>,
    holder: Option<String>,
}

/// A log destination.
#[derive(Debug, Clone)]
struct Place {
    to: LogTo,
    /// The socket or the file.
    path: PathBuf,
    /// Whether stderr goes to the same destination, so that writing to both would duplicate a message.
    hears_stderr: bool,
}

/// The log of a process.
#[derive(Debug)]
pub(crate) struct Log {
    place: Mutex<Place>,
    about: Mutex<About>,
    /// Whether a write failure has been reported.
    failed: AtomicBool,
}

static OURS: Log = Log::new(Place { to: LogTo::Stderr, path: PathBuf::new(), hears_stderr: true });

impl Log {
    const fn new(place: Place) -> Self {
        let about = About { name: None, token: None, holder: None };
        Self { place: Mutex::new(place), about: Mutex::new(about), failed: AtomicBool::new(false) }
    }

    /// Returns this process's log, which defaults to stderr.
    pub(crate) fn ours() -> &'static Self {
        &OURS
    }

    /// Switches to the journal if stderr is connected to it, because the native protocol carries structured
    /// fields.
    pub(crate) fn follow_stderr(&self) {
        let place = Place { to: LogTo::Journal, path: JOURNAL.into(), hears_stderr: true };
        if is_journal(io::stderr()) && place.try_out().is_ok() {
            *lock(&self.place) = place;
        }
    }

    /// Switches to the chosen destination. Fails if it is not writable.
    pub(crate) fn turn_to(&self, choice: &Setting<LogTo>) -> Result<(), Failure> {
        let (path, hears_stderr) = match &choice.value {
            LogTo::Journal => (JOURNAL.into(), is_journal(io::stderr())),
            LogTo::Syslog => (SYSLOG.into(), false),
            LogTo::File(path) => (path.clone(), false),
            _ => (PathBuf::new(), true),
        };
        let place = Place { to: choice.value.clone(), path, hears_stderr };
        place.try_out().map_err(|error| unusable(choice, &place.path, &error))?;
        *lock(&self.place) = place;
        Ok(())
    }

    /// Tags later messages with this lock. Applies its configured log, unless a flag or the environment has
    /// set one.
    pub(crate) fn is_about(&self, name: &OsStr, config: &Config) -> Result<(), Failure> {
        let name = name.to_string_lossy();
        *lock(&self.about) = About { name: Some(name.clone().into_owned()), ..About::default() };
        match config.log(Some(&name)).filter(|choice| matches!(choice.origin, Origin::File { .. })) {
            Some(choice) => self.turn_to(&choice),
            None => Ok(()),
        }
    }

    /// Tags later messages with these lock names and, if there is a lease, its token and holder.
    pub(crate) fn is_about_lease(&self, names: String, token: Option<Token>, holder: Option<&str>) {
        let (token, holder) = (token.map(|token| token.to_string()), holder.map(str::to_owned));
        *lock(&self.about) = About { name: Some(names), token, holder };
    }

    /// Returns the destination as a `--log` value for helper processes, or `None` for stderr.
    pub(crate) fn choice(&self) -> Option<String> {
        Some(lock(&self.place).to.clone()).filter(|to| *to != LogTo::Stderr).map(|to| to.to_string())
    }

    pub(crate) fn hears_stderr(&self) -> bool {
        lock(&self.place).hears_stderr
    }

    /// Logs a message. Returns `false` if the caller should print it to stderr instead. Calls `why` on the
    /// first failure.
    pub(crate) fn keep(&self, message: Message<'_>, why: impl FnOnce(&str)) -> bool {
        let place = lock(&self.place).clone();
        if place.to == LogTo::Stderr {
            return false;
        }
        let about = lock(&self.about).clone();
        let written = place.write(message, about, !self.failed.load(Ordering::Relaxed));
        if let Err(error) = &written
            && !self.failed.swap(true, Ordering::Relaxed)
        {
            why(&format!("cannot write to the log {}, using stderr instead: {error}", place.path.display()));
        }
        written.is_ok()
    }
}

/// Ignores poisoning, which is harmless because each update is a single assignment.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Place {
    fn write(&self, message: Message<'_>, about: About, patient: bool) -> io::Result<()> {
        let (pid, wall) = (std::process::id(), Clock::system().wall_micros());
        match &self.to {
            LogTo::Journal => {
                let About { name, token, holder } = about;
                let fields = [("LEASE_NAME", name), ("LEASE_TOKEN", token), ("LEASE_HOLDER", holder)];
                let entry = encode::entry(message, fields);
                match self.send(&entry, patient) {
                    Err(error) if is_too_long(&error) => {
                        fd_passing::send(connect(&self.path)?, &[], Some(encode::sealed(&entry)?.as_fd()))
                    }
                    sent => sent,
                }
            }
            LogTo::Syslog => encode::syslog_lines(message, pid, wall)
                .try_for_each(|line| self.send(line.as_bytes(), patient)),
            _ => self.open_file()?.write_all(encode::file_lines(message, pid, wall).as_bytes()),
        }
    }

    /// Opens the file in non-blocking mode, in case it is a pipe with no reader.
    fn open_file(&self) -> io::Result<std::fs::File> {
        let flags = libc::O_NONBLOCK | libc::O_NOCTTY;
        OpenOptions::new().append(true).create(true).custom_flags(flags).open(&self.path)
    }

    fn send(&self, bytes: &[u8], patient: bool) -> io::Result<()> {
        let socket = connect(&self.path)?;
        match fd_passing::send(&socket, bytes, None) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && patient => {
                wait_until_writable(&socket);
                fd_passing::send(&socket, bytes, None)
            }
            sent => sent,
        }
    }

    /// Checks that the destination exists. A refused connection is accepted, because the daemon may be
    /// restarting.
    fn try_out(&self) -> io::Result<()> {
        let tried = match self.to {
            LogTo::Stderr => Ok(()),
            LogTo::Journal | LogTo::Syslog => connect(&self.path).map(drop),
            _ => self.open_file().map(drop),
        };
        match tried {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(()),
            tried => tried,
        }
    }
}

fn connect(path: &Path) -> io::Result<UnixDatagram> {
    let socket = UnixDatagram::unbound()?;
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
    let patience = rustix::event::Timespec::try_from(PATIENCE).ok();
    // The next send reports any error.
    let _ = poll(&mut [PollFd::new(socket, PollFlags::OUT)], patience.as_ref());
}

/// Returns whether this file is the journal. The variable alone is not enough: a process with redirected
/// stderr inherits it too.
fn is_journal(file: impl AsFd) -> bool {
    let Ok(stream) = std::env::var(STREAM) else { return false };
    rustix::fs::fstat(file).is_ok_and(|stat| stream == format!("{}:{}", stat.st_dev, stat.st_ino))
}

fn unusable(choice: &Setting<LogTo>, path: &Path, error: &io::Error) -> Failure {
    let typed = matches!(choice.origin, Origin::Flag(_));
    let path = path.display();
    let message = match choice.value {
        LogTo::File(_) => format!("{} {path}: cannot write to the file: {error}", choice.origin),
        _ => format!("{} {}: cannot connect to {path}: {error}", choice.origin, choice.value),
    };
    let exit = if typed { exit::USAGE } else { exit::CONFIG };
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
        Log::new(Place { to, path: path.to_owned(), hears_stderr: false })
    }

    fn message(text: &str) -> Message<'_> {
        Message { weight: Weight::Warning, code: None, text, json: false }
    }

    fn received(socket: &UnixDatagram) -> String {
        let mut bytes = vec![0; 1 << 16];
        let count = socket.recv(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes[..count]).into_owned()
    }

    #[test]
    fn an_entry_names_its_lease_and_a_long_one_comes_as_a_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("socket");
        let journal = UnixDatagram::bind(&path).unwrap();
        let log = log(LogTo::Journal, &path);
        log.is_about_lease("report:daily".to_owned(), Token::new(42), Some("web-1/7/k3"));
        assert!(log.keep(message("slow"), |why| panic!("{why}")));
        let entry = received(&journal);
        for line in ["MESSAGE=slow", "PRIORITY=4", "LEASE_NAME=report:daily", "LEASE_TOKEN=42"] {
            assert!(entry.lines().any(|found| found == line), "{line}: {entry}");
        }
        let long = "x".repeat(4 << 20);
        assert!(log.keep(message(&long), |why| panic!("{why}")));
        let (count, file) = fd_passing::receive(&journal, &mut [0; 16]).unwrap();
        let mut text = String::new();
        io::Read::read_to_string(&mut std::fs::File::from(file.unwrap()), &mut text).unwrap();
        assert!(count == 0 && text.contains(&long) && text.contains("\nLEASE_TOKEN=42\n"));
    }

    #[test]
    fn who_does_not_read_keeps_nobody_waiting_and_is_told_of_once() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("socket");
        let deaf = UnixDatagram::bind(&path).unwrap();
        let log = log(LogTo::Syslog, &path);
        let told = std::cell::Cell::new(0);
        let start = Clock::system().now();
        let lost = (0..5000).filter(|_| !log.keep(message("x"), |_| told.set(told.get() + 1))).count();
        assert!(lost > 0 && told.get() == 1, "{lost} lost, told {} times", told.get());
        assert!(Clock::system().now().since(start) < Duration::from_secs(20));
        // Logging resumes as soon as the socket has room.
        assert!(received(&deaf).ends_with("]: x"));
        assert!(log.keep(message("x"), |_| ()));
    }

    #[test]
    fn a_log_that_is_not_there_is_refused_and_one_that_starts_again_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("socket");
        let place = Place { to: LogTo::Syslog, path: path.clone(), hears_stderr: false };
        assert!(place.try_out().is_err());
        drop(UnixDatagram::bind(&path).unwrap());
        assert!(place.try_out().is_ok() && !Log::new(place).keep(message("x"), |_| ()));
        let wrong = Setting { value: LogTo::File("/nowhere/x.log".into()), origin: Origin::Flag("--log") };
        let failure = log(LogTo::Stderr, &path).turn_to(&wrong).unwrap_err();
        assert!(failure.exit == exit::USAGE && failure.message.starts_with("--log /nowhere/x.log: "));
    }
}
