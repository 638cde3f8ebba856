//! The fencing token counter, for stores that have no revision number of their own.

use std::collections::HashMap;
use std::time::Duration;

use crate::{Claim, LockName, Token};

/// A client's highest seen token is ignored if it is further ahead of the store's clock than this, so that a
/// faulty client cannot exhaust the token range.
const MAX_SEEN_AHEAD: Duration = Duration::from_secs(24 * 60 * 60);
/// A quorum node refuses proposals further ahead of its clock than this.
const MAX_PROPOSAL_AHEAD: Duration = Duration::from_secs(60 * 60);
/// A lock's counter is kept until the clock is this far past its value. Clock-based proposals are higher by
/// then.
const RETENTION: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// A hybrid counter for fencing tokens: `max(last + 1, microseconds since 1970, highest token seen + 1)`.
///
/// The clock keeps tokens increasing when the store loses its data (a flush, a restart without persistence, a
/// failover to a stale replica). The counter does so when the clock stalls or steps back. The highest token
/// that a client has seen does so when both fail.
///
/// ```
/// use leasehold_core::Counter;
///
/// let mut counter = Counter::default();
/// let (first, run) = counter.take(1_000_000, None, 3).unwrap();
/// assert_eq!((first.get(), run), (1_000_000, 3));
/// // The clock stepped back: the counter continues, but reserves only one token while it is ahead.
/// let (next, run) = counter.take(10, None, 3).unwrap();
/// assert_eq!((next.get(), run), (1_000_003, 1));
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Counter {
    /// The last token issued, or zero if there is none.
    pub last: u64,
}

impl Counter {
    /// Reserves up to `wanted` consecutive tokens, based on the store's wall clock and higher than `seen`.
    /// Returns the first token and the count, or `None` if the token range is exhausted.
    ///
    /// While the counter is ahead of the clock, only one token is reserved. This stops a busy lock from
    /// outrunning the clock, which protects its tokens against data loss.
    pub fn take(&mut self, wall_micros: u64, seen: Option<Token>, wanted: u32) -> Option<(Token, u32)> {
        let max_seen = wall_micros.saturating_add(micros(MAX_SEEN_AHEAD));
        let seen = seen.map_or(0, Token::get);
        let above_seen = if seen <= max_seen { seen + 1 } else { 0 };
        let floor = self.last.saturating_add(1).max(above_seen);
        let run = if floor > wall_micros { 1 } else { wanted.max(1) };
        let first =
            if crate::fault!("token_follows_wall_clock") { wall_micros } else { floor.max(wall_micros) };
        let first = Token::new(first)?;
        self.last = first.after(run - 1)?.get();
        Some((first, run))
    }

    /// Returns whether a quorum node with this wall clock accepts the proposal. If so, sets the counter to
    /// it.
    pub fn accept(&mut self, wall_micros: u64, proposed: Token) -> bool {
        let near = proposed.get() <= wall_micros.saturating_add(micros(MAX_PROPOSAL_AHEAD));
        let accepted = near && proposed.get() > self.last;
        if accepted {
            self.last = proposed.get();
        }
        accepted
    }

    /// Returns the last token issued.
    #[must_use]
    pub fn token(&self) -> Option<Token> {
        Token::new(self.last)
    }
}

/// A store's counters: one for the tokens that it generates itself, and one per lock for proposed tokens, so
/// that proposals for different locks never conflict.
#[derive(Debug, Clone, Default)]
pub struct Counters {
    own: Counter,
    names: HashMap<LockName, Counter>,
}

impl Counters {
    /// Returns the counter that generates or validates this claim's token.
    pub fn of(&mut self, claim: &Claim) -> &mut Counter {
        match claim.proposed {
            Some(_) => self.names.entry(claim.name.clone()).or_default(),
            None => &mut self.own,
        }
    }

    /// Returns the counter for the tokens that the store generates itself.
    pub fn own(&mut self) -> &mut Counter {
        &mut self.own
    }

    /// Drops the per-lock counters that are far behind the clock.
    pub fn sweep(&mut self, wall_micros: u64) {
        self.names.retain(|_, counter| counter.last.saturating_add(micros(RETENTION)) > wall_micros);
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * 3600 * 1_000_000;

    #[test]
    fn tokens_rise_after_data_loss_and_a_clock_step() {
        let mut counter = Counter::default();
        let (old, _) = counter.take(5 * DAY, None, 1).unwrap();
        // The store has lost its data and its clock is behind. The client's highest seen token is enough.
        counter = Counter::default();
        let (new, _) = counter.take(5 * DAY - 1000, Some(old), 1).unwrap();
        assert!(new > old);
    }

    #[test]
    fn bogus_seen_token_is_ignored() {
        let mut counter = Counter::default();
        let bogus = Token::new((1 << 53) - 1);
        let (token, _) = counter.take(DAY, bogus, 1).unwrap();
        assert_eq!(token.get(), DAY);
    }

    #[test]
    fn proposal_must_exceed_the_counter_and_be_near_the_clock() {
        let mut counter = Counter::default();
        let at = |n| Token::new(n).unwrap();
        assert!(counter.accept(100, at(50)));
        assert!(!counter.accept(100, at(50)), "an equal token must be rejected");
        assert!(counter.accept(100, at(51)));
        assert!(!counter.accept(100, at(100 + 3600 * 1_000_000 + 1)), "over an hour ahead");
        assert_eq!(counter.token(), Some(at(51)));
    }
}
