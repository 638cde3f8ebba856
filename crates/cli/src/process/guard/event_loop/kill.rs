//! Kills the command's process tree, repeating until no process is left.

use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::Duration;

use leasehold::fault;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Signal, getpid, getppid, kill_process, kill_process_group};

use super::{Guard, Guarded};
use crate::process::guard::cgroup::Cgroup;
use crate::process::guard::killed_run::Progress;
use crate::process::guard::protocol::{OnDeath, Release};
use crate::process::guard::takeover::Takeover;
use crate::process::guard::tree::Roots;
use crate::process::guard::{daemons, orphans};

/// Delay between rounds, because a killed process takes a moment to exit.
const ROUND_DELAY: Duration = Duration::from_millis(5);
/// After this many rounds, assume that a process cannot be killed and poll less often.
const QUICK_ROUNDS: u32 = 200;
const SLOW_ROUND_DELAY: Duration = Duration::from_millis(250);
/// Time allowed for connecting and taking over a lease, in store timeouts. It takes several requests.
const TAKEOVER_TIMEOUTS: u32 = 3;

impl Guard {
    /// Returns where to search for the command's processes.
    pub(super) fn roots(&self) -> Roots {
        match self.guarded {
            Some(Guarded { pid, attached: true, .. }) => {
                // Once `run` is gone, its adopted children have a different parent.
                let below = self.run.filter(|run| getppid() == Some(*run));
                Roots { below, command: Some(pid), except: Some(getpid()) }
            }
            _ => Roots::own(),
        }
    }

    /// Kills the process tree and returns once no process is left.
    pub(super) fn kill_tree(&mut self) {
        if fault!("guard_kills_only_process_group") {
            if let Some(Guarded { pid, .. }) = self.guarded {
                let _ = kill_process_group(pid, Signal::KILL);
            }
            return;
        }
        for round in 0_u32.. {
            // Recompute each round, because `run` may die in the meantime.
            let roots = self.roots();
            if let Some(cgroup) = &self.cgroup {
                cgroup.kill();
            }
            let found = roots.kill();
            // A walk can miss a process whose parent exits meanwhile. But while any is left, so is a child of this one.
            let children = self.running_children();
            for child in &children {
                // The pid of an unreaped child cannot be reused. A tracked process was alive a moment ago.
                let _ = kill_process(*child, Signal::KILL);
            }
            if found == 0 && children.is_empty() && self.cgroup.as_ref().is_none_or(Cgroup::is_empty) {
                return;
            }
            let delay = if round < QUICK_ROUNDS { ROUND_DELAY } else { SLOW_ROUND_DELAY };
            let mut polled = [PollFd::new(&self.signal_pipe, PollFlags::IN)];
            let delay = rustix::time::Timespec::try_from(delay).unwrap_or_default();
            // Only a delay. The next walk finds what has changed.
            let _ = poll(&mut polled, Some(&delay));
            self.drain_signal_pipe();
        }
    }

    /// Records a `run` that was killed, and releases its lease. The tree must be dead.
    pub(super) fn finish_run(&mut self) {
        let release = self.on_death.take();
        let adopted = self.adopted.take();
        // A replacement guard without a cgroup cannot see what left the command's group, so the TTL has to pass.
        let may_release = self.guarded.is_none_or(|guarded| !guarded.attached) || self.cgroup.is_some();
        let end = |takeover: Takeover, cooldown| {
            if may_release { takeover.release(cooldown) } else { takeover.keep() }
        };
        let Release { lease, timeout, cooldown, run } = match release {
            Some(OnDeath::Release(release)) => release,
            Some(OnDeath::Withdraw { sharer, timeout }) => {
                let limit = timeout.saturating_mul(TAKEOVER_TIMEOUTS);
                if may_release && let Some(takeover) = Takeover::open(&sharer, Some(timeout), limit) {
                    takeover.withdraw(&sharer, limit);
                }
                return;
            }
            None => {
                adopted.into_iter().for_each(|adopted| end(adopted, None));
                return;
            }
        };
        let progress = match self.guarded {
            None => Progress::NotStarted,
            Some(Guarded { pid, .. }) => {
                Progress::Ended(orphans::poll(pid, &[pid]).0.map(ExitStatus::from_raw))
            }
        };
        let limit = timeout.saturating_mul(TAKEOVER_TIMEOUTS);
        let deadline = self.clock.now().after(limit);
        // The kernel ends an anchored lease when this process exits.
        let needs_lease = may_release && self.liveness_fd.is_none();
        let takeover = adopted.or_else(|| {
            let takeover = Takeover::open(&lease, Some(timeout), limit)?;
            Some(if needs_lease { takeover.resume(&lease, deadline) } else { takeover })
        });
        if let Some(takeover) = takeover {
            // Before the release, so that this failure cannot seem newer than the next holder's success.
            takeover.record(&run, progress, timeout);
            // A command that never started leaves no cooldown.
            end(takeover, self.guarded.map(|_| cooldown));
        }
        if may_release && daemons::has_excluded_any() {
            // A daemon may have inherited the liveness fd, and would keep an anchored lease.
            self.unlock_liveness_fd();
        }
    }

    /// Frees the lock although a frozen `run` still has the liveness fd open. The `flock` belongs to the
    /// shared open file description, so unlocking it here affects every holder. The process tree must be
    /// dead.
    pub(super) fn unlock_liveness_fd(&self) {
        if let Some(liveness_fd) = &self.liveness_fd {
            let _ = rustix::fs::flock(liveness_fd, rustix::fs::FlockOperation::Unlock);
        }
    }
}
