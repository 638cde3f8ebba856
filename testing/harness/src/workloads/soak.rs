//! The soak test: runs a mixed workload for a long time and checks clients and stores for leaks.

use std::fmt;
use std::io;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use leasehold_conformance::{Check, Failure, ensure};
use leasehold_core::{BootTime, Clock};

use crate::servers::standalone::{Kind, Site};
use crate::{Trouble, programs};

/// The tolerated memory growth, for pages that the allocator never returns.
const SPARE_KB: u64 = 2048;
/// The tolerated store growth, for entries that are cleaned up only periodically.
const SPARE_ROWS: u64 = 200;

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
pub struct Soaked {
    kind: Kind,
    site: Site,
    client: Child,
    samples: Vec<Sample>,
}

impl Soaked {
    /// Starts the client process, which runs until `until`.
    ///
    /// # Errors
    ///
    /// Fails if it does not start.
    pub fn start(kind: Kind, site: Site, until: BootTime, seed: u64) -> io::Result<Self> {
        let mut command = Command::new(programs::harness()?);
        command.args(["resident", "--store", &site.url(), "--until-ns", &until.as_nanos().to_string()]);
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
        let fact = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or_default()
        };
        let descriptors = std::fs::read_dir(format!("{folder}/fd"))?.count() as u64;
        let (memory, threads) = (fact("VmRSS:"), fact("Threads:"));
        self.samples.push(Sample { memory, descriptors, threads, rows: self.site.kept()? });
        Ok(())
    }

    /// Waits for the process to exit and summarizes the samples.
    ///
    /// # Errors
    ///
    /// Fails if the process failed.
    pub fn judge(self) -> Result<Judged, Trouble> {
        let Self { kind, site, client, samples } = self;
        let output = client.wait_with_output()?;
        if !output.status.success() {
            return Err(format!("{kind:?}: its client ended with {}", output.status).into());
        }
        let tenures = String::from_utf8_lossy(&output.stdout).trim().parse()?;
        drop(site);
        Ok(Judged::of(kind, tenures, &samples))
    }
}

/// The results for one store.
#[derive(Debug, PartialEq, Eq)]
pub struct Judged {
    kind: Kind,
    /// How many leases were held in all.
    pub tenures: u64,
    early: Sample,
    late: Sample,
}

impl Judged {
    /// Compares the maximum of the second fifth of the run, after warm-up, with the minimum of the last
    /// fifth, so that fluctuation does not count as growth.
    fn of(kind: Kind, tenures: u64, samples: &[Sample]) -> Self {
        let fifth = samples.len() / 5;
        let early = each(samples.get(fifth..2 * fifth).unwrap_or_default(), u64::max);
        let late = each(samples.get(4 * fifth..).unwrap_or_default(), u64::min);
        Self { kind, tenures, early, late }
    }

    /// Checks that nothing grew.
    ///
    /// # Errors
    ///
    /// Names the resource that grew.
    pub fn check(&self) -> Check {
        let Self { early, late, .. } = self;
        ensure!(early.memory > 0 && self.tenures > 0, "no samples or leases: {self}");
        ensure!(
            late.memory <= early.memory + early.memory / 20 + SPARE_KB,
            "memory grows: {self}"
        );
        ensure!(late.descriptors <= early.descriptors + 2, "the descriptor count grows: {self}");
        ensure!(late.threads <= early.threads, "the thread count grows: {self}");
        ensure!(
            late.rows <= early.rows + early.rows / 20 + SPARE_ROWS,
            "the store grows: {self}"
        );
        Ok(())
    }
}

impl fmt::Display for Judged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, tenures, early, late } = self;
        write!(
            f,
            "{:<10} {tenures:>9} leases; memory {} -> {} KB, descriptors {} -> {}, threads {} -> {}, rows {} -> {}",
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
pub fn soak(kinds: &[Kind], lasting: Duration, seed: u64) -> Result<Vec<Judged>, Failure> {
    let failed = |error: &dyn fmt::Display| Failure::new(error.to_string());
    let clock = Clock::system();
    let sites = kinds.iter().map(|kind| Site::open(*kind, 16).map(|site| (*kind, site)));
    let sites: Vec<_> = sites.collect::<Result<_, _>>().map_err(|error| failed(&error))?;
    let until = clock.now().after(lasting);
    let all = sites.into_iter().map(|(kind, site)| Soaked::start(kind, site, until, seed));
    let mut all: Vec<_> = all.collect::<io::Result<_>>().map_err(|error| failed(&error))?;
    // Stop sampling before the clients exit.
    let pause = (lasting / 100).clamp(Duration::from_millis(100), Duration::from_secs(10));
    let end = until.before(pause * 2 + Duration::from_secs(2));
    while clock.now() < end {
        std::thread::sleep(pause);
        for one in &mut all {
            one.sample().map_err(|error| failed(&format!("{:?}: {error}", one.kind)))?;
        }
    }
    all.into_iter().map(|one| one.judge().map_err(|trouble| failed(&trouble))).collect()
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
        let judged = |grows: [u64; 4]| {
            let samples: Vec<Sample> = (0..100).map(|at| sample(at, grows)).collect();
            Judged::of(Kind::Sqlite, 7, &samples).check()
        };
        judged([0; 4]).unwrap();
        for grows in [[90, 0, 0, 0], [0, 1, 0, 0], [0, 0, 1, 0], [0, 0, 0, 8]] {
            assert!(judged(grows).is_err(), "{grows:?}");
        }
        assert!(Judged::of(Kind::Sqlite, 7, &[]).check().is_err());
    }
}
