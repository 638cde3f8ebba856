//! Copies the manual's Markdown out of the repository, with links that work in the copy.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use pulldown_cmark::{Event, LinkType, Options, Parser, Tag};

use super::{files_below, resolve};
use crate::Result;

/// The manual's pages outside `docs/`.
const TOP_LEVEL: [&str; 3] = ["CHANGELOG.md", "README.md", "SECURITY.md"];

/// Each file's path in the copy, by its path in the repository.
type Paths = BTreeMap<String, String>;

/// Copies the manual into `directory`. `rename` maps a path in the repository to one in the copy.
pub(crate) fn export(root: &Path, directory: &Path, rename: fn(&str) -> String) -> Result<()> {
    let docs = files_below(&root.join("docs"))?.into_iter().map(|file| format!("docs/{file}"));
    let files = docs.chain(TOP_LEVEL.map(str::to_owned));
    let paths: Paths = files.map(|file| (file.clone(), rename(&file))).collect();
    for (file, renamed) in &paths {
        let copy = directory.join(renamed);
        fs::create_dir_all(copy.parent().unwrap_or(directory))?;
        if file.ends_with(".md") {
            fs::write(copy, rewrite_links(file, &fs::read_to_string(root.join(file))?, &paths))?;
        } else {
            fs::copy(root.join(file), copy)?;
        }
    }
    Ok(())
}

/// Points a page's links at the copies. A link to a file without a copy, such as source code, becomes text with the path.
fn rewrite_links(page: &str, text: &str, paths: &Paths) -> String {
    let to_top = "../".repeat(paths[page].matches('/').count());
    let mut rewritten = String::new();
    let mut copied = 0;
    for (event, range) in Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter() {
        if let Event::Start(Tag::Link { link_type, dest_url, .. } | Tag::Image { link_type, dest_url, .. }) = event
            && link_type == LinkType::Inline
            // An image inside a link has been copied with that link.
            && range.start >= copied
            && let Some((file, anchor)) = resolve(page, &dest_url)
            && let Some((opening, _)) = text[range.clone()].rsplit_once("](")
        {
            let label = opening.trim_start_matches(['!', '[']);
            let anchor = anchor.map(|anchor| format!("#{anchor}")).unwrap_or_default();
            rewritten.push_str(&text[copied..range.start]);
            rewritten.push_str(&match paths.get(&file) {
                Some(copy) => format!("{opening}]({to_top}{copy}{anchor})"),
                None if file.starts_with(label.trim_matches('`')) => label.to_owned(),
                None => format!("{label} (`{file}`)"),
            });
            copied = range.end;
        }
    }
    rewritten + &text[copied..]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::book::path_in_book;

    #[test]
    fn links_lead_to_copies_or_become_text() {
        let files = ["README.md", "SECURITY.md", "docs/a.png", "docs/guide/a.md", "docs/stores/README.md"];
        let paths = files.map(|file| (file.to_owned(), path_in_book(file))).into();
        for (link, expected) in [
            ("[a](../stores/README.md#b)", "[a](../stores/index.md#b)"),
            ("[a](../../README.md), [b](../../SECURITY.md).", "[a](../overview.md), [b](../security.md)."),
            ("![a](../a.png)", "![a](../a.png)"),
            ("[a](#b)", "[a](../guide/a.md#b)"),
            ("[`Clock`](../../crates/clock.rs)", "`Clock` (`crates/clock.rs`)"),
            ("[crates/core](../../crates/core/lib.rs)", "crates/core"),
            ("[a](https://example.org) `[b](c.md)`", "[a](https://example.org) `[b](c.md)`"),
        ] {
            assert_eq!(rewrite_links("docs/guide/a.md", link, &paths), expected);
        }
    }
}
