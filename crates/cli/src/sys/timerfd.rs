//! The guard's timer: a pollable timerfd that keeps counting while the machine is suspended.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use leasehold::BootTime;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};

/// Becomes readable at a given boot-clock time, and stays readable until it is set again.
#[derive(Debug)]
pub(crate) struct TimerFd(OwnedFd);

impl TimerFd {
    pub(crate) fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        Ok(Self(timerfd_create(TimerfdClockId::Boottime, flags)?))
    }

    /// Sets the timer to `at`, or disarms it.
    pub(crate) fn set(&self, at: Option<BootTime>) {
        let zero = Timespec { tv_sec: 0, tv_nsec: 0 };
        let at = at.map(|at| {
            // Zero would disarm it.
            let nanos = i64::try_from(at.as_nanos()).unwrap_or(i64::MAX).max(1);
            Timespec { tv_sec: nanos / 1_000_000_000, tv_nsec: nanos % 1_000_000_000 }
        });
        let time = Itimerspec { it_interval: zero, it_value: at.unwrap_or(zero) };
        // This cannot fail for a time that is in range.
        let _ = timerfd_settime(&self.0, TimerfdTimerFlags::ABSTIME, &time);
    }
}

impl AsFd for TimerFd {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
