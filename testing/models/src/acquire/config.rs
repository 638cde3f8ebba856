//! The configurations and mutants of the acquire model.

use std::time::Duration;

use leasehold::bindings::claim_machine::{Kind, OnBusy, Outlasts, Policy, Timing};
use leasehold_core::BootTime;

/// How much time passes in one step, in milliseconds.
pub(super) const TICK: u32 = 250;
/// When a run ends. No tombstone expires by then, so a late claim needs no deadline.
pub(super) const HORIZON: u32 = 9000;
/// Longer than a short grant.
pub(super) const TTL: Duration = Duration::from_secs(2);
pub(super) const TIMING: Timing = Timing {
    timeout: Duration::from_secs(2),
    attempt: Duration::from_secs(1),
    shortest: Duration::from_millis(250),
    extra: Duration::ZERO,
    last_response: None,
    resumed_at: None,
};
const TIMED_WAIT: Duration = Duration::from_secs(3);

/// How a client acquires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller {
    /// It waits without a limit.
    Wait,
    /// It waits until a deadline, and its first attempt is a fresh claim.
    TimedWait,
    Try,
    Job,
}

impl Caller {
    pub(super) fn policy(self, now: BootTime) -> Policy {
        let wait = Policy::new(Kind::Single, OnBusy::Wait);
        match self {
            Self::Wait => wait,
            Self::TimedWait => {
                Policy { deadline: Some(now.after(TIMED_WAIT)), outlasts: Outlasts::Outage, ..wait }
            }
            Self::Try => Policy { on_busy: OnBusy::Fail, ..wait },
            Self::Job => Policy { on_busy: OnBusy::FailIfHeld, is_job: true, ..wait },
        }
    }
}

/// A driver that misuses the machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// It does not withdraw the claim of a failed or cancelled acquire.
    NoWithdrawal,
    /// It reports a broken connection as a request that was not executed.
    DisconnectAsRejection,
    /// It reports every grant as full.
    ShortGrantAsFull,
    /// It counts a lease's validity from its delivery.
    ValidityFromDelivery,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 4] =
        [Self::NoWithdrawal, Self::DisconnectAsRejection, Self::ShortGrantAsFull, Self::ValidityFromDelivery];
}

/// A configuration of the model.
#[derive(Debug, Clone)]
pub struct Acquire {
    pub(super) callers: &'static [Caller],
    /// The faults per client.
    pub(super) faults: u8,
    /// The times at which faults may begin. A random walk would otherwise spend them all at the start.
    pub(super) faulty_from: &'static [u32],
    pub(super) mutant: Option<Mutant>,
}

impl Acquire {
    /// Returns a waiter and a job, with one fault each.
    #[must_use]
    pub fn small() -> Self {
        Self { callers: &[Caller::TimedWait, Caller::Job], faults: 1, faulty_from: &[0], mutant: None }
    }

    /// Returns one client of each kind, with three faults each.
    #[must_use]
    pub fn large(mutant: Option<Mutant>) -> Self {
        Self {
            callers: &[Caller::Wait, Caller::TimedWait, Caller::Try, Caller::Job],
            faults: 3,
            faulty_from: &[0, 1000, 3000, 6000],
            mutant,
        }
    }
}
