//! The facilities that only Linux has. `portable` has the same items for other systems.
#![expect(
    unsafe_code,
    reason = "some requests to the kernel have no safe form; each block says why it is sound"
)]

mod proc_files;
mod steps;
mod timers;

use std::io;
use std::mem::MaybeUninit;
use std::ops::RangeInclusive;
use std::os::fd::{AsRawFd as _, BorrowedFd, OwnedFd};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, memfd_create};
use rustix::net::{RecvFlags, SendFlags};
pub(crate) use rustix::process::pidfd_send_signal as signal_process;
use rustix::process::{Pid, PidfdFlags, getpid, pidfd_open};

pub(crate) use self::proc_files::{
    awaits, cgroup_directory, check_process_table, first_argument, own_children,
};
pub(crate) use self::steps::Steps;
pub(crate) use self::timers::{Poller, Sleeper};
use super::ffi::{KillTarget, Sender};

/// Maximum length of a Unix socket path.
pub(crate) const MAX_SOCKET_PATH: usize = 107;
pub(super) const SEND_FLAGS: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);
pub(super) const RECEIVE_FLAGS: RecvFlags = RecvFlags::CMSG_CLOEXEC;

/// Makes this process the parent of its orphaned descendants. Returns `false` on a system that has no such thing.
pub(crate) fn become_subreaper() -> io::Result<bool> {
    rustix::process::set_child_subreaper(Some(getpid()))?;
    Ok(true)
}

/// Returns a path that runs this executable, even if its file has been replaced.
pub(crate) fn own_executable() -> &'static Path {
    Path::new("/proc/self/exe")
}

/// Returns a path by which another process can run this program after its file has been removed.
pub(crate) fn removed_executable() -> PathBuf {
    Path::new("/proc").join(std::fs::read_link("/proc/self").unwrap_or_default()).join("exe")
}

/// Fails if [`own_executable`] is no longer this program.
pub(crate) fn check_own_executable() -> io::Result<()> {
    Ok(())
}

/// Opens a descriptor that stays with one process, and becomes readable when it exits.
pub(crate) fn open_process(pid: Pid) -> rustix::io::Result<OwnedFd> {
    pidfd_open(pid, PidfdFlags::empty())
}

/// Returns a connected pair of sockets for talking to a helper process.
pub(crate) fn socket_pair() -> io::Result<(UnixStream, UnixStream)> {
    UnixStream::pair()
}

/// Returns the process that created a socket pair and started this one, even after it has died.
pub(crate) fn creator(socket: &UnixStream) -> Option<Pid> {
    rustix::net::sockopt::socket_peercred(socket).ok().map(|credentials| credentials.pid)
}

/// Marks a received descriptor as close-on-exec, which [`RECEIVE_FLAGS`] has done already.
pub(super) fn protect_received(_: &OwnedFd) {}

/// Returns the address of an abstract socket.
pub(crate) fn abstract_address(name: &str) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Returns a sealed memfd with these bytes, which journald requires for entries too large for a datagram.
pub(crate) fn sealed_file(bytes: &[u8]) -> io::Result<OwnedFd> {
    let file = memfd_create(c"leasehold-log", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?;
    let mut file = std::fs::File::from(file);
    io::Write::write_all(&mut file, bytes)?;
    io::Seek::rewind(&mut file)?;
    fcntl_add_seals(&file, SealFlags::SHRINK | SealFlags::GROW | SealFlags::WRITE | SealFlags::SEAL)?;
    Ok(file.into())
}

/// Returns the two ends of a pipe for [`kill_on_event`].
pub(crate) fn kill_switch_ends() -> io::Result<Vec<OwnedFd>> {
    let (read, write) = io::pipe()?;
    Ok(vec![read.into(), write.into()])
}

/// Has the kernel send SIGKILL on the next I/O event of a file.
pub(crate) fn kill_on_event(file: BorrowedFd<'_>, kill_target: KillTarget) -> io::Result<()> {
    /// From Linux's `asm-generic/fcntl.h`; the libc crate lacks it.
    const F_SETSIG: libc::c_int = 10;
    let owner = match kill_target {
        KillTarget::Process(pid) => pid.as_raw_nonzero().get(),
        KillTarget::Group(group) => -group.as_raw_nonzero().get(),
    };
    for (operation, value) in
        [(libc::F_SETOWN, owner), (F_SETSIG, libc::SIGKILL), (libc::F_SETFL, libc::O_ASYNC)]
    {
        // SAFETY: the descriptor is open, and each of these operations takes one integer.
        if unsafe { libc::fcntl(file.as_raw_fd(), operation, value) } == -1 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

/// Returns the time since any TCP connection of this process last received data; `None` before the first byte.
pub(crate) fn tcp_idle_time() -> Option<Duration> {
    super::procfs::sockets().filter_map(idle_time).min()
}

fn idle_time(descriptor: i32) -> Option<Duration> {
    let mut info = MaybeUninit::<libc::tcp_info>::zeroed();
    let mut size = libc::socklen_t::try_from(size_of::<libc::tcp_info>()).ok()?;
    // SAFETY: the kernel writes at most `size` bytes to `info`, and only reads the descriptor; one that is closed or
    // not a TCP socket gives an error. `tcp_info` consists of integers, so zeroes are valid where nothing is written.
    let (status, info) = unsafe {
        let buffer = info.as_mut_ptr().cast();
        let status = libc::getsockopt(descriptor, libc::IPPROTO_TCP, libc::TCP_INFO, buffer, &raw mut size);
        (status, info.assume_init())
    };
    // The kernel sets the delayed-ACK timeout when the first data arrives.
    (status == 0 && info.tcpi_ato != 0).then(|| Duration::from_millis(info.tcpi_last_data_recv.into()))
}

/// Returns the real-time signals that programs may use.
pub(super) fn real_time_signals() -> RangeInclusive<i32> {
    libc::SIGRTMIN()..=libc::SIGRTMAX()
}

/// Returns the signals beyond POSIX's classic ones that end a process by default.
pub(super) fn further_signals() -> impl Iterator<Item = i32> {
    std::iter::once(libc::SIGPWR).chain(real_time_signals())
}

/// Returns the highest signal number.
pub(super) fn last_signal() -> i32 {
    libc::SIGRTMAX()
}

/// Tells who sent a signal.
pub(super) struct Senders;

impl Senders {
    pub(super) fn new() -> Self {
        Self
    }

    /// Takes the fields of a `siginfo_t`. Async-signal-safe.
    pub(super) fn of(&self, _signal: i32, code: i32, pid: i32) -> Sender {
        match code {
            libc::SI_KERNEL => Sender::Kernel,
            libc::SI_USER => Pid::from_raw(pid.max(0)).map_or(Sender::Unknown, Sender::Process),
            _ => Sender::Unknown,
        }
    }
}
