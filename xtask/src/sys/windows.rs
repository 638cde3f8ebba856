//! Processes and files on Windows. The functions match those for Unix.

use std::ffi::c_int;
use std::io;
use std::os::windows::fs::{symlink_dir, symlink_file};
use std::path::Path;
use std::process::Command;

use signal_hook::consts::{SIGINT, SIGTERM};

pub(crate) const INTERRUPTS: &[c_int] = &[SIGINT, SIGTERM];

/// Children inherit no signal dispositions.
pub(crate) fn reset_signals() {}

/// `taskkill` finds the children without a group.
pub(crate) fn in_new_group(command: &mut Command) -> &mut Command {
    command
}

pub(crate) fn kill_group(leader: u32) -> io::Result<()> {
    taskkill(leader, &["/F", "/T"])
}

pub(crate) fn kill(process: u32) -> io::Result<()> {
    taskkill(process, &["/F"])
}

pub(crate) fn terminate(process: u32) -> io::Result<()> {
    taskkill(process, &[])
}

/// Its exit code is ignored, since the process may have ended by itself meanwhile.
fn taskkill(process: u32, options: &[&str]) -> io::Result<()> {
    Command::new("taskkill").args(options).args(["/PID", &process.to_string()]).output().map(drop)
}

pub(crate) fn symlink(original: impl AsRef<Path>, link: impl AsRef<Path>) -> io::Result<()> {
    if original.as_ref().is_dir() { symlink_dir(original, link) } else { symlink_file(original, link) }
}

/// Files have no modes, so this only checks that the file exists.
pub(crate) fn set_mode(path: &Path, _mode: u32) -> io::Result<()> {
    path.metadata().map(drop)
}

pub(crate) fn is_root() -> bool {
    false
}

/// There is no file system in memory to choose.
pub(crate) fn has_room(_dir: &str, _bytes: u64) -> bool {
    false
}
