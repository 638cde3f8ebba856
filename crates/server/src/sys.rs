//! The system calls that differ between Linux and macOS. The other layers use only POSIX.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::TcpStream;

/// `OPEN_MAX` of macOS, whose hard limit is infinite although it allows no such number of files.
const MOST_FILES_IF_UNLIMITED: u64 = 10_240;

/// Raises the limit of open files as far as permitted, and returns it. `None` means no limit.
pub(crate) fn raise_file_limit() -> Option<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.or(current.map(|current| current.max(MOST_FILES_IF_UNLIMITED)));
    // If this fails, the old limit applies.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: wanted, maximum });
    getrlimit(Resource::Nofile).current
}

/// Ends a connection if data stays unacknowledged for this many milliseconds.
#[cfg(target_os = "linux")]
pub(crate) fn set_ack_timeout(stream: &TcpStream, millis: u32) -> io::Result<()> {
    Ok(rustix::net::sockopt::set_tcp_user_timeout(stream, millis)?)
}

/// Ends a connection if data stays unacknowledged for this many milliseconds, rounded up to seconds.
#[cfg(target_os = "macos")]
#[expect(unsafe_code, reason = "rustix lacks this socket option")]
pub(crate) fn set_ack_timeout(stream: &TcpStream, millis: u32) -> io::Result<()> {
    use std::os::fd::AsRawFd as _;
    /// From `<netinet/tcp.h>`; the libc crate lacks it.
    const TCP_RXT_CONNDROPTIME: libc::c_int = 0x80;
    let seconds = millis.div_ceil(1000);
    let value = (&raw const seconds).cast();
    // SAFETY: the descriptor is open, and the kernel reads the four bytes of `seconds`.
    match unsafe { libc::setsockopt(stream.as_raw_fd(), libc::IPPROTO_TCP, TCP_RXT_CONNDROPTIME, value, 4) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
