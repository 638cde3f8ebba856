//! Processes and files on Unix.

use std::ffi::c_int;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
pub(crate) use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use rustix::fs::StatVfsMountFlags;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

/// The signals that ask xtask to stop.
pub(crate) const INTERRUPTS: &[c_int] = &[SIGHUP, SIGINT, SIGTERM];

/// Lets [`kill_group`] end the command together with its children.
pub(crate) fn in_new_group(command: &mut Command) -> &mut Command {
    command.process_group(0)
}

pub(crate) fn kill_group(leader: u32) -> io::Result<()> {
    send(kill_process_group, leader, Signal::KILL)
}

pub(crate) fn kill(process: u32) -> io::Result<()> {
    send(kill_process, process, Signal::KILL)
}

/// Asks a process to exit.
pub(crate) fn terminate(process: u32) -> io::Result<()> {
    send(kill_process, process, Signal::TERM)
}

fn send(call: fn(Pid, Signal) -> Result<(), Errno>, id: u32, signal: Signal) -> io::Result<()> {
    let pid = i32::try_from(id).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidInput)?;
    match call(pid, signal) {
        // It may have ended by itself meanwhile.
        Ok(()) | Err(Errno::SRCH) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode))
}

pub(crate) fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Whether programs can be written to a directory and run there, with this many bytes to spare.
pub(crate) fn has_room(dir: &str, bytes: u64) -> bool {
    rustix::fs::statvfs(dir).is_ok_and(|disk| {
        disk.f_bavail.saturating_mul(disk.f_frsize) >= bytes
            && !disk.f_flag.intersects(StatVfsMountFlags::NOEXEC | StatVfsMountFlags::RDONLY)
    })
}
