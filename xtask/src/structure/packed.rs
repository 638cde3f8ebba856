//! Finds statements that bind or assign several values through a tuple.

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use crate::Result;
use crate::sources::{self, Files};

pub(super) fn check(files: &Files) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for (path, text) in sources::rust(files, "") {
        let tokens = text.parse().map_err(|error| format!("{path}: {error}"))?;
        let found = packed_tuples(tokens).into_iter();
        problems.extend(found.map(|tuple| format!("{path}: write one statement per value of `{tuple}`")));
    }
    Ok(problems)
}

/// Returns the left side of each such statement, also inside macro calls.
fn packed_tuples(tokens: TokenStream) -> Vec<String> {
    let tokens: Vec<TokenTree> = tokens.into_iter().collect();
    let mut found = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        if let [left, equals, right, rest @ ..] = &tokens[index..]
            && is_punct(equals, '=')
            && is_tuple(left)
            && is_tuple(right)
            && rest.first().is_none_or(|end| is_punct(end, ';') || is_punct(end, ','))
            // A type annotation.
            && !tokens[..index].last().is_some_and(|previous| is_punct(previous, ':'))
        {
            found.push(left.to_string());
        }
        if let TokenTree::Group(group) = token {
            found.extend(packed_tuples(group.stream()));
        }
    }
    found
}

fn is_tuple(token: &TokenTree) -> bool {
    let TokenTree::Group(group) = token else { return false };
    group.delimiter() == Delimiter::Parenthesis
        && group.stream().into_iter().any(|inner| is_punct(&inner, ','))
}

fn is_punct(token: &TokenTree, expected: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_packed_statements_but_not_destructuring() {
        let problems = |text| check(&sources::fixture(&[("a.rs", text)])).unwrap().len();
        let packed = ["let (a, b) = (1, 2);", "m! { (x.a, x.b) = (1, 2) }", "A => (a, b) = (1, 2),"];
        assert_eq!(packed.map(problems), [1; 3]);
        let plain = [
            "let (a, b) = pair(1, 2);",
            "let (Some(a), Some(b)) = (x, y) else { return };",
            "const A: (u8, u8) = (1, 2);",
            "(a, b) == (1, 2);",
        ];
        assert_eq!(plain.map(problems), [0; 4]);
    }
}
