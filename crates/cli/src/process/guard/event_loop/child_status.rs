//! Reports state changes of the command and its leftover processes to `run`.

use std::io::Read as _;

use rustix::process::Pid;

use super::{Guard, Guarded};
use crate::process::guard::protocol::News;
use crate::process::guard::{orphans, tree};
use crate::sys::ffi::{self, Sender};

impl Guard {
    pub(super) fn drain_changes(&mut self) {
        let mut bytes = [0; 64];
        while matches!((&self.changes).read(&mut bytes), Ok(count) if count > 0) {}
    }

    /// Reaps adopted processes other than the command, and returns those still running.
    pub(super) fn reap_strays(&self) -> Vec<Pid> {
        let command = self.guarded.filter(|guarded| !guarded.attached).map(|guarded| guarded.pid);
        orphans::reap(command.as_slice())
    }

    /// Reports the command's state. The guard keeps running after the command exits, so that it can free the
    /// lock if `run` freezes before releasing it.
    pub(super) fn look_at_children(&mut self) {
        self.drain_changes();
        let Some(Guarded { pid, attached: false, ended }) = self.guarded else {
            self.reap_strays();
            return;
        };
        let (end, left) = orphans::look(pid, &[pid]);
        // Check between polling and reporting: a signal that ended the command has reached this process by
        // now.
        for signal in ffi::KEYBOARD {
            let typed = match ffi::take_sender(signal) {
                Sender::Terminal => true,
                // A nested `run` relays what was typed at its own command.
                Sender::Process(sender) => {
                    self.run.is_some_and(|run| sender != run && tree::have_same_name(sender, run))
                }
                Sender::Unknown => false,
            };
            if typed {
                let _ = self.link.tell(&News::Typed(signal));
            }
        }
        match end {
            _ if ended => {
                if left.is_empty() && !self.done {
                    self.done = true;
                    let _ = self.link.tell(&News::Gone);
                }
            }
            Some(status) => {
                self.guarded = Some(Guarded { pid, attached: false, ended: true });
                let (left, names) = orphans::described(&left, None, pid);
                let by_guard = self.asked || self.killed;
                self.done = left == 0;
                let _ = self.link.tell(&News::Ended { status, by_guard, left, names });
            }
            None => {
                if let Some(signal) = orphans::stop_signal(pid) {
                    let _ = self.link.tell(&News::Stopped(signal));
                }
            }
        }
    }
}
