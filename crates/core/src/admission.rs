//! The admission rule: whether a claim is admitted and, if not, what it waits for.

use crate::LockMode;

/// The result of applying the admission rule to a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The claim is admitted.
    Admit,
    /// The index of the nearest claim ahead that excludes this one by itself. That claim must leave first, so
    /// it is enough to watch only that claim, and no other waiter is woken.
    Behind(usize),
    /// No single claim ahead blocks this one (as with permits). Any departure may admit it, so all must be
    /// watched.
    Crowded,
}

/// Decides whether a claim is admitted, given the shares of the claims ahead of it, oldest first.
///
/// The claims *ahead* are the holders and the claims queued earlier, so no claim overtakes a queued one.
/// [`Verdict::Behind`] is the predecessor for a mutex, the last writer ahead for a reader, and the last claim
/// ahead for a writer. One function thus covers the three ZooKeeper lock recipes.
///
/// ```
/// use leasehold_core::{LockMode, Verdict, admit};
///
/// let line = [LockMode::SHARED, LockMode::EXCLUSIVE, LockMode::SHARED];
/// assert_eq!(admit(&line[..0], line[0]), Verdict::Admit);
/// assert_eq!(admit(&line[..1], line[1]), Verdict::Behind(0));
/// assert_eq!(admit(&line[..2], line[2]), Verdict::Behind(1));
/// ```
#[must_use]
pub fn admit(ahead: &[LockMode], mine: LockMode) -> Verdict {
    // Each share ahead was admitted under its own limit, which may be smaller than this claim's, so the
    // tightest limit applies. For example, four readers and one of five permits leave no room for another
    // reader.
    let taken: u64 = ahead.iter().map(|share| u64::from(share.take())).sum();
    let limit = ahead.iter().map(|share| share.of()).fold(mine.of(), u32::min);
    if taken + u64::from(mine.take()) <= u64::from(limit) {
        return Verdict::Admit;
    }
    match ahead.iter().rposition(|share| share.excludes(mine)) {
        Some(nearest) => Verdict::Behind(nearest),
        None => Verdict::Crowded,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOME: [(u32, u32); 6] = [(1, 1), (1, 2), (2, 2), (1, 3), (2, 3), (3, 3)];

    fn shares() -> Vec<LockMode> {
        let permits = SOME.iter().map(|(take, of)| LockMode::permits(*take, *of).unwrap());
        permits.chain([LockMode::EXCLUSIVE, LockMode::SHARED]).collect()
    }

    fn lines(of: usize) -> Vec<Vec<LockMode>> {
        (0..of).fold(vec![Vec::new()], |lines, _| {
            lines.iter().flat_map(|line| shares().into_iter().map(|s| [&line[..], &[s]].concat())).collect()
        })
    }

    #[test]
    fn behind_names_a_claim_that_must_go_first() {
        for line in (0..=4).flat_map(lines) {
            for mine in shares() {
                let Verdict::Behind(at) = admit(&line, mine) else { continue };
                assert_ne!(admit(&line[at..=at], mine), Verdict::Admit, "{line:?} {mine:?}");
                // No later claim excludes this one by itself, so watching that claim alone is enough.
                assert!(line[at + 1..].iter().all(|later| !later.excludes(mine)));
            }
        }
    }

    #[test]
    fn crowded_has_no_single_culprit() {
        for line in (0..=4).flat_map(lines) {
            for mine in shares() {
                if admit(&line, mine) == Verdict::Crowded {
                    assert!(line.iter().all(|one| !one.excludes(mine)), "{line:?} {mine:?}");
                }
            }
        }
    }

    #[test]
    fn what_is_admitted_fits_every_limit() {
        for line in (0..=4).flat_map(lines) {
            for mine in shares() {
                if admit(&line, mine) == Verdict::Admit {
                    let all: u64 = line.iter().chain([&mine]).map(|s| u64::from(s.take())).sum();
                    assert!(line.iter().chain([&mine]).all(|s| all <= u64::from(s.of())));
                }
            }
        }
    }
}
