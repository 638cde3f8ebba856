//! The benchmark driver's handle to a subject process, and its calls of the `leasehold` command.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use leasehold_harness::BoxError;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::protocol::{RoundRequest, RoundResult};

/// How long a subject may take to respond. One that hangs must not stop the whole run.
const TIMEOUT: Timespec = Timespec { tv_sec: 180, tv_nsec: 0 };

/// A subject process, which is killed on drop.
#[derive(Debug)]
pub struct SubjectProcess {
    name: String,
    child: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
}

impl SubjectProcess {
    /// Starts the process and waits until it has connected.
    ///
    /// # Errors
    ///
    /// Returns an error if the process fails to start or connect.
    pub fn start(name: &str, command: &mut Command) -> Result<Self, BoxError> {
        match Self::spawn(name, command)? {
            (process, line) if line == "ready" => Ok(process),
            (_, other) => Err(format!("{name}: {other}").into()),
        }
    }

    /// Starts a process, and returns it with its first line of output.
    pub(crate) fn spawn(name: &str, command: &mut Command) -> Result<(Self, String), BoxError> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let stdin = child.stdin.take().ok_or("no standard input")?;
        let stdout = BufReader::new(child.stdout.take().ok_or("no standard output")?);
        let mut process = Self { name: name.to_owned(), child, stdin, stdout };
        let line = process.read_line()?;
        Ok((process, line))
    }

    fn read_line(&mut self) -> Result<String, BoxError> {
        let mut output = [PollFd::new(self.stdout.get_ref(), PollFlags::IN)];
        if self.stdout.buffer().is_empty()
            && rustix::io::retry_on_intr(|| poll(&mut output, Some(&TIMEOUT)))? == 0
        {
            return Err(format!("{} did not respond in {} s", self.name, TIMEOUT.tv_sec).into());
        }
        let mut line = String::new();
        if self.stdout.read_line(&mut line)? == 0 {
            return Err(format!("{} exited without a response", self.name).into());
        }
        Ok(line.trim_end().to_owned())
    }

    /// Starts a round.
    ///
    /// # Errors
    ///
    /// Returns an error if the process has exited.
    pub fn start_round(&mut self, request: &RoundRequest) -> Result<(), BoxError> {
        Ok(writeln!(self.stdin, "{}", serde_json::to_string(request)?)?)
    }

    /// Waits for the round's results.
    ///
    /// # Errors
    ///
    /// Returns an error if the process exits or its output is invalid.
    pub fn read_result(&mut self) -> Result<RoundResult, BoxError> {
        let line = self.read_line()?;
        Ok(serde_json::from_str(&line).map_err(|error| format!("{}: {error}: {line}", self.name))?)
    }

    /// Makes the subject call `exit`, without waiting for it.
    pub(crate) fn ask_to_exit(&mut self) -> Result<(), BoxError> {
        Ok(writeln!(self.stdin)?)
    }

    pub(crate) fn kill(&mut self) -> Result<(), BoxError> {
        Ok(self.child.kill()?)
    }

    /// Returns the resident memory, in bytes.
    ///
    /// # Errors
    ///
    /// Returns an error if the process has exited.
    pub fn memory(&self) -> io::Result<u64> {
        let output = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let kilobytes =
            output.lines().find_map(|line| line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB"));
        Ok(kilobytes.and_then(|kilobytes| kilobytes.parse::<u64>().ok()).unwrap_or_default() * 1024)
    }

    /// Returns the process id.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }
}

impl Drop for SubjectProcess {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Returns the path of the command that was built with this program.
pub(crate) fn leasehold_path() -> io::Result<PathBuf> {
    Ok(std::env::current_exe()?.with_file_name("leasehold"))
}

/// Starts `leasehold serve`, and returns it with its address.
pub(crate) fn serve(url: &str) -> Result<(SubjectProcess, String), BoxError> {
    let mut command = Command::new(leasehold_path()?);
    command.args(["serve", "--listen", "127.0.0.1:0", "--store", url]);
    let (process, line) = SubjectProcess::spawn("leasehold serve", &mut command)?;
    let address = line.strip_prefix("listening on http://").ok_or("the server did not start")?;
    Ok((process, address.to_owned()))
}

/// Returns the output of a successful command.
pub(crate) fn leasehold(url: &str, args: &[&str]) -> Result<String, BoxError> {
    let mut command = Command::new(leasehold_path()?);
    // The user's own settings must not apply.
    let output = command.env_clear().env("LEASEHOLD_STORE", url).stdin(Stdio::null()).args(args).output()?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(format!("`{}` ended with {}: {stderr}", args.join(" "), output.status).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}
