//! Runs a command line with `/bin/sh`.

use std::io::{self, Read};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStdout, Command};

use rustix::process::{Pid, Signal, kill_process_group};

/// Completes "run it ..".
pub(crate) const SHELL_SETTING: &str = "in a shell, in the directory /";

pub(crate) fn shell(line: &str) -> Command {
    let mut shell = Command::new("/bin/sh");
    shell.arg("-c").arg(line).current_dir("/").process_group(0);
    shell
}

/// Kills a [`shell`] and the programs that it has started.
pub(crate) fn kill_shell(shell: &mut Child) {
    let _ = kill_process_group(Pid::from_child(shell), Signal::KILL);
}

/// Makes reads fail with `WouldBlock` instead of waiting.
pub(crate) fn nonblocking(output: ChildStdout) -> io::Result<impl Read> {
    rustix::io::ioctl_fionbio(&output, true)?;
    Ok(output)
}
