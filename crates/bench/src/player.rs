//! A process that is measured, as seen by who measures it.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use leasehold_harness::puppet::Trouble;

use crate::order::{Order, Told};

/// It is killed when this is dropped.
#[derive(Debug)]
pub struct Player {
    name: String,
    child: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
}

impl Player {
    /// Starts it, and returns once it has connected.
    ///
    /// # Errors
    ///
    /// When it does not.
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
            return Err(format!("{} ended without a word", self.name).into());
        }
        Ok(line.trim_end().to_owned())
    }

    /// Tells it to run a lap.
    ///
    /// # Errors
    ///
    /// When it has ended.
    pub fn go(&mut self, order: &Order) -> Result<(), Trouble> {
        Ok(writeln!(self.stdin, "{}", serde_json::to_string(order)?)?)
    }

    /// Waits until it has.
    ///
    /// # Errors
    ///
    /// When it has ended instead.
    pub fn told(&mut self) -> Result<Told, Trouble> {
        let line = self.hear()?;
        Ok(serde_json::from_str(&line).map_err(|error| format!("{}: {error}: {line}", self.name))?)
    }

    /// How many bytes of memory it has.
    ///
    /// # Errors
    ///
    /// When it has ended.
    pub fn memory(&self) -> io::Result<u64> {
        let said = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let kilobytes = said.lines().find_map(|line| line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB"));
        Ok(kilobytes.and_then(|kilobytes| kilobytes.parse::<u64>().ok()).unwrap_or_default() * 1024)
    }

    /// The number of its process.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Lets it end by itself.
    ///
    /// # Errors
    ///
    /// When it has ended before.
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
