//! Interoperability tests: third-party clients and Leasehold contend for one lock on a real server and
//! journal each critical section.

pub mod clients;
pub mod contenders;
pub mod deployment;
pub mod journal;
pub mod release;

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use leasehold::{Clock, Leasehold};

use crate::servers::StartError;
use crate::{BoxError, programs};
use clients::{Action, ClientError, ThirdParty};
use contenders::{BUSY, Cli, Counts, LIBRARY, RUN};
use deployment::{Deployment, Servers};
use journal::Verdict;

/// The lock name.
const NAME: &str = "demo";
/// The minimum acquisitions per client in a 30-second extended test. A starved client demonstrates nothing.
const MIN_ACQUISITIONS: u64 = 100;
const EXTENDED_RUN: Duration = Duration::from_secs(30);

/// The servers and binaries of an interoperability test.
#[derive(Debug)]
pub struct Testbed {
    servers: Servers,
    leasehold: PathBuf,
    harness: PathBuf,
    folder: tempfile::TempDir,
    /// The store URL for Leasehold.
    url: String,
}

/// The parameters of a run.
#[derive(Debug, Clone, Copy)]
pub struct RunConfig {
    /// The duration.
    pub duration: Duration,
    /// The hold time.
    pub hold: Duration,
    /// Whether `leasehold run` contends as well.
    pub with_run: bool,
}

impl RunConfig {
    /// Returns the defaults: short holds and all three contenders.
    #[must_use]
    pub const fn duration(duration: Duration) -> Self {
        Self { duration, hold: Duration::from_millis(1), with_run: true }
    }

    /// Returns the minimum number of acquisitions per contender.
    #[must_use]
    pub fn min_acquisitions(&self) -> u64 {
        (MIN_ACQUISITIONS as f64 * self.duration.as_secs_f64() / EXTENDED_RUN.as_secs_f64()).ceil() as u64
    }
}

/// The results of a run.
#[derive(Debug)]
pub struct RunResult {
    /// The third-party client.
    pub client: &'static str,
    /// Its version.
    pub version: String,
    /// How often it had the lock.
    pub third_party_count: u64,
    /// What the library did.
    pub library: Counts,
    /// What `leasehold run` did, if it was there.
    pub run: Option<Counts>,
    /// What the journal says.
    pub verdict: Verdict,
}

impl RunResult {
    /// Checks that there was no overlap, tokens increased, no lease was lost, and each contender's count
    /// matches the journal.
    ///
    /// # Errors
    ///
    /// Fails if any of these does not hold.
    pub fn verify(&self) -> Result<(), BoxError> {
        let Self { client, version: _, third_party_count, library, run, verdict } = self;
        if !verdict.passed() {
            return Err(format!("{client}: {verdict}").into());
        }
        let run = run.unwrap_or_default();
        let counts = [
            (*client, *third_party_count, 0),
            (LIBRARY, library.acquired, library.lost),
            (RUN, run.acquired, run.lost),
        ];
        for (who, acquired, lost) in counts {
            let inside = verdict.entries(who);
            if acquired != inside || lost > 0 {
                return Err(
                    format!("{who} had the lock {acquired} times, was inside {inside}, lost {lost}").into()
                );
            }
        }
        Ok(())
    }

    /// Returns the contenders with fewer than `min` acquisitions.
    #[must_use]
    pub fn starved(&self, min: u64) -> Vec<&str> {
        let run = self.run.map(|run| (RUN, run.acquired));
        let counts =
            [Some((self.client, self.third_party_count)), Some((LIBRARY, self.library.acquired)), run];
        counts.into_iter().flatten().filter(|(_, count)| *count < min).map(|(who, _)| who).collect()
    }

    /// Returns the table header.
    #[must_use]
    pub fn table_header() -> String {
        format!(
            "{:<20} {:<16} {:>8} {:>8} {:>8} {:>9}",
            "client", "version", "its own", "run", "library", "overlaps"
        )
    }
}

impl fmt::Display for RunResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { client, version, third_party_count, library, run, verdict } = self;
        let run = run.map_or_else(|| "-".to_owned(), |run| run.acquired.to_string());
        let library = library.acquired;
        let overlaps = verdict.overlaps.len();
        write!(f, "{client:<20} {version:<16} {third_party_count:>8} {run:>8} {library:>8} {overlaps:>9}")
    }
}

impl Testbed {
    /// Starts fresh servers.
    ///
    /// # Errors
    ///
    /// Fails if the server is not installed or a binary has not been built.
    pub fn open(deployment: Deployment) -> Result<Self, StartError> {
        let leasehold = programs::leasehold()?;
        let harness = programs::harness()?;
        let servers = Servers::start(deployment)?;
        let url = servers.url();
        Ok(Self { servers, leasehold, harness, folder: tempfile::tempdir()?, url })
    }

    fn command(&self) -> Cli<'_> {
        let program = self.leasehold.clone();
        let harness = self.harness.clone();
        Cli { program, harness, url: &self.url, folder: self.folder.path() }
    }

    /// Returns the server's name and version.
    ///
    /// # Errors
    ///
    /// Fails if the server does not respond.
    pub fn version(&self) -> Result<String, BoxError> {
        self.servers.version()
    }

    /// Lets a foreign client, the library and `leasehold run` contend for the one key.
    ///
    /// # Errors
    ///
    /// When one of them cannot be started, or fails.
    pub async fn contend(
        &self,
        third_party: &ThirdParty,
        config: RunConfig,
    ) -> Result<RunResult, ClientError> {
        let broken = |error: BoxError| ClientError::Broken(third_party.name, error);
        let RunConfig { duration, hold, with_run } = config;
        let folder = tempfile::tempdir().map_err(|error| broken(error.into()))?;
        let journal = folder.path().join("journal");
        let third_party_count = self.servers.third_party_address();
        let running = third_party
            .start(&third_party_count, &self.servers.key(), Action::Contend(duration, &journal, hold))
            .await?;
        let version = running.version.clone();
        let result = async {
            let client = Leasehold::connect(&self.url).await?;
            let until = Clock::system().now().after(duration);
            let command = self.command();
            let run = async {
                match with_run {
                    true => command.contend(NAME, &journal, hold, until).await.map(Some),
                    false => Ok(None),
                }
            };
            let library = contenders::library(&client, NAME, &journal, hold, until);
            let (third_party_count, library, run) = tokio::try_join!(running.go(duration), library, run)?;
            client.close().await?;
            let verdict = Verdict::of(&std::fs::read_to_string(&journal)?);
            Ok(RunResult { client: third_party.name, version, third_party_count, library, run, verdict })
        };
        result.await.map_err(|error: BoxError| {
            // A client whose lock was stolen fails early, so add the journal's overlap count.
            let so_far = Verdict::of(&std::fs::read_to_string(&journal).unwrap_or_default());
            broken(format!("{error}; {} overlaps so far", so_far.overlaps.len()).into())
        })
    }

    /// Checks that Leasehold sees a third-party holder, is excluded by it, leaves its key unchanged and
    /// acquires the lock afterwards.
    ///
    /// # Errors
    ///
    /// Fails if any of these does not hold.
    pub async fn check_lock_is_respected(&self, third_party: &ThirdParty) -> Result<(), ClientError> {
        let running =
            third_party.start(&self.servers.third_party_address(), &self.servers.key(), Action::Hold).await?;
        let result = async {
            let client = Leasehold::connect(&self.url).await?;
            let before = self.servers.snapshot()?;
            self.check_excluded(&client).await?;
            let after = self.servers.snapshot()?;
            if !before.is_unchanged_in(&after) {
                return Err(format!("the key changed from {before:?} to {after:?}").into());
            }
            // The client fails here if it no longer owns the lock.
            let acquired = running.go(Duration::ZERO).await?;
            if acquired != 1 {
                return Err(format!("the client held the key {acquired} times").into());
            }
            client
                .lock(NAME)
                .try_acquire()
                .await?
                .ok_or("the lock is still held after the release")?
                .release()
                .await?;
            Ok(client.close().await?)
        };
        result.await.map_err(|error| ClientError::Broken(third_party.name, error))
    }

    async fn check_excluded(&self, client: &Leasehold) -> Result<(), BoxError> {
        let lock = client.lock(NAME);
        let shares =
            self.servers.has_shared_locks() && client.rwlock(NAME).read().try_acquire().await?.is_some();
        if shares || lock.try_acquire().await?.is_some() {
            return Err("acquired a lock that a third-party client holds".into());
        }
        match lock.acquire_within(Duration::from_millis(50)).await {
            Err(leasehold::Error::TimedOut { .. }) => {}
            other => return Err(format!("the wait ended with {other:?}").into()),
        }
        let holders = client.inspect(NAME).await?.holders;
        let [holder] = &holders[..] else { return Err(format!("held by {holders:?}").into()) };
        if holder.owner.program != "foreign" || holder.token.is_some() {
            return Err(format!("seen as {holder:?}").into());
        }
        let command = self.command();
        let status = command.run_with(&["status", NAME]).await?;
        let reply = contenders::text(&status.stdout);
        if status.status.code() != Some(0) || !reply.contains("a third-party client") {
            return Err(format!("status: {} {reply}", status.status).into());
        }
        let run = command.run_with(&["run", NAME, "--wait", "50ms", "--busy", "fail", "--", "false"]).await?;
        if run.status.code() != Some(BUSY) {
            return Err(format!("run: {} {}", run.status, contenders::text(&run.stderr)).into());
        }
        let break_it = command.run_with(&["break", NAME, "--token", "1", "--yes"]).await?;
        if break_it.status.success() {
            return Err("break: it ended a third-party client's lock".into());
        }
        Ok(())
    }
}
