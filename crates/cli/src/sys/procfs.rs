//! Reads processes and mounts from `/proc`.

mod namespace;

use std::fs;
use std::path::{Path, PathBuf};

use procfs_core::process::{MountInfo, Stat};
use procfs_core::{FromRead as _, ProcessCGroups};

/// Maximum number of ancestors to visit; deeper than any real process tree.
const MAX_GENERATIONS: usize = 1000;

/// Returns the status of a process, or `None` if it does not exist or `/proc` is unreadable.
pub(crate) fn stat(pid: impl TryInto<i32>) -> Option<Stat> {
    let stat = Stat::from_file(namespace::directory(pid.try_into().ok()?)?.join("stat")).ok()?;
    namespace::translate(stat)
}

/// Returns whether `/proc` is mounted and shows this process.
pub(crate) fn is_mounted() -> bool {
    fs::read_link("/proc/self/exe").is_ok()
}

/// Returns the pids of all processes.
pub(crate) fn all_pids() -> Vec<i32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| namespace::own_pid(entry.file_name().to_str()?.parse().ok()?)).collect()
}

/// Returns the children of all threads of a process.
pub(crate) fn children(pid: i32) -> Vec<i32> {
    let mut found = Vec::new();
    let threads = namespace::directory(pid).and_then(|directory| fs::read_dir(directory.join("task")).ok());
    for thread in threads.into_iter().flatten().flatten() {
        match children_of_thread(&thread.path()) {
            Ok(children) => found.extend(children),
            // The kernel lacks the `children` file. If the thread had exited, its directory would be gone
            // too.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && thread.path().exists() => {
                let is_child = |one: &i32| stat(*one).is_some_and(|stat| stat.ppid == pid);
                return all_pids().into_iter().filter(is_child).collect();
            }
            Err(_) => {}
        }
    }
    found
}

/// Returns the children of the calling thread. The main thread's include the adopted ones.
pub(crate) fn own_children() -> Vec<i32> {
    children_of_thread(Path::new("/proc/thread-self")).unwrap_or_default()
}

fn children_of_thread(directory: &Path) -> std::io::Result<Vec<i32>> {
    let text = fs::read_to_string(directory.join("children"))?;
    Ok(text.split_whitespace().filter_map(|pid| namespace::own_pid(pid.parse().ok()?)).collect())
}

/// Returns whether a process handles a signal: with a handler, or by blocking it and reading it when it chooses.
pub(crate) fn handles(pid: i32, signal: i32) -> bool {
    let Some(directory) = namespace::directory(pid) else { return false };
    let status = namespace::Status::read(&directory);
    let has_signal = |field| {
        let mask = status.values(field).next().and_then(|mask| u128::from_str_radix(mask, 16).ok());
        mask.is_some_and(|mask| (mask >> (signal - 1)) & 1 == 1)
    };
    // During `sigwait`, the kernel shows the awaited signals as unblocked.
    let waits =
        || fs::read_to_string(directory.join("wchan")).is_ok_and(|call| call.contains("sigtimedwait"));
    has_signal("SigCgt") || has_signal("SigBlk") || waits()
}

/// Returns the file names of a process's executable and of its first argument. For a script, they name the interpreter.
pub(crate) fn program_names(pid: i32) -> Vec<String> {
    let Some(directory) = namespace::directory(pid) else { return Vec::new() };
    let arguments = fs::read(directory.join("cmdline")).unwrap_or_default();
    let first = String::from_utf8_lossy(&arguments).split('\0').next().map(PathBuf::from);
    let paths = fs::read_link(directory.join("exe")).into_iter().chain(first);
    paths.filter_map(|path| Some(path.file_name()?.to_string_lossy().into_owned())).collect()
}

/// Returns the pid of a process's parent. It is 0 if the parent is outside this pid namespace.
pub(crate) fn parent(pid: u32) -> Option<u32> {
    stat(pid)?.ppid.try_into().ok()
}

/// Returns the start time in clock ticks since boot. Pids are reused, but pid and start time together are unique.
pub(crate) fn start_time(pid: u32) -> Option<u64> {
    stat(pid).map(|stat| stat.starttime)
}

/// Returns the name of a process. For a script, this is its file name.
pub(crate) fn name(pid: impl TryInto<i32>) -> Option<String> {
    stat(pid).map(|stat| stat.comm).filter(|name| !name.is_empty())
}

/// Returns whether the process exists and is not a zombie.
pub(crate) fn is_alive(pid: i32) -> bool {
    stat(pid).is_some_and(|stat| !has_exited(&stat))
}

/// Returns whether the process has exited and is not reaped yet. One that `/proc` hides counts as running.
pub(crate) fn is_zombie(pid: i32) -> bool {
    stat(pid).is_some_and(|stat| has_exited(&stat))
}

fn has_exited(stat: &Stat) -> bool {
    // A process whose main thread exited before its other threads looks like a zombie but is alive.
    matches!(stat.state, 'Z' | 'X' | 'x') && stat.num_threads <= 1
}

/// Returns whether `pid` is a descendant of `ancestor`. Both must still be running.
pub(crate) fn is_descendant(pid: u32, ancestor: u32) -> bool {
    let ancestors = std::iter::successors(parent(pid), |pid| parent(*pid));
    ancestors.take(MAX_GENERATIONS).take_while(|pid| *pid != 0).any(|pid| pid == ancestor)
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
    use std::io::Read as _;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn reads_a_process_whatever_its_name() {
        // The kernel cuts a name after 15 bytes, which can be in the middle of a character.
        for (given, expected) in [("a) S 1 (b", "a) S 1 (b"), ("ежедневный", "ежеднев\u{fffd}")]
        {
            let script = r#"printf %s "$0" > /proc/$$/comm; echo; read line"#;
            let mut command = Command::new("sh");
            command.args(["-c", script, given]).stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut child = command.spawn().unwrap();
            child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
            assert_eq!(name(child.id()).as_deref(), Some(expected));
            assert_eq!(parent(child.id()), Some(std::process::id()));
            assert!(is_alive(child.id().cast_signed()));
            child.wait().unwrap();
        }
    }

    #[test]
    fn a_zombie_with_other_threads_is_alive() {
        let mut stat = stat(std::process::id()).unwrap();
        for (state, threads, exited) in [('S', 1, false), ('Z', 1, true), ('Z', 4, false)] {
            (stat.state, stat.num_threads) = (state, threads);
            assert_eq!(has_exited(&stat), exited, "{state} {threads}");
        }
    }

    #[test]
    fn only_children_and_their_children_are_descendants() {
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        let me = std::process::id();
        assert!(is_descendant(child.id(), me) && is_descendant(child.id(), parent(me).unwrap()));
        assert!(!is_descendant(me, child.id()) && !is_descendant(me, me));
        assert!(start_time(child.id()).unwrap() >= start_time(me).unwrap());
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(start_time(child.id()), None);
    }

    #[test]
    fn finds_the_cgroup_v2_mount() {
        let mounts = "30 24 0:26 / /sys/fs/cgroup rw,nosuid - tmpfs tmpfs rw\n\
            31 30 0:27 / /sys/fs/cgroup/unified rw,nosuid shared:9 - cgroup2 cgroup2 rw\n";
        assert_eq!(cgroup_mount(mounts), Some("/sys/fs/cgroup/unified".into()));
        assert_eq!(cgroup_mount("30 24 0:26 / /proc rw - proc proc rw\n"), None);
    }
}
