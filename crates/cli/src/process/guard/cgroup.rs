//! A dedicated cgroup for the command, if cgroup v2 is writable.
//! All its processes can be killed at once, regardless of their process group or parent.

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::getpid;

use super::daemons;
use super::tree::Roots;
use crate::sys::{os, processes};

/// Number of attempts to move a process.
const MOVE_ATTEMPTS: u32 = 20;
/// Delay between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(1);

/// A child of this process's cgroup.
#[derive(Debug)]
pub(super) struct Cgroup(PathBuf);

impl Cgroup {
    /// Creates the cgroup, if permitted.
    pub(super) fn create() -> Option<Self> {
        let cgroup = Self(create_below(&own_cgroup()?)?);
        // `cgroup.kill` needs Linux 5.14. The cgroup is useless without it.
        if cgroup.0.join("cgroup.kill").exists() {
            return Some(cgroup);
        }
        cgroup.remove();
        None
    }

    /// Moves all the command's processes in. If one cannot be moved, removes the cgroup and returns `None`,
    /// so that the guard relies on walking the process tree.
    pub(super) fn add_all(self, roots: Roots) -> Option<Self> {
        let mut known = HashSet::new();
        loop {
            let new: Vec<i32> = roots.live_pids().into_iter().filter(|pid| known.insert(*pid)).collect();
            if new.is_empty() {
                return Some(self);
            }
            if !new.into_iter().all(|pid| self.add_unless_exited(pid)) {
                self.remove();
                return None;
            }
        }
    }

    /// Opens a cgroup that an earlier guard created.
    pub(super) fn open(path: String) -> Self {
        Self(path.into())
    }

    pub(super) fn path(&self) -> Option<&str> {
        self.0.to_str()
    }

    /// Moves a process in. Its future children inherit the cgroup.
    fn add(&self, pid: i32) -> bool {
        fs::write(self.0.join("cgroup.procs"), pid.to_string()).is_ok()
    }

    /// Returns `true` once the process is moved in or has exited. An exiting process cannot be moved but
    /// still looks alive.
    fn add_unless_exited(&self, pid: i32) -> bool {
        for _ in 0..MOVE_ATTEMPTS {
            if self.add(pid) || !processes::is_alive(pid) {
                return true;
            }
            std::thread::sleep(RETRY_DELAY);
        }
        false
    }

    /// Moves the excluded [`daemons`] to the parent cgroup, so that a kill spares them.
    pub(super) fn move_daemons_out(&self) {
        // A daemon may fork between the listing and its move.
        for _ in 0..MOVE_ATTEMPTS {
            if self.move_out(daemons::is_excluded) == 0 {
                return;
            }
        }
    }

    /// Moves the selected processes to the parent cgroup, and returns their number.
    fn move_out(&self, is_selected: impl Fn(i32) -> bool) -> usize {
        let Some(parent) = self.0.parent() else { return 0 };
        let procs = fs::read_to_string(self.0.join("cgroup.procs")).unwrap_or_default();
        let mut moved = 0;
        for pid in procs.lines() {
            if pid.parse().is_ok_and(&is_selected) && fs::write(parent.join("cgroup.procs"), pid).is_ok() {
                moved += 1;
            }
        }
        moved
    }

    /// Kills every process in the cgroup.
    pub(super) fn kill(&self) {
        // The process tree walk finds anything that this misses.
        let _ = fs::write(self.0.join("cgroup.kill"), "1");
    }

    /// Returns whether the cgroup has no live process.
    pub(super) fn is_empty(&self) -> bool {
        let events = fs::read_to_string(self.0.join("cgroup.events")).unwrap_or_default();
        !events.lines().any(|line| line == "populated 1")
    }

    /// Removes the cgroup, moving any remaining processes to its parent.
    pub(super) fn remove(&self) {
        if fs::remove_dir(&self.0).is_ok() {
            return;
        }
        self.move_out(|_| true);
        let _ = fs::remove_dir(&self.0);
    }
}

/// Creates a cgroup with an unused name. One with our pid may be left from a killed guard, or belong to a live guard in
/// another pid namespace, so it is neither reused nor removed.
fn create_below(parent: &Path) -> Option<PathBuf> {
    let pid = getpid().as_raw_nonzero();
    for number in 0..u16::MAX {
        let suffix = if number == 0 { String::new() } else { format!("-{number}") };
        let path = parent.join(format!("leasehold-{pid}{suffix}"));
        match fs::create_dir(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
            created => return created.ok().map(|()| path),
        }
    }
    None
}

/// Returns the directory of this process's cgroup.
fn own_cgroup() -> Option<PathBuf> {
    let directory = os::cgroup_directory()?;
    // In a container the path may not be relative to the mount, so check that the cgroup lists this process.
    let members = fs::read_to_string(directory.join("cgroup.procs")).ok()?;
    let own = getpid().as_raw_nonzero().to_string();
    members.lines().any(|line| line == own).then_some(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leftover_cgroup_with_the_same_pid_does_not_prevent_a_new_one() {
        let parent = tempfile::tempdir().unwrap();
        let leftover = create_below(parent.path()).unwrap();
        let new = create_below(parent.path()).unwrap();
        assert!(new != leftover && new.is_dir() && leftover.is_dir());
        assert_eq!(create_below(&parent.path().join("missing")), None);
    }
}
