//! Checks the links of the built book, in which files and anchors can have other names than in the Markdown.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use super::{files_below, resolve};
use crate::Result;

/// Returns one message for each link to a file or an anchor that the book does not have.
pub(crate) fn check(html: &Path) -> Result<Vec<String>> {
    let files = files_below(html)?;
    let mut pages = BTreeMap::new();
    for file in files.iter().filter(|file| file.ends_with(".html")) {
        pages.insert(file, fs::read_to_string(html.join(file))?);
    }
    let anchors: BTreeSet<(&str, &str)> =
        pages.iter().flat_map(|(page, text)| attributes(text, "id").map(|id| (page.as_str(), id))).collect();
    let mut problems = Vec::new();
    for (page, text) in &pages {
        for link in attributes(text, "href").chain(attributes(text, "src")) {
            let exists = match resolve(page, link) {
                Some((file, Some(anchor))) => anchors.contains(&(file.as_str(), anchor)),
                Some((file, None)) => files.contains(&file),
                None => true,
            };
            if !exists {
                problems.push(format!("{page}: broken link `{link}`"));
            }
        }
    }
    Ok(problems)
}

/// Returns the values of an attribute in all tags. mdBook escapes `<` in text, and puts values in double quotes.
fn attributes<'a>(html: &'a str, name: &str) -> impl Iterator<Item = &'a str> {
    let start = format!(" {name}=\"");
    html.split('<').filter_map(move |rest| {
        let (tag, _) = rest.split_once('>')?;
        let (_, value) = tag.split_once(&start)?;
        value.split('"').next()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_missing_files_and_anchors() {
        let html = tempfile::tempdir().unwrap();
        let page = r##"<h1 id="top"> <a href="#top"> <a href="../b.html#one"> <a href="https://example.org"> href="text"
                       <a href="../b.html#top"> <a href="../../b.html"> <img src="c.png">"##;
        fs::create_dir(html.path().join("guide")).unwrap();
        fs::write(html.path().join("guide/a.html"), page).unwrap();
        fs::write(html.path().join("b.html"), r#"<h1 id="one">"#).unwrap();
        let broken = ["../b.html#top", "../../b.html", "c.png"];
        assert_eq!(
            check(html.path()).unwrap(),
            broken.map(|link| format!("guide/a.html: broken link `{link}`"))
        );
    }
}
