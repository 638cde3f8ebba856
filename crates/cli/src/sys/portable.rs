//! What replaces Linux's own facilities on macOS. `linux` has the same items, and describes them.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, Mutex};
use std::time::Duration;

use leasehold::bindings::IgnorePoison as _;
use leasehold::{BootTime, Clock};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, FdFlags};
use rustix::net::{RecvFlags, SendFlags, sockopt};
use rustix::process::{Pid, Signal, getppid};

use super::ffi::{self, KillTarget, Sender};
use super::signals::KEYBOARD;
use super::timer::POLL_INTERVAL;
use super::{kernel, processes};

pub(crate) const MAX_SOCKET_PATH: usize = 103;
/// macOS disregards this flag, so a socket that must not block is also set to be non-blocking.
pub(super) const SEND_FLAGS: SendFlags = SendFlags::DONTWAIT;
pub(super) const RECEIVE_FLAGS: RecvFlags = RecvFlags::empty();
/// The default on macOS is 8 KiB, which is too little for the messages that are sent before a helper starts.
const SOCKET_BUFFER: usize = 200 << 10;

pub(crate) fn check_process_table() -> Result<(), &'static str> {
    processes::find(std::process::id()).map(drop).ok_or("the process table cannot be read")
}

pub(crate) fn become_subreaper() -> io::Result<bool> {
    Ok(false)
}

pub(crate) fn own_children() -> Vec<i32> {
    kernel::children(std::process::id().cast_signed())
}

/// The signals that another process blocks cannot be read.
pub(super) fn awaits(_pid: i32, _signal: i32) -> bool {
    false
}

/// The process's name stands in for it.
pub(crate) fn first_argument(pid: i32) -> Option<PathBuf> {
    processes::name(pid).map(PathBuf::from)
}

pub(crate) fn cgroup_directory() -> Option<PathBuf> {
    None
}

/// The path of this executable, and the version of the file that was there at the first use.
static EXECUTABLE: LazyLock<(PathBuf, Option<FileVersion>)> = LazyLock::new(|| {
    let path = std::env::current_exe().and_then(std::fs::canonicalize).unwrap_or_default();
    let version = file_version(&path);
    (path, version)
});

/// A file's inode, size and modification time.
type FileVersion = (u64, u64, i64);

fn file_version(path: &Path) -> Option<FileVersion> {
    path.metadata().ok().map(|file| (file.ino(), file.size(), file.mtime()))
}

pub(crate) fn own_executable() -> &'static Path {
    &EXECUTABLE.0
}

/// The file is gone, so this is the link or the name in `PATH` by which it was started, which now leads to its successor.
pub(crate) fn removed_executable() -> PathBuf {
    std::env::args_os().next().unwrap_or_default().into()
}

pub(crate) fn check_own_executable() -> io::Result<()> {
    let (path, version) = &*EXECUTABLE;
    if file_version(path) == *version {
        return Ok(());
    }
    Err(io::Error::other(format!("{} was replaced or removed; start leasehold again", path.display())))
}

pub(crate) fn open_process(_: Pid) -> rustix::io::Result<OwnedFd> {
    Err(Errno::NOSYS)
}

pub(crate) fn signal_process(_: &OwnedFd, _: Signal) -> rustix::io::Result<()> {
    Err(Errno::NOSYS)
}

/// A script's steps cannot be told from its background jobs here, so only the script itself is watched.
#[derive(Debug)]
pub(crate) struct Steps {
    pid: i32,
    started: u64,
}

impl Steps {
    pub(crate) fn new(pid: i32, started: u64, _is_shell: bool, _holder: &str) -> Self {
        Self { pid, started }
    }

    pub(crate) fn look(&mut self) -> bool {
        processes::is_still_alive(self.pid, self.started)
    }

    #[expect(clippy::unused_self, reason = "it has the signature of Linux's")]
    pub(crate) fn ended(&self, _script: Option<BorrowedFd<'_>>) -> impl Future<Output = ()> {
        std::future::ready(())
    }
}

pub(crate) fn socket_pair() -> io::Result<(UnixStream, UnixStream)> {
    let (one, other) = UnixStream::pair()?;
    for socket in [&one, &other] {
        sockopt::set_socket_send_buffer_size(socket, SOCKET_BUFFER)?;
        sockopt::set_socket_recv_buffer_size(socket, SOCKET_BUFFER)?;
    }
    Ok((one, other))
}

/// If the creator has died, this is another process. The guard then only finds its socket closed.
pub(crate) fn creator(_: &UnixStream) -> Option<Pid> {
    getppid()
}

pub(super) fn protect_received(descriptor: &OwnedFd) {
    // This cannot fail for an open descriptor.
    let _ = rustix::io::fcntl_setfd(descriptor, FdFlags::CLOEXEC);
}

pub(crate) fn abstract_address(_: &str) -> io::Result<SocketAddr> {
    Err(ErrorKind::Unsupported.into())
}

pub(crate) fn sealed_file(_: &[u8]) -> io::Result<OwnedFd> {
    Err(ErrorKind::Unsupported.into())
}

/// There is no kill switch: an I/O event can only send SIGIO, which macOS discards.
pub(crate) fn kill_switch_ends() -> io::Result<Vec<OwnedFd>> {
    Ok(Vec::new())
}

pub(crate) fn kill_on_event(_: BorrowedFd<'_>, target: KillTarget) -> io::Result<()> {
    let (KillTarget::Process(_pid) | KillTarget::Group(_pid)) = target;
    Err(ErrorKind::Unsupported.into())
}

/// The system only counts the bytes, so data counts as received when a call first sees it.
pub(crate) fn tcp_idle_time() -> Option<Duration> {
    /// The count of each descriptor, and when it was first seen.
    static SEEN: Mutex<BTreeMap<i32, (u64, BootTime)>> = Mutex::new(BTreeMap::new());
    let mut seen = SEEN.lock().ignore_poison();
    let now = Clock::system().now();
    let look = |number: i32| {
        let count = ffi::tcp_counter(number, kernel::RECEIVED_BYTES).filter(|count| *count > 0)?;
        let unchanged = seen.get(&number).copied().filter(|(before, _)| *before == count);
        Some((number, unchanged.unwrap_or((count, now))))
    };
    *seen = kernel::sockets().filter_map(look).collect();
    seen.values().map(|(_, at)| now.since(*at)).min()
}

pub(super) fn real_time_signals() -> Range<i32> {
    0..0
}

pub(super) fn further_signals() -> impl Iterator<Item = i32> {
    std::iter::empty()
}

pub(super) fn last_signal() -> i32 {
    31
}

/// macOS does not mark a terminal's signals. It names as their sender the process that wrote the key to the terminal: the
/// terminal program, `tmux` or `sshd`. That is an ancestor from outside the session.
pub(super) struct Senders {
    /// `None` without a terminal.
    terminal_programs: Option<Vec<i32>>,
}

impl Senders {
    /// The values of `si_code` under which `si_pid` is the sender: the kernel's, and the documented `SI_USER`.
    const WITH_SENDER: [i32; 2] = [0, 0x10001];

    pub(super) fn new() -> Self {
        let outside_session = || {
            let session = ffi::session().map_or(0, |session| session.as_raw_nonzero().get());
            let ancestors = processes::ancestors(std::process::id()).map(u32::cast_signed);
            ancestors.filter(|pid| processes::find(*pid).is_some_and(|it| it.session != session)).collect()
        };
        Self { terminal_programs: ffi::open_terminal().map(|_| outside_session()) }
    }

    pub(super) fn of(&self, signal: i32, code: i32, pid: i32) -> Sender {
        // macOS keeps one sender for each process, so the exit of an interrupted child can overwrite it.
        let sender = Pid::from_raw(pid.max(0)).filter(|_| Self::WITH_SENDER.contains(&code));
        let is_typed = |programs: &Vec<i32>| sender.is_none() || programs.contains(&pid);
        if KEYBOARD.contains(&signal) && self.terminal_programs.as_ref().is_some_and(is_typed) {
            return Sender::Kernel;
        }
        sender.map_or(Sender::Unknown, Sender::Process)
    }
}

/// Timeouts stand still while the machine sleeps, so this returns often, and its caller reads the clock.
#[derive(Debug)]
pub(crate) struct Poller;

impl Poller {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self)
    }

    pub(crate) fn wait(
        &self,
        sources: [BorrowedFd<'_>; 2],
        clock: &Clock,
        due: Option<BootTime>,
    ) -> [bool; 2] {
        let timeout = due.and_then(|due| Timespec::try_from(due.since(clock.now()).min(POLL_INTERVAL)).ok());
        let mut polled = sources.map(|source| PollFd::from_borrowed_fd(source, PollFlags::IN));
        // An interruption by a signal needs no handling.
        let _ = poll(&mut polled, timeout.as_ref());
        polled.map(|source| !source.revents().is_empty())
    }
}

/// Returns often, like [`Poller`].
#[derive(Debug)]
pub(crate) struct Sleeper;

impl Sleeper {
    pub(crate) fn new() -> Self {
        Self
    }

    pub(crate) async fn sleep(&self, left: Duration) {
        tokio::time::sleep(left.min(POLL_INTERVAL)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyboard_signal_from_the_terminal_program_counts_as_typed() {
        let process = |pid| Sender::Process(Pid::from_raw(pid).unwrap());
        let at_terminal = Senders { terminal_programs: Some(vec![7]) };
        let detached = Senders { terminal_programs: None };
        for (senders, signal, code, pid, expected) in [
            (&at_terminal, libc::SIGINT, 0, 7, Sender::Kernel),
            (&at_terminal, libc::SIGQUIT, libc::CLD_EXITED, 9, Sender::Kernel),
            (&at_terminal, libc::SIGINT, 0, 8, process(8)),
            (&at_terminal, libc::SIGTERM, 0, 7, process(7)),
            (&detached, libc::SIGINT, 0x10001, 7, process(7)),
            (&detached, libc::SIGINT, libc::CLD_EXITED, 9, Sender::Unknown),
        ] {
            assert_eq!(senders.of(signal, code, pid), expected, "{signal} {code} {pid}");
        }
    }
}
