//! The benchmark driver's handle to a subject process.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use leasehold_harness::Trouble;

use crate::protocol::{Order, Told};

/// A subject process, which is killed on drop.
#[derive(Debug)]
pub struct Player {
    name: String,
    child: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
}

impl Player {
    /// Starts the process and waits until it has connected.
    ///
    /// # Errors
    ///
    /// Returns an error if the process fails to start or connect.
    pub fn start(name: &str, command: &mut Command) -> Result<Self, Trouble> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let stdin = child.stdin.take().ok_or("no standard input")?;
        let stdout = BufReader::new(child.stdout.take().ok_or("no standard output")?);
        let mut player = Self { name: name.to_owned(), child, stdin, stdout };
        match player.hear()?.as_str() {
            "ready" => Ok(player),
            other => Err(format!("{name}: {other}").into()),
        }
    }

    fn hear(&mut self) -> Result<String, Trouble> {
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
    pub fn go(&mut self, order: &Order) -> Result<(), Trouble> {
        Ok(writeln!(self.stdin, "{}", serde_json::to_string(order)?)?)
    }

    /// Waits for the round's results.
    ///
    /// # Errors
    ///
    /// Returns an error if the process exits or its output is invalid.
    pub fn told(&mut self) -> Result<Told, Trouble> {
        let line = self.hear()?;
        Ok(serde_json::from_str(&line).map_err(|error| format!("{}: {error}: {line}", self.name))?)
    }

    /// Returns the resident memory, in bytes.
    ///
    /// # Errors
    ///
    /// Returns an error if the process has exited.
    pub fn memory(&self) -> io::Result<u64> {
        let said = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let kilobytes = said.lines().find_map(|line| line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB"));
        Ok(kilobytes.and_then(|kilobytes| kilobytes.parse::<u64>().ok()).unwrap_or_default() * 1024)
    }

    /// Returns the process id.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Asks the process to exit, and waits for it.
    ///
    /// # Errors
    ///
    /// Returns an error if the process has already exited.
    pub fn end(mut self) -> io::Result<()> {
        writeln!(self.stdin)?;
        self.child.wait().map(drop)
    }
}

impl Drop for Player {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}
