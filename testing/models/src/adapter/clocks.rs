//! Wall clocks that end a lease with a margin.
//!
//! Two times say when a lease was renewed, and two say what time it is. One of each pair may be wrong by any amount, and
//! the others by the margin in all. Every error is in the direction that ends the lease early.

use super::{Mutant, TTL};

const MARGIN: u8 = 1;

/// The wrong times of one run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Clocks {
    past: Wrong,
    present: Wrong,
}

/// Which time of a pair is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Wrong {
    Neither,
    /// A stamp that never changes, or the date of a proxy.
    Store,
    Client,
}

impl Wrong {
    const ALL: [Self; 3] = [Self::Neither, Self::Store, Self::Client];
}

impl Clocks {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        Wrong::ALL.into_iter().flat_map(|past| Wrong::ALL.map(|present| Self { past, present }))
    }

    /// Applies the adapter's rule. The arguments are true times.
    pub(super) fn is_long_over(self, now: u8, stamp: u8, renewed: u8, mutant: Option<Mutant>) -> bool {
        let past = |whose, time: u8| if self.past == whose { -100 } else { i16::from(time) };
        let present = |whose| if self.present == whose { 100 } else { i16::from(now + MARGIN) };
        let stamp = past(Wrong::Store, stamp);
        let renewed = past(Wrong::Client, renewed);
        let since = match mutant {
            Some(Mutant::StampIgnored) => renewed,
            Some(Mutant::RenewTimeIgnored) => stamp,
            _ => stamp.max(renewed),
        };
        let now = match mutant {
            Some(Mutant::DateIgnored) => present(Wrong::Client),
            Some(Mutant::OwnClockIgnored) => present(Wrong::Store),
            _ => present(Wrong::Store).min(present(Wrong::Client)),
        };
        let margin = if mutant == Some(Mutant::NoMargin) { 0 } else { MARGIN };
        now - since >= i16::from(TTL + margin)
    }
}
