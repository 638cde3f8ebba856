//! The sequential specification of each primitive: which holders may coexist and how tokens increase.

use std::hash::Hash;

/// Identifies a lease within a history.
pub type Hold = u32;

/// A lock primitive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    /// One holder at a time, with increasing tokens.
    Mutex,
    /// Any number of readers, or one writer.
    ReadWrite,
    /// A semaphore with this many permits.
    Permits(u32),
    /// One scope at a time, which may reacquire the lock with the same token.
    Reentrant,
    /// A job that runs to completion only once.
    Once,
}

/// A requested lock mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Want {
    /// Exclusive access, for a mutex or a run-once job.
    All,
    /// To read.
    Read,
    /// To read, and perhaps to write later.
    Upgradeable,
    /// To write.
    Write,
    /// This many permits.
    Permits(u32),
    /// Exclusive access for this scope.
    Scope(u32),
}

impl Want {
    /// Returns whether changing from `self` to `other` is an upgrade.
    fn grows_to(self, other: Self) -> bool {
        let size = |want| match want {
            Self::Read => 0,
            Self::Upgradeable => 1,
            Self::All | Self::Write | Self::Permits(_) | Self::Scope(_) => 2,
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
        hold: Hold,
        /// What was asked for.
        want: Want,
        /// The token.
        token: u64,
    },
    /// A non-blocking acquire found the lock busy.
    Busy {
        /// What was asked for.
        want: Want,
    },
    /// A holder's check succeeded.
    Holds {
        /// The lease.
        hold: Hold,
        /// The reported token.
        token: u64,
    },
    /// A holder upgraded or downgraded.
    Changed {
        /// The lease.
        hold: Hold,
        /// The new mode.
        want: Want,
        /// The token from here on.
        token: u64,
    },
    /// A lease ended.
    Ended {
        /// The lease.
        hold: Hold,
    },
    /// The holder marked the run-once job as done.
    Done {
        /// The lease.
        hold: Hold,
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
    Lurks {
        /// What was asked for.
        want: Want,
    },
}

/// A sequential specification.
pub trait Rules: Copy {
    /// The state between steps, which starts at its default.
    type State: Clone + Eq + Hash + Default;
    /// A state transition.
    type Step: Copy;
    /// What a pending step waits for. It may affect other steps' results.
    type Want;

    /// Returns the state after `step`, or `None` if the step is illegal. `in_line` lists what others may be
    /// waiting for at that point.
    fn step(
        self,
        state: &Self::State,
        step: Self::Step,
        in_line: impl Iterator<Item = Self::Want> + Clone,
    ) -> Option<Self::State>;

    /// Returns whether the step is read-only.
    fn only_looks(step: Self::Step) -> bool;

    /// Returns what the step waits for while it is pending.
    fn waits_for(_step: Self::Step) -> Option<Self::Want> {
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
    holders: Vec<(Hold, Want, u64)>,
    /// The highest token so far.
    last: u64,
    done: bool,
}

impl Kind {
    /// Returns whether all these modes can be held at once.
    fn together(self, wants: impl Iterator<Item = Want> + Clone) -> bool {
        let count = wants.clone().count();
        let of = |wanted| wants.clone().filter(|want| *want == wanted).count();
        match self {
            Self::Mutex | Self::Once => count <= 1,
            Self::ReadWrite => count <= 1 || (of(Want::Write) == 0 && of(Want::Upgradeable) <= 1),
            Self::Permits(all) => {
                let taken = wants.map(|want| if let Want::Permits(some) = want { some } else { all });
                taken.sum::<u32>() <= all
            }
            Self::Reentrant => wants.clone().all(|want| wants.clone().next() == Some(want)),
        }
    }
}

impl Rules for Kind {
    type State = State;
    type Step = Step;
    type Want = Want;

    fn step(self, state: &State, step: Step, in_line: impl Iterator<Item = Want> + Clone) -> Option<State> {
        let wants = state.holders.iter().map(|(_, want, _)| *want);
        let place = |hold: Hold| state.holders.iter().position(|(other, ..)| *other == hold);
        let mut next = state.clone();
        match step {
            Step::Granted { hold, want, token } => {
                let again = self == Self::Reentrant && !state.holders.is_empty();
                let right = if again { token == state.last } else { token > state.last };
                let fits = self.together(wants.chain([want])) && place(hold).is_none();
                if !right || !fits || state.done {
                    return None;
                }
                next.last = token;
                next.holders.push((hold, want, token));
                next.holders.sort_unstable();
            }
            Step::Busy { want } => {
                // A scope can be blocked by its own earlier lease, whose release has not reached the store
                // yet.
                let own = self == Self::Reentrant && in_line.clone().next().is_some();
                if state.done || (!own && self.together(wants.chain(in_line).chain([want]))) {
                    return None;
                }
            }
            Step::Holds { hold, token } => {
                place(hold).filter(|at| state.holders[*at].2 == token)?;
            }
            Step::Changed { hold, want, token } => {
                let at = place(hold)?;
                let (_, had, old) = next.holders.remove(at);
                let right = if had.grows_to(want) { token > state.last } else { token == old };
                let others = next.holders.iter().map(|(_, want, _)| *want);
                if !right || !self.together(others.chain([want])) {
                    return None;
                }
                next.last = next.last.max(token);
                next.holders.insert(at, (hold, want, token));
            }
            Step::Ended { hold } => drop(next.holders.remove(place(hold)?)),
            Step::Done { .. } | Step::DoneLate if state.done => return None,
            Step::Done { hold } => {
                place(hold)?;
                next.done = true;
            }
            Step::AlreadyDone | Step::Forgotten if !state.done => return None,
            Step::NotDone if state.done => return None,
            Step::AlreadyDone | Step::NotDone => {}
            Step::DoneLate => next.done = true,
            Step::Forgotten => next.done = false,
            Step::Lurks { .. } => return None,
        }
        Some(next)
    }

    fn only_looks(step: Step) -> bool {
        matches!(step, Step::Busy { .. } | Step::Holds { .. } | Step::AlreadyDone | Step::NotDone)
    }

    fn waits_for(step: Step) -> Option<Want> {
        match step {
            Step::Granted { want, .. } | Step::Changed { want, .. } | Step::Lurks { want } => Some(want),
            Step::Busy { .. } | Step::Holds { .. } | Step::Ended { .. } | Step::Done { .. } => None,
            Step::DoneLate | Step::AlreadyDone | Step::NotDone | Step::Forgotten => None,
        }
    }

    fn only_waits(step: Step) -> bool {
        matches!(step, Step::Lurks { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plays(kind: Kind, steps: &[Step]) -> bool {
        let mut state = State::default();
        steps.iter().all(|step| match kind.step(&state, *step, std::iter::empty()) {
            Some(next) => {
                state = next;
                true
            }
            None => false,
        })
    }

    const fn granted(hold: Hold, want: Want, token: u64) -> Step {
        Step::Granted { hold, want, token }
    }

    #[test]
    fn mutex_has_one_holder_and_increasing_tokens() {
        let (one, two) = (granted(1, Want::All, 5), granted(2, Want::All, 6));
        let (ended, busy) = (Step::Ended { hold: 1 }, Step::Busy { want: Want::All });
        assert!(plays(Kind::Mutex, &[one, busy, Step::Holds { hold: 1, token: 5 }, ended, two]));
        assert!(!plays(Kind::Mutex, &[one, two]));
        assert!(!plays(Kind::Mutex, &[one, ended, busy]));
        assert!(!plays(Kind::Mutex, &[one, ended, granted(2, Want::All, 5)]));
        assert!(!plays(Kind::Mutex, &[one, ended, Step::Holds { hold: 1, token: 5 }]));
        assert!(!plays(Kind::Mutex, &[one, ended, ended]));
    }

    #[test]
    fn readers_share_and_upgrade_needs_a_higher_token() {
        let (read, maybe) = (granted(1, Want::Read, 5), granted(2, Want::Upgradeable, 6));
        let write = |token| Step::Changed { hold: 2, want: Want::Write, token };
        let back = Step::Changed { hold: 2, want: Want::Read, token: 7 };
        let ended = Step::Ended { hold: 1 };
        assert!(plays(Kind::ReadWrite, &[read, maybe, ended, write(7), back, granted(3, Want::Read, 8)]));
        assert!(!plays(Kind::ReadWrite, &[read, maybe, write(7)]));
        assert!(!plays(Kind::ReadWrite, &[read, maybe, ended, write(6)]));
        assert!(!plays(Kind::ReadWrite, &[maybe, granted(3, Want::Upgradeable, 7)]));
        assert!(!plays(Kind::ReadWrite, &[read, Step::Busy { want: Want::Read }]));
        assert!(!plays(Kind::ReadWrite, &[read, granted(3, Want::Write, 7)]));
    }

    #[test]
    fn permits_add_up() {
        let some = |hold, permits| granted(hold, Want::Permits(permits), hold.into());
        let busy = |permits| Step::Busy { want: Want::Permits(permits) };
        assert!(plays(Kind::Permits(3), &[some(1, 2), busy(2), some(2, 1), busy(1)]));
        assert!(!plays(Kind::Permits(3), &[some(1, 2), some(2, 2)]));
        assert!(!plays(Kind::Permits(3), &[some(1, 2), busy(1)]));
    }

    #[test]
    fn scope_reacquires_with_the_same_token() {
        let take = |hold, scope, token| granted(hold, Want::Scope(scope), token);
        let ended = |hold| Step::Ended { hold };
        assert!(plays(Kind::Reentrant, &[take(1, 7, 5), take(2, 7, 5), ended(1), ended(2), take(3, 8, 6)]));
        assert!(!plays(Kind::Reentrant, &[take(1, 7, 5), take(2, 7, 6)]));
        assert!(!plays(Kind::Reentrant, &[take(1, 7, 5), take(2, 7, 5), ended(1), take(3, 8, 6)]));
        assert!(!plays(Kind::Reentrant, &[take(1, 7, 5), ended(1), take(2, 7, 5)]));
    }

    #[test]
    fn finished_job_does_not_run_again() {
        let (start, done) = (granted(1, Want::All, 5), Step::Done { hold: 1 });
        let (ended, again) = (Step::Ended { hold: 1 }, granted(2, Want::All, 6));
        assert!(plays(Kind::Once, &[start, ended, Step::NotDone, again]));
        assert!(plays(Kind::Once, &[start, done, Step::AlreadyDone, ended, Step::Forgotten, again]));
        assert!(!plays(Kind::Once, &[start, done, ended, again]));
        assert!(!plays(Kind::Once, &[start, ended, done]));
        assert!(plays(Kind::Once, &[start, ended, Step::DoneLate, Step::AlreadyDone]));
        assert!(!plays(Kind::Once, &[start, done, Step::DoneLate]));
        assert!(!plays(Kind::Once, &[start, Step::AlreadyDone]));
        assert!(!plays(Kind::Once, &[start, Step::Forgotten]));
    }
}
