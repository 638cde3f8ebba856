//! Leasehold's contenders: the library in this process, and a series of `leasehold run` processes.

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use leasehold::{BootTime, Clock, Error, Leasehold};
use tokio::process::Command;

use super::journal::JournalWriter;
use crate::BoxError;

/// The library's name in the journal.
pub const LIBRARY: &str = "library";
/// The name of `leasehold run` in the journal.
pub const RUN: &str = "leasehold-run";
/// The acquire timeout. It suffices because third-party clients pause between acquisitions.
const WAIT: Duration = Duration::from_secs(10);
/// The exit code of `leasehold run --busy fail` when the lock is held.
pub(super) const BUSY: i32 = 75;

/// A contender's counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    /// How often it had the lock.
    pub acquired: u64,
    /// How often it lost the lease.
    pub lost: u64,
}

/// Contends through the library until `until`.
pub(super) async fn library(
    client: &Leasehold,
    name: &str,
    journal: &Path,
    hold: Duration,
    until: BootTime,
) -> Result<Counts, BoxError> {
    let clock = Clock::system();
    let mut writer = JournalWriter::open(journal, LIBRARY)?;
    let lock = client.lock(name);
    let mut counts = Counts::default();
    while clock.now() < until {
        let lease = match lock.acquire_within(WAIT).await {
            Ok(lease) => lease,
            Err(Error::TimedOut { .. }) => continue,
            Err(error) => return Err(error.into()),
        };
        counts.acquired += 1;
        writer.enter(Some(lease.token()))?;
        clock.sleep_until(clock.now().after(hold)).await;
        writer.leave()?;
        match lease.release().await {
            Ok(()) => {}
            Err(Error::Lost(_)) => counts.lost += 1,
            Err(error) => return Err(error.into()),
        }
        // Pause as long as the other clients do.
        let pause = Duration::from_micros(fastrand::u64(5_000..20_000));
        clock.sleep_until(clock.now().after(pause)).await;
    }
    Ok(counts)
}

/// The `leasehold` command, isolated from the user's configuration.
#[derive(Debug)]
pub struct Cli<'a> {
    /// The path of the binary.
    pub program: PathBuf,
    /// `leasehold-harness`, whose subcommand `inside` it runs.
    pub harness: PathBuf,
    /// Its store.
    pub url: &'a str,
    /// A directory for its state and configuration.
    pub folder: &'a Path,
}

impl Cli<'_> {
    /// Runs the command with these arguments and returns its output.
    ///
    /// # Errors
    ///
    /// Fails if it cannot be started.
    pub async fn run_with(&self, args: &[&str]) -> Result<Output, BoxError> {
        let mut command = Command::new(&self.program);
        command.args(args);
        let variables = std::env::vars_os().map(|(name, _)| name);
        variables.filter(|name| name.to_string_lossy().starts_with("LEASE")).for_each(|name| {
            command.env_remove(name);
        });
        command.env("LEASEHOLD_STORE", self.url);
        command.env("XDG_STATE_HOME", self.folder).env("XDG_CONFIG_HOME", self.folder);
        command.current_dir(self.folder).stdin(Stdio::null()).kill_on_drop(true);
        Ok(command.output().await?)
    }

    /// Runs `leasehold run` repeatedly until `until`.
    pub(super) async fn contend(
        &self,
        name: &str,
        journal: &Path,
        hold: Duration,
        until: BootTime,
    ) -> Result<Counts, BoxError> {
        let clock = Clock::system();
        let harness = self.harness.display().to_string();
        let journal = journal.display().to_string();
        let hold = hold.as_millis().to_string();
        let wait = format!("{}s", WAIT.as_secs());
        let args = [
            "run",
            name,
            "--wait",
            &wait,
            "--busy",
            "fail",
            "--",
            &harness,
            "critical-section",
            &journal,
            &hold,
        ];
        let mut counts = Counts::default();
        while clock.now() < until {
            let output = self.run_with(&args).await?;
            match output.status.code() {
                Some(0) => counts.acquired += 1,
                Some(BUSY) => {}
                _ => return Err(format!("leasehold run: {}: {}", output.status, text(&output.stderr)).into()),
            }
        }
        Ok(counts)
    }
}

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}
