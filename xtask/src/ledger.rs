//! The tables of `docs/proof.md`: what was proved, of which code, when and for how long. A proof writes its own rows, and
//! the part `house` finds those that are older than the code that they tell of.

use std::path::Path;

use sha1_smol::Sha1;

use crate::{Result, house, source};

/// Where the tables are published.
pub(crate) const PAGE: &str = "docs/proof.md";
/// The heading of the table with the last run of each ..
const LAST: &str = "## The last run of each proof";
/// .. and of that with the longest, whatever its code.
const LONGEST: &str = "## The longest run of each proof";

/// What the rows of a table follow.
const HEAD: &str = "|---|---|---|---|---|\n";

/// A proof that has a row.
pub(crate) struct Proven {
    /// As it is called on the command line.
    pub(crate) name: &'static str,
    /// Where the code is that it can find wrong. Comments, tests and blanks do not count.
    pub(crate) about: &'static [&'static str],
    /// How many seconds are enough after a change, and how many it has at night. Some take as long as they take.
    pub(crate) seconds: [u64; 2],
}

const fn proven(name: &'static str, about: &'static [&'static str], seconds: [u64; 2]) -> Proven {
    Proven { name, about, seconds }
}

/// All of them.
pub(crate) const PROVEN: &[Proven] = &[
    proven("models", MODELLED, [60, 3600]),
    proven("simulation", SIMULATED, [60, 3600]),
    proven("planted", &["crates/core/src/fault.rs", "crates/conformance/src/faults.rs"], [0, 0]),
    proven("fuzz", READ, [5, 600]),
    proven("museum", &["xtask/src/prove/museum.rs"], [0, 0]),
    proven("soak", ENGINE, [120, 1800]),
    proven("torture sqlite", &["crates/sqlite/src/"], [60, 600]),
    proven("torture redis", REDIS, [120, 1200]),
    proven("torture quorum", &["crates/leasehold/src/quorum/"], [60, 1200]),
    proven("torture sentinel", &["crates/redis/src/sentinel"], [60, 1200]),
    proven("torture cluster", &["crates/redis/src/cluster/"], [60, 1200]),
    proven("torture zookeeper", &["crates/zookeeper/src/"], [120, 1200]),
    proven("torture etcd", &["crates/etcd/src/"], [120, 1200]),
    proven("torture postgres", &["crates/postgres/src/", "crates/sql/src/"], [120, 1200]),
    proven("torture mysql", &["crates/mysql/src/", "crates/sql/src/"], [120, 1200]),
];

/// What the page of `cargo xtask bench` is about, and where that page is.
pub(crate) const MEASURED: &[&str] = &[
    "crates/bench/src/",
    "crates/leasehold/src/bell.rs",
    "crates/leasehold/src/engine.rs",
    "crates/leasehold/src/janitor.rs",
    "crates/leasehold/src/lines.rs",
    "crates/leasehold/src/local.rs",
    "crates/leasehold/src/party",
    "crates/leasehold/src/pursuit.rs",
    "crates/leasehold/src/watchdog",
    "crates/redis/src/batch.rs",
    "crates/redis/src/claims.rs",
    "crates/redis/src/link.rs",
    "crates/redis/src/lua/",
    "crates/redis/src/renewals.rs",
    "crates/redis/src/stated.rs",
    "crates/redis/src/store.rs",
];
pub(crate) const SPEED: &str = "docs/bench/README.md";

const MODELLED: &[&str] =
    &["crates/models/src/", "crates/core/src/line", "crates/core/src/quorum.rs", "crates/core/src/cohort.rs"];
const SIMULATED: &[&str] = &[
    "crates/simulation/src/",
    "crates/core/src/line",
    "crates/redis/src/lua/",
    "crates/leasehold/src/lines.rs",
    "crates/leasehold/src/party",
    "crates/leasehold/src/pursuit.rs",
    "crates/leasehold/src/watchdog",
    "crates/leasehold/src/janitor.rs",
];
const REDIS: &[&str] = &[
    "crates/redis/src/lua/",
    "crates/redis/src/batch.rs",
    "crates/redis/src/claims.rs",
    "crates/redis/src/store.rs",
    "crates/redis/src/renewals.rs",
];
/// Names, URLs, files, frames: whatever comes in.
const READ: &[&str] = &[
    "fuzz/src/",
    "crates/core/src/name.rs",
    "crates/core/src/url",
    "crates/core/src/words.rs",
    "crates/leasehold/src/config/",
    "crates/conformance/src/history/file.rs",
    "crates/cli/src/guard/frame.rs",
];
/// What keeps a lease, ends it and gives it back.
const ENGINE: &[&str] = &[
    "crates/leasehold/src/lines.rs",
    "crates/leasehold/src/party",
    "crates/leasehold/src/pursuit.rs",
    "crates/leasehold/src/watchdog",
    "crates/leasehold/src/janitor.rs",
];

/// A row of either table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Row {
    /// Which proof, as it is called on the command line.
    pub(crate) proof: String,
    /// What it says that it did and saw.
    pub(crate) seen: String,
    /// How long it took, in seconds.
    pub(crate) took: u64,
    /// Commit, date, seed and machine.
    pub(crate) about: String,
    /// The digest of the code that it is about.
    pub(crate) code: String,
}

impl Row {
    fn parse(line: &str) -> Option<Self> {
        let cells: Vec<&str> =
            line.trim().strip_prefix('|')?.strip_suffix('|')?.split('|').map(str::trim).collect();
        let [proof, seen, took, about, code] = cells[..] else { return None };
        let took = took.strip_suffix(" s")?.parse().ok()?;
        let (proof, code) = (proof.trim_matches('`').to_owned(), code.trim_matches('`').to_owned());
        Some(Self { proof, seen: seen.to_owned(), took, about: about.to_owned(), code })
    }

    fn line(&self) -> String {
        let Self { proof, seen, took, about, code } = self;
        // A bar would end the cell.
        let [seen, about] = [seen, about].map(|text| text.replace('|', "/"));
        format!("| `{proof}` | {seen} | {took} s | {about} | `{code}` |")
    }
}

/// The digest of all that a proof is about; `files` are those of the project, by path and text.
pub(crate) fn digest<'a>(about: &[&str], files: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let mut files: Vec<_> =
        files.filter(|(path, _)| about.iter().any(|start| path.starts_with(start))).collect();
    files.sort_unstable();
    let mut hash = Sha1::new();
    for (path, text) in files {
        let code = if Path::new(path).extension().is_some_and(|end| end == "rs") {
            // Texts are code as well, which `shipped` leaves blank.
            let code = source::shipped(text);
            source::texts(&text[..code.len()]).concat() + &code
        } else {
            text.to_owned()
        };
        hash.update(path.as_bytes());
        code.split_whitespace().for_each(|word| hash.update(word.as_bytes()));
    }
    hash.digest().to_string()[..8].to_owned()
}

/// The same of the files below this folder.
pub(crate) fn digest_in(root: &Path, about: &[&str]) -> Result<String> {
    let files = house::sources(root)?;
    Ok(digest(about, files.iter().map(|(path, text)| (path.as_str(), text.as_str()))))
}

/// The rows of one table.
fn rows<'a>(page: &'a str, heading: &str) -> impl Iterator<Item = Row> + 'a {
    let after = page.split_once(heading).map_or("", |(_, after)| after);
    let table = after.split_once("\n## ").map_or(after, |(table, _)| table);
    table.lines().filter_map(Row::parse)
}

/// The page with this row in the place of the older one, in both tables if it took longest.
pub(crate) fn with(page: &str, row: &Row) -> Option<String> {
    let longest = rows(page, LONGEST).find(|other| other.proof == row.proof);
    let page = in_table(page, LAST, row)?;
    if longest.is_some_and(|longest| longest.took > row.took) {
        Some(page)
    } else {
        in_table(&page, LONGEST, row)
    }
}

fn in_table(page: &str, heading: &str, row: &Row) -> Option<String> {
    let mut all: Vec<Row> = rows(page, heading).filter(|other| other.proof != row.proof).collect();
    all.push(row.clone());
    let order = |row: &Row| PROVEN.iter().position(|proven| proven.name == row.proof);
    all.sort_by_key(order);
    let (before, after) = page.split_once(heading)?;
    let (text, table) = after.split_once(HEAD)?;
    let old: usize = table.lines().take_while(|line| line.starts_with('|')).map(|line| line.len() + 1).sum();
    let rows = all.iter().map(|row| row.line() + "\n").collect::<String>();
    Some(format!("{before}{heading}{text}{HEAD}{rows}{}", table.get(old..).unwrap_or_default()))
}

/// Proofs that are not on the page, or there with code that has changed since.
pub(crate) fn stale<'a>(page: &str, files: &[(&'a str, &'a str)]) -> Vec<&'static str> {
    let last: Vec<Row> = rows(page, LAST).collect();
    let is_stale = |proven: &&Proven| {
        let code = digest(proven.about, files.iter().copied());
        !last.iter().any(|row| row.proof == proven.name && row.code == code)
    };
    PROVEN.iter().filter(is_stale).map(|proven| proven.name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const EMPTY: &str = "# Proof\n\n## The last run of each proof\n\nText.\n\n| a | b | c | d | e |\n|---|---|---|---|---|\n\n\
        ## The longest run of each proof\n\n| a | b | c | d | e |\n|---|---|---|---|---|\n\n## More\n\nText.\n";

    fn row(proof: &str, took: u64, code: &str) -> Row {
        let (seen, about) = ("1 | 2 stories".to_owned(), "abc, seed 1".to_owned());
        Row { proof: proof.to_owned(), seen, took, about, code: code.to_owned() }
    }

    #[test]
    fn a_row_takes_the_place_of_the_older_one_and_the_longest_stays() {
        let page = with(EMPTY, &row("simulation", 100, "aa")).unwrap();
        let page = with(&page, &row("models", 7, "aa")).unwrap();
        let page = with(&page, &row("simulation", 50, "bb")).unwrap();
        let told =
            |heading| rows(&page, heading).map(|row| (row.proof, row.took, row.code)).collect::<Vec<_>>();
        let own = |proof: &str, took, code: &str| (proof.to_owned(), took, code.to_owned());
        assert_eq!(told(LAST), [own("models", 7, "aa"), own("simulation", 50, "bb")]);
        assert_eq!(told(LONGEST), [own("models", 7, "aa"), own("simulation", 100, "aa")]);
        assert!(page.contains("Text.\n\n| a |") && page.ends_with("|\n\n## More\n\nText.\n"), "{page}");
    }

    #[test]
    fn what_is_told_of_older_code_is_stale_and_comments_make_no_code_older() {
        let one = [("fuzz/src/a.rs", "fn a() { say(\"x\") }"), ("docs/a.md", "text")];
        let code = |files: &[(&str, &str)]| digest(&["fuzz/src/"], files.iter().copied());
        let told = |text| code(&[("fuzz/src/a.rs", text)]);
        assert_eq!(told(one[0].1), code(&one));
        assert_eq!(told("/// A.\nfn a() {\n    say(\"x\")\n}\n#[cfg(test)]\nmod tests {}"), code(&one));
        assert_ne!(told("fn a() { say(\"y\") }"), code(&one));
        assert_ne!(code(&[("fuzz/src/b.rs", one[0].1)]), code(&one));
        let fuzz = PROVEN.iter().find(|proven| proven.name == "fuzz").unwrap();
        let page = with(EMPTY, &row("fuzz", 1, &digest(fuzz.about, one.iter().copied()))).unwrap();
        assert!(!stale(&page, &one).contains(&"fuzz") && stale(&page, &one).contains(&"models"));
        assert!(stale(&page, &[("fuzz/src/a.rs", "fn b() {}")]).contains(&"fuzz"));
    }
}
