//! Controls a child process that executes lock commands line by line and reports timestamps.

use std::collections::HashMap;
use std::process::Stdio;
use std::time::Duration;

use leasehold::{BootTime, Clock};
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use crate::{BoxError, programs};

/// The response timeout for commands that do not block.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// A response: a keyword, a boot time and key-value pairs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    /// What happened: `granted`, `released`, `busy`, `failed`, `lost` ..
    pub word: String,
    /// When, on the boot clock that all processes share.
    pub at: BootTime,
    /// What else is known, such as the token.
    pub fields: HashMap<String, String>,
}

impl Response {
    /// Formats a response line.
    #[must_use]
    pub fn line(word: &str, at: BootTime, fields: &[(&str, String)]) -> String {
        let fields: String = fields.iter().map(|(key, value)| format!(" {key}={value}")).collect();
        format!("{word} {}{fields}", at.as_nanos())
    }

    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let word = words.next()?.to_owned();
        let at = BootTime::from_nanos(words.next()?.parse().ok()?);
        let fields = words.filter_map(|fact| fact.split_once('='));
        Some(Self { word, at, fields: fields.map(|(k, v)| (k.to_owned(), v.to_owned())).collect() })
    }

    /// Returns the response's fencing token.
    ///
    /// # Errors
    ///
    /// Fails if it has none.
    pub fn token(&self) -> Result<u64, BoxError> {
        let text = self.fields.get("token").ok_or_else(|| format!("no token in {self:?}"))?;
        Ok(text.parse()?)
    }
}

/// A handle to the child process. Dropping it kills the process.
#[derive(Debug)]
pub struct LockProcess {
    child: Child,
    pid: Pid,
    stdin: ChildStdin,
    lines: Lines<BufReader<ChildStdout>>,
}

impl LockProcess {
    /// Starts `leasehold-harness lock-process` on this store.
    ///
    /// # Errors
    ///
    /// Fails if it cannot be started or does not report ready.
    pub async fn start(store: &str) -> Result<Self, BoxError> {
        let mut command = Command::new(programs::harness()?);
        command.args(["lock-process", store]).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn()?;
        let pid =
            child.id().and_then(|id| Pid::from_raw(id.cast_signed())).ok_or("the child has no process id")?;
        let stdin = child.stdin.take().ok_or("the child has no stdin")?;
        let stdout = child.stdout.take().ok_or("the child has no stdout")?;
        let mut process = Self { child, pid, stdin, lines: BufReader::new(stdout).lines() };
        process.expect("ready").await?;
        Ok(process)
    }

    /// Sends a command, such as `acquire NAME TTL_MS [fair] [at-least=MS]`, `try NAME TTL_MS`, `release`,
    /// `check` or `fork-check`.
    ///
    /// # Errors
    ///
    /// Fails if the child closed its stdin.
    pub async fn send(&mut self, command_line: &str) -> Result<(), BoxError> {
        self.stdin.write_all(format!("{command_line}\n").as_bytes()).await?;
        Ok(self.stdin.flush().await?)
    }

    /// Reads the next response.
    ///
    /// # Errors
    ///
    /// Fails if none arrives within `max`.
    pub async fn read_response(&mut self, max: Duration) -> Result<Response, BoxError> {
        let line = tokio::time::timeout(max, self.lines.next_line())
            .await
            .map_err(|_| format!("no response within {max:?}"))??
            .ok_or("the child exited")?;
        Response::parse(&line).ok_or_else(|| format!("invalid response {line:?}").into())
    }

    /// Reads the next response, which must have the keyword `word`.
    ///
    /// # Errors
    ///
    /// Fails if it has another keyword or does not arrive.
    pub async fn expect(&mut self, word: &str) -> Result<Response, BoxError> {
        let response = self.read_response(RESPONSE_TIMEOUT).await?;
        if response.word == word {
            Ok(response)
        } else {
            Err(format!("expected {word}, got {response:?}").into())
        }
    }

    /// Sends a command and expects the response `word`.
    ///
    /// # Errors
    ///
    /// As [`send`](Self::send) and [`expect`](Self::expect).
    pub async fn request(&mut self, command_line: &str, word: &str) -> Result<Response, BoxError> {
        self.send(command_line).await?;
        self.expect(word).await
    }

    /// Sends a signal and returns the time just before it.
    ///
    /// # Errors
    ///
    /// Fails if the process no longer exists.
    pub fn signal(&self, signal: Signal) -> Result<BootTime, BoxError> {
        let before = Clock::system().now();
        kill_process(self.pid, signal)?;
        Ok(before)
    }

    /// Kills the process, waits for it, and returns the time just before the kill.
    ///
    /// # Errors
    ///
    /// Fails if the process no longer exists.
    pub async fn kill(mut self) -> Result<BootTime, BoxError> {
        let before = self.signal(Signal::KILL)?;
        self.child.wait().await?;
        Ok(before)
    }
}
