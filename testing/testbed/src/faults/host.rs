//! Host faults that clients get no signal of: freezing, CPU starvation and wall clock steps.
//!
//! Mutual exclusion is guaranteed under each, on every store, because leases use the boot clock.

mod cgroup;

use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cgroup::{Cgroup, FREEZE, STARVE};
use leasehold_conformance::{EventKind, FaultKind, Record};
use leasehold_core::{BootTime, Clock};

use crate::servers::StartError;
use crate::servers::clock::{self, FakeClock};

/// The maximum clock step in either direction, in nanoseconds.
const MAX_CLOCK_STEP: i64 = 3_600_000_000_000;

/// A host fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostFault {
    /// The clients' cgroup is frozen.
    Frozen,
    /// The clients' cgroup gets 1% of a CPU.
    Starved,
    /// Their wall clock is up to an hour ahead or behind.
    Stepped,
}

impl HostFault {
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
pub struct HostEnv {
    host_fault: HostFault,
    mechanism: Mechanism,
}

#[derive(Debug)]
enum Mechanism {
    Group(Cgroup),
    Clock { clock: FakeClock, library: std::path::PathBuf, folder: tempfile::TempDir },
}

impl HostEnv {
    /// Creates the cgroup or fake clock.
    ///
    /// # Errors
    ///
    /// Fails if this machine does not support it.
    pub fn open(host_fault: HostFault) -> Result<Self, StartError> {
        let mechanism = match host_fault {
            HostFault::Frozen => Mechanism::Group(Cgroup::with(FREEZE)?),
            HostFault::Starved => Mechanism::Group(Cgroup::with(STARVE)?),
            HostFault::Stepped => {
                let folder = tempfile::tempdir()?;
                Mechanism::Clock {
                    clock: FakeClock::in_folder(folder.path())?,
                    library: clock::library()?,
                    folder,
                }
            }
        };
        Ok(Self { host_fault, mechanism })
    }

    /// Returns a command that runs `program` in this environment.
    pub fn command(&self, program: &Path) -> Command {
        match &self.mechanism {
            Mechanism::Group(group) => group.command(program),
            Mechanism::Clock { library, folder, .. } => {
                let mut command = Command::new(program);
                clock::preload(&mut command, library, folder.path());
                command
            }
        }
    }

    /// Injects the fault repeatedly until `until`, every third time for longer than a TTL. Returns a record
    /// of each injection.
    pub async fn inject(&self, ttl: Duration, until: BootTime, seed: u64) -> io::Result<Vec<Record>> {
        let clock = Clock::system();
        let mut rng = fastrand::Rng::with_seed(seed ^ self.host_fault as u64);
        let pass = |ttls: f64| clock.sleep_until(clock.now().after(ttl.mul_f64(ttls)).min(until));
        let mut records = Vec::new();
        loop {
            pass(0.2 + 0.3 * rng.f64()).await;
            if clock.now() >= until {
                return Ok(records);
            }
            let what = EventKind::Fault(FaultKind::Other(self.host_fault.name().to_owned()));
            records.push(Record { at: clock.now(), process: 0, claim: 0, what });
            let offset = rng.i64(MAX_CLOCK_STEP / 100..MAX_CLOCK_STEP);
            self.set_active(Some(if records.len() % 2 == 0 { offset } else { -offset }))?;
            pass(if records.len() % 3 == 2 { 1.3 } else { 0.3 * rng.f64() }).await;
            self.set_active(None)?;
        }
    }

    /// Starts the fault, with this step for a clock, or ends it for `None`.
    fn set_active(&self, step: Option<i64>) -> io::Result<()> {
        match &self.mechanism {
            Mechanism::Group(group) => group.set_active(step.is_some()),
            Mechanism::Clock { clock, .. } => clock.step(step.unwrap_or(0)),
        }
    }
}
