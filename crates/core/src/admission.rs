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
/// let queue = [LockMode::SHARED, LockMode::EXCLUSIVE, LockMode::SHARED];
/// assert_eq!(admit(&queue[..0], queue[0]), Verdict::Admit);
/// assert_eq!(admit(&queue[..1], queue[1]), Verdict::Behind(0));
/// assert_eq!(admit(&queue[..2], queue[2]), Verdict::Behind(1));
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

    fn queues(of: usize) -> Vec<Vec<LockMode>> {
        (0..of).fold(vec![Vec::new()], |queues, _| {
            queues
                .iter()
                .flat_map(|queue| shares().into_iter().map(|s| [&queue[..], &[s]].concat()))
                .collect()
        })
    }

    #[test]
    fn behind_names_the_nearest_blocker() {
        for queue in (0..=4).flat_map(queues) {
            for mine in shares() {
                let Verdict::Behind(at) = admit(&queue, mine) else { continue };
                assert_ne!(admit(&queue[at..=at], mine), Verdict::Admit, "{queue:?} {mine:?}");
                // No later claim excludes this one by itself, so watching that claim alone is enough.
                assert!(queue[at + 1..].iter().all(|later| !later.excludes(mine)));
            }
        }
    }

    #[test]
    fn crowded_has_no_single_blocker() {
        for queue in (0..=4).flat_map(queues) {
            for mine in shares() {
                if admit(&queue, mine) == Verdict::Crowded {
                    assert!(queue.iter().all(|one| !one.excludes(mine)), "{queue:?} {mine:?}");
                }
            }
        }
    }

    #[test]
    fn admitted_claims_fit_every_limit() {
        for queue in (0..=4).flat_map(queues) {
            for mine in shares() {
                if admit(&queue, mine) == Verdict::Admit {
                    let all: u64 = queue.iter().chain([&mine]).map(|s| u64::from(s.take())).sum();
                    assert!(queue.iter().chain([&mine]).all(|s| all <= u64::from(s.of())));
                }
            }
        }
    }
}
