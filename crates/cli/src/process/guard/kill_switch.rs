//! Has the kernel kill the command when `run` and its guard are both dead.
//!
//! Both processes hold both ends of a pipe. Each end is set to send SIGKILL when the other one closes, so the signal
//! fires when the last holder exits, in whatever order its descriptors close. The command holds nothing, and so cannot
//! defeat the switch by closing inherited descriptors.

use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};

use rustix::fs::{OFlags, fcntl_setfl};

use crate::sys::ffi::KillTarget;
use crate::sys::os;

/// One process's descriptors of the switch. There are none on macOS.
#[derive(Debug, Default)]
pub(crate) struct KillSwitch(Vec<OwnedFd>);

impl KillSwitch {
    /// Creates a disarmed switch.
    pub(crate) fn new() -> io::Result<Self> {
        os::kill_switch_ends().map(Self)
    }

    /// Returns the descriptors that a guard must hold.
    pub(super) fn ends(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.0.iter().map(OwnedFd::as_fd)
    }

    /// Holds an end that `run` sent.
    pub(super) fn hold(&mut self, end: OwnedFd) {
        self.0.push(end);
    }

    /// Arms the switch for every holder. The kernel tracks the target itself, so a reused pid is never hit.
    pub(crate) fn arm(&self, kill_target: KillTarget) -> io::Result<()> {
        self.ends().try_for_each(|end| os::kill_on_event(end, kill_target))
    }

    /// Disarms the switch for every holder.
    pub(crate) fn disarm(&self) {
        for end in self.ends() {
            // Clearing flags of an open pipe cannot fail.
            let _ = fcntl_setfl(end, OFlags::empty());
        }
    }
}
