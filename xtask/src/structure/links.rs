//! The files, headings, tests and error codes that Markdown pages refer to exist.

use std::path::Path;

use pulldown_cmark::{Event, LinkType, Options, Parser, Tag, TagEnd};

use crate::Result;
use crate::sources::{self, Files};

/// Defines the error codes, as `NAME = 12;`.
const CODES: &str = "crates/core/src/code.rs";
/// Defines the codes of mistakes, as `Name = 512, ..`.
const MISTAKES: &str = "crates/leasehold/src/mistakes/catalogue.rs";

pub(super) fn check(root: &Path, files: &Files) -> Result<Vec<String>> {
    let mut codes: Vec<u32> = Vec::new();
    for (path, end) in [(CODES, ";"), (MISTAKES, ",")] {
        let tokens = sources::tokens(path, super::required(files, path)?)?;
        let definitions = tokens.windows(3).filter(|tokens| tokens[0] == "=" && tokens[2] == end);
        codes.extend(definitions.filter_map(|tokens| tokens[1].parse::<u32>().ok()));
    }
    let mut problems = Vec::new();
    for (path, text) in files.iter().filter(|(path, _)| path.ends_with(".md")) {
        let line = |offset: usize| text[..offset].matches('\n').count() + 1;
        for (event, range) in Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter() {
            if let Event::Start(
                Tag::Link { link_type, dest_url, .. } | Tag::Image { link_type, dest_url, .. },
            ) = event
                && link_type != LinkType::Email
            {
                let page = root.join(path);
                if !resolves(root, &page, &dest_url) {
                    problems.push(format!("{path}:{}: broken link `{dest_url}`", line(range.start)));
                } else if let Some(name) = missing_function(&page, &text[range.clone()], &dest_url) {
                    problems
                        .push(format!("{path}:{}: {dest_url} has no function `{name}`", line(range.start)));
                }
            }
        }
        for (at, _) in text.match_indices("LH") {
            let code = text.get(at + 2..at + 6).and_then(|digits| digits.parse::<u32>().ok());
            if let Some(code) = code.filter(|code| !codes.contains(code)) {
                problems.push(format!("{path}:{}: no error or mistake has LH{code:04}", line(at)));
            }
        }
    }
    Ok(problems)
}

fn resolves(root: &Path, page: &Path, link: &str) -> bool {
    if link.contains("://") || link.starts_with("mailto:") {
        return true;
    }
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = match file.strip_prefix('/') {
        Some(file) => root.join(file),
        None if file.is_empty() => page.to_owned(),
        None => page.with_file_name(file),
    };
    if anchor.is_empty() || target.extension().is_none_or(|extension| extension != "md") {
        return target.exists();
    }
    std::fs::read_to_string(target).is_ok_and(|text| has_heading(&text, anchor))
}

/// Returns the label of a link to a Rust file, if it is a name in snake case and the file has no such function. A single
/// word may be a module, and is not checked.
fn missing_function<'a>(page: &Path, markup: &'a str, link: &str) -> Option<&'a str> {
    let (name, _) = markup.strip_prefix("[`")?.split_once("`](")?;
    let is_snake_case = name.contains('_') && name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_'));
    if !is_snake_case || !link.ends_with(".rs") {
        return None;
    }
    let source = std::fs::read_to_string(page.with_file_name(link)).ok()?;
    let is_defined = ['(', '<'].iter().any(|next| source.contains(&format!("fn {name}{next}")));
    (!is_defined).then_some(name)
}

/// Returns whether GitHub gives this anchor to a heading of the page.
fn has_heading(page: &str, anchor: &str) -> bool {
    let mut heading = String::new();
    Parser::new(page).any(|event| {
        match event {
            Event::Start(Tag::Heading { .. }) => heading.clear(),
            Event::Text(text) | Event::Code(text) => heading.push_str(&text),
            Event::End(TagEnd::Heading(_)) => {
                heading.retain(|c| c.is_alphanumeric() || " -_".contains(c));
                return heading.to_lowercase().replace(' ', "-") == anchor;
            }
            _ => {}
        }
        false
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_missing_files_headings_and_error_codes() {
        let root = tempfile::tempdir().unwrap();
        std::fs::write(root.path().join("b.md"), "# One `law`, one place\n").unwrap();
        let page = "[a](b.md#one-law-one-place) [b](https://example.org/x) `[c](code.md)` LH0031 LH0501 LHxxxx\n\
                    [d](b.md#two)\n![e](c.png)\nLH0032\n";
        let mistakes = r#"catalogue! { C = 501, "c", "text"; }"#;
        let files =
            sources::fixture(&[("a.md", page), (CODES, "codes! { A = 1; B = 31; }"), (MISTAKES, mistakes)]);
        let problems = check(root.path(), &files).unwrap();
        assert_eq!(
            problems.iter().map(|problem| &problem[..6]).collect::<Vec<_>>(),
            ["a.md:2", "a.md:3", "a.md:4"]
        );
    }

    #[test]
    fn reports_a_test_that_its_file_does_not_have() {
        let root = tempfile::tempdir().unwrap();
        std::fs::write(root.path().join("b.rs"), "fn lease_is_lost() {}").unwrap();
        let page = "[`lease_is_lost`](b.rs) [`sys`](b.rs) [`MAX_TTL`](b.rs)\n[`lease_is`](b.rs)\n";
        let files = sources::fixture(&[("a.md", page), (CODES, ""), (MISTAKES, "")]);
        assert_eq!(check(root.path(), &files).unwrap(), ["a.md:2: b.rs has no function `lease_is`"]);
    }
}
