//! Keeps Tokio's global pair of sockets usable in a program that closes all its descriptors.
//!
//! The MongoDB driver enables Tokio's signal handling. The first runtime then opens a pair of sockets, and every later one
//! reads from that descriptor number, whatever it has become.
#![expect(unsafe_code, reason = "Tokio does not expose the descriptors, so they are used by number")]

use std::os::fd::{AsRawFd as _, BorrowedFd, IntoRawFd as _, RawFd};
use std::os::unix::net::UnixStream;

use rustix::fs::{FileType, Stat, fstat};
use rustix::io::fcntl_dupfd_cloexec;
use rustix::process::{Resource, getrlimit};

/// The pair is opened above this number, which a program is unlikely to reuse.
const FLOOR: RawFd = 480;
/// More descriptors than a runtime opens.
const SPAN: RawFd = 16;

/// The end that runtimes read, and the other.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SignalSocket([(RawFd, Stat); 2]);

impl SignalSocket {
    /// Makes Tokio open the pair. Returns `None` if it needs none, or has it already.
    pub(crate) fn open() -> Option<Self> {
        let limit = getrlimit(Resource::Nofile).current.and_then(|limit| RawFd::try_from(limit / 2).ok());
        let floor = limit.map_or(FLOOR, |limit| limit.min(FLOOR));
        let (source, _) = std::io::pipe().ok()?;
        // Grow the descriptor table in one step. Each is slow in a process with threads.
        drop(fcntl_dupfd_cloexec(&source, floor + SPAN));
        let below = std::iter::from_fn(|| {
            fcntl_dupfd_cloexec(&source, 0).ok().filter(|copy| copy.as_raw_fd() < floor)
        });
        let _fillers: Vec<_> = below.collect();
        let free: Vec<_> = (floor..floor + SPAN).filter(|number| stat(*number).is_none()).collect();
        drop(tokio::runtime::Builder::new_current_thread().enable_io().build().ok()?);
        let opened = free.into_iter().filter_map(|number| Some((number, stat(number)?)));
        let sockets = opened.filter(|(_, found)| FileType::from_raw_mode(found.st_mode) == FileType::Socket);
        sockets.collect::<Vec<_>>().try_into().ok().map(Self)
    }

    /// Replaces the pair if the program has closed it. Fails with the number if the program now uses that.
    pub(crate) fn restore(self) -> Result<Self, RawFd> {
        let same = |one: Stat, other: Stat| (one.st_dev, one.st_ino) == (other.st_dev, other.st_ino);
        let number = self.0[0].0;
        let are_open = self.0.map(|(number, own)| stat(number).is_some_and(|it| same(it, own)));
        if are_open == [true; 2] {
            return Ok(self);
        }
        let replace = || {
            let (read, write) = UnixStream::pair().ok()?;
            read.set_nonblocking(true).ok()?;
            let read = fcntl_dupfd_cloexec(&read, number).ok().filter(|copy| copy.as_raw_fd() == number)?;
            let write = fcntl_dupfd_cloexec(&write, number).ok()?;
            let stats = (fstat(&read).ok()?, fstat(&write).ok()?);
            Some(Self([(read.into_raw_fd(), stats.0), (write.into_raw_fd(), stats.1)]))
        };
        replace().ok_or(number)
    }
}

fn stat(number: RawFd) -> Option<Stat> {
    // SAFETY: `fstat` changes nothing, and fails if the number is not open.
    fstat(unsafe { BorrowedFd::borrow_raw(number) }).ok()
}
