//! A set of recent days.

use serde::{Deserialize, Serialize};

const DAY_MICROS: u64 = 86_400_000_000;

/// Some of the 32 days, in UTC, up to the newest of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Days {
    /// The newest, counted from 1970.
    last: u64,
    /// Bit `n` is the day `n` days before that.
    bits: u32,
}

impl Days {
    /// Returns the day of a wall-clock time.
    pub(crate) fn of(micros: u64) -> Self {
        Self { last: micros / DAY_MICROS, bits: 1 }
    }

    pub(crate) fn union(self, other: Self) -> Self {
        let last = self.last.max(other.last);
        Self { last, bits: self.bits_from(last) | other.bits_from(last) }
    }

    /// Returns whether it has the day that was `before` days before the wall-clock time `now`.
    pub(crate) fn has(self, now: u64, before: u64) -> bool {
        let back = self.last.checked_sub((now / DAY_MICROS).saturating_sub(before));
        back.is_some_and(|back| back < u32::BITS.into() && self.bits >> back & 1 == 1)
    }

    fn bits_from(self, last: u64) -> u32 {
        self.bits.unbounded_shl(u32::try_from(last - self.last).unwrap_or(u32::MAX))
    }
}
