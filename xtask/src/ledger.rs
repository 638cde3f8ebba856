//! The result tables of `docs/proof.md`. Each row holds a digest of the code that it tested, so that `release-check`
//! can find outdated rows.

use sha1_smol::Sha1;

use crate::Result;
use crate::sources::{self, Files};

pub(crate) const PAGE: &str = "docs/proof.md";
const LATEST_HEADING: &str = "## The last run of each proof";
/// Rows under this heading are never replaced.
const FAILED_HEADING: &str = "## Failed runs";
/// The line between a table's header and its rows.
const HEADER_SEPARATOR: &str = "|---|---|---|---|---|\n";

/// A job whose result is published.
pub(crate) struct Proven {
    /// Its name on the command line.
    pub(crate) name: &'static str,
    /// Path prefixes of the code that it tests.
    pub(crate) code: &'static [&'static str],
    /// How long it runs after a change, and how long at night. Zero means that it has no duration option.
    pub(crate) seconds: [u64; 2],
}

const fn proven(name: &'static str, code: &'static [&'static str], seconds: [u64; 2]) -> Proven {
    Proven { name, code, seconds }
}

pub(crate) const PROVEN: &[Proven] = &[
    proven("models", MODELLED, [60, 3600]),
    proven("simulation", SIMULATED, [60, 3600]),
    proven("mutants", &["crates/core/src/fault.rs", "crates/conformance/src/faults.rs"], [0, 0]),
    proven("fuzz", PARSERS, [5, 600]),
    proven("known-bugs", &["xtask/src/prove/known_bugs.rs"], [0, 0]),
    proven("soak", ENGINE, [120, 1800]),
    proven("torture sqlite", &["crates/sqlite/src/"], [60, 600]),
    proven("torture redis", REDIS, [120, 1200]),
    proven("torture quorum", &["crates/leasehold/src/store/quorum"], [60, 1200]),
    proven("torture sentinel", &["crates/redis/src/conn/sentinel"], [60, 1200]),
    proven("torture cluster", &["crates/redis/src/conn/cluster"], [60, 1200]),
    proven("torture zookeeper", &["crates/zookeeper/src/"], [120, 1200]),
    proven("torture etcd", &["crates/etcd/src/"], [120, 1200]),
    proven("torture postgres", &["crates/postgres/src/", "crates/sql/src/"], [120, 1200]),
    proven("torture mysql", &["crates/mysql/src/", "crates/sql/src/"], [120, 1200]),
];

/// The code that `cargo xtask bench` measures.
pub(crate) const MEASURED: &[&str] = &[
    "testing/bench/src/",
    "testing/bench/peers/",
    "bindings/java/native/",
    "bindings/java/src/main/",
    "bindings/python/src/",
    "crates/server/src/",
    "crates/leasehold/src/engine",
    "crates/redis/src/conn/link",
    "crates/redis/src/ops",
    "crates/redis/src/schema/",
    "crates/redis/src/store",
    "crates/etcd/src/",
    "crates/zookeeper/src/",
    "crates/sql/src/",
    "crates/postgres/src/",
];
pub(crate) const SPEED: &str = "docs/bench/README.md";

const MODELLED: &[&str] = &[
    "testing/models/src/",
    "crates/core/src/queue",
    "crates/core/src/quorum.rs",
    "crates/core/src/handoff.rs",
];
const SIMULATED: &[&str] = &[
    "testing/simulation/src/",
    "crates/core/src/queue",
    "crates/redis/src/schema/lua/",
    "crates/leasehold/src/engine/wait_queue",
    "crates/leasehold/src/engine/acquire.rs",
    "crates/leasehold/src/engine/renew",
    "crates/leasehold/src/engine/release",
];
const REDIS: &[&str] = &[
    "crates/redis/src/schema/lua/",
    "crates/redis/src/ops/batch.rs",
    "crates/redis/src/ops.rs",
    "crates/redis/src/ops/acquire",
    "crates/redis/src/ops/release.rs",
    "crates/redis/src/ops/replicas.rs",
    "crates/redis/src/store.rs",
    "crates/redis/src/ops/renew.rs",
];
const PARSERS: &[&str] = &[
    "fuzz/src/",
    "crates/core/src/name.rs",
    "crates/core/src/url",
    "crates/core/src/encoding.rs",
    "crates/leasehold/src/config",
    "crates/history/src/file.rs",
    "crates/cli/src/process/guard/frame.rs",
];
const ENGINE: &[&str] = &[
    "crates/leasehold/src/engine/wait_queue",
    "crates/leasehold/src/engine/acquire.rs",
    "crates/leasehold/src/engine/renew",
    "crates/leasehold/src/engine/release",
];

#[derive(Debug, Clone)]
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) summary: String,
    pub(crate) seconds: u64,
    /// Commit, date, seed and machine.
    pub(crate) conditions: String,
    pub(crate) digest: String,
}

impl Row {
    fn parse(line: &str) -> Option<Self> {
        let cells: Vec<&str> = line.strip_prefix('|')?.split('|').map(str::trim).collect();
        let [name, summary, seconds, conditions, digest, ""] = cells[..] else { return None };
        let seconds = seconds.strip_suffix(" s")?.parse().ok()?;
        let [name, digest] = [name, digest].map(|cell| cell.replace('`', ""));
        Some(Self { name, summary: summary.to_owned(), seconds, conditions: conditions.to_owned(), digest })
    }

    fn to_markdown(&self) -> String {
        let Self { name, summary, seconds, conditions, digest } = self;
        // A bar would end the cell.
        let [summary, conditions] = [summary, conditions].map(|text| text.replace('|', "/"));
        format!("| `{name}` | {summary} | {seconds} s | {conditions} | `{digest}` |\n")
    }
}

/// Hashes the files that start with one of `prefixes`. Paths, whitespace, Rust comments and test modules do not count.
pub(crate) fn digest(prefixes: &[&str], files: &Files) -> Result<String> {
    let mut hash = Sha1::new();
    for (path, text) in files.iter().filter(|(path, _)| prefixes.iter().any(|start| path.starts_with(start)))
    {
        if path.ends_with(".rs") {
            hash.update(sources::tokens(path, text)?.concat().as_bytes());
        } else {
            text.split_whitespace().for_each(|word| hash.update(word.as_bytes()));
        }
    }
    Ok(hash.digest().to_string()[..8].to_owned())
}

fn rows<'a>(page: &'a str, heading: &str) -> impl Iterator<Item = Row> + 'a {
    let after = page.split_once(heading).map_or("", |(_, after)| after);
    let table = after.split_once("\n## ").map_or(after, |(table, _)| table);
    table.lines().filter_map(Row::parse)
}

/// Returns the page with this run recorded, or `None` if a table is missing.
pub(crate) fn record(page: &str, row: &Row, passed: bool) -> Option<String> {
    insert(page, if passed { LATEST_HEADING } else { FAILED_HEADING }, row)
}

fn insert(page: &str, heading: &str, row: &Row) -> Option<String> {
    let is_kept = |other: &Row| heading == FAILED_HEADING || other.name != row.name;
    let mut all: Vec<Row> = rows(page, heading).filter(is_kept).chain([row.clone()]).collect();
    all.sort_by_key(|row| PROVEN.iter().position(|proven| proven.name == row.name));
    let (before, after) = page.split_once(heading)?;
    let (text, table) = after.split_once(HEADER_SEPARATOR)?;
    let rest: String = table.split_inclusive('\n').skip_while(|line| line.starts_with('|')).collect();
    Some(format!(
        "{before}{heading}{text}{HEADER_SEPARATOR}{}{rest}",
        all.iter().map(Row::to_markdown).collect::<String>()
    ))
}

/// Returns the jobs that have no result for the current code.
pub(crate) fn stale(files: &Files) -> Result<Vec<&'static str>> {
    let page = files.get(PAGE).map_or("", String::as_str);
    let mut stale = Vec::new();
    for proven in PROVEN {
        let digest = digest(proven.code, files)?;
        if !rows(page, LATEST_HEADING).any(|row| row.name == proven.name && row.digest == digest) {
            stale.push(proven.name);
        }
    }
    Ok(stale)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sources::fixture;

    fn page_with(runs: &[(&str, u64, &str, bool)]) -> String {
        let empty = [LATEST_HEADING, FAILED_HEADING]
            .map(|heading| format!("{heading}\n\nText.\n\n| a |\n{HEADER_SEPARATOR}\n"))
            .concat();
        runs.iter().fold(empty + "End.\n", |page, &(name, seconds, digest, passed)| {
            let [name, summary, conditions, digest] = [name, "1 | 2", "seed 1", digest].map(str::to_owned);
            record(&page, &Row { name, summary, seconds, conditions, digest }, passed).unwrap()
        })
    }

    #[test]
    fn keeps_the_last_run_and_every_failure() {
        let soak =
            [(1, false), (100, true), (2, false), (50, true)].map(|(elapsed, ok)| ("soak", elapsed, "a", ok));
        let page = page_with(&[&soak[..], &[("models", 7, "a", true)]].concat());
        let seconds = |heading| rows(&page, heading).map(|row| row.seconds).collect::<Vec<_>>();
        assert_eq!([LATEST_HEADING, FAILED_HEADING].map(seconds), [[7, 50], [1, 2]]);
        assert!(page.contains("Text.\n\n| a |") && page.ends_with("|\n\nEnd.\n"), "{page}");
    }

    #[test]
    fn only_a_change_of_code_makes_a_result_stale() {
        let digest = digest(PARSERS, &fixture(&[("fuzz/src/a.rs", "fn a() { b(1) }")])).unwrap();
        let page = page_with(&[("fuzz", 1, &digest, true)]);
        let is_stale =
            |code| stale(&fixture(&[(PAGE, &page), ("fuzz/src/a.rs", code)])).unwrap().contains(&"fuzz");
        assert!(!is_stale("/// A.\nfn a() {\n    b(1)\n}\n#[cfg(test)]\nmod tests {}"));
        assert!(is_stale("fn a() { b(2) }"));
    }

    #[test]
    fn every_path_prefix_matches_a_file() {
        let files = sources::read(&std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).unwrap();
        for prefix in PROVEN.iter().flat_map(|proven| proven.code).chain(MEASURED) {
            assert!(files.keys().any(|path| path.starts_with(prefix)), "{prefix}");
        }
    }
}
