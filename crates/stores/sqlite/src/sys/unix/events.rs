//! The events that spare a waiter on Linux from polling: the hang-up of a FIFO, and inotify.

use std::os::fd::OwnedFd;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};

use rustix::fs::inotify::{CreateFlags, WatchFlags, add_watch, init};
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, Interest, ReadBuf};
use tokio::net::unix::pipe::Receiver;

use crate::sys::{Probe, with_suffix};

/// A liveness FIFO that is open for reading, so the kernel reports when its owner exits.
#[derive(Debug)]
pub(crate) struct HangUp(Receiver);

impl HangUp {
    /// Returns `None` if the liveness file is not a FIFO.
    pub(crate) fn new(probe: Probe) -> Option<Self> {
        Receiver::from_owned_fd(probe.0).ok().map(Self)
    }

    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut bytes = [0; 64];
        let mut read = ReadBuf::new(&mut bytes);
        // Nothing writes to the FIFO, so it becomes readable only at EOF, when the last writer closes.
        while let Poll::Ready(done) = Pin::new(&mut self.0).poll_read(context, &mut read) {
            if done.is_err() || read.filled().is_empty() {
                return Poll::Ready(());
            }
            read.clear();
        }
        Poll::Pending
    }
}

/// The writes to a database's WAL.
#[derive(Debug)]
pub(crate) struct Writes(AsyncFd<OwnedFd>);

impl Writes {
    /// Returns `None` if the user has no inotify instance left.
    #[expect(
        deprecated,
        reason = "the replacement is unsafe only because a type may misreport its descriptor; `OwnedFd` does not"
    )]
    pub(crate) fn watch(database: &Path) -> Option<Self> {
        let fd = init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).ok()?;
        add_watch(&fd, with_suffix(database, "-wal"), WatchFlags::MODIFY | WatchFlags::DELETE_SELF).ok()?;
        // Also watch for replacement of the database, because the new one has a different WAL.
        add_watch(&fd, database, WatchFlags::ATTRIB | WatchFlags::MOVE_SELF).ok()?;
        AsyncFd::with_interest(fd, Interest::READABLE).ok().map(Self)
    }

    pub(crate) async fn next(&self) {
        let Ok(mut guard) = self.0.readable().await else { return };
        let mut bytes = [0; 4096];
        while rustix::io::read(self.0.get_ref(), &mut bytes).is_ok_and(|read| read > 0) {}
        guard.clear_ready();
    }
}
