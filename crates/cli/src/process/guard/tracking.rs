//! Keeps track of the command's processes where this process cannot be a subreaper, as on macOS.
//!
//! An orphan then goes to process 1, and no walk from the guard finds it. So each walk also starts from the command's
//! process group, and from the processes that earlier walks have seen. One that leaves the group and loses its parent
//! between two walks escapes.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};

use leasehold::bindings::IgnorePoison as _;
use rustix::process::Pid;

use crate::sys::{os, processes};

/// Like the attribute that it replaces, this state belongs to the whole process.
static IS_SUBREAPER: AtomicBool = AtomicBool::new(false);
static TRACKED: Mutex<Option<Tracked>> = Mutex::new(None);

struct Tracked {
    /// The command, whose pid is also the id of its process group if it has one.
    command: i32,
    /// The start time of each pid.
    seen: BTreeMap<i32, u64>,
}

fn tracked() -> MutexGuard<'static, Option<Tracked>> {
    TRACKED.lock().ignore_poison()
}

/// Makes this process a subreaper if the system has them. Fails if it should have them, but refuses.
pub(super) fn try_subreaper() -> io::Result<()> {
    IS_SUBREAPER.store(os::become_subreaper()?, Ordering::Relaxed);
    Ok(())
}

/// Whether orphans come to this process, so that nothing needs to be tracked.
pub(crate) fn is_subreaper() -> bool {
    IS_SUBREAPER.load(Ordering::Relaxed)
}

/// Starts tracking a command, in place of any earlier one.
pub(crate) fn follow(command: Pid) {
    if !is_subreaper() {
        let command = command.as_raw_nonzero().get();
        *tracked() = Some(Tracked { command, seen: BTreeMap::new() });
        remember(&[command]);
    }
}

/// Returns the processes from which a walk must start, besides the guard's children.
pub(super) fn roots() -> Vec<i32> {
    let Some(Tracked { command, seen }) = &mut *tracked() else { return Vec::new() };
    seen.retain(|pid, started| processes::is_still_alive(*pid, *started));
    seen.keys().copied().chain(processes::group_members(*command)).collect()
}

/// Notes the processes that a walk has found.
pub(super) fn remember(pids: &[i32]) {
    add(pids.iter().filter_map(|pid| Some((*pid, processes::start_time(*pid)?))));
}

/// Notes processes with their start times.
pub(super) fn add(found: impl IntoIterator<Item = (i32, u64)>) {
    if let Some(Tracked { seen, .. }) = &mut *tracked() {
        seen.extend(found);
    }
}

/// Returns the known processes that the command's group does not contain, with their start times.
pub(super) fn outside_group() -> Vec<(i32, u64)> {
    let Some(Tracked { command, seen }) = &*tracked() else { return Vec::new() };
    let is_outside = |pid: i32| processes::find(pid).is_some_and(|process| process.group != *command);
    seen.iter().map(|(pid, started)| (*pid, *started)).filter(|(pid, _)| is_outside(*pid)).collect()
}
