//! Lock modes, expressed as how much of a lock a claim takes and how much can be held at once.

use std::fmt;

/// The amount that an exclusive claim takes. Three bits are spare, so that sums of shares cannot overflow a
/// `u64`.
const FULL: u32 = u32::MAX >> 3;

/// A lock mode: how much of a lock a claim takes, and how much can be held at once.
///
/// Mutexes, read-write locks and semaphores differ only in these two numbers. [`admit`](crate::admit) applies
/// one rule to all of them.
///
/// ```
/// use leasehold_core::LockMode;
///
/// assert!(LockMode::EXCLUSIVE.excludes(LockMode::SHARED));
/// assert!(!LockMode::SHARED.excludes(LockMode::SHARED));
/// let two_of_five = LockMode::permits(2, 5)?;
/// assert!(!two_of_five.excludes(two_of_five));
/// # Ok::<(), leasehold_core::LockModeError>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct LockMode {
    take: u32,
    of: u32,
}

impl LockMode {
    /// The whole lock: a mutex, or the writer of a read-write lock.
    pub const EXCLUSIVE: Self = Self { take: FULL, of: FULL };
    /// A reader. Readers can hold the lock together, but not alongside [`LockMode::EXCLUSIVE`].
    pub const SHARED: Self = Self { take: 1, of: FULL };
    /// A reader that may upgrade to a writer. It is compatible with plain readers but not with another
    /// upgradeable reader, so two upgrades can never deadlock.
    pub const UPGRADEABLE: Self = Self { take: FULL / 2 + 1, of: FULL };

    /// Creates a share of `take` out of `of` permits.
    ///
    /// # Errors
    ///
    /// Fails if `take` is zero or exceeds `of`, or if `of` exceeds 536,870,910 (one less than an exclusive
    /// claim takes, so that permits never look like a mutex).
    pub fn permits(take: u32, of: u32) -> Result<Self, LockModeError> {
        if take == 0 || take > of || of >= FULL {
            Err(LockModeError { take, of })
        } else {
            Ok(Self { take, of })
        }
    }

    /// Restores a share from its two stored numbers.
    ///
    /// # Errors
    ///
    /// Fails if the numbers cannot have come from [`LockMode::take`] and [`LockMode::of`].
    pub fn from_parts(take: u32, of: u32) -> Result<Self, LockModeError> {
        if take == 0 || take > of || of > FULL {
            Err(LockModeError { take, of })
        } else {
            Ok(Self { take, of })
        }
    }

    /// Returns how much the claim takes.
    #[must_use]
    pub const fn take(self) -> u32 {
        self.take
    }

    /// Returns how much can be held at once.
    #[must_use]
    pub const fn of(self) -> u32 {
        self.of
    }

    /// Returns whether the two shares cannot be held together, even with no other holders.
    #[must_use]
    pub const fn excludes(self, other: Self) -> bool {
        let sum = self.take as u64 + other.take as u64;
        sum > self.of as u64 || sum > other.of as u64
    }

    /// Returns the limit of the semaphore, or `None` if the share is not one of permits.
    #[must_use]
    pub const fn limit(self) -> Option<u32> {
        if self.of == FULL { None } else { Some(self.of) }
    }

    /// Returns whether a lease in this mode gives all that `wanted` asks for. Permits do so if they are at least as
    /// many, and were granted under a limit that is no higher.
    #[must_use]
    pub const fn covers(self, wanted: Self) -> bool {
        let is_same_kind = self.limit().is_some() == wanted.limit().is_some();
        self.take == FULL || (is_same_kind && self.take >= wanted.take && self.of <= wanted.of)
    }
}

impl fmt::Display for LockMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::EXCLUSIVE => f.write_str("exclusive"),
            Self::SHARED => f.write_str("shared"),
            Self::UPGRADEABLE => f.write_str("upgradeable"),
            Self { take, of } => write!(f, "{take} of {of}"),
        }
    }
}

impl fmt::Debug for LockMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Share({self})")
    }
}

/// The error for an invalid number of permits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "cannot take {take} of {of} permits: expected a total of 1 to 536870910, and to take from 1 \
               to the total"
)]
pub struct LockModeError {
    take: u32,
    of: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exclusive_excludes_every_mode() {
        let permits = LockMode::permits(1, 5).unwrap();
        for other in [LockMode::EXCLUSIVE, LockMode::SHARED, permits] {
            assert!(LockMode::EXCLUSIVE.excludes(other));
            assert!(other.excludes(LockMode::EXCLUSIVE));
        }
    }

    #[test]
    fn upgradeable_excludes_itself_but_not_readers() {
        let upgradeable = LockMode::UPGRADEABLE;
        let reader = LockMode::SHARED;
        assert!(upgradeable.excludes(upgradeable));
        assert!(upgradeable.excludes(LockMode::EXCLUSIVE) && !upgradeable.excludes(reader));
        let readers = FULL - upgradeable.take();
        assert!(readers > 1_000_000, "{readers} readers fit beside it");
    }

    #[test]
    fn permits_are_bounded() {
        assert!(LockMode::permits(0, 1).is_err());
        assert!(LockMode::permits(2, 1).is_err());
        assert!(LockMode::permits(1, FULL).is_err());
        assert!(LockMode::permits(FULL - 1, FULL - 1).is_ok());
        assert!(LockMode::from_parts(FULL, FULL).is_ok());
        assert!(LockMode::from_parts(0, 0).is_err());
    }

    #[test]
    fn only_permits_have_a_limit() {
        assert_eq!(LockMode::permits(1, 1).unwrap().limit(), Some(1));
        assert_eq!(LockMode::permits(2, 5).unwrap().limit(), Some(5));
        for mode in [LockMode::EXCLUSIVE, LockMode::SHARED, LockMode::UPGRADEABLE] {
            assert_eq!(mode.limit(), None);
        }
    }

    #[test]
    fn permits_cover_as_many_under_a_limit_that_is_no_lower() {
        let permits = |take, of| LockMode::permits(take, of).unwrap();
        let held = permits(2, 4);
        for wanted in [held, permits(1, 4), permits(2, 8)] {
            assert!(held.covers(wanted), "{wanted}");
        }
        for wanted in [permits(3, 8), permits(1, 3), LockMode::SHARED, LockMode::EXCLUSIVE] {
            assert!(!held.covers(wanted), "{wanted}");
        }
        assert!(LockMode::EXCLUSIVE.covers(held));
        assert!(!LockMode::UPGRADEABLE.covers(held));
    }
}
