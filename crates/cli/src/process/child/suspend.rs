//! Stops and resumes this process with its command, so that the shell sees one job.

use rustix::process::{Signal, kill_current_process_group};

use super::Child;
use crate::process::guard;
use crate::process::terminal::{self, Placement, Terminal};
use crate::sys::ffi::Ignored;

/// Ignores the signals that would stop this process while it has to renew the lease. Call it after the command has
/// started, so that the command does not inherit that.
pub(super) fn ignore_signals(placement: Placement) -> Vec<Ignored> {
    let signals: &[i32] = match placement {
        Placement::Background => &[],
        // This process is in the background now, but writes to the terminal and takes it back.
        Placement::Foreground => &[libc::SIGTTOU],
        // They reach the command too, and this process follows it once the guard has the lease.
        Placement::Shared(_) => &[libc::SIGTSTP, libc::SIGTTIN, libc::SIGTTOU],
    };
    signals.iter().copied().map(Ignored::new).collect()
}

impl Child {
    /// Whether the command is in this process's group, and so gets the terminal's signals directly.
    pub(crate) fn shares_our_group(&self) -> bool {
        matches!(self.placement, Placement::Shared(_))
    }

    /// Handles a stop of the command if it can, and otherwise returns `true`: this process has to stop too.
    pub(crate) fn stops_the_job(&mut self) -> bool {
        match self.placement {
            // The kernel would have discarded this stop, had the guard not been the command's parent.
            Placement::Shared(group) if !terminal::is_resumable(group) => {
                if self.stopped.take_if(|signal| *signal == libc::SIGTSTP).is_some() {
                    let _ = kill_current_process_group(Signal::CONT);
                }
                false
            }
            Placement::Shared(_) => true,
            // The job was started in the background, and `fg` has brought it forward since.
            _ if self.wants_terminal() && self.has_foreground() => {
                self.resume();
                false
            }
            Placement::Foreground => true,
            Placement::Background => self.wants_terminal(),
        }
    }

    /// Stops this process with the command, so that the shell gets its prompt back, and returns once continued.
    pub(crate) fn stop_together(&mut self) {
        // The shell may have resumed a shared group while the guard took the lease over.
        if self.shares_our_group() && !guard::is_stopped(self.pid) {
            return;
        }
        self.take_terminal();
        self.ignored.clear();
        // Our own group is the job that the shell knows; where Ctrl-Z is ignored, nothing stops.
        let _ = kill_current_process_group(Signal::TSTP);
        self.ignored = ignore_signals(self.placement);
    }

    /// Continues the command, in the foreground if this process is in the foreground.
    pub(crate) fn resume(&mut self) {
        let foreground = self.has_foreground();
        // It would stop again at once. If `bg` resumed this process, its SIGCONT is passed on anyway.
        if self.wants_terminal() && !foreground {
            return;
        }
        self.stopped = None;
        if foreground && !self.shares_our_group() {
            if self.placement == Placement::Background {
                self.placement = Placement::Foreground;
                self.ignored = ignore_signals(self.placement);
            }
            if let Some(terminal) = &self.terminal {
                terminal.give_to(self.pid);
            }
        }
        self.signal_group(Signal::CONT);
    }

    /// Takes the foreground back if the command has it.
    pub(super) fn take_terminal(&self) {
        if let Some(terminal) = self.terminal.as_ref().filter(|_| self.placement != Placement::Background) {
            terminal.take_from(self.pid);
        }
    }

    /// Whether the command was stopped for using the terminal from the background.
    fn wants_terminal(&self) -> bool {
        self.terminal.is_some() && matches!(self.stopped, Some(libc::SIGTTIN | libc::SIGTTOU))
    }

    fn has_foreground(&self) -> bool {
        self.terminal.as_ref().is_some_and(Terminal::is_ours)
    }
}
