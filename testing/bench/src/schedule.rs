//! Decides the order and the length of rounds, and when the subjects' processes are restarted.

use std::ops::Range;

/// How often each subject is started. A process keeps its luck, such as its memory layout, for as long as it runs.
const STARTS: usize = 3;
/// A round lasts this many times its slow operations, so that its ragged start and end matter little.
const SLOW_OPERATIONS: f64 = 10.0;
/// A round lasts at most this many times its shortest length.
pub(crate) const MAX_STRETCH: u64 = 10;

/// Returns the rounds of each start of the processes.
pub(crate) fn starts(rounds: usize) -> Vec<Range<usize>> {
    let starts = STARTS.min(rounds);
    (0..starts).map(|start| rounds * start / starts..rounds * (start + 1) / starts).collect()
}

/// Returns the subjects' indices in the order of this turn. Every second turn runs backwards, so that a machine
/// that is becoming faster or slower favours no subject.
pub(crate) fn order(turn: usize, subjects: usize) -> Vec<usize> {
    let mut order: Vec<_> = (0..subjects).collect();
    if turn % 2 == 1 {
        order.reverse();
    }
    order
}

/// Returns the length of a round, in milliseconds, for a subject with this 99th percentile of latency.
pub(crate) fn round_millis(shortest: u64, p99_us: f64) -> u64 {
    let wanted = (SLOW_OPERATIONS * p99_us / 1000.0).ceil() as u64;
    wanted.clamp(shortest, MAX_STRETCH * shortest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_starts_share_the_rounds() {
        assert_eq!(starts(6), [0..2, 2..4, 4..6]);
        assert_eq!(starts(5), [0..1, 1..3, 3..5]);
        assert_eq!(starts(2), [0..1, 1..2]);
    }

    #[test]
    fn the_order_alternates() {
        assert_eq!([0, 1, 2].map(|turn| order(turn, 3)), [[0, 1, 2], [2, 1, 0], [0, 1, 2]]);
    }

    #[test]
    fn slow_operations_lengthen_a_round_up_to_a_limit() {
        assert_eq!(round_millis(1000, 9000.0), 1000);
        assert_eq!(round_millis(1000, 611_000.0), 6110);
        assert_eq!(round_millis(1000, 30_000_000.0), 10_000);
    }
}
