//! What `/proc` shows beyond the process table: threads, blocked signals and cgroups.

use std::fs;
use std::path::{Path, PathBuf};

use procfs_core::process::MountInfo;
use procfs_core::{FromRead as _, ProcessCGroups};

use crate::sys::procfs::{self, namespace};

/// Fails, with the reason, if the process table cannot be read.
pub(crate) fn check_process_table() -> Result<(), &'static str> {
    fs::read_link("/proc/self/exe").map(drop).or(Err("/proc is not mounted, or does not show this process"))
}

/// Returns the children of the calling thread. The main thread's include the adopted ones.
pub(crate) fn own_children() -> Vec<i32> {
    procfs::children_of_thread(Path::new("/proc/thread-self")).unwrap_or_default()
}

/// Returns whether a process blocks a signal or waits for one, so that it reads it when it chooses.
pub(crate) fn awaits(pid: i32, signal: i32) -> bool {
    // During `sigwait`, the kernel shows the awaited signals as unblocked.
    let call = || fs::read_to_string(namespace::directory(pid)?.join("wchan")).ok();
    procfs::has_signal(pid, "SigBlk", signal) || call().is_some_and(|call| call.contains("sigtimedwait"))
}

/// Returns the name under which a process was started. For a script, it names the interpreter.
pub(crate) fn first_argument(pid: i32) -> Option<PathBuf> {
    let arguments = fs::read(namespace::directory(pid)?.join("cmdline")).ok()?;
    String::from_utf8_lossy(&arguments).split('\0').next().map(PathBuf::from)
}

/// Returns the directory that this process's cgroup v2 has under the first cgroup v2 mount.
pub(crate) fn cgroup_directory() -> Option<PathBuf> {
    let cgroups = ProcessCGroups::from_file("/proc/self/cgroup").ok()?;
    let unified = cgroups.into_iter().find(|cgroup| cgroup.hierarchy == 0)?;
    let mounts = fs::read("/proc/self/mountinfo").ok()?;
    Some(cgroup_mount(&String::from_utf8_lossy(&mounts))?.join(unified.pathname.strip_prefix('/')?))
}

fn cgroup_mount(mountinfo: &str) -> Option<PathBuf> {
    let mut mounts = mountinfo.lines().filter_map(|line| MountInfo::from_line(line).ok());
    mounts.find(|mount| mount.fs_type == "cgroup2").map(|mount| mount.mount_point)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_cgroup_v2_mount() {
        let mounts = "30 24 0:26 / /sys/fs/cgroup rw,nosuid - tmpfs tmpfs rw\n\
            31 30 0:27 / /sys/fs/cgroup/unified rw,nosuid shared:9 - cgroup2 cgroup2 rw\n";
        assert_eq!(cgroup_mount(mounts), Some("/sys/fs/cgroup/unified".into()));
        assert_eq!(cgroup_mount("30 24 0:26 / /proc rw - proc proc rw\n"), None);
    }
}
