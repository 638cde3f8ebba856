//! Runs a command line with `cmd`.
#![expect(unsafe_code, reason = "std cannot read a pipe without waiting")]

use std::io::{self, Read};
use std::os::windows::io::AsRawHandle as _;
use std::os::windows::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::ptr::null_mut;

use windows_sys::Win32::System::Pipes::PeekNamedPipe;
use windows_sys::Win32::System::Threading::CREATE_NO_WINDOW;

use crate::sys::absolute;

/// Completes "run it ..".
pub(crate) const SHELL_SETTING: &str = "in cmd, in the Windows directory";

/// Prepares a program of Windows itself. `cmd` searches its working directory first, so no user may write to that.
fn system_program(name: &str) -> Command {
    let windows = absolute(&|name| std::env::var_os(name), "SystemRoot")
        .unwrap_or_else(|| PathBuf::from(r"C:\Windows"));
    let mut program = Command::new(windows.join("System32").join(name));
    program.current_dir(windows).creation_flags(CREATE_NO_WINDOW);
    program
}

pub(crate) fn shell(line: &str) -> Command {
    let mut shell = system_program("cmd.exe");
    // `/d` skips the registry's AutoRun commands. `/s` removes the outer quotes and keeps all others.
    shell.raw_arg(format!("/d /s /c \"{line}\""));
    shell
}

/// Kills a [`shell`] and the programs that it has started.
pub(crate) fn kill_shell(shell: &mut Child) {
    let mut kill = system_program("taskkill.exe");
    kill.args(["/f", "/t", "/pid", &shell.id().to_string()]);
    drop(kill.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status());
    drop(shell.kill());
}

/// Makes reads fail with `WouldBlock` instead of waiting.
pub(crate) fn nonblocking(output: ChildStdout) -> io::Result<impl Read> {
    Ok(Available(output))
}

struct Available(ChildStdout);

impl Read for Available {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let pipe = self.0.as_raw_handle();
        let mut waiting = 0;
        // SAFETY: the handle is open, and the only pointer that is not null is valid for a write.
        let is_open =
            unsafe { PeekNamedPipe(pipe, null_mut(), 0, null_mut(), &raw mut waiting, null_mut()) } != 0;
        // A read of a closed pipe returns at once.
        if is_open && waiting == 0 { Err(io::ErrorKind::WouldBlock.into()) } else { self.0.read(buffer) }
    }
}
