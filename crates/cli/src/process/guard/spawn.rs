//! Starts the command from the guard. The child waits for confirmation from `run` before it calls exec.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;

use leasehold::{BootTime, Clock};
use rustix::process::Pid;

use super::protocol::Connection;
use super::{PARENT_GONE, SIGNALLED, TOO_LATE};
use crate::process::launch::Launch;
use crate::process::terminal::Placement;
use crate::sys::ffi;

/// Starts the command in the process group given by `placement`. Fails if `before` has passed or `run`
/// refuses.
pub(super) fn spawn(
    connection: &Connection,
    argv: &[OsString],
    clock: &Clock,
    before: Option<BootTime>,
    placement: Placement,
    run: Option<Pid>,
    variables: &[(String, Option<String>)],
) -> io::Result<Pid> {
    let (program, arguments) = argv.split_first().ok_or(io::ErrorKind::NotFound)?;
    let launch = Launch::new(program, arguments, variables, run);
    let mut command = launch.command();
    let group = match placement {
        Placement::Shared(group) => group,
        Placement::Background | Placement::Foreground => 0,
    };
    command.process_group(group);
    let connection = connection.try_clone()?;
    let clock = clock.clone();
    ffi::before_exec(&mut command, placement == Placement::Foreground, move || {
        let refuse = |number| Err(io::Error::from_raw_os_error(number));
        // `run` learns the pid here, so no signal is lost: it either cancels the start or forwards the
        // signal.
        match connection.wait_for_exec() {
            Ok(true) => {}
            Ok(false) => return refuse(SIGNALLED),
            Err(_) => return refuse(PARENT_GONE),
        }
        match before {
            Some(before) if clock.now() >= before => refuse(TOO_LATE),
            _ => Ok(()),
        }
    });
    let child = launch.spawn(command)?;
    ffi::pid_of(&child).ok_or_else(|| io::ErrorKind::NotFound.into())
}
