//! Host faults that clients get no signal of: freezing, CPU starvation and wall clock steps.
//!
//! Mutual exclusion is guaranteed under each, on every store, because leases use the boot clock.

mod cgroup;

use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cgroup::{Cgroup, FREEZE, STARVE};
use leasehold_conformance::{FaultKind, Happened, Record};
use leasehold_core::{BootTime, Clock};

use crate::servers::NoServer;
use crate::servers::clock::{self, ToldClock};

/// The maximum clock step in either direction, in nanoseconds.
const FARTHEST: i64 = 3_600_000_000_000;

/// A host fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hardship {
    /// The clients' cgroup is frozen.
    Frozen,
    /// The clients' cgroup gets 1% of a CPU.
    Starved,
    /// Their wall clock is up to an hour ahead or behind.
    Stepped,
}

impl Hardship {
    /// All host faults.
    pub const ALL: [Self; 3] = [Self::Frozen, Self::Starved, Self::Stepped];

    /// Returns the name used in histories and summaries.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Frozen => "clients_cgroup_frozen",
            Self::Starved => "clients_starved",
            Self::Stepped => "clients_clock_stepped",
        }
    }
}

/// The environment for the processes that a host fault affects.
#[derive(Debug)]
pub struct Quarters {
    hardship: Hardship,
    means: Means,
}

#[derive(Debug)]
enum Means {
    Group(Cgroup),
    Clock { clock: ToldClock, library: std::path::PathBuf, folder: tempfile::TempDir },
}

impl Quarters {
    /// Creates the cgroup or fake clock.
    ///
    /// # Errors
    ///
    /// Fails if this machine does not support it.
    pub fn open(hardship: Hardship) -> Result<Self, NoServer> {
        let means = match hardship {
            Hardship::Frozen => Means::Group(Cgroup::with(FREEZE)?),
            Hardship::Starved => Means::Group(Cgroup::with(STARVE)?),
            Hardship::Stepped => {
                let folder = tempfile::tempdir()?;
                Means::Clock {
                    clock: ToldClock::in_folder(folder.path())?,
                    library: clock::library()?,
                    folder,
                }
            }
        };
        Ok(Self { hardship, means })
    }

    /// Returns a command that runs `program` in this environment.
    pub(crate) fn command(&self, program: &Path) -> Command {
        match &self.means {
            Means::Group(group) => group.command(program),
            Means::Clock { library, folder, .. } => {
                let mut command = Command::new(program);
                clock::preload(&mut command, library, folder.path());
                command
            }
        }
    }

    /// Injects the fault repeatedly until `until`, every third time for longer than a TTL. Returns a record
    /// of each injection.
    pub(crate) async fn strike(&self, ttl: Duration, until: BootTime, seed: u64) -> io::Result<Vec<Record>> {
        let (clock, mut dice) = (Clock::system(), fastrand::Rng::with_seed(seed ^ self.hardship as u64));
        let pass = |ttls: f64| clock.sleep_until(clock.now().after(ttl.mul_f64(ttls)).min(until));
        let mut strokes = Vec::new();
        loop {
            pass(0.2 + 0.3 * dice.f64()).await;
            if clock.now() >= until {
                return Ok(strokes);
            }
            let what = Happened::Fault(FaultKind::Other(self.hardship.name().to_owned()));
            strokes.push(Record { at: clock.now(), process: 0, claim: 0, what });
            let far = dice.i64(FARTHEST / 100..FARTHEST);
            self.deal(Some(if strokes.len() % 2 == 0 { far } else { -far }))?;
            pass(if strokes.len() % 3 == 2 { 1.3 } else { 0.3 * dice.f64() }).await;
            self.deal(None)?;
        }
    }

    /// Starts the fault, with this step for a clock, or ends it for `None`.
    fn deal(&self, stroke: Option<i64>) -> io::Result<()> {
        match &self.means {
            Means::Group(group) => group.hold_back(stroke.is_some()),
            Means::Clock { clock, .. } => clock.step(stroke.unwrap_or(0)),
        }
    }
}
