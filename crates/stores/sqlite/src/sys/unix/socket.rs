//! The Unix datagram sockets that carry notifications between clients.

use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;

use rustix::io::Errno;

use super::{Directory, IS_NATIVE_LINUX};

/// A socket address holds a path of 107 bytes on Linux.
const MAX_LINUX_PATH: usize = 99;
const MAX_MACOS_PATH: usize = 103;

pub(crate) type Listener = tokio::net::UnixDatagram;

/// The socket on which a client receives.
#[derive(Debug)]
pub(crate) struct Socket(UnixDatagram);

impl Socket {
    /// Returns `None` if no address is short enough.
    pub(crate) fn bind(directory: &Directory, name: &str) -> io::Result<Option<Self>> {
        let Some(address) = address(directory, name) else { return Ok(None) };
        let socket = UnixDatagram::bind(address)?;
        socket.set_nonblocking(true)?;
        directory.set_permissions(name)?;
        Ok(Some(Self(socket)))
    }

    pub(crate) fn try_clone(&self) -> io::Result<Self> {
        self.0.try_clone().map(Self)
    }

    /// Registers the socket with the current runtime.
    pub(crate) fn listen(self) -> io::Result<Listener> {
        Listener::from_std(self.0)
    }
}

/// An unbound, non-blocking socket.
#[derive(Debug)]
pub(crate) struct Sender(UnixDatagram);

impl Sender {
    pub(crate) fn new() -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        Ok(Self(socket))
    }

    /// Fails with `WouldBlock` if the receiver's buffer is full.
    pub(crate) fn send(&self, directory: &Directory, name: &str, bytes: &[u8]) -> io::Result<()> {
        match self.0.send_to(bytes, address(directory, name).ok_or(Errno::NAMETOOLONG)?) {
            // This is how macOS reports it.
            Err(error) if Errno::from_io_error(&error) == Some(Errno::NOBUFS) => Err(Errno::AGAIN.into()),
            sent => sent.map(drop),
        }
    }
}

/// Returns the path of a socket in `directory`. On Linux, a long one goes through `/proc/self/fd`.
fn address(directory: &Directory, name: &str) -> Option<PathBuf> {
    let path = directory.path.join(name);
    let length = path.as_os_str().len();
    if IS_NATIVE_LINUX && length > MAX_LINUX_PATH {
        return Some(format!("/proc/self/fd/{}/{name}", directory.fd.as_raw_fd()).into());
    }
    (length <= MAX_MACOS_PATH).then_some(path)
}
