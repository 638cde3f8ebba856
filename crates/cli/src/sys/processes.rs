//! Reads the process table, and starts copies of this program.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

pub(crate) use super::kernel::{children, executable, group_members, set_own_name};
use super::{kernel, os};

/// Maximum number of ancestors to visit; deeper than any real process tree.
const MAX_GENERATIONS: usize = 1000;

/// An entry of the process table. An id from outside this pid namespace is 0.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) parent: i32,
    pub(crate) group: i32,
    pub(crate) session: i32,
    pub(crate) state: State,
    pub(super) name: String,
    pub(super) started: u64,
}

/// What a process is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Running,
    /// Stopped by a signal.
    Stopped,
    /// Stopped by a debugger.
    #[cfg_attr(target_os = "macos", expect(dead_code, reason = "macOS shows this as stopped"))]
    Traced,
    /// It has exited, and is not reaped yet.
    Zombie,
}

impl State {
    /// Returns whether a signal or a debugger has stopped the process.
    pub(crate) fn is_paused(self) -> bool {
        matches!(self, Self::Stopped | Self::Traced)
    }
}

/// Returns a process, or `None` if it does not exist or is hidden.
pub(crate) fn find(pid: impl TryInto<i32>) -> Option<Process> {
    kernel::find(pid.try_into().ok()?)
}

/// Returns the pid of a process's parent. It is 0 if the parent is outside this pid namespace.
pub(crate) fn parent(pid: u32) -> Option<u32> {
    find(pid)?.parent.try_into().ok()
}

/// Returns the start time, in the system's own unit. Pids are reused, but pid and start time together are unique.
pub(crate) fn start_time(pid: impl TryInto<i32>) -> Option<u64> {
    find(pid).map(|process| process.started)
}

/// Returns the name of a process. For a script on Linux, this is its file name.
pub(crate) fn name(pid: impl TryInto<i32>) -> Option<String> {
    find(pid).map(|process| process.name).filter(|name| !name.is_empty())
}

/// Returns whether the process exists and is not a zombie.
pub(crate) fn is_alive(pid: i32) -> bool {
    find(pid).is_some_and(|process| process.state != State::Zombie)
}

/// Returns whether the process with this pid and [start time](start_time) is alive.
pub(crate) fn is_still_alive(pid: impl TryInto<i32>, started: u64) -> bool {
    find(pid).is_some_and(|process| process.started == started && process.state != State::Zombie)
}

/// Returns whether the process has exited and is not reaped yet. One that is hidden counts as running.
pub(crate) fn is_zombie(pid: i32) -> bool {
    find(pid).is_some_and(|process| process.state == State::Zombie)
}

/// Returns the parent of a process, that process's parent, and so on.
pub(super) fn ancestors(pid: u32) -> impl Iterator<Item = u32> {
    std::iter::successors(parent(pid), |pid| parent(*pid)).take(MAX_GENERATIONS).take_while(|pid| *pid != 0)
}

/// Returns whether `pid` is a descendant of `ancestor`. Both must still be running.
pub(crate) fn is_descendant(pid: u32, ancestor: u32) -> bool {
    ancestors(pid).any(|pid| pid == ancestor)
}

/// Returns whether a process handles a signal: with a handler or, on Linux, by reading it when it chooses.
pub(crate) fn handles(pid: i32, signal: i32) -> bool {
    kernel::catches(pid, signal) || os::awaits(pid, signal)
}

/// Returns a command for a helper process. It is this very version of the program, so that the two understand each other.
pub(crate) fn own_program() -> io::Result<Command> {
    os::check_own_executable()?;
    let mut command = Command::new(os::own_executable());
    command.arg0("leasehold");
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_children_and_their_children_are_descendants() {
        let mut child = Command::new("sleep").arg("60").process_group(0).spawn().unwrap();
        let me = std::process::id();
        let pid = child.id().cast_signed();
        assert!(is_descendant(child.id(), me) && is_descendant(child.id(), parent(me).unwrap()));
        assert!(!is_descendant(me, child.id()) && !is_descendant(me, me));
        assert!(children(me.cast_signed()).contains(&pid));
        assert_eq!((group_members(pid), find(pid).unwrap().group), (vec![pid], pid));
        let started = start_time(pid).unwrap();
        assert!(started >= start_time(me).unwrap());
        assert!(is_still_alive(pid, started) && !is_still_alive(pid, started + 1));
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(start_time(pid), None);
    }

    #[test]
    fn reads_the_handlers_and_the_executable_of_a_process() {
        let me = std::process::id().cast_signed();
        // Rust's runtime catches SIGSEGV to report stack overflows.
        assert!(kernel::catches(me, libc::SIGSEGV) && !kernel::catches(me, libc::SIGURG));
        assert_eq!(executable(me), std::env::current_exe().unwrap().canonicalize().ok());
    }
}
