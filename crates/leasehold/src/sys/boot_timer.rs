//! A kernel timer that follows the boot clock. Only Linux has one here.

pub(crate) use os::BootTimer;

#[cfg(all(target_os = "linux", not(leasehold_portable)))]
mod os {
    use std::io;
    use std::os::fd::OwnedFd;
    use std::time::Duration;

    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
        timerfd_settime,
    };
    use tokio::io::unix::AsyncFd;

    #[derive(Debug)]
    pub(crate) struct BootTimer(AsyncFd<OwnedFd>);

    impl BootTimer {
        /// Requires a runtime with I/O enabled.
        #[expect(
            deprecated,
            reason = "the replacement is an unsafe function that requires the descriptor to stay open and \
                     unchanged, which an unshared `OwnedFd` already guarantees"
        )]
        pub(crate) fn new() -> Option<Self> {
            let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
            AsyncFd::new(timerfd_create(TimerfdClockId::Boottime, flags).ok()?).ok().map(Self)
        }

        /// Waits until `at` after boot, which must not be zero. It may return early.
        pub(crate) async fn wait(&self, at: Duration) -> io::Result<()> {
            let value = Timespec {
                tv_sec: i64::try_from(at.as_secs()).unwrap_or(i64::MAX),
                tv_nsec: at.subsec_nanos().into(),
            };
            let once = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value: value };
            timerfd_settime(&self.0, TimerfdTimerFlags::ABSTIME, &once)?;
            let mut ready = self.0.readable().await?;
            let _expirations = rustix::io::read(&self.0, &mut [0; 8]);
            ready.clear_ready();
            Ok(())
        }
    }
}

#[cfg(not(all(target_os = "linux", not(leasehold_portable))))]
mod os {
    #[derive(Debug)]
    pub(crate) enum BootTimer {}

    impl BootTimer {
        pub(crate) fn new() -> Option<Self> {
            None
        }

        pub(crate) async fn wait(&self, _at: std::time::Duration) -> std::io::Result<()> {
            match *self {}
        }
    }
}
