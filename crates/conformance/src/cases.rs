//! The test cases, grouped by the clause of the store contract that they check.

use std::pin::Pin;

use crate::Check;
use crate::context::Context;
use crate::requirement::Requirement;

mod batch;
mod cancellation;
mod clocks;
mod combined;
mod conversion;
mod cooldown;
mod exclusion;
mod fresh;
mod idempotence;
mod inspect;
mod ledger;
mod limits;
mod lock_delay;
mod model;
mod renewal;
mod sweeper;
mod tokens;
mod transfer;
mod try_acquire;
mod upgrade;
mod waiter_ttl;
mod waits;
mod woken;
mod workload;

/// One test case.
#[derive(Debug)]
pub(crate) struct Case {
    /// `cNN_` followed by the expected behaviour, where NN is the contract clause.
    pub(crate) name: &'static str,
    pub(crate) requires: &'static [Requirement],
    pub(crate) run: for<'a> fn(&'a Context) -> Pin<Box<dyn Future<Output = Check> + 'a>>,
}

impl Case {
    /// Returns the contract clause that this case checks, or `None` if it has no number.
    pub(crate) fn clause(&self) -> Option<u8> {
        self.name.strip_prefix('c')?.get(..2)?.parse().ok()
    }

    /// Returns whether the case is likely to spend most of its time waiting for something to expire.
    pub(crate) fn waits(&self) -> bool {
        self.requires.iter().any(|requirement| {
            matches!(requirement, Requirement::Expiry | Requirement::PerClaim | Requirement::Cooldown)
        })
    }
}

/// Declares a list of cases from each function's name and requirements.
macro_rules! cases {
    ($($case:ident [$($requirement:ident),*],)+) => {
        pub(crate) const CASES: &[$crate::cases::Case] = &[$($crate::cases::Case {
            name: stringify!($case),
            requires: &[$($crate::requirement::Requirement::$requirement),*],
            run: |ctx| Box::pin($case(ctx)),
        }),+];
    };
}
pub(crate) use cases;

/// Returns all cases.
pub(crate) fn all() -> impl Iterator<Item = &'static Case> {
    let all: [&[Case]; _] = [
        idempotence::CASES,
        try_acquire::CASES,
        exclusion::CASES,
        tokens::CASES,
        waits::CASES,
        renewal::CASES,
        waiter_ttl::CASES,
        woken::CASES,
        clocks::CASES,
        cancellation::CASES,
        cooldown::CASES,
        limits::CASES,
        inspect::CASES,
        batch::CASES,
        upgrade::CASES,
        conversion::CASES,
        transfer::CASES,
        lock_delay::CASES,
        fresh::CASES,
        ledger::CASES,
        combined::CASES,
        sweeper::CASES,
        model::CASES,
        workload::CASES,
    ];
    all.into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    /// Returns the clause numbers in the `Store` trait's documentation.
    fn clauses() -> Vec<u8> {
        let contract = include_str!("../../core/src/store.rs");
        let numbered = contract.lines().filter_map(|line| {
            let (number, rest) = line.strip_prefix("/// ")?.split_once(". ")?;
            if rest.starts_with("**") { number.parse().ok() } else { None }
        });
        numbered.collect()
    }

    #[test]
    fn clause_count_matches_the_contract() {
        assert_eq!(clauses(), (1..=crate::CLAUSES).collect::<Vec<_>>());
    }

    #[test]
    fn every_clause_has_a_case() {
        for clause in clauses() {
            assert!(
                all().any(|case| case.clause() == Some(clause)),
                "clause {clause} of the contract has no case"
            );
        }
    }

    #[test]
    fn case_names_are_unique_and_name_a_clause() {
        let mut names = HashSet::new();
        for case in all() {
            assert!(names.insert(case.name), "{} is listed twice", case.name);
            let unnumbered = ["close_", "combined_", "ledger_", "random_", "workload_"];
            let known = case.clause().is_some_and(|clause| clauses().contains(&clause));
            assert!(known || unnumbered.iter().any(|start| case.name.starts_with(start)), "{}", case.name);
        }
    }
}
