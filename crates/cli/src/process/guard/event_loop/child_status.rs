//! Reports state changes of the command and its leftover processes to `run`.

use std::io::Read as _;

use rustix::process::Pid;

use super::{Guard, Guarded};
use crate::process::guard::daemons::{self, DaemonSearch};
use crate::process::guard::protocol::GuardEvent;
use crate::process::guard::{orphans, tree};
use crate::sys::ffi::Sender;
use crate::sys::signals::{self, ReceivedSignal};

impl Guard {
    pub(super) fn drain_signal_pipe(&mut self) {
        let mut bytes = [0; 64];
        while matches!((&self.signal_pipe).read(&mut bytes), Ok(count) if count > 0) {}
    }

    /// Reaps adopted processes, and returns the children that are still running, including the command.
    pub(super) fn running_children(&self) -> Vec<Pid> {
        let Some(Guarded { pid, attached: false, .. }) = self.guarded else { return orphans::reap(&[]) };
        let (end, mut running) = orphans::poll(pid, &[pid]);
        running.extend(end.is_none().then_some(pid));
        running
    }

    /// Stops guarding the daemons that the command has left, and reports them.
    pub(super) fn exclude_daemons(&mut self) {
        // This guard's own signal may have made an orphan of a process that is still working.
        let search = if self.term_sent || self.killed {
            DaemonSearch::default()
        } else {
            daemons::find_and_exclude(self.roots())
        };
        if let Some(cgroup) = &self.cgroup {
            cgroup.move_daemons_out();
        }
        let _ = self.connection.send(&GuardEvent::Searched(search));
        self.check_children();
    }

    /// Reports the command's state. The guard keeps running after the command exits, so that it can free the
    /// lock if `run` freezes before releasing it.
    pub(super) fn check_children(&mut self) {
        self.drain_signal_pipe();
        let Some(Guarded { pid, attached: false, exited }) = self.guarded else {
            orphans::reap(&[]);
            return;
        };
        let (end, left) = orphans::poll(pid, &[pid]);
        // Check between polling and reporting: a signal that ended the command has reached this process by
        // now.
        for ReceivedSignal { number, sender } in signals::drain(&self.keyboard) {
            let from_terminal = match sender {
                Sender::Kernel => true,
                // A nested `run` relays what was typed at its own command.
                Sender::Process(sender) => {
                    self.run.is_some_and(|run| sender != run && tree::have_same_name(sender, run))
                }
                Sender::Unknown => false,
            };
            if from_terminal {
                let _ = self.connection.send(&GuardEvent::TerminalSignal(number));
            }
        }
        match end {
            _ if exited => {
                if left.is_empty() && !self.all_exited {
                    self.all_exited = true;
                    let _ = self.connection.send(&GuardEvent::AllExited);
                }
            }
            Some(status) => {
                self.guarded = Some(Guarded { pid, attached: false, exited: true });
                let (left, names) = orphans::describe(&left, None, pid);
                let by_guard = self.ever_sent_term || self.killed;
                self.all_exited = left == 0;
                let _ = self.connection.send(&GuardEvent::Exited { status, by_guard, left, names });
            }
            None => {
                if let Some(signal) = orphans::stop_signal(pid) {
                    let _ = self.connection.send(&GuardEvent::Stopped(signal));
                }
            }
        }
    }
}
