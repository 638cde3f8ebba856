//! Compares the search on small histories with a brute-force checker that tries every order against
//! independently written rules.

use std::collections::BTreeMap;

use super::model::{Kind, LeaseId, Mode, Step};
use super::wgl::{NEVER, Operation, Stamp, search};

/// All kinds, with few permits.
pub(super) const KINDS: [Kind; 5] =
    [Kind::Mutex, Kind::ReadWrite, Kind::Permits(3), Kind::Reentrant, Kind::Once];

/// Returns whether any order is valid, by trying them all.
pub(super) fn allowed(kind: Kind, operations: &[Operation]) -> bool {
    let known: Vec<&Operation> = operations.iter().filter(|one| !uncertain(one)).collect();
    let (must, may): (Vec<&Operation>, Vec<&Operation>) = known.iter().partition(|one| one.to != NEVER);
    // Try every subset of the optional operations.
    (0..1_u32 << may.len()).any(|some| {
        let chosen = may.iter().enumerate().filter(|(at, _)| some & (1 << at) != 0).map(|(_, one)| *one);
        let all: Vec<&Operation> = must.iter().copied().chain(chosen).collect();
        orders(kind, operations, &mut Vec::new(), &all)
    })
}

fn uncertain(operation: &Operation) -> bool {
    matches!(operation.step, Step::Uncertain { .. })
}

/// Returns whether `rest` can follow `before` in some order.
fn orders<'a>(
    kind: Kind,
    all: &'a [Operation],
    before: &mut Vec<&'a Operation>,
    rest: &[&'a Operation],
) -> bool {
    if rest.is_empty() {
        return true;
    }
    (0..rest.len()).any(|at| {
        let mut left = rest.to_vec();
        let next = left.remove(at);
        if left.iter().any(|other| other.to < next.from) {
            return false;
        }
        let good = follows(kind, all, before, next, rest);
        good && {
            before.push(next);
            let found = orders(kind, all, before, &left);
            before.pop();
            found
        }
    })
}

/// Returns the holders after these operations.
fn holders(before: &[&Operation]) -> Vec<(LeaseId, Mode, u64)> {
    let mut found: Vec<(LeaseId, Mode, u64)> = Vec::new();
    for (at, operation) in before.iter().enumerate() {
        let Step::Granted { lease_id, mode, token } = operation.step else { continue };
        let later = || before[at + 1..].iter().map(|other| other.step);
        if later().any(|step| step == Step::Ended { lease_id }) {
            continue;
        }
        let mut changed = later().filter_map(|step| match step {
            Step::Changed { lease_id: other, mode, token } if other == lease_id => Some((mode, token)),
            _ => None,
        });
        let (mode, token) = changed.next_back().unwrap_or((mode, token));
        found.push((lease_id, mode, token));
    }
    found
}

fn excludes(kind: Kind, one: Mode, other: Mode) -> bool {
    match kind {
        Kind::Mutex | Kind::Once => true,
        Kind::ReadWrite => !matches!(
            (one, other),
            (Mode::Read, Mode::Read | Mode::Upgradeable) | (Mode::Upgradeable, Mode::Read)
        ),
        Kind::Permits(_) => false,
        Kind::Reentrant => one != other,
    }
}

fn fit(kind: Kind, modes: &[Mode]) -> bool {
    let taken: u32 =
        modes.iter().map(|mode| if let Mode::Permits { take, .. } = mode { *take } else { 0 }).sum();
    let pairs =
        modes.iter().enumerate().flat_map(|(at, one)| modes[..at].iter().map(move |other| (one, other)));
    let excluded = pairs.into_iter().any(|(one, other)| excludes(kind, *one, *other));
    let exceeded = modes.iter().any(|mode| matches!(mode, Mode::Permits { of, .. } if taken > *of));
    !excluded && !exceeded
}

fn follows(
    kind: Kind,
    all: &[Operation],
    before: &[&Operation],
    next: &Operation,
    rest: &[&Operation],
) -> bool {
    let held = holders(before);
    let modes = |others: &mut dyn Iterator<Item = Mode>, mine: Mode| -> Vec<Mode> {
        held.iter().map(|(_, mode, _)| *mode).chain(others).chain([mine]).collect()
    };
    let given = before.iter().filter_map(|operation| match operation.step {
        Step::Granted { token, .. } | Step::Changed { token, .. } => Some(token),
        _ => None,
    });
    let highest = given.max().unwrap_or(0);
    let mut turns = before.iter().map(|operation| operation.step).filter_map(|step| match step {
        Step::Done { .. } | Step::DoneLate => Some(true),
        Step::Forgotten => Some(false),
        _ => None,
    });
    let done = turns.next_back().unwrap_or(false);
    let mine = |lease_id: LeaseId| held.iter().find(|(other, ..)| *other == lease_id);
    match next.step {
        Step::Granted { lease_id, mode, token } => {
            let again = kind == Kind::Reentrant && !held.is_empty();
            let right = if again { held.iter().all(|(.., has)| *has == token) } else { token > highest };
            right && !done && mine(lease_id).is_none() && fit(kind, &modes(&mut std::iter::empty(), mode))
        }
        Step::Busy { mode } => {
            // The linearization point must precede the end of every remaining operation.
            let moment = rest.iter().map(|operation| operation.to).min().unwrap_or(NEVER);
            let others = all.iter().filter(|other| other.from <= moment).filter_map(|other| {
                let to_come = rest.iter().any(|one| std::ptr::eq(*one, other));
                match other.step {
                    Step::Granted { mode, .. } | Step::Changed { mode, .. } if to_come => Some(mode),
                    Step::Uncertain { mode } if other.to >= next.from => Some(mode),
                    _ => None,
                }
            });
            let others: Vec<Mode> = others.collect();
            let own = kind == Kind::Reentrant && !others.is_empty();
            !done && (own || !fit(kind, &modes(&mut others.into_iter(), mode)))
        }
        Step::Holds { lease_id, token } => mine(lease_id).is_some_and(|(.., has)| *has == token),
        Step::Changed { lease_id, mode, token } => {
            let Some((_, old_mode, old)) = mine(lease_id).copied() else { return false };
            let grows = old_mode != Mode::Write
                && (mode == Mode::Write || old_mode == Mode::Read && mode != Mode::Read);
            let others: Vec<Mode> = held
                .iter()
                .filter(|(other, ..)| *other != lease_id)
                .map(|(_, mode, _)| *mode)
                .chain([mode])
                .collect();
            fit(kind, &others) && if grows { token > highest } else { token == old }
        }
        Step::Ended { lease_id } => mine(lease_id).is_some(),
        Step::Done { lease_id } => !done && mine(lease_id).is_some(),
        Step::AlreadyDone | Step::Forgotten => done,
        Step::NotDone | Step::DoneLate => !done,
        Step::Uncertain { .. } => false,
    }
}

/// Returns a random request for a lock of this kind.
pub(super) fn random_mode(rng: &mut fastrand::Rng, kind: Kind) -> Mode {
    match kind {
        Kind::Mutex | Kind::Once => Mode::All,
        Kind::ReadWrite => [Mode::Read, Mode::Upgradeable, Mode::Write][rng.usize(..3)],
        Kind::Permits(all) => Mode::random_permits(rng, all),
        Kind::Reentrant => Mode::Scope(rng.u32(1..3)),
    }
}

/// Returns a random step over a few leases.
fn random_step(rng: &mut fastrand::Rng, kind: Kind) -> Step {
    let lease_id = rng.u32(1..4);
    let token = rng.u64(1..5);
    let mode = random_mode(rng, kind);
    let turns = kind == Kind::Once;
    match rng.u8(..20) {
        0..8 => Step::Granted { lease_id, mode, token },
        8..10 => Step::Busy { mode },
        10..12 => Step::Holds { lease_id, token },
        12 if kind == Kind::ReadWrite => Step::Changed { lease_id, mode, token },
        13 => Step::Uncertain { mode },
        14 if turns => Step::Done { lease_id },
        15 if turns => Step::AlreadyDone,
        16 if turns => Step::Forgotten,
        17 if turns => [Step::NotDone, Step::DoneLate][rng.usize(..2)],
        _ => Step::Ended { lease_id },
    }
}

/// Generates a valid history: a legal sequence of steps, each widened to an interval.
pub(super) fn valid_history(rng: &mut fastrand::Rng, kind: Kind, max: usize) -> Vec<Operation> {
    let mut operations: Vec<Operation> = Vec::new();
    let mut next = (1, 1);
    for _ in 0..400 {
        if operations.len() == max {
            break;
        }
        let at = 100 + 10 * Stamp::try_from(operations.len()).unwrap();
        let before: Vec<&Operation> = operations.iter().collect();
        let held = holders(&before);
        let mut step = random_step(rng, kind);
        // Use plausible IDs and tokens, so that enough candidates are legal.
        match (&mut step, held.get(rng.usize(..held.len().max(1)))) {
            (Step::Granted { lease_id, token, .. }, of) => {
                *lease_id = next.0;
                *token = of.filter(|_| kind == Kind::Reentrant).map_or(next.1, |(.., token)| *token);
            }
            (Step::Holds { lease_id, token }, Some((has, _, under))) => {
                *lease_id = *has;
                *token = *under;
            }
            (Step::Changed { lease_id, mode, token }, Some((has, old_mode, under))) => {
                *lease_id = *has;
                *token = if *old_mode != Mode::Write && *old_mode < *mode { next.1 } else { *under };
            }
            (Step::Ended { lease_id } | Step::Done { lease_id }, Some((has, ..))) => *lease_id = *has,
            _ => {}
        }
        let operation = Operation { from: at, to: at, step };
        let rest = [&operation];
        if !uncertain(&operation) && follows(kind, &operations, &before, &operation, &rest) {
            if let Step::Granted { token, .. } | Step::Changed { token, .. } = step {
                next = (next.0 + 1, next.1.max(token + 1));
            }
            operations.push(operation);
        }
    }
    for operation in &mut operations {
        operation.from -= rng.u32(..25);
        operation.to += rng.u32(..25);
        if matches!(operation.step, Step::Ended { .. } | Step::Forgotten) && rng.u8(..4) == 0 {
            operation.to = NEVER;
        }
    }
    if rng.u8(..4) == 0 {
        let from = rng.u32(90..160);
        let mode = random_mode(rng, kind);
        operations.push(Operation { from, to: from + rng.u32(..80), step: Step::Uncertain { mode } });
    }
    operations
}

/// Generates arbitrary operations.
fn arbitrary_history(rng: &mut fastrand::Rng, kind: Kind) -> Vec<Operation> {
    let operation = |rng: &mut fastrand::Rng| {
        let from = rng.u32(..30);
        let step = random_step(rng, kind);
        let open =
            rng.u8(..6) == 0 && matches!(step, Step::Ended { .. } | Step::Uncertain { .. } | Step::Forgotten);
        Operation { from, to: if open { NEVER } else { from + rng.u32(..12) }, step }
    };
    (0..rng.usize(1..=6)).map(|_| operation(rng)).collect()
}

#[test]
#[cfg_attr(xtask, tier(full))]
fn search_agrees_with_brute_force() {
    let mut seen: BTreeMap<(Kind, bool), u32> = BTreeMap::new();
    for seed in 0..20_000 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let kind = KINDS[rng.usize(..KINDS.len())];
        let mut operations = match rng.u8(..3) {
            0 => arbitrary_history(&mut rng, kind),
            _ => valid_history(&mut rng, kind, 6),
        };
        if rng.u8(..3) > 0 {
            // Nearly valid histories are the hardest to check.
            let at = rng.usize(..operations.len());
            operations[at].from = rng.u32(..=operations[at].from);
            operations.swap_remove(rng.usize(..operations.len()));
        }
        let found = search(kind, &operations, 100_000);
        let brute = allowed(kind, &operations);
        assert_eq!(found.is_allowed(), brute, "seed {seed}: {kind:?} {operations:#?} {found:?}");
        *seen.entry((kind, brute)).or_default() += 1;
    }
    println!("20000 small histories: {seen:?}");
    assert_eq!(seen.len(), KINDS.len() * 2, "{seen:?}");
    assert!(seen.values().all(|times| *times >= 300), "each verdict must be met often: {seen:?}");
}
