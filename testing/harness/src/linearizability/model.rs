//! The sequential specification of each primitive: which holders may coexist and how tokens increase.

use std::hash::Hash;

/// Identifies a lease within a history.
pub type LeaseId = u32;

/// A lock primitive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    /// One holder at a time, with increasing tokens.
    Mutex,
    /// Any number of readers, or one writer.
    ReadWrite,
    /// A semaphore whose clients have limits of up to this many permits.
    Permits(u32),
    /// One scope at a time, which may reacquire the lock with the same token.
    Reentrant,
    /// A job that runs to completion only once.
    Once,
}

/// A requested lock mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Mode {
    /// Exclusive access, for a mutex or a run-once job.
    All,
    /// To read.
    Read,
    /// To read, and perhaps to write later.
    Upgradeable,
    /// To write.
    Write,
    /// Permits of a semaphore.
    Permits {
        /// How many.
        take: u32,
        /// The client's own limit.
        of: u32,
    },
    /// Exclusive access for this scope.
    Scope(u32),
}

impl Mode {
    /// Returns a random request for permits. Half of them have a random limit instead of the highest.
    pub(super) fn random_permits(rng: &mut fastrand::Rng, highest: u32) -> Self {
        let of = if rng.bool() { highest } else { rng.u32(1..=highest) };
        Self::Permits { take: rng.u32(1..=of), of }
    }

    /// Returns whether changing from `self` to `other` is an upgrade.
    fn is_upgrade_to(self, other: Self) -> bool {
        let size = |mode| match mode {
            Self::Read => 0,
            Self::Upgradeable => 1,
            Self::All | Self::Write | Self::Permits { .. } | Self::Scope(_) => 2,
        };
        size(other) > size(self)
    }
}

/// A step of the specification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Step {
    /// The lock was granted.
    Granted {
        /// The new lease's ID.
        lease_id: LeaseId,
        /// What was asked for.
        mode: Mode,
        /// The token.
        token: u64,
    },
    /// A non-blocking acquire found the lock busy.
    Busy {
        /// What was asked for.
        mode: Mode,
    },
    /// A holder's check succeeded.
    Holds {
        /// The lease.
        lease_id: LeaseId,
        /// The reported token.
        token: u64,
    },
    /// A holder upgraded or downgraded.
    Changed {
        /// The lease.
        lease_id: LeaseId,
        /// The new mode.
        mode: Mode,
        /// The token from here on.
        token: u64,
    },
    /// A lease ended.
    Ended {
        /// The lease.
        lease_id: LeaseId,
    },
    /// The holder marked the run-once job as done.
    Done {
        /// The lease.
        lease_id: LeaseId,
    },
    /// A marker write that was in flight when its lease ended took effect. At most one marker exists at a
    /// time.
    DoneLate,
    /// A caller learned that the job is done.
    AlreadyDone,
    /// The done marker was removed.
    Forgotten,
    /// A caller learned that the job is not done.
    NotDone,
    /// An abandoned or uncertain claim that may still wait or hold. It is never part of an order, but can
    /// justify a `Busy`.
    Uncertain {
        /// What was asked for.
        mode: Mode,
    },
}

/// A sequential specification.
pub trait Model: Copy {
    /// The state between steps, which starts at its default.
    type State: Clone + Eq + Hash + Default;
    /// A state transition.
    type Step: Copy;
    /// What a pending step waits for. It may affect other steps' results.
    type Mode;

    /// Returns the state after `step`, or `None` if the step is illegal. `waiting` lists what others may be
    /// waiting for at that point.
    fn step(
        self,
        state: &Self::State,
        step: Self::Step,
        waiting: impl Iterator<Item = Self::Mode> + Clone,
    ) -> Option<Self::State>;

    /// Returns whether the step is read-only.
    fn is_read_only(step: Self::Step) -> bool;

    /// Returns what the step waits for while it is pending.
    fn waits_for(_step: Self::Step) -> Option<Self::Mode> {
        None
    }

    /// Whether it only waits, and is never part of an order.
    fn only_waits(_step: Self::Step) -> bool {
        false
    }
}

/// The state of one lock.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct State {
    /// Each holder's ID, mode and token, sorted by ID.
    holders: Vec<(LeaseId, Mode, u64)>,
    /// The highest token so far.
    last: u64,
    done: bool,
}

impl Kind {
    /// Returns whether all these modes can be held at once.
    fn are_compatible(self, modes: impl Iterator<Item = Mode> + Clone) -> bool {
        let count = modes.clone().count();
        let of = |wanted| modes.clone().filter(|mode| *mode == wanted).count();
        match self {
            Self::Mutex | Self::Once => count <= 1,
            Self::ReadWrite => count <= 1 || (of(Mode::Write) == 0 && of(Mode::Upgradeable) <= 1),
            Self::Permits(all) => {
                let mut shares = modes
                    .map(|mode| if let Mode::Permits { take, of } = mode { (take, of) } else { (all, all) });
                let taken: u32 = shares.clone().map(|(take, _)| take).sum();
                shares.all(|(_, limit)| taken <= limit)
            }
            Self::Reentrant => modes.clone().all(|mode| modes.clone().next() == Some(mode)),
        }
    }
}

impl Model for Kind {
    type State = State;
    type Step = Step;
    type Mode = Mode;

    fn step(self, state: &State, step: Step, waiting: impl Iterator<Item = Mode> + Clone) -> Option<State> {
        let modes = state.holders.iter().map(|(_, mode, _)| *mode);
        let index_of = |lease_id: LeaseId| state.holders.iter().position(|(other, ..)| *other == lease_id);
        let mut next = state.clone();
        match step {
            Step::Granted { lease_id, mode, token } => {
                let again = self == Self::Reentrant && !state.holders.is_empty();
                let token_ok = if again { token == state.last } else { token > state.last };
                let fits = self.are_compatible(modes.chain([mode])) && index_of(lease_id).is_none();
                if !token_ok || !fits || state.done {
                    return None;
                }
                next.last = token;
                next.holders.push((lease_id, mode, token));
                next.holders.sort_unstable();
            }
            Step::Busy { mode } => {
                // A scope can be blocked by its own earlier lease, whose release has not reached the store
                // yet.
                let own = self == Self::Reentrant && waiting.clone().next().is_some();
                if state.done || (!own && self.are_compatible(modes.chain(waiting).chain([mode]))) {
                    return None;
                }
            }
            Step::Holds { lease_id, token } => {
                index_of(lease_id).filter(|at| state.holders[*at].2 == token)?;
            }
            Step::Changed { lease_id, mode, token } => {
                let at = index_of(lease_id)?;
                let (_, old_mode, old) = next.holders.remove(at);
                let token_ok = if old_mode.is_upgrade_to(mode) { token > state.last } else { token == old };
                let others = next.holders.iter().map(|(_, mode, _)| *mode);
                if !token_ok || !self.are_compatible(others.chain([mode])) {
                    return None;
                }
                next.last = next.last.max(token);
                next.holders.insert(at, (lease_id, mode, token));
            }
            Step::Ended { lease_id } => drop(next.holders.remove(index_of(lease_id)?)),
            Step::Done { .. } | Step::DoneLate if state.done => return None,
            Step::Done { lease_id } => {
                index_of(lease_id)?;
                next.done = true;
            }
            Step::AlreadyDone | Step::Forgotten if !state.done => return None,
            Step::NotDone if state.done => return None,
            Step::AlreadyDone | Step::NotDone => {}
            Step::DoneLate => next.done = true,
            Step::Forgotten => next.done = false,
            Step::Uncertain { .. } => return None,
        }
        Some(next)
    }

    fn is_read_only(step: Step) -> bool {
        matches!(step, Step::Busy { .. } | Step::Holds { .. } | Step::AlreadyDone | Step::NotDone)
    }

    fn waits_for(step: Step) -> Option<Mode> {
        match step {
            Step::Granted { mode, .. } | Step::Changed { mode, .. } | Step::Uncertain { mode } => Some(mode),
            Step::Busy { .. } | Step::Holds { .. } | Step::Ended { .. } | Step::Done { .. } => None,
            Step::DoneLate | Step::AlreadyDone | Step::NotDone | Step::Forgotten => None,
        }
    }

    fn only_waits(step: Step) -> bool {
        matches!(step, Step::Uncertain { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepts(kind: Kind, steps: &[Step]) -> bool {
        let mut state = State::default();
        steps.iter().all(|step| match kind.step(&state, *step, std::iter::empty()) {
            Some(next) => {
                state = next;
                true
            }
            None => false,
        })
    }

    const fn granted(lease_id: LeaseId, mode: Mode, token: u64) -> Step {
        Step::Granted { lease_id, mode, token }
    }

    #[test]
    fn mutex_has_one_holder_and_increasing_tokens() {
        let one = granted(1, Mode::All, 5);
        let two = granted(2, Mode::All, 6);
        let ended = Step::Ended { lease_id: 1 };
        let busy = Step::Busy { mode: Mode::All };
        assert!(accepts(Kind::Mutex, &[one, busy, Step::Holds { lease_id: 1, token: 5 }, ended, two]));
        assert!(!accepts(Kind::Mutex, &[one, two]));
        assert!(!accepts(Kind::Mutex, &[one, ended, busy]));
        assert!(!accepts(Kind::Mutex, &[one, ended, granted(2, Mode::All, 5)]));
        assert!(!accepts(Kind::Mutex, &[one, ended, Step::Holds { lease_id: 1, token: 5 }]));
        assert!(!accepts(Kind::Mutex, &[one, ended, ended]));
    }

    #[test]
    fn readers_share_and_upgrade_needs_a_higher_token() {
        let read = granted(1, Mode::Read, 5);
        let maybe = granted(2, Mode::Upgradeable, 6);
        let write = |token| Step::Changed { lease_id: 2, mode: Mode::Write, token };
        let back = Step::Changed { lease_id: 2, mode: Mode::Read, token: 7 };
        let ended = Step::Ended { lease_id: 1 };
        assert!(accepts(Kind::ReadWrite, &[read, maybe, ended, write(7), back, granted(3, Mode::Read, 8)]));
        assert!(!accepts(Kind::ReadWrite, &[read, maybe, write(7)]));
        assert!(!accepts(Kind::ReadWrite, &[read, maybe, ended, write(6)]));
        assert!(!accepts(Kind::ReadWrite, &[maybe, granted(3, Mode::Upgradeable, 7)]));
        assert!(!accepts(Kind::ReadWrite, &[read, Step::Busy { mode: Mode::Read }]));
        assert!(!accepts(Kind::ReadWrite, &[read, granted(3, Mode::Write, 7)]));
    }

    #[test]
    fn permits_add_up() {
        let some = |lease_id, take| granted(lease_id, Mode::Permits { take, of: 3 }, lease_id.into());
        let busy = |take| Step::Busy { mode: Mode::Permits { take, of: 3 } };
        assert!(accepts(Kind::Permits(3), &[some(1, 2), busy(2), some(2, 1), busy(1)]));
        assert!(!accepts(Kind::Permits(3), &[some(1, 2), some(2, 2)]));
        assert!(!accepts(Kind::Permits(3), &[some(1, 2), busy(1)]));
    }

    #[test]
    fn the_lowest_limit_of_the_holders_applies() {
        let under = |lease_id, of| granted(lease_id, Mode::Permits { take: 1, of }, lease_id.into());
        let ended = Step::Ended { lease_id: 1 };
        assert!(accepts(Kind::Permits(3), &[under(1, 2), under(2, 3), ended, under(3, 3), under(4, 3)]));
        assert!(!accepts(Kind::Permits(3), &[under(1, 2), under(2, 3), under(3, 3)]));
        assert!(!accepts(Kind::Permits(3), &[under(1, 3), under(2, 3), under(3, 2)]));
    }

    #[test]
    fn scope_reacquires_with_the_same_token() {
        let take = |lease_id, scope, token| granted(lease_id, Mode::Scope(scope), token);
        let ended = |lease_id| Step::Ended { lease_id };
        assert!(accepts(Kind::Reentrant, &[take(1, 7, 5), take(2, 7, 5), ended(1), ended(2), take(3, 8, 6)]));
        assert!(!accepts(Kind::Reentrant, &[take(1, 7, 5), take(2, 7, 6)]));
        assert!(!accepts(Kind::Reentrant, &[take(1, 7, 5), take(2, 7, 5), ended(1), take(3, 8, 6)]));
        assert!(!accepts(Kind::Reentrant, &[take(1, 7, 5), ended(1), take(2, 7, 5)]));
    }

    #[test]
    fn finished_job_does_not_run_again() {
        let start = granted(1, Mode::All, 5);
        let done = Step::Done { lease_id: 1 };
        let ended = Step::Ended { lease_id: 1 };
        let again = granted(2, Mode::All, 6);
        assert!(accepts(Kind::Once, &[start, ended, Step::NotDone, again]));
        assert!(accepts(Kind::Once, &[start, done, Step::AlreadyDone, ended, Step::Forgotten, again]));
        assert!(!accepts(Kind::Once, &[start, done, ended, again]));
        assert!(!accepts(Kind::Once, &[start, ended, done]));
        assert!(accepts(Kind::Once, &[start, ended, Step::DoneLate, Step::AlreadyDone]));
        assert!(!accepts(Kind::Once, &[start, done, Step::DoneLate]));
        assert!(!accepts(Kind::Once, &[start, Step::AlreadyDone]));
        assert!(!accepts(Kind::Once, &[start, Step::Forgotten]));
    }
}
