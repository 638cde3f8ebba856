//! The test cases, grouped by the clause of the store contract that they check.

use std::pin::Pin;

use crate::Check;
use crate::context::Bench;
use crate::requirement::Need;

mod batch;
mod cancellation;
mod clocks;
mod conversion;
mod cooldown;
mod exclusion;
mod idempotence;
mod inspect;
mod ledger;
mod lock_delay;
mod model;
mod renewal;
mod tokens;
mod transfer;
mod try_acquire;
mod upgrade;
mod waiter_ttl;
mod waits;
mod workload;

/// One test case.
#[derive(Debug)]
pub(crate) struct Case {
    /// `cNN_` followed by the expected behaviour, where NN is the contract clause.
    pub(crate) name: &'static str,
    pub(crate) needs: &'static [Need],
    pub(crate) run: for<'a> fn(&'a Bench) -> Pin<Box<dyn Future<Output = Check> + 'a>>,
}

impl Case {
    /// Returns the contract clause that this case checks, or `None` if it has no number.
    pub(crate) fn line(&self) -> Option<u8> {
        self.name.strip_prefix('c')?.get(..2)?.parse().ok()
    }

    /// Returns whether the case is likely to spend most of its time waiting for something to expire.
    pub(crate) fn waits(&self) -> bool {
        self.needs.iter().any(|need| matches!(need, Need::Expiry | Need::PerClaim | Need::Closing))
    }
}

/// Declares a list of cases from each function's name and requirements.
macro_rules! cases {
    ($($case:ident [$($need:ident),*],)+) => {
        pub(crate) const CASES: &[$crate::cases::Case] = &[$($crate::cases::Case {
            name: stringify!($case),
            needs: &[$($crate::requirement::Need::$need),*],
            run: |bench| Box::pin($case(bench)),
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
        clocks::CASES,
        cancellation::CASES,
        cooldown::CASES,
        inspect::CASES,
        batch::CASES,
        upgrade::CASES,
        conversion::CASES,
        transfer::CASES,
        lock_delay::CASES,
        ledger::CASES,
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
    fn lines() -> Vec<u8> {
        let contract = include_str!("../../core/src/store.rs");
        let numbered = contract.lines().filter_map(|line| {
            let (number, rest) = line.strip_prefix("/// ")?.split_once(". ")?;
            if rest.starts_with("**") { number.parse().ok() } else { None }
        });
        numbered.collect()
    }

    #[test]
    fn the_lines_of_the_contract_are_those_that_the_suite_knows() {
        assert_eq!(lines(), (1..=crate::LINES).collect::<Vec<_>>());
    }

    #[test]
    fn every_line_of_the_contract_has_a_case() {
        for line in lines() {
            assert!(all().any(|case| case.line() == Some(line)), "line {line} of the contract has no case");
        }
    }

    #[test]
    fn every_name_is_there_once_and_its_number_is_a_line_of_the_contract() {
        let mut names = HashSet::new();
        for case in all() {
            assert!(names.insert(case.name), "{} is there twice", case.name);
            let unnumbered = ["close_", "ledger_", "random_", "workload_"];
            let known = case.line().is_some_and(|line| lines().contains(&line));
            assert!(known || unnumbered.iter().any(|start| case.name.starts_with(start)), "{}", case.name);
        }
    }
}
