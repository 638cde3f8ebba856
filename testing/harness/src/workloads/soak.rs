//! The soak test: runs a mixed workload for a long time and checks clients and stores for leaks.

use std::fmt;
use std::io;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use leasehold_conformance::{Check, Failure, ensure};
use leasehold_core::{BootTime, Clock};

use crate::servers::standalone::{Kind, Standalone};
use crate::{BoxError, programs};

/// The tolerated memory growth, for pages that the allocator never returns.
const MEMORY_SLACK_KB: u64 = 2048;
/// The tolerated store growth, for entries that are cleaned up only periodically.
const ROW_SLACK: u64 = 200;

/// The resource usage of a process and its store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Sample {
    /// Kilobytes of memory.
    pub memory: u64,
    /// Open descriptors.
    pub descriptors: u64,
    /// Threads.
    pub threads: u64,
    /// Rows, keys or nodes in the store.
    pub rows: u64,
}

/// A store, and the process that uses it all the time.
#[derive(Debug)]
pub struct SoakClient {
    kind: Kind,
    site: Standalone,
    client: Child,
    samples: Vec<Sample>,
}

impl SoakClient {
    /// Starts the client process, which runs until `until`.
    ///
    /// # Errors
    ///
    /// Fails if it does not start.
    pub fn start(kind: Kind, site: Standalone, until: BootTime, seed: u64) -> io::Result<Self> {
        let mut command = Command::new(programs::harness()?);
        command.args(["soak-worker", "--store", &site.url(), "--until-ns", &until.as_nanos().to_string()]);
        let client = command
            .args(["--seed", &seed.to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()?;
        Ok(Self { kind, site, client, samples: Vec::new() })
    }

    /// Takes a sample.
    ///
    /// # Errors
    ///
    /// Fails if the process has exited or the store does not respond.
    pub fn sample(&mut self) -> io::Result<()> {
        let folder = format!("/proc/{}", self.client.id());
        let status = std::fs::read_to_string(format!("{folder}/status"))?;
        let field = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or_default()
        };
        let descriptors = std::fs::read_dir(format!("{folder}/fd"))?.count() as u64;
        let memory = field("VmRSS:");
        let threads = field("Threads:");
        self.samples.push(Sample { memory, descriptors, threads, rows: self.site.count_entries()? });
        Ok(())
    }

    /// Waits for the process to exit and summarizes the samples.
    ///
    /// # Errors
    ///
    /// Fails if the process failed.
    pub fn finish(self) -> Result<SoakResult, BoxError> {
        let Self { kind, site, client, samples } = self;
        let output = client.wait_with_output()?;
        if !output.status.success() {
            return Err(format!("{kind:?}: its client ended with {}", output.status).into());
        }
        let leases = String::from_utf8_lossy(&output.stdout).trim().parse()?;
        drop(site);
        Ok(SoakResult::of(kind, leases, &samples))
    }
}

/// The results for one store.
#[derive(Debug, PartialEq, Eq)]
pub struct SoakResult {
    kind: Kind,
    /// How many leases were held in all.
    pub leases: u64,
    early: Sample,
    late: Sample,
}

impl SoakResult {
    /// Compares the maximum of the second fifth of the run, after warm-up, with the minimum of the last
    /// fifth, so that fluctuation does not count as growth.
    fn of(kind: Kind, leases: u64, samples: &[Sample]) -> Self {
        let fifth = samples.len() / 5;
        let early = each(samples.get(fifth..2 * fifth).unwrap_or_default(), u64::max);
        let late = each(samples.get(4 * fifth..).unwrap_or_default(), u64::min);
        Self { kind, leases, early, late }
    }

    /// Checks that nothing grew.
    ///
    /// # Errors
    ///
    /// Names the resource that grew.
    pub fn check(&self) -> Check {
        let Self { early, late, .. } = self;
        ensure!(early.memory > 0 && self.leases > 0, "no samples or leases: {self}");
        ensure!(late.memory <= early.memory + early.memory / 20 + MEMORY_SLACK_KB, "memory grows: {self}");
        ensure!(late.descriptors <= early.descriptors + 2, "the descriptor count grows: {self}");
        ensure!(late.threads <= early.threads, "the thread count grows: {self}");
        ensure!(late.rows <= early.rows + early.rows / 20 + ROW_SLACK, "the store grows: {self}");
        Ok(())
    }
}

impl fmt::Display for SoakResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, leases, early, late } = self;
        write!(
            f,
            "{:<10} {leases:>9} leases; memory {} -> {} KB, descriptors {} -> {}, threads {} -> {}, rows {} -> {}",
            format!("{kind:?}"),
            early.memory,
            late.memory,
            early.descriptors,
            late.descriptors,
            early.threads,
            late.threads,
            early.rows,
            late.rows
        )
    }
}

/// Reduces each field with `choose`.
fn each(samples: &[Sample], choose: fn(u64, u64) -> u64) -> Sample {
    let of = |part: fn(&Sample) -> u64| samples.iter().map(part).reduce(choose).unwrap_or_default();
    Sample {
        memory: of(|sample| sample.memory),
        descriptors: of(|sample| sample.descriptors),
        threads: of(|sample| sample.threads),
        rows: of(|sample| sample.rows),
    }
}

/// Runs the soak test on all `kinds` at once.
///
/// # Errors
///
/// Fails if a server is missing, or a client or sample fails.
pub fn soak(kinds: &[Kind], duration: Duration, seed: u64) -> Result<Vec<SoakResult>, Failure> {
    let failed = |error: &dyn fmt::Display| Failure::new(error.to_string());
    let clock = Clock::system();
    let sites = kinds.iter().map(|kind| Standalone::open(*kind, 16).map(|site| (*kind, site)));
    let sites: Vec<_> = sites.collect::<Result<_, _>>().map_err(|error| failed(&error))?;
    let until = clock.now().after(duration);
    let all = sites.into_iter().map(|(kind, site)| SoakClient::start(kind, site, until, seed));
    let mut all: Vec<_> = all.collect::<io::Result<_>>().map_err(|error| failed(&error))?;
    // Stop sampling before the clients exit.
    let pause = (duration / 100).clamp(Duration::from_millis(100), Duration::from_secs(10));
    let end = until.before(pause * 2 + Duration::from_secs(2));
    while clock.now() < end {
        std::thread::sleep(pause);
        for one in &mut all {
            one.sample().map_err(|error| failed(&format!("{:?}: {error}", one.kind)))?;
        }
    }
    all.into_iter().map(|one| one.finish().map_err(|error| failed(&error))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_growth_but_not_fluctuation() {
        let sample = |at: u64, grows: [u64; 4]| Sample {
            memory: 20_000 + at % 7 * 100 + at * grows[0],
            descriptors: 20 + at % 2 + at * grows[1],
            threads: 3 + at * grows[2],
            rows: 1000 + at % 9 + at * grows[3],
        };
        let check_growth = |grows: [u64; 4]| {
            let samples: Vec<Sample> = (0..100).map(|at| sample(at, grows)).collect();
            SoakResult::of(Kind::Sqlite, 7, &samples).check()
        };
        check_growth([0; 4]).unwrap();
        for grows in [[90, 0, 0, 0], [0, 1, 0, 0], [0, 0, 1, 0], [0, 0, 0, 8]] {
            assert!(check_growth(grows).is_err(), "{grows:?}");
        }
        assert!(SoakResult::of(Kind::Sqlite, 7, &[]).check().is_err());
    }
}
