//! Translates pids if `/proc` belongs to an outer pid namespace, as after `unshare --pid` without `--mount-proc`.

use std::fs;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use procfs_core::process::Stat;
use rustix::process::{Pid, PidfdFlags, pidfd_open};

/// How many levels this process's pid namespace is below that of `/proc`. Usually 0.
static DEPTH: LazyLock<usize> =
    LazyLock::new(|| Status::read(Path::new("/proc/self")).values("NSpid").count().saturating_sub(1));

/// A file of `Name: value` lines. It is empty if the process does not exist.
pub(super) struct Status(String);

impl Status {
    /// Reads the `status` file in a process's directory.
    pub(super) fn read(directory: &Path) -> Self {
        Self::of_file(&directory.join("status"))
    }

    fn of_file(path: &Path) -> Self {
        Self(String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned())
    }

    /// Returns the words of a field.
    pub(super) fn values(&self, field: &str) -> impl Iterator<Item = &str> {
        let line = self.0.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        line.unwrap_or_default().split_whitespace()
    }

    /// Returns our namespace's id from a field that has one for each level.
    fn own_id(&self, field: &str) -> Option<i32> {
        self.values(field).nth(*DEPTH)?.parse().ok()
    }
}

fn listed(pid: i32) -> PathBuf {
    format!("/proc/{pid}").into()
}

/// Returns the directory of the process that has this pid in our namespace.
pub(in crate::sys) fn directory(pid: i32) -> Option<PathBuf> {
    if *DEPTH == 0 {
        return Some(listed(pid));
    }
    let pidfd = pidfd_open(Pid::from_raw(pid.max(0))?, PidfdFlags::empty()).ok()?;
    let info = Status::of_file(Path::new(&format!("/proc/self/fdinfo/{}", pidfd.as_raw_fd())));
    Some(listed(info.values("Pid").next()?.parse().ok()?))
}

/// Converts a pid that `/proc` shows. `None` for a process outside our namespace.
pub(super) fn own_pid(shown: i32) -> Option<i32> {
    if *DEPTH == 0 {
        return Some(shown);
    }
    // A process in a sibling namespace has an id at this level too.
    Status::read(&listed(shown)).own_id("NSpid").filter(|pid| directory(*pid) == Some(listed(shown)))
}

/// Converts the ids in a process's status. One from outside our namespace becomes 0, as it would in our own `/proc`.
pub(super) fn translate(mut stat: Stat) -> Option<Stat> {
    if *DEPTH > 0 {
        let status = Status::read(&listed(stat.pid));
        stat.pid = status.own_id("NSpid")?;
        stat.ppid = own_pid(stat.ppid).unwrap_or(0);
        stat.pgrp = status.own_id("NSpgid")?;
        stat.session = status.own_id("NSsid")?;
    }
    Some(stat)
}
