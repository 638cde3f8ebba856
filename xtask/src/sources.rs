//! Reads the repository's text files, and parses Rust source without its comments and test modules.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use proc_macro2::{Delimiter, TokenTree};
use quote::ToTokens;
use syn::{Attribute, Item};

use crate::{Result, shell};

/// File contents by path, relative to the repository root.
pub(crate) type Files = BTreeMap<String, String>;

/// Reads every text file that git does not ignore, committed or not.
pub(crate) fn read(root: &Path) -> Result<Files> {
    let list = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
    let paths = shell::output(Command::new("git").args(list).current_dir(root)).or_else(|_| {
        // An unpacked archive is no git repository.
        let find = r". ( -name target -o -name .git ) -prune -o -type f -printf %P\0";
        shell::output(Command::new("find").args(find.split(' ')).current_dir(root))
    })?;
    // Leaves out binary files, and deleted ones that are still in the index.
    let read = |path: &str| Some((path.to_owned(), std::fs::read_to_string(root.join(path)).ok()?));
    Ok(paths.split_terminator('\0').filter_map(read).collect())
}

/// Returns the path and text of each Rust file whose path starts with `prefix`.
pub(crate) fn rust<'a>(files: &'a Files, prefix: &'a str) -> impl Iterator<Item = (&'a String, &'a String)> {
    files.iter().filter(move |(path, _)| path.starts_with(prefix) && path.ends_with(".rs"))
}

/// Parses a file and returns its items, except test modules.
pub(crate) fn items(path: &str, source: &str) -> Result<Vec<Item>> {
    let is_test = |attribute: &Attribute| {
        let text = flatten(&attribute.meta).concat();
        text == "cfg(test)" || text.starts_with("cfg(all(test,")
    };
    let mut items = syn::parse_file(source).map_err(|error| format!("{path}: {error}"))?.items;
    items.retain(|item| !matches!(item, Item::Mod(module) if module.attrs.iter().any(is_test)));
    Ok(items)
}

/// Returns the tokens of [`items`], including those inside macro calls.
pub(crate) fn tokens(path: &str, source: &str) -> Result<Vec<String>> {
    Ok(items(path, source)?.iter().flat_map(flatten).collect())
}

/// Lists tokens and delimiters as text, without doc comments. Each punctuation character is one token.
pub(crate) fn flatten(syntax: &impl ToTokens) -> Vec<String> {
    let mut tokens: Vec<String> = Vec::new();
    for tree in syntax.to_token_stream() {
        let TokenTree::Group(group) = tree else {
            tokens.push(tree.to_string());
            continue;
        };
        let inner = flatten(&group.stream());
        let (open, close) = match group.delimiter() {
            Delimiter::Bracket if matches!(&inner[..], [doc, is, ..] if doc == "doc" && is == "=") => {
                tokens.pop_if(|token| token == "!");
                tokens.pop_if(|token| token == "#");
                continue;
            }
            Delimiter::Bracket => ("[", "]"),
            Delimiter::Brace => ("{", "}"),
            Delimiter::Parenthesis | Delimiter::None => ("(", ")"),
        };
        tokens.extend([open.to_owned()].into_iter().chain(inner).chain([close.to_owned()]));
    }
    tokens
}

/// Builds [`Files`] for a test.
#[cfg(test)]
pub(crate) fn fixture(files: &[(&str, &str)]) -> Files {
    files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_a_directory_that_is_not_a_git_repository() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("a/target")).unwrap();
        // An invalid `.git` file keeps git from finding a repository further up.
        for path in [".git", "a/b.rs", "a/target/c.rs"] {
            std::fs::write(root.path().join(path), "text").unwrap();
        }
        assert_eq!(read(root.path()).unwrap(), fixture(&[("a/b.rs", "text")]));
    }

    #[test]
    fn tokens_leave_out_comments_and_test_modules() {
        let source = "/// A.\nfn a() { m!(\"x\") } // b\n#[cfg(test)]\nmod tests { fn c() {} }";
        assert_eq!(tokens("a.rs", source).unwrap().join(" "), "fn a ( ) { m ! ( \"x\" ) }");
        assert!(tokens("a.rs", "fn").unwrap_err().to_string().starts_with("a.rs: "));
    }
}
