//! The linearizability search of Wing and Gong with Lowe's memoization, run per lock.
//!
//! Each operation takes effect at one point between its start and end. The search tries the orders consistent
//! with that, and skips any combination of remaining operations and state that it has already seen.

use std::collections::HashSet;

use super::model::{Model, Step};

/// The index of an event in a run.
pub type Stamp = u32;
/// The end of an operation that may take effect at any later time, or not at all.
pub const NEVER: Stamp = Stamp::MAX;

/// A step, and between which events it took effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Operation<S = Step> {
    /// The earliest point.
    pub from: Stamp,
    /// The latest point, or [`NEVER`] if the operation may not have happened.
    pub to: Stamp,
    /// The step.
    pub step: S,
}

/// What the search found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// A valid order, as operation indices.
    Allowed(Vec<usize>),
    /// No valid order exists.
    Forbidden {
        /// The longest valid prefix, as operation indices.
        longest: Vec<usize>,
        /// The candidates that could not follow it.
        stuck: Vec<usize>,
    },
    /// The search gave up after this many states. This counts as a failure.
    GaveUp(usize),
}

impl Verdict {
    /// Whether an order was found.
    #[must_use]
    pub fn is_allowed(&self) -> bool {
        matches!(self, Self::Allowed(_))
    }
}

/// Searches for a valid order, visiting at most `max_states` states.
#[must_use]
pub fn search<R: Model>(model: R, operations: &[Operation<R::Step>], max_states: usize) -> Verdict {
    let mut search = Search {
        model,
        operations,
        order: Vec::new(),
        longest: Vec::new(),
        seen: HashSet::new(),
        max_states,
    };
    let open = Set::all(operations.len());
    match search.explore(&open, &R::State::default()) {
        Some(true) => Verdict::Allowed(search.order),
        Some(false) => {
            let mut open = open;
            search.longest.iter().for_each(|at| open.remove(*at));
            let stuck = search.may_be_next(&open);
            Verdict::Forbidden { longest: search.longest, stuck }
        }
        None => Verdict::GaveUp(max_states),
    }
}

/// The operations that are not in the order yet.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Set(Vec<u64>);

impl Set {
    fn all(len: usize) -> Self {
        let mut words = vec![u64::MAX; len.div_ceil(64)];
        if let (Some(last), true) = (words.last_mut(), !len.is_multiple_of(64)) {
            *last = (1 << (len % 64)) - 1;
        }
        Self(words)
    }

    fn remove(&mut self, at: usize) {
        self.0[at / 64] &= !(1 << (at % 64));
    }

    fn iter(&self) -> impl Iterator<Item = usize> + Clone + '_ {
        self.0.iter().enumerate().flat_map(|(word, bits)| {
            let mut bits = *bits;
            std::iter::from_fn(move || {
                let at = bits.trailing_zeros() as usize;
                bits &= bits.wrapping_sub(1);
                (at < 64).then_some(word * 64 + at)
            })
        })
    }
}

struct Search<'a, R: Model> {
    model: R,
    operations: &'a [Operation<R::Step>],
    order: Vec<usize>,
    longest: Vec<usize>,
    seen: HashSet<(Set, R::State)>,
    max_states: usize,
}

impl<R: Model> Search<'_, R> {
    /// Returns the latest point at which the next operation can take effect.
    fn limit(&self, open: &Set) -> Stamp {
        let known = open.iter().map(|at| &self.operations[at]).filter(|one| !R::only_waits(one.step));
        known.map(|operation| operation.to).min().unwrap_or(NEVER)
    }

    fn may_be_next(&self, open: &Set) -> Vec<usize> {
        let limit = self.limit(open);
        let next = |operation: &Operation<R::Step>| !R::only_waits(operation.step) && operation.from <= limit;
        open.iter().filter(|at| next(&self.operations[*at])).collect()
    }

    /// Returns the state after operation `at`, if it is legal here.
    fn after(&self, at: usize, open: &Set, limit: Stamp, state: &R::State) -> Option<R::State> {
        let operation = self.operations[at];
        let waits = |other: usize| {
            let Operation { from, to, step } = self.operations[other];
            let overlaps = other != at && from <= limit && to >= operation.from;
            R::waits_for(step).filter(|_| overlaps)
        };
        self.model.step(state, operation.step, open.iter().filter_map(waits))
    }

    /// Returns whether the open operations can follow from here, or `None` at the state limit.
    fn explore(&mut self, open: &Set, state: &R::State) -> Option<bool> {
        let limit = self.limit(open);
        if limit == NEVER {
            return Some(true);
        }
        if self.seen.len() >= self.max_states {
            return None;
        }
        if !self.seen.insert((open.clone(), state.clone())) {
            return Some(false);
        }
        let mut next = self.may_be_next(open);
        // A legal read-only step changes nothing, so taking it now loses no order.
        let checks = |at: &&usize| {
            R::is_read_only(self.operations[**at].step) && self.after(**at, open, limit, state).is_some()
        };
        if let Some(at) = next.iter().find(checks).copied() {
            next = vec![at];
        }
        // Try the earliest end first, which puts optional operations last.
        next.sort_by_key(|at| self.operations[*at].to);
        for at in next {
            let Some(after) = self.after(at, open, limit, state) else { continue };
            let mut left = open.clone();
            left.remove(at);
            self.order.push(at);
            if self.order.len() > self.longest.len() {
                self.longest.clone_from(&self.order);
            }
            if self.explore(&left, &after)? {
                return Some(true);
            }
            self.order.pop();
        }
        Some(false)
    }
}

#[cfg(test)]
mod tests {
    use super::super::model::{Kind, Mode};
    use super::*;

    fn granted(from: Stamp, to: Stamp, lease_id: u32, token: u64) -> Operation {
        Operation { from, to, step: Step::Granted { lease_id, mode: Mode::All, token } }
    }

    fn ended(from: Stamp, to: Stamp, lease_id: u32) -> Operation {
        Operation { from, to, step: Step::Ended { lease_id } }
    }

    fn allowed(operations: &[Operation]) -> bool {
        search(Kind::Mutex, operations, 10_000).is_allowed()
    }

    #[test]
    fn concurrent_grants_are_ordered_by_token() {
        assert!(allowed(&[granted(1, 9, 1, 2), ended(10, 11, 1), granted(0, 5, 2, 1), ended(6, 8, 2)]));
        assert!(!allowed(&[granted(1, 2, 1, 2), ended(3, 4, 1), granted(5, 6, 2, 1), ended(7, 8, 2)]));
    }

    #[test]
    fn optional_operation_applies_only_within_its_interval() {
        assert!(allowed(&[granted(1, 2, 1, 1), ended(3, NEVER, 1), granted(0, 5, 2, 2)]));
        assert!(!allowed(&[granted(1, 2, 1, 1), ended(6, NEVER, 1), granted(0, 5, 2, 2)]));
    }

    #[test]
    fn busy_needs_a_concurrent_claim() {
        let busy = |from, to| Operation { from, to, step: Step::Busy { mode: Mode::All } };
        let uncertain = |from, to| Operation { from, to, step: Step::Uncertain { mode: Mode::All } };
        assert!(!allowed(&[busy(3, 4)]));
        assert!(allowed(&[busy(3, 4), uncertain(1, NEVER)]));
        assert!(allowed(&[busy(3, 4), uncertain(1, 3)]));
        assert!(!allowed(&[busy(3, 4), uncertain(1, 2)]));
        assert!(!allowed(&[busy(3, 4), uncertain(5, 9)]));
        assert!(allowed(&[busy(3, 5), granted(4, 6, 1, 1)]));
        assert!(!allowed(&[busy(3, 5), granted(6, 7, 1, 1)]));
    }

    #[test]
    fn search_gives_up_at_the_state_limit() {
        let many: Vec<Operation> =
            (0..20).map(|lease_id| granted(0, 99, lease_id, 50 - u64::from(lease_id))).collect();
        assert_eq!(search(Kind::Mutex, &many, 3), Verdict::GaveUp(3));
    }

    #[test]
    fn handles_more_than_64_operations() {
        let pair =
            |at: u32| [granted(at * 4, at * 4 + 1, at, u64::from(at) + 1), ended(at * 4 + 2, at * 4 + 3, at)];
        let many: Vec<Operation> = (0..100).flat_map(pair).collect();
        assert!(allowed(&many));
        let mut late = many.clone();
        late[131].from = 300;
        late[131].to = 301;
        assert!(!allowed(&late));
    }
}
