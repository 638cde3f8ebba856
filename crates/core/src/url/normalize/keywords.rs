//! Parses libpq's `host=db-1 dbname=app` form.

use super::parts::{Parts, escape};
use super::separators;
use crate::url::{Scheme, UrlError, invalid};

const SYNTAX_HELP: &str =
    "write a URL, or pairs such as host=db-1 user=locks dbname=app; put a value with spaces in single quotes";

/// Returns whether the text starts with `keyword=`, which no URL does.
pub(super) fn is_keyword_form(text: &str) -> bool {
    text.split_once('=').is_some_and(|(name, _)| is_keyword(name.trim_end()))
}

fn is_keyword(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Returns the pairs as the options of a URL. As in libpq, the last of a repeated keyword counts, and an empty
/// value is the same as none.
pub(super) fn parse(text: &str) -> Result<Parts, UrlError> {
    let mut parts = Parts { hosts: Some(String::new()), ..Parts::default() };
    let mut rest = text;
    while !rest.is_empty() {
        let pair = rest.split_once('=').map(|(name, after)| (name.trim_end(), after.trim_start()));
        let pair = pair.filter(|(name, _)| is_keyword(name) && !name.contains(char::is_uppercase));
        let is_quoted = pair.is_some_and(|(_, after)| after.starts_with('\''));
        let Some((name, (value, after))) = pair.and_then(|(name, after)| Some((name, value(after)?))) else {
            return invalid("invalid connection string: expected keyword=value pairs", SYNTAX_HELP);
        };
        if !is_quoted {
            separators::check_value(Scheme::Postgres, name, &value)?;
        }
        parts.options.retain(|(other, _)| other != name);
        if !value.is_empty() {
            parts.options.push((name.to_owned(), escape(value.as_bytes())));
        }
        rest = after.trim_start();
    }
    Ok(parts)
}

/// Splits off one value. Returns `None` if a quote or an escape is not finished.
fn value(text: &str) -> Option<(String, &str)> {
    let quoted = text.strip_prefix('\'');
    let mut chars = quoted.unwrap_or(text).chars();
    let mut value = String::new();
    loop {
        match chars.next() {
            None if quoted.is_some() => return None,
            None => break,
            Some('\\') => value.push(chars.next()?),
            Some('\'') if quoted.is_some() => break,
            Some(c) if quoted.is_none() && c.is_ascii_whitespace() => break,
            Some(c) => value.push(c),
        }
    }
    Some((value, chars.as_str()))
}
