//! A temporary cgroup around the tests. Some tests kill `leasehold` and its guard, which leaves the guard's cgroup behind.

use std::fs;
use std::path::{Path, PathBuf};

/// The mount points of cgroup v2, on hybrid and on unified systems.
const MOUNTS: [&str; 2] = ["/sys/fs/cgroup/unified", "/sys/fs/cgroup"];

/// Contains this process and the children that it starts. Dropping it removes it with all cgroups below it.
pub(super) struct Cgroup {
    parent: PathBuf,
    path: PathBuf,
}

impl Cgroup {
    /// Returns `None` without permission to create cgroups. The tests cannot create any then either.
    pub(super) fn enter() -> Option<Self> {
        let membership = fs::read_to_string("/proc/self/cgroup").ok()?;
        let own = membership.lines().find_map(|line| line.strip_prefix("0::/"))?;
        let pid = std::process::id().to_string();
        let mount = MOUNTS.iter().map(Path::new).find(|mount| mount.join("cgroup.controllers").exists())?;
        let parent = mount.join(own);
        // In a container, the path may not be relative to the mount.
        fs::read_to_string(parent.join("cgroup.procs")).ok()?.lines().find(|line| *line == pid)?;
        let path = parent.join(format!("xtask-{pid}"));
        fs::create_dir(&path).ok()?;
        let cgroup = Self { parent, path };
        fs::write(cgroup.path.join("cgroup.procs"), pid).ok().map(|()| cgroup)
    }

    /// Moves the processes of a subtree to the parent cgroup and removes the subtree.
    fn remove_tree(&self, path: &Path) {
        let children = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
        children.filter(|child| child.is_dir()).for_each(|child| self.remove_tree(&child));
        for pid in fs::read_to_string(path.join("cgroup.procs")).unwrap_or_default().lines() {
            let _ = fs::write(self.parent.join("cgroup.procs"), pid);
        }
        let _ = fs::remove_dir(path);
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        self.remove_tree(&self.path);
    }
}
