//! Extracts handoff latencies from a history: the time from a release or a death to the next grant.

use std::time::Duration;

use leasehold_core::BootTime;
use leasehold_history::{EventKind, FaultKind, Record};

/// Returns the sorted times from just before a release to just after the next process is granted the lease.
/// Consecutive leases in one process are skipped, because they do not measure a cross-process wake-up.
#[must_use]
pub fn handovers(history: &[Record]) -> Vec<Duration> {
    let mut history: Vec<&Record> = history.iter().collect();
    history.sort_by_key(|record| record.at);
    let mut released: Option<&Record> = None;
    let mut times = Vec::new();
    for record in history {
        match record.what {
            EventKind::ReleaseCalled => released = Some(record),
            EventKind::Granted { .. } => {
                if let Some(before) = released.take().filter(|before| before.process != record.process) {
                    times.push(record.at.since(before.at));
                }
            }
            _ => {}
        }
    }
    times.sort();
    times
}

/// Returns the sorted times from the kill of a holder to the next grant. Skips a kill if another fault came
/// before that grant, because the fault adds its own delay.
#[must_use]
pub fn takeovers(history: &[Record]) -> Vec<Duration> {
    let mut history: Vec<&Record> = history.iter().collect();
    history.sort_by_key(|record| record.at);
    let mut holder: Option<u32> = None;
    let mut death: Option<BootTime> = None;
    let mut times = Vec::new();
    for record in history {
        match &record.what {
            EventKind::Granted { .. } => {
                times.extend(death.take().map(|death| record.at.since(death)));
                holder = Some(record.process);
            }
            EventKind::ReleaseCalled | EventKind::Lost if holder == Some(record.process) => holder = None,
            EventKind::Fault(kind) => {
                let killed = *kind == FaultKind::Killed && holder == Some(record.process);
                death = killed.then_some(record.at);
            }
            _ => {}
        }
    }
    times.sort();
    times
}

/// Returns the quantile `fraction` of a sorted slice, or zero if it is empty.
#[must_use]
pub fn quantile(sorted: &[Duration], fraction: f64) -> Duration {
    let last = sorted.len().saturating_sub(1);
    // The result is a small non-negative index, so the casts lose nothing that matters.
    let index = (last as f64 * fraction).round() as usize;
    sorted.get(index).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use leasehold_core::Token;

    use super::*;

    #[test]
    fn handovers_count_only_between_processes() {
        let record = |at, process, what| Record { at: BootTime::from_nanos(at), process, claim: 1, what };
        let granted = |token| EventKind::Granted {
            token: Token::new(token).unwrap(),
            valid_until: BootTime::from_nanos(u64::MAX),
        };
        let history = [
            record(1, 1, granted(1)),
            record(10, 1, EventKind::ReleaseCalled),
            record(15, 2, granted(2)),
            record(20, 2, EventKind::ReleaseCalled),
            record(21, 2, granted(3)),
            record(30, 2, EventKind::ReleaseCalled),
            record(50, 1, granted(4)),
        ];
        let times = handovers(&history);
        assert_eq!(times, [Duration::from_nanos(5), Duration::from_nanos(20)]);
        assert_eq!(quantile(&times, 0.5), Duration::from_nanos(20));
        assert_eq!(quantile(&[], 0.5), Duration::ZERO);
    }

    #[test]
    fn takeovers_count_only_isolated_holder_deaths() {
        let record = |at, process, what| Record { at: BootTime::from_nanos(at), process, claim: 1, what };
        let granted = |token| EventKind::Granted {
            token: Token::new(token).unwrap(),
            valid_until: BootTime::from_nanos(u64::MAX),
        };
        let killed = EventKind::Fault(FaultKind::Killed);
        let history = [
            record(1, 1, granted(1)),
            record(10, 1, killed.clone()),
            record(40, 2, granted(2)),
            record(50, 3, killed.clone()),
            record(60, 2, EventKind::ReleaseCalled),
            record(70, 2, killed.clone()),
            record(80, 4, granted(3)),
            record(90, 4, killed.clone()),
            record(95, 5, killed),
            record(99, 6, granted(4)),
        ];
        assert_eq!(takeovers(&history), [Duration::from_nanos(30)]);
    }
}
