//! Builds the manual with mdBook, from a copy of `docs/` and the project's top-level pages.

pub(crate) mod links;
pub(crate) mod pages;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::servers::{on_path, provide_environment};
use crate::{Result, shell};

const MDBOOK: &str = "mdbook=0.5.2";

/// Returns the `mdbook` on `PATH`, or else downloads one.
pub(crate) fn provide_mdbook(target: &Path) -> Result<PathBuf> {
    if on_path("mdbook") {
        return Ok("mdbook".into());
    }
    let prefix = provide_environment(target, None, &[MDBOOK])
        .map_err(|error| format!("{MDBOOK} is missing: {error}, or put mdbook on PATH"))?;
    Ok(prefix.join("bin/mdbook"))
}

/// Replaces the directory `html` with the book.
pub(crate) fn build(mdbook: &Path, root: &Path, html: &Path) -> Result<()> {
    let copy = tempfile::tempdir()?;
    fs::copy(root.join("book.toml"), copy.path().join("book.toml"))?;
    pages::export(root, &copy.path().join("docs"), path_in_book)?;
    shell::output(Command::new(mdbook).arg("build").arg(copy.path()).arg("--dest-dir").arg(html)).map(drop)
}

/// Maps a path in the repository to one in the book's source.
fn path_in_book(path: &str) -> String {
    match path.strip_prefix("docs/") {
        // mdBook would rename these pages itself, but not the links to them.
        Some(path) => path.replace("README.md", "index.md"),
        None if path == "README.md" => "overview.md".to_owned(),
        None => path.to_lowercase(),
    }
}

/// Lists the files below a directory, relative to it and in order.
pub(crate) fn files_below(directory: &Path) -> Result<Vec<String>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.file_type()?.is_dir() {
            files.extend(files_below(&entry.path())?.iter().map(|file| format!("{name}/{file}")));
        } else {
            files.push(name);
        }
    }
    files.sort();
    Ok(files)
}

/// Returns the file and the anchor that a link on `page` leads to, or `None` for a link to another site.
fn resolve<'a>(page: &str, link: &'a str) -> Option<(String, Option<&'a str>)> {
    let (file, anchor) = link.split_once('#').map_or((link, None), |(file, anchor)| (file, Some(anchor)));
    if file.contains(':') {
        return None;
    }
    if file.is_empty() {
        return Some((page.to_owned(), anchor));
    }
    let mut path: Vec<&str> = page.split('/').collect();
    path.pop();
    for part in file.split('/') {
        match part {
            "." => {}
            ".." if path.last().is_some_and(|last| *last != "..") => path.truncate(path.len() - 1),
            _ => path.push(part),
        }
    }
    Some((path.join("/"), anchor))
}
