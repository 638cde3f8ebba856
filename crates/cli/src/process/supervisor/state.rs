//! The state of a supervised command: whether it was told to stop, was killed or lost its lease.

use std::process::ExitStatus;

use leasehold::BootTime;

use super::StopReason;
use super::daemons::DaemonWatch;
use crate::process::child::Child;
use crate::process::recipients::Recipients;
use crate::sys::signals::ReceivedSignal;

/// The supervisor's state.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// The warning that half the lease has passed without a renewal was printed.
    pub(super) warned: bool,
    pub(super) stopped: Option<(StopReason, BootTime)>,
    /// When to send SIGKILL.
    pub(super) kill_at: Option<BootTime>,
    pub(super) killed: bool,
    pub(super) killed_at: Option<BootTime>,
    /// Unkillable processes are no longer waited for.
    pub(super) given_up: bool,
    /// The first SIGTERM or SIGINT, and when it arrived.
    pub(super) first_signal: Option<(ReceivedSignal, BootTime)>,
    /// SIGTERM was sent to more than the main process.
    pub(super) all_asked: bool,
    /// The lease is lost.
    pub(super) lease_lost: bool,
    /// The command's exit status, while its leftover processes are still running.
    pub(super) ended: Option<ExitStatus>,
    /// Set if those processes are searched for daemons.
    pub(super) daemon_watch: Option<DaemonWatch>,
}

impl State {
    pub(super) fn terminate(
        &mut self,
        stop_reason: StopReason,
        now: BootTime,
        kill_at: BootTime,
        recipients: Recipients,
        child: &mut Child,
    ) {
        self.stopped = Some((stop_reason, now));
        self.kill_at = Some(self.kill_at.map_or(kill_at, |at| at.min(kill_at)));
        self.all_asked |= child.signal(libc::SIGTERM, recipients) != Recipients::Main;
    }

    pub(super) fn kill(&mut self, child: &mut Child, now: BootTime) {
        if !self.killed || self.killed_at.is_none() {
            self.killed = true;
            self.killed_at = Some(now);
            child.kill();
        }
    }
}
