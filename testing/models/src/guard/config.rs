//! Bounds and mutants of the guard model.

use std::time::Duration;

/// The command's grace period for stopping.
pub(super) const GRACE: Duration = Duration::from_secs(1);
/// Time from a kill until the command has exited, in milliseconds.
pub(super) const EXIT_DELAY: u32 = 90;
/// Maximum time that the command may outlive `run`, in milliseconds.
pub(super) const MAX_ORPHAN_TIME: u32 = 500;
/// Retry delay after a failed renewal, in milliseconds.
pub(super) const RETRY_DELAY: u32 = 250;
/// Length of a store outage, in milliseconds. Longer than a lease.
pub(super) const OUTAGE: u32 = 3500;

/// A deliberate protocol bug that the model checker must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mutant {
    /// The guard ignores its deadline.
    IgnoresDeadline,
    /// The guard does not notice that `run` died.
    IgnoresEndOfRun,
    /// A resumed guard acts before reading pending heartbeats.
    DecidesBeforeHearing,
    /// The command is killed when the lease ends, and dies after that.
    KillsAtTheEnd,
    /// The lease is released right after the kill, before the command has exited.
    GivesBackTooEarly,
    /// A killed guard is not replaced.
    GuardStaysDead,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 6] = [
        Self::IgnoresDeadline,
        Self::IgnoresEndOfRun,
        Self::DecidesBeforeHearing,
        Self::KillsAtTheEnd,
        Self::GivesBackTooEarly,
        Self::GuardStaysDead,
    ];
}

/// The model's configuration and bounds.
#[derive(Debug, Clone)]
pub struct GuardModel {
    /// The lease TTL.
    pub ttl: Duration,
    /// The time bound, in milliseconds.
    pub horizon: u32,
    /// Maximum freezes.
    pub freezes: u8,
    /// Maximum kills.
    pub kills: u8,
    /// Maximum store outages.
    pub outages: u8,
    /// The active mutant, if any.
    pub mutant: Option<Mutant>,
}

impl GuardModel {
    /// Returns a configuration of a few seconds, for breadth-first search.
    #[must_use]
    pub fn small(mutant: Option<Mutant>) -> Self {
        Self { ttl: Duration::from_secs(3), horizon: 9000, freezes: 2, kills: 2, outages: 1, mutant }
    }

    /// Returns a one-minute configuration with more faults, for random walks.
    #[must_use]
    pub fn large() -> Self {
        Self { horizon: 60_000, freezes: 6, kills: 3, outages: 3, ..Self::small(None) }
    }

    pub(super) fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    pub(super) fn ttl_millis(&self) -> u32 {
        u32::try_from(self.ttl.as_millis()).unwrap_or(u32::MAX)
    }
}
