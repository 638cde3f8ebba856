//! Mutates valid histories and checks that the search rejects each, unless brute force finds it still valid.
#![cfg_attr(xtask, tier(full))]

use std::collections::BTreeMap;

use super::brute_force::{KINDS, allowed, random_mode, valid_history};
use super::model::{Kind, Mode, Step};
use super::stores::memory_with_faults;
use super::suite;
use super::wgl::{NEVER, Operation, Stamp, search};

/// A change to a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Mutation {
    /// Two grants have each other's tokens.
    TokensSwapped,
    /// Two grants have one token.
    TokenTwice,
    /// A grant's token decreases.
    TokenDecreased,
    /// A second holder is granted the lock.
    GrantedTwice,
    /// A grant is missing.
    GrantLost,
    /// A lease's end is missing.
    EndLost,
    /// A lease ended later.
    EndLate,
    /// A lease ended twice.
    EndTwice,
    /// A grant came earlier.
    GrantEarly,
    /// A spurious `Busy`.
    SpuriousBusy,
    /// A check succeeds after the lease ended.
    HoldsAfterEnd,
    /// A check returns a different token.
    HoldsOther,
    /// A grant has a stronger mode, or a different scope.
    StrongerMode,
    /// What is done is done again.
    DoneAgain,
    /// A job is reported done too early.
    DoneEarly,
}

use Mutation::{
    DoneAgain, DoneEarly, EndLate, EndLost, EndTwice, GrantEarly, GrantLost, GrantedTwice, HoldsAfterEnd,
    HoldsOther, SpuriousBusy, StrongerMode, TokenDecreased, TokenTwice, TokensSwapped,
};

const ALL: [Mutation; 15] = [
    TokensSwapped,
    TokenTwice,
    TokenDecreased,
    GrantedTwice,
    GrantLost,
    EndLost,
    EndLate,
    EndTwice,
    GrantEarly,
    SpuriousBusy,
    HoldsAfterEnd,
    HoldsOther,
    StrongerMode,
    DoneAgain,
    DoneEarly,
];

fn places(operations: &[Operation], wanted: fn(Step) -> bool) -> Vec<usize> {
    (0..operations.len()).filter(|at| wanted(operations[*at].step)).collect()
}

fn granted(step: Step) -> bool {
    matches!(step, Step::Granted { .. })
}

fn ended(step: Step) -> bool {
    matches!(step, Step::Ended { .. })
}

fn token(step: &mut Step) -> Option<&mut u64> {
    match step {
        Step::Granted { token, .. } | Step::Holds { token, .. } | Step::Changed { token, .. } => Some(token),
        _ => None,
    }
}

/// Applies a mutation, or returns `None` if it does not apply.
fn mutate(
    mutation: Mutation,
    rng: &mut fastrand::Rng,
    kind: Kind,
    operations: &[Operation],
) -> Option<Vec<Operation>> {
    let mut next = operations.to_vec();
    let pick = |rng: &mut fastrand::Rng, places: &[usize]| {
        (!places.is_empty()).then(|| places[rng.usize(..places.len())])
    };
    let grants = places(operations, granted);
    let end = operations.iter().map(|one| one.to).filter(|to| *to != NEVER).max()?;
    let point = |at: Stamp, step| Operation { from: at, to: at, step };
    match mutation {
        TokensSwapped => {
            let one = pick(rng, &grants)?;
            let other = pick(rng, &grants.iter().copied().filter(|at| *at != one).collect::<Vec<_>>())?;
            let mine = *token(&mut next[one].step)?;
            let theirs = *token(&mut next[other].step)?;
            *token(&mut next[one].step)? = theirs;
            *token(&mut next[other].step)? = mine;
        }
        TokenTwice => {
            let one = pick(rng, &grants)?;
            let other = pick(rng, &grants.iter().copied().filter(|at| *at != one).collect::<Vec<_>>())?;
            *token(&mut next[one].step)? = *token(&mut next[other].step)?;
        }
        TokenDecreased => *token(&mut next[*grants.last()?].step)? = 0,
        GrantedTwice => {
            let Operation { from, to, step: Step::Granted { mode, token, .. } } = next[pick(rng, &grants)?]
            else {
                return None;
            };
            next.push(Operation { from, to, step: Step::Granted { lease_id: 99, mode, token: token + 1 } });
        }
        GrantLost => drop(next.remove(pick(rng, &grants)?)),
        EndLost => drop(next.remove(pick(rng, &places(operations, ended))?)),
        EndLate => {
            let at = pick(rng, &places(operations, ended))?;
            next[at].from = end + 1;
            next[at].to = end + 2;
        }
        EndTwice => {
            let at = pick(rng, &places(operations, ended))?;
            next.push(Operation { to: end.max(next[at].from), ..next[at] });
        }
        GrantEarly => {
            let at = pick(rng, &grants)?;
            next[at].from = 0;
            next[at].to = 0;
        }
        SpuriousBusy => {
            next.push(point(rng.u32(..=end + 1), Step::Busy { mode: random_mode(rng, kind) }));
        }
        HoldsAfterEnd => {
            let Step::Ended { lease_id } = next[pick(rng, &places(operations, ended))?].step else {
                return None;
            };
            let of = |step: Step| {
                if let Step::Granted { lease_id: other, token, .. } = step {
                    (other == lease_id).then_some(token)
                } else {
                    None
                }
            };
            let token = next.iter().find_map(|one| of(one.step))?;
            next.push(point(end + 1, Step::Holds { lease_id, token }));
        }
        HoldsOther => {
            let at = pick(rng, &places(operations, |step| matches!(step, Step::Holds { .. })))?;
            *token(&mut next[at].step)? += 1;
        }
        StrongerMode => {
            let at = pick(rng, &grants)?;
            let Step::Granted { mode, .. } = &mut next[at].step else { return None };
            *mode = match (kind, *mode) {
                (Kind::ReadWrite, Mode::Read | Mode::Upgradeable) => Mode::Write,
                (Kind::Permits(_), Mode::Permits { take, of }) if take < of => Mode::Permits { take: of, of },
                (Kind::Reentrant, Mode::Scope(scope)) => Mode::Scope(scope + 7),
                _ => return None,
            };
        }
        DoneAgain => {
            let at = pick(rng, &places(operations, |step| matches!(step, Step::Done { .. })))?;
            let after = next[at].to;
            next.push(point(after + 1, Step::Granted { lease_id: 99, mode: Mode::All, token: 999 }));
        }
        DoneEarly => {
            pick(rng, &places(operations, |step| step == Step::AlreadyDone))?;
            next.push(point(0, Step::AlreadyDone));
        }
    }
    Some(next)
}

#[test]
fn search_agrees_with_brute_force_on_mutated_histories() {
    let mut seen: BTreeMap<Mutation, (u32, u32)> = BTreeMap::new();
    for seed in 0..6_000 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let kind = KINDS[rng.usize(..KINDS.len())];
        let operations = valid_history(&mut rng, kind, 6);
        assert!(search(kind, &operations, 100_000).is_allowed(), "seed {seed}: {kind:?} {operations:#?}");
        for mutation in ALL {
            let Some(mutated) = mutate(mutation, &mut rng, kind, &operations) else { continue };
            let found = search(kind, &mutated, 100_000);
            let brute = allowed(kind, &mutated);
            assert_eq!(
                found.is_allowed(),
                brute,
                "seed {seed}, {mutation:?}: {kind:?} {mutated:#?} {found:?}"
            );
            let (rejected, legal) = seen.entry(mutation).or_default();
            *if brute { legal } else { rejected } += 1;
        }
    }
    let sum = |of: fn(&(u32, u32)) -> u32| seen.values().map(of).sum::<u32>();
    let rejected = sum(|seen| seen.0);
    let legal = sum(|seen| seen.1);
    println!("{rejected} mutants rejected, {legal} still valid: {seen:?}");
    assert_eq!(seen.len(), ALL.len(), "{seen:?}");
    assert!(seen.values().all(|(rejected, _)| *rejected >= 100), "each must be met often: {seen:?}");
}

/// Returns mutations that are invalid in any history. Stamps are doubled to make room between events.
fn invalid_mutations(operations: &[Operation], kind: Kind) -> Vec<(Mutation, Vec<Operation>)> {
    let wide = |stamp: Stamp| if stamp == NEVER { NEVER } else { 10 + stamp * 2 };
    let wider = |one: &Operation| Operation { from: wide(one.from), to: wide(one.to), step: one.step };
    let all: Vec<Operation> = operations.iter().map(wider).collect();
    let end = all.iter().map(|one| one.to).filter(|to| *to != NEVER).max().unwrap_or(0);
    let mut found = Vec::new();
    let with = |more: Operation| [&all[..], &[more]].concat();
    let point = |at: Stamp, step| Operation { from: at, to: at, step };
    found.push((
        SpuriousBusy,
        with(point(1, Step::Busy { mode: random_mode(&mut fastrand::Rng::with_seed(1), kind) })),
    ));
    for (at, one) in all.iter().enumerate() {
        match one.step {
            Step::Holds { lease_id, token } => {
                let mut other = all.clone();
                other[at].step = Step::Holds { lease_id, token: token + 1 };
                found.push((HoldsOther, other));
                let rest = all.iter().copied();
                let ungranted = |other: &Operation| !matches!(other.step, Step::Granted { lease_id: id, .. } if id == lease_id);
                found.push((GrantLost, rest.filter(ungranted).collect()));
                let again = |other: &&Operation| {
                    other.from > one.to
                        && matches!(other.step, Step::Holds { lease_id: held, .. } if held == lease_id)
                };
                let mode = match kind {
                    Kind::Mutex | Kind::Once => Mode::All,
                    Kind::ReadWrite => Mode::Write,
                    Kind::Permits(all) => Mode::Permits { take: all, of: all },
                    Kind::Reentrant => Mode::Scope(99),
                };
                if all.iter().any(|other| again(&other)) {
                    let intruder = Step::Granted { lease_id: 9999, mode, token: token + 1 };
                    found.push((GrantedTwice, with(point(one.to + 1, intruder))));
                }
            }
            Step::Ended { lease_id } => {
                if one.to != NEVER {
                    let token = all.iter().find_map(|other| match other.step {
                        Step::Granted { lease_id: id, token, .. } if id == lease_id => Some(token),
                        _ => None,
                    });
                    let holds = Step::Holds { lease_id, token: token.unwrap_or(1) };
                    found.push((HoldsAfterEnd, with(point(end + 1, holds))));
                    found.push((EndTwice, with(Operation { from: one.from, to: end, step: one.step })));
                }
                let exclusive = |other: &&Operation| {
                    let mode = if let Step::Granted { mode, .. } = other.step { Some(mode) } else { None };
                    other.from > one.to && matches!(mode, Some(Mode::All | Mode::Write))
                };
                if all.iter().any(|other| exclusive(&other)) {
                    let mut lost = all.clone();
                    lost.remove(at);
                    found.push((EndLost, lost));
                }
            }
            Step::Granted { token, .. } if kind != Kind::Reentrant => {
                for (place, other) in all.iter().enumerate().filter(|(_, other)| other.from > one.to) {
                    if let Step::Granted { lease_id, mode, token: theirs } = other.step {
                        let mut twice = all.clone();
                        twice[place].step = Step::Granted { lease_id, mode, token };
                        found.push((TokenTwice, twice.clone()));
                        if let Step::Granted { token, .. } = &mut twice[at].step {
                            *token = theirs;
                        }
                        found.push((TokensSwapped, twice));
                        break;
                    }
                }
            }
            _ => {}
        }
    }
    found
}

#[test]
fn invalid_mutations_of_real_histories_are_rejected() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut seen: BTreeMap<Mutation, u32> = BTreeMap::new();
    for seed in 1..=25 {
        let (_, histories) = runtime.block_on(suite::run_seed(&memory_with_faults(), seed)).unwrap();
        for history in histories {
            for (mutation, mutated) in invalid_mutations(&history.operations, history.kind) {
                let found = search(history.kind, &mutated, 1_000_000);
                assert!(
                    matches!(found, super::wgl::Verdict::Forbidden { .. }),
                    "seed {seed}, {mutation:?}: {:?} {mutated:#?} {found:?}",
                    history.kind
                );
                *seen.entry(mutation).or_default() += 1;
            }
        }
    }
    println!("rejected: {seen:?}");
    assert!(seen.len() >= 8 && seen.values().all(|times| *times >= 20), "{seen:?}");
}
