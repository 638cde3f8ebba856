//! Limits how long the tasks of one process may hand a lease to each other while other processes wait.

use std::time::Duration;

use crate::{BootTime, Token};

/// The maximum number of tenures under one claim before other processes get a turn.
const MAX_TENURES: u32 = 100;
/// The limit on tenures does not apply until the claim has been held for this long, which is too short to
/// notice.
const MIN_HANDOFF_TIME: Duration = Duration::from_millis(5);
/// How long a claim may be handed off locally before other processes get a turn.
pub const MAX_HANDOFF_TIME: Duration = Duration::from_millis(500);

/// A grant that the tasks of one process use in turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Cohort {
    /// The first token of the reserved range.
    pub first: Token,
    /// The number of tokens in the range.
    pub run: u32,
    /// When the store granted the claim.
    pub since: BootTime,
    /// The number of tenures so far.
    pub tenures: u32,
}

impl Cohort {
    /// Returns the next tenure's token if the lease can be handed to another local task without a request to
    /// the store.
    ///
    /// That requires that the fairness limits have not been reached, that a token is left, and that more than
    /// half of the TTL last `granted` remains.
    #[must_use]
    pub fn next(&self, now: BootTime, valid_until: BootTime, granted: Duration) -> Option<Token> {
        let half = crate::valid_until(now, granted).since(now) / 2;
        let fresh = valid_until.since(now) > half;
        let held_for = now.since(self.since);
        let within_limits =
            held_for < MIN_HANDOFF_TIME || self.tenures < MAX_TENURES && held_for < MAX_HANDOFF_TIME;
        if !fresh || self.tenures >= self.run || !(within_limits || crate::fault!("handoffs_unlimited")) {
            return None;
        }
        self.first.after(if crate::fault!("handoff_reuses_token") { 0 } else { self.tenures })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(3);

    #[test]
    fn handoff_is_limited_by_time_tokens_and_validity() {
        let start = BootTime::from_nanos(1_000_000_000);
        let until = crate::valid_until(start, TTL);
        let first = Token::new(7).unwrap();
        let cohort = Cohort { first, run: 3, since: start, tenures: 1 };
        assert_eq!(cohort.next(start, until, TTL), Token::new(8));
        assert_eq!(Cohort { tenures: 3, ..cohort }.next(start, until, TTL), None, "no token is left");
        assert_eq!(cohort.next(start.after(MAX_HANDOFF_TIME), until, TTL), None, "others have waited");
        let busy = Cohort { run: 1000, tenures: 100, ..cohort };
        assert_eq!(
            busy.next(start.after(MIN_HANDOFF_TIME / 2), until, TTL),
            Token::new(107),
            "a fast run may continue"
        );
        assert_eq!(busy.next(start.after(MIN_HANDOFF_TIME), until, TTL), None, "others have waited");
        let short = crate::valid_until(start, TTL / 10);
        assert_eq!(cohort.next(start.after(TTL / 15), short, TTL / 10), None, "it has to be renewed first");
    }
}
