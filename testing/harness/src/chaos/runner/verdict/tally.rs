//! Summarizes chaos test results.

use std::fmt;
use std::ops::AddAssign;
use std::time::Duration;

use leasehold_witness::WriteTotals;

use super::RoundResult;

/// Totals over several rounds.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Tally {
    /// Injected faults.
    pub injected: u64,
    /// Granted leases.
    pub grants: u64,
    /// Grants that were requested while the lock was held.
    pub contended: u64,
    /// Renewals.
    pub renewals: u64,
    /// Leases reported lost.
    pub lost: u64,
    /// Grants that overlapped another holder.
    pub overlaps: u64,
    /// Stale writes that the fenced resource rejected.
    pub refused: u64,
    /// The longest time until every client had a lease again, in TTLs.
    pub recovered: f64,
}

impl From<&RoundResult> for Tally {
    fn from(result: &RoundResult) -> Self {
        Self {
            injected: result.windows.len() as u64,
            grants: result.report.grants,
            contended: result.report.contended,
            renewals: result.report.renewals,
            lost: result.lost,
            overlaps: result.overlaps() as u64,
            refused: result.writes.refused,
            recovered: result.recovered_after(),
        }
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.injected += other.injected;
        self.grants += other.grants;
        self.contended += other.contended;
        self.renewals += other.renewals;
        self.lost += other.lost;
        self.overlaps += other.overlaps;
        self.refused += other.refused;
        self.recovered = self.recovered.max(other.recovered);
    }
}

impl RoundResult {
    /// Returns the recovery time in TTLs.
    fn recovered_after(&self) -> f64 {
        let ttl = self.fault.ttl;
        let waits = self.recovered.iter().map(|wait| wait.unwrap_or(ttl * self.fault.recovery()));
        waits.max().unwrap_or(Duration::ZERO).as_secs_f64() / ttl.as_secs_f64()
    }
}

impl fmt::Display for RoundResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { fault, seed, windows, report, lost, endangered, during_fault, .. } = self;
        let Self { writes, starved, .. } = self;
        let WriteTotals { accepted, refused, lost: gone, lost_unfenced } = writes;
        write!(
            f,
            "{:<16} {:>3} times, {:>5} grants ({:>5} contended), {:>4} renewals, {:>3} endangered, {:>3} lost; \
             during faults {} granted, {} renewed, {} released; {} overlaps ({}); {} tokens compared; \
             fenced writes: {accepted} accepted, {refused} refused, {gone} lost; unfenced: {lost_unfenced} lost; \
             recovered after {:.2} TTLs; worst wake-up delay {starved:.0?}; seed {seed}",
            fault.name,
            windows.len(),
            report.grants,
            report.contended,
            report.renewals,
            endangered,
            lost,
            during_fault.grants,
            during_fault.renewals,
            during_fault.releases,
            self.overlaps(),
            if fault.exclusion {
                "exclusion guaranteed"
            } else if fault.revokes() {
                "known server bug"
            } else {
                "exclusion not guaranteed"
            },
            report.tokens_compared,
            self.recovered_after(),
        )
    }
}
