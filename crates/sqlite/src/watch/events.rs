//! Wake-up sources other than notifications: the death of a blocking client and, for observers, writes to the
//! WAL.

use std::collections::HashMap;
use std::future::poll_fn;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, Interest, ReadBuf};
use tokio::net::unix::pipe::Receiver;

use crate::config::with_suffix;
use crate::conn::liveness::{RunDir, is_dead};

/// The delays between an observer's polls after a WAL write. A commit becomes visible slightly later through
/// shared memory, with no second event, so the first poll may miss it. The writer may even be stopped at that
/// point, so the last delay repeats forever.
const POLL_DELAYS: [Duration; 4] =
    [Duration::from_millis(1), Duration::from_millis(20), Duration::from_millis(200), Duration::from_secs(1)];
/// An observer's poll interval when file change events are unavailable.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The liveness FIFOs that a waiter watches. Each is open for reading, so the kernel reports when its owner
/// exits.
#[derive(Debug, Default)]
pub(crate) struct DeathWatch(HashMap<Arc<str>, Receiver>);

impl DeathWatch {
    /// Replaces the watched set with `clients`. Returns whether a newly watched client is already dead, which
    /// can happen if it exited after the poll that listed it.
    pub(crate) fn watch(&mut self, dir: &RunDir, clients: &[Arc<str>]) -> bool {
        self.0.retain(|life, _| clients.contains(life));
        if leasehold_core::fault!("sqlite_ignores_life") {
            return false;
        }
        let mut any_dead = false;
        for life in clients {
            if self.0.contains_key(life) {
                continue;
            }
            // Fall back on the waiter's timer, which fires when the lease expires.
            let Ok(fd) = dir.watch(life) else { continue };
            any_dead |= is_dead(&fd);
            if let Ok(fifo) = Receiver::from_owned_fd(fd) {
                self.0.insert(life.clone(), fifo);
            }
        }
        any_dead
    }

    /// Waits until a watched client dies.
    pub(crate) async fn any(&mut self) {
        poll_fn(|context| self.poll(context)).await;
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut bytes = [0; 64];
        for fifo in self.0.values_mut() {
            let mut read = ReadBuf::new(&mut bytes);
            // Nothing writes to the FIFO, so it becomes readable only at EOF, when the last writer closes.
            while let Poll::Ready(done) = Pin::new(&mut *fifo).poll_read(context, &mut read) {
                if done.is_err() || read.filled().is_empty() {
                    return Poll::Ready(());
                }
                read.clear();
            }
        }
        Poll::Pending
    }
}

/// Reports commits to an observer, which gets no notifications because it is not in a queue.
#[derive(Debug)]
pub(crate) struct CommitWatch {
    #[cfg(target_os = "linux")]
    inotify: Option<AsyncFd<OwnedFd>>,
    /// The number of polls since the last event.
    polls: AtomicUsize,
}

impl CommitWatch {
    #[cfg(target_os = "linux")]
    #[expect(
        deprecated,
        reason = "the replacement is unsafe only because a type may misreport its descriptor; `OwnedFd` does not"
    )]
    pub(crate) fn watch(file: &Path) -> Self {
        use rustix::fs::inotify::{CreateFlags, WatchFlags, add_watch, init};
        let watch = || {
            let fd = init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC)?;
            add_watch(&fd, with_suffix(file, "-wal"), WatchFlags::MODIFY | WatchFlags::DELETE_SELF)?;
            // Also watch for replacement of the database, because the new one has a different WAL.
            add_watch(&fd, file, WatchFlags::ATTRIB | WatchFlags::MOVE_SELF)?;
            AsyncFd::with_interest(fd, Interest::READABLE)
        };
        Self { inotify: watch().ok(), polls: AtomicUsize::new(0) }
    }

    #[cfg(not(target_os = "linux"))]
    pub(crate) fn watch(file: &Path) -> Self {
        let _ = with_suffix(file, "-wal");
        Self { polls: AtomicUsize::new(0) }
    }

    /// Waits for a commit or for the next poll time.
    pub(crate) async fn next(&self) {
        #[cfg(target_os = "linux")]
        if let Some(inotify) = &self.inotify {
            let polls = self.polls.load(Ordering::Relaxed).min(POLL_DELAYS.len() - 1);
            tokio::select! {
                ready = inotify.readable() => if let Ok(mut guard) = ready {
                    let mut bytes = [0; 4096];
                    while rustix::io::read(inotify.get_ref(), &mut bytes).is_ok_and(|read| read > 0) {}
                    guard.clear_ready();
                    self.polls.store(0, Ordering::Relaxed);
                },
                () = tokio::time::sleep(POLL_DELAYS[polls]) => self.polls.store(polls + 1, Ordering::Relaxed),
            }
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
