//! Sends a signal to the command's main process, its process group or its whole tree.

use std::collections::BTreeSet;

use leasehold::config::SignalScope;
use rustix::process::{Pid, Signal, kill_process};

use super::Child;
use crate::process::guard::{self, Guard, GuardRequest};
use crate::process::recipients::Recipients;
use crate::process::terminal::Terminal;
use crate::sys::signals::{self, ReceivedSignal};
use crate::sys::{ffi, processes};

impl Child {
    /// Passes on a signal that this process has received, and returns who got it.
    pub(crate) fn forward(
        &mut self,
        received: ReceivedSignal,
        scope: Option<SignalScope>,
    ) -> Option<Recipients> {
        let number = received.number;
        let main = self.main_process();
        // The kernel discards a stop that no shell could end, but the guard's presence hides that case from it.
        if signals::STOPPING.contains(&number)
            && !main.is_some_and(|pid| processes::handles(pid, number))
            && processes::find(std::process::id()).is_some_and(|own| own.group == own.session)
        {
            return None;
        }
        // A terminal signals the whole job, and so does a shell that resumes it or has lost its terminal.
        let is_for_job = received.is_from_terminal()
            || (number == libc::SIGHUP && self.terminal.as_ref().is_some_and(Terminal::has_hung_up))
            || (number == libc::SIGCONT && self.stopped.is_some());
        let recipients = match Recipients::of(number, scope, main) {
            Recipients::Main if is_for_job => Recipients::Group,
            recipients => recipients,
        };
        Some(self.signal(number, recipients))
    }

    /// Sends a signal, and returns who got it: once the command has exited, all its leftover processes do. Ignores
    /// missing processes.
    pub(crate) fn signal(&mut self, number: i32, recipients: Recipients) -> Recipients {
        let Some(signal) = ffi::to_signal(number) else { return recipients };
        self.report_processes();
        let guard = self.guard.as_ref().and_then(Guard::pid);
        // The guard may not have reported the exit yet.
        if self.exited || processes::is_zombie(self.pid.as_raw_nonzero().get()) {
            if self.adopted {
                guard::signal_tree(guard, true, signal);
            } else {
                self.send(&GuardRequest::Signal(number));
            }
            return Recipients::Tree;
        }
        match recipients {
            Recipients::Main => self.signal_main(signal),
            Recipients::Group => {
                self.signal_group(signal);
                // In case the command has exited just now.
                self.send(&GuardRequest::Signal(number));
            }
            Recipients::Tree => guard::signal_tree(guard, self.adopted, signal),
        }
        if signal == Signal::CONT {
            self.stopped = None;
        } else if self.stopped.is_some() && !signals::STOPPING.contains(&number) {
            // A stopped group handles the signal only after it is continued.
            self.signal_group(Signal::CONT);
        }
        recipients
    }

    /// Sends SIGTERM to the command's group and to those of its daemons, once each. A group whose parent lives is left to
    /// that parent, so the command of a nested `run` does not get the signal twice.
    pub(crate) fn terminate_top_groups(&mut self, signalled: &mut BTreeSet<i32>) {
        self.report_processes();
        guard::terminate_top_groups(self.guard.as_ref().and_then(Guard::pid), self.adopted, signalled);
    }

    fn signal_main(&self, signal: Signal) {
        // The hook wrapper must know not to start its next step.
        if self.has_hooks && signals::TERMINATING.contains(&signal.as_raw()) {
            let _ = kill_process(self.pid, signal);
        }
        if let Some(main) = self.main_process().and_then(Pid::from_raw) {
            let _ = kill_process(main, signal);
        }
    }

    /// Returns the command or, under the hook wrapper, the hook or command that runs now.
    fn main_process(&self) -> Option<i32> {
        let pid = self.pid.as_raw_nonzero().get();
        if self.has_hooks { processes::children(pid).first().copied() } else { Some(pid) }
    }
}
