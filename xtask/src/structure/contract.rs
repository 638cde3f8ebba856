//! Each numbered clause of the store contract has a conformance case, and each case has a clause.

use std::collections::BTreeSet;

use crate::Result;
use crate::sources::{self, Files};

const CONTRACT: &str = "crates/core/src/store.rs";
const SUITE: &str = "crates/conformance/src/";

pub(super) fn check(files: &Files) -> Result<Vec<String>> {
    // A clause starts with `/// 7. `, and its cases are named `c07_..`.
    let clause = |line: &str| line.strip_prefix("/// ")?.split_once(". ")?.0.parse::<u32>().ok();
    let case = |name: &str| name.strip_prefix('c')?.split_once('_')?.0.parse::<u32>().ok();
    let clauses: BTreeSet<u32> = super::required(files, CONTRACT)?.lines().filter_map(clause).collect();
    if clauses.is_empty() {
        return Err(format!("{CONTRACT} has no numbered clause").into());
    }
    let mut cases = BTreeSet::new();
    for (path, text) in sources::rust(files, SUITE) {
        for item in sources::items(path, text)? {
            if let syn::Item::Fn(function) = item {
                cases.extend(case(&function.sig.ident.to_string()));
            }
        }
    }
    let untested =
        clauses.difference(&cases).map(|n| format!("{CONTRACT}: clause {n} has no case in {SUITE}"));
    let unknown = cases.difference(&clauses).map(|n| format!("{SUITE}: {CONTRACT} has no clause {n}"));
    Ok(untested.chain(unknown).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_a_clause_without_a_case_and_a_case_without_a_clause() {
        let contract = "/// 1. Once.\n///    3. Indented.\n/// 2. Twice.\n";
        let cases = "async fn c01_once() {}\n// fn c02_comment\nfn c16_x() {}\nfn cancel_it() {}";
        let found =
            check(&sources::fixture(&[(CONTRACT, contract), (&format!("{SUITE}a.rs"), cases)])).unwrap();
        assert!(
            matches!(&found[..], [a, b] if a.contains("clause 2 ") && b.ends_with("clause 16")),
            "{found:?}"
        );
    }
}
