//! Every page of `docs/` is in the book's table of contents. mdBook silently leaves out the others.

use crate::Result;
use crate::sources::Files;

const SUMMARY: &str = "docs/SUMMARY.md";

pub(super) fn check(files: &Files) -> Result<Vec<String>> {
    let summary = super::required(files, SUMMARY)?;
    let markdown = files.keys().filter(|path| path.ends_with(".md") && *path != SUMMARY);
    let pages = markdown.filter_map(|path| path.strip_prefix("docs/"));
    let unlisted = pages.filter(|page| !summary.contains(&format!("]({page})")));
    Ok(unlisted.map(|page| format!("{SUMMARY}: no entry for {page}")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_unlisted_pages() {
        let files = crate::sources::fixture(&[
            (SUMMARY, "- [A](guide/a.md)"),
            ("docs/guide/a.md", ""),
            ("docs/a.md", ""),
            ("docs/a.json", ""),
            ("b.md", ""),
        ]);
        assert_eq!(check(&files).unwrap(), ["docs/SUMMARY.md: no entry for a.md"]);
    }
}
