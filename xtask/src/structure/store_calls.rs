//! Limits which files of the library call which store method, and which may name a store crate.

use crate::Result;
use crate::sources::{self, Files};

const LIBRARY: &str = "crates/leasehold/src/";
/// Each store method, and the files that may call it. Primitives go through the engine instead.
const CALLERS: &[(&str, &[&str])] = &[
    ("claim", &["engine/ops/driver.rs", "client/direct.rs"]),
    ("claim_all", &["engine/ops/driver.rs"]),
    ("claim_fresh", &["engine/ops/first.rs"]),
    ("changed", &["engine/ops/request.rs", "engine/ops/trial.rs"]),
    ("renew", &["engine/ops/renew.rs"]),
    ("release", &["engine/ops/release.rs", "client/direct.rs"]),
    ("release_settled", &["engine/ops/release.rs"]),
];
/// Stores that wrap other stores, and so forward every call.
const WRAPPERS: &[&str] = &["sim/fault_store.rs"];
/// The only file that may name a store crate.
const OPEN: &str = "store/open.rs";

/// `stores` are the store crates, as code spells them.
pub(super) fn check(files: &Files, stores: &[String]) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for (path, text) in sources::rust(files, LIBRARY) {
        let file = &path[LIBRARY.len()..];
        let tokens = sources::tokens(path, text)?;
        for store in stores.iter().filter(|store| file != OPEN && tokens.contains(store)) {
            problems.push(format!("{path}: names the store crate {store}; only {OPEN} may"));
        }
        if WRAPPERS.iter().any(|wrapper| file.starts_with(wrapper)) {
            continue;
        }
        for (method, callers) in CALLERS.iter().filter(|(_, callers)| !callers.contains(&file)) {
            // A lease's `release()` and a channel's `changed()` take no arguments; store methods do.
            if tokens.windows(4).any(|call| call[..3] == [".", *method, "("] && call[3] != ")") {
                problems
                    .push(format!("{path}: calls the store's `{method}`; only {} may", callers.join(", ")));
            }
        }
    }
    Ok(problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_store_calls_and_store_crates_outside_their_files() {
        let problems = |file: &str, text: &str| {
            let files = sources::fixture(&[(&format!("{LIBRARY}{file}"), text)]);
            check(&files, &["leasehold_redis".to_owned()]).unwrap().len()
        };
        let calls = "fn f() { select! { a = store.claim(&c) => lease.release() } }";
        assert_eq!(
            ["lease.rs", "engine/ops/driver.rs", "sim/fault_store.rs"].map(|file| problems(file, calls)),
            [1, 0, 0]
        );
        assert_eq!(["lease.rs", OPEN].map(|file| problems(file, "use leasehold_redis::Store;")), [1, 0]);
    }
}
