//! Handles the signals that arrive while the command runs: stops it, steps down, or passes them on.

use std::time::Duration;

use leasehold::BootTime;

use super::{State, StopReason, Supervisor};
use crate::process::child::Child;
use crate::process::recipients::Recipients;
use crate::sys::ffi::Sender;
use crate::sys::processes;
use crate::sys::signals::ReceivedSignal;

/// The longest time between two copies of one request to stop.
const COPY_WINDOW: Duration = Duration::from_secs(1);

impl Supervisor<'_> {
    pub(super) fn on_signal(&self, signal: ReceivedSignal, child: &mut Child, state: &mut State) {
        let now = self.clock.now();
        let number = signal.number;
        if self.is_leader && number == libc::SIGUSR1 {
            if state.stopped.is_none() {
                self.printer.info(format_args!("{}: stepping down, stopping the command", self.name));
                let recipients = Recipients::of(libc::SIGTERM, self.signal_scope, None);
                state.terminate(StopReason::Resigned, now, now.after(self.stop_grace), recipients, child);
            }
            return;
        }
        if matches!(number, libc::SIGTERM | libc::SIGINT) {
            match state.first_signal {
                None => state.first_signal = Some((signal, now)),
                Some(first) if is_copy(first, signal, now) => return,
                Some(_) => {
                    self.printer
                        .notice("", format_args!("{}: a second signal, killing the command", self.name));
                    state.kill_at = Some(now);
                    state.stopped.get_or_insert((StopReason::Signalled, now));
                    state.kill(child, now);
                    return;
                }
            }
        }
        // Do not forward SIGCONT once the lease is lost.
        if number == libc::SIGCONT && state.stopped.is_some_and(|(reason, _)| reason.is_lease_loss()) {
            return;
        }
        let recipients = child.forward(signal, self.signal_scope);
        if number == libc::SIGTERM {
            state.all_asked |= recipients != Some(Recipients::Main);
            if state.stopped.is_none() {
                state.stopped = Some((StopReason::Signalled, now));
                state.kill_at = Some(now.after(self.stop_grace));
            }
        }
    }
}

/// Whether a signal only repeats the first. `timeout` signals its child and then its whole group, and a parent such as
/// `make` passes on a signal that the whole group has got.
fn is_copy((first, at): (ReceivedSignal, BootTime), second: ReceivedSignal, now: BootTime) -> bool {
    let is_from_ancestor = |signal: ReceivedSignal| match signal.sender {
        Sender::Process(pid) => {
            processes::is_descendant(std::process::id(), pid.as_raw_nonzero().get().cast_unsigned())
        }
        Sender::Kernel | Sender::Unknown => false,
    };
    first.number == second.number
        && now.since(at) < COPY_WINDOW
        && (is_from_ancestor(first) || is_from_ancestor(second))
}
