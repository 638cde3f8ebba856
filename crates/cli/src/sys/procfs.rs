//! The queries that Linux answers through `/proc`. `darwin` has the same functions for macOS.

pub(super) mod namespace;

use std::ffi::CStr;
use std::fs;
use std::path::{Path, PathBuf};

pub(super) use libc::__errno_location as errno_location;
use procfs_core::FromRead as _;
use procfs_core::process::Stat;

use super::ffi;
use super::processes::{Process, State};

/// A TCP socket option, and the offset in its value of the 64-bit count of received bytes (`tcpi_bytes_received`).
#[cfg(leasehold_portable)]
pub(super) const RECEIVED_BYTES: (libc::c_int, usize) = (libc::TCP_INFO, 128);

fn stat(pid: i32) -> Option<Stat> {
    namespace::translate(Stat::from_file(namespace::directory(pid)?.join("stat")).ok()?)
}

pub(super) fn find(pid: i32) -> Option<Process> {
    let stat = stat(pid)?;
    let state = state(&stat);
    let Stat { ppid, pgrp, session, comm, starttime, .. } = stat;
    Some(Process { parent: ppid, group: pgrp, session, state, name: comm, started: starttime })
}

fn state(stat: &Stat) -> State {
    match stat.state {
        // A process whose main thread exited before its other threads looks like a zombie but is alive.
        'Z' | 'X' | 'x' if stat.num_threads <= 1 => State::Zombie,
        'T' => State::Stopped,
        't' => State::Traced,
        _ => State::Running,
    }
}

/// Returns the members of a process group, including zombies.
pub(crate) fn group_members(group: i32) -> Vec<i32> {
    all_pids().into_iter().filter(|pid| ffi::group_of(*pid) == group).collect()
}

/// Returns the pids of all processes.
pub(super) fn all_pids() -> Vec<i32> {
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

pub(super) fn children_of_thread(directory: &Path) -> std::io::Result<Vec<i32>> {
    let text = fs::read_to_string(directory.join("children"))?;
    Ok(text.split_whitespace().filter_map(|pid| namespace::own_pid(pid.parse().ok()?)).collect())
}

/// Returns whether a process has a handler for a signal.
pub(super) fn catches(pid: i32, signal: i32) -> bool {
    has_signal(pid, "SigCgt", signal)
}

/// Returns whether a signal is in one of the sets of a process's `status` file.
pub(super) fn has_signal(pid: i32, field: &str, signal: i32) -> bool {
    let Some(directory) = namespace::directory(pid) else { return false };
    let status = namespace::Status::read(&directory);
    let mask = status.values(field).next().and_then(|mask| u128::from_str_radix(mask, 16).ok());
    mask.is_some_and(|mask| (mask >> (signal - 1)) & 1 == 1)
}

/// Returns the file that a process executes.
pub(crate) fn executable(pid: i32) -> Option<PathBuf> {
    fs::read_link(namespace::directory(pid)?.join("exe")).ok()
}

/// Returns this process's sockets, except for the standard streams.
pub(super) fn sockets() -> impl Iterator<Item = i32> {
    let descriptors = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    // Sockets only: no call here may touch the file of a store that hangs.
    let is_socket = |link: PathBuf| link.as_os_str().as_encoded_bytes().starts_with(b"socket:");
    let sockets = descriptors.filter(move |entry| fs::read_link(entry.path()).is_ok_and(is_socket));
    sockets.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(|number| *number > 2)
}

/// Names this process. Otherwise `ps` would show a helper process as `exe`.
pub(crate) fn set_own_name(name: &CStr) {
    let _ = rustix::thread::set_name(name);
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::process::{Command, Stdio};

    use super::*;
    use crate::sys::processes::{is_alive, name, parent};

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
        let mut stat = stat(std::process::id().cast_signed()).unwrap();
        for (letter, threads, exited) in [('S', 1, false), ('Z', 1, true), ('Z', 4, false)] {
            stat.state = letter;
            stat.num_threads = threads;
            assert_eq!(state(&stat) == State::Zombie, exited, "{letter} {threads}");
        }
    }
}
