//! Every page of `docs/` is in the book's table of contents. mdBook silently leaves out the others.

use crate::Result;
use crate::sources::Files;

const SUMMARY: &str = "docs/SUMMARY.md";
/// The pages that the messages of released versions name. Each must exist.
const NAMED_BY_RELEASES: [&str; 6] = [
    "guarantees.md",
    "guide/node.md",
    "stores/README.md",
    "stores/etcd.md",
    "stores/redis.md",
    "stores/redlock.md",
];
/// More such pages. They only say where their subject is now, and are not in the table of contents.
const POINTERS: [&str; 4] = ["design/etcd.md", "design/quorum.md", "design/redis.md", "stores/tls.md"];

pub(super) fn check(files: &Files) -> Result<Vec<String>> {
    let summary = super::required(files, SUMMARY)?;
    let markdown = files.keys().filter(|path| path.ends_with(".md") && *path != SUMMARY);
    let pages = markdown.filter_map(|path| path.strip_prefix("docs/"));
    let unlisted = pages.filter(|page| !POINTERS.contains(page) && !summary.contains(&format!("]({page})")));
    let unlisted = unlisted.map(|page| format!("{SUMMARY}: no entry for {page}"));
    let named = NAMED_BY_RELEASES.iter().chain(&POINTERS).map(|page| format!("docs/{page}"));
    let missing = named.filter(|path| !files.contains_key(path));
    Ok(unlisted
        .chain(missing.map(|path| format!("{path}: missing, but a released version names it")))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_unlisted_and_missing_pages() {
        let files = crate::sources::fixture(&[
            (SUMMARY, "- [A](guide/a.md)"),
            ("docs/guide/a.md", ""),
            ("docs/a.md", ""),
            ("docs/a.json", ""),
            ("docs/stores/tls.md", ""),
            ("b.md", ""),
        ]);
        let problems = check(&files).unwrap();
        assert_eq!(problems[0], "docs/SUMMARY.md: no entry for a.md");
        assert_eq!(problems[1], "docs/guarantees.md: missing, but a released version names it");
        assert_eq!(problems.len(), NAMED_BY_RELEASES.len() + POINTERS.len());
    }
}
