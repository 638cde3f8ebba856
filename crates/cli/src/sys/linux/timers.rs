//! Waits on a timerfd of the boot clock, which fires as soon as a suspended machine resumes.

use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::time::Duration;

use leasehold::{BootTime, Clock};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use tokio::io::unix::AsyncFd;

use crate::sys::ffi;

const ZERO: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };

fn create() -> io::Result<OwnedFd> {
    Ok(timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?)
}

/// The guard's blocking wait.
#[derive(Debug)]
pub(crate) struct Poller(OwnedFd);

impl Poller {
    pub(crate) fn new() -> io::Result<Self> {
        create().map(Self)
    }

    /// Waits until a source is readable or `due` has come, and returns which are readable. It may return early.
    pub(crate) fn wait(&self, sources: [BorrowedFd<'_>; 2], _: &Clock, due: Option<BootTime>) -> [bool; 2] {
        // Zero disarms the timer.
        let due = due.and_then(|due| Timespec::try_from(Duration::from_nanos(due.as_nanos().max(1))).ok());
        let time = Itimerspec { it_interval: ZERO, it_value: due.unwrap_or(ZERO) };
        // This cannot fail for a time that is in range.
        let _ = timerfd_settime(&self.0, TimerfdTimerFlags::ABSTIME, &time);
        let [first, second] = sources.map(|source| PollFd::from_borrowed_fd(source, PollFlags::IN));
        let mut polled = [first, second, PollFd::new(&self.0, PollFlags::IN)];
        // An interruption by a signal needs no handling.
        let _ = poll(&mut polled, None);
        [0, 1].map(|index| !polled[index].revents().is_empty())
    }
}

/// An asynchronous sleep. It falls back to tokio's timers if the kernel has no such timerfd.
#[derive(Debug)]
pub(crate) struct Sleeper(Option<AsyncFd<OwnedFd>>);

impl Sleeper {
    pub(crate) fn new() -> Self {
        Self(create().and_then(ffi::readable).ok())
    }

    /// Sleeps for at most `left`.
    pub(crate) async fn sleep(&self, left: Duration) {
        let time = Itimerspec { it_interval: ZERO, it_value: Timespec::try_from(left).unwrap_or(ZERO) };
        if let Some(timer) = &self.0
            && timerfd_settime(timer, TimerfdTimerFlags::empty(), &time).is_ok()
            && let Ok(mut ready) = timer.readable().await
        {
            let mut count = [0; 8];
            let _ = rustix::io::read(timer, &mut count);
            ready.clear_ready();
        } else {
            tokio::time::sleep(left).await;
        }
    }
}
