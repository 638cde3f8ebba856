//! Polls the command's exit status and reaps adopted processes.

use leasehold::fault;
use rustix::process::{Pid, WaitId, WaitIdOptions, WaitOptions, getpid, waitid, waitpid};

use super::tree::{self, Roots};

/// Reaps this process's children except those in `but`, and returns those still running.
pub(crate) fn reap(but: &[Pid]) -> Vec<Pid> {
    let children = tree::children(getpid().as_raw_nonzero().get());
    let children = children.into_iter().filter_map(Pid::from_raw).filter(|pid| !but.contains(pid));
    children.filter(|pid| !matches!(waitpid(Some(*pid), WaitOptions::NOHANG), Ok(Some(_)))).collect()
}

/// Returns the command's raw wait status if it has exited, and the result of [`reap`].
///
/// The command itself is not reaped. While it is a zombie, its pid and process group id cannot be reused.
pub(crate) fn look(command: Pid, but: &[Pid]) -> (Option<i32>, Vec<Pid>) {
    let counted_before = fault!("left_is_counted_before_the_end").then(|| {
        let left = reap(but);
        let _ = waitid(WaitId::Pid(command), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT);
        left
    });
    // Check for the exit first. Leftover processes are adopted only when the command exits, so counting them
    // earlier could miss some and release the lock while they run.
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT | WaitIdOptions::NOHANG;
    let end = waitid(WaitId::Pid(command), options).ok().flatten();
    (end.map(|end| tree::status(&end)), counted_before.unwrap_or_else(|| reap(but)))
}

/// Returns the signal that stopped a child since the last call, if any.
pub(crate) fn stop_signal(child: Pid) -> Option<i32> {
    let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG;
    waitid(WaitId::Pid(child), options).ok()??.stopping_signal()
}

/// Returns the number of leftover processes and some of their names, excluding `guard`.
pub(crate) fn described(left: &[Pid], guard: Option<Pid>, command: Pid) -> (u32, String) {
    if left.is_empty() {
        return (0, String::new());
    }
    let roots = Roots { except: guard, ..Roots::own() };
    let (living, names) = roots.described(Some(command.as_raw_nonzero().get()));
    // An exiting process is no longer listed, but may have left children of its own.
    (living.max(1), names)
}
