//! Splits SQL into tokens, and skips its comments. Any text is accepted, and is read once from start to end.
//!
//! The rules are those of each server's default settings. For example, a backslash escapes a quote on MySQL, and on PostgreSQL
//! only in `E'..'`.

use super::database::Dialect;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Token<'a> {
    /// A keyword, a name or a number.
    Word(&'a str),
    /// A string or a quoted name, with its quotes.
    Quoted(&'a str),
    /// Any other character.
    Sign(u8),
}

impl Token<'_> {
    /// Returns whether the token is one of these keywords, in either case.
    pub(super) fn is(self, keywords: &[&str]) -> bool {
        let Token::Word(word) = self else { return false };
        keywords.iter().any(|keyword| keyword.eq_ignore_ascii_case(word))
    }

    /// Returns the name that the token may be, in lower case and without quotes.
    pub(super) fn name(self) -> Option<String> {
        let (Token::Word(name) | Token::Quoted(name)) = self else { return None };
        Some(name.trim_matches(['"', '`', '\'', '[', ']']).to_lowercase())
    }
}

#[derive(Debug, Clone)]
pub(super) struct Tokens<'a> {
    rest: &'a str,
    dialect: Dialect,
    /// MySQL runs what stands in a comment such as `/*!50700 FOR UPDATE */`.
    is_in_executable_comment: bool,
}

impl<'a> Tokens<'a> {
    pub(super) fn new(sql: &'a str, dialect: Dialect) -> Self {
        Self { rest: sql, dialect, is_in_executable_comment: false }
    }

    /// Removes this many bytes, or all that are left if a string or comment has no end.
    fn take(&mut self, length: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at_checked(length).unwrap_or((self.rest, ""));
        self.rest = rest;
        taken
    }

    /// Removes one comment or space, and returns whether there was one.
    fn skip_blank(&mut self) -> bool {
        let bytes = self.rest.as_bytes();
        let length = match (self.dialect, bytes) {
            (_, [b' ' | b'\t'..=b'\r', ..]) => 1,
            (Dialect::MySql, [b'#', ..] | [b'-', b'-'] | [b'-', b'-', ..=b' ', ..]) => {
                count_while(bytes, |byte| byte != b'\n')
            }
            (Dialect::Sqlite, [b'-', b'-', ..]) => count_while(bytes, |byte| byte != b'\n'),
            (Dialect::Postgres, [b'-', b'-', ..]) => {
                count_while(bytes, |byte| byte != b'\n' && byte != b'\r')
            }
            (Dialect::MySql, [b'/', b'*', b'!', version @ ..] | [b'/', b'*', b'M', b'!', version @ ..]) => {
                self.is_in_executable_comment = true;
                bytes.len() - version.len() + count_while(version, |byte| byte.is_ascii_digit())
            }
            (_, [b'*', b'/', ..]) if self.is_in_executable_comment => {
                self.is_in_executable_comment = false;
                2
            }
            (_, [b'/', b'*', ..]) => block_comment_length(bytes, self.dialect),
            _ => return false,
        };
        self.take(length);
        true
    }

    /// Returns the length of the string or quoted name that starts here, if one does.
    fn quoted_length(&self) -> Option<usize> {
        let bytes = self.rest.as_bytes();
        Some(match (self.dialect, bytes) {
            (Dialect::Postgres, [b'$', ..]) => dollar_quoted_length(self.rest)?,
            (Dialect::Postgres, [b'e' | b'E', b'\'', ..]) => {
                end_of_quoted(bytes, 2, b'\'', Escape::Backslash)
            }
            (Dialect::MySql, [quote @ (b'\'' | b'"'), ..]) => {
                end_of_quoted(bytes, 1, *quote, Escape::Backslash)
            }
            (Dialect::MySql | Dialect::Sqlite, [b'`', ..]) => end_of_quoted(bytes, 1, b'`', Escape::Doubling),
            (Dialect::Sqlite, [b'[', ..]) => count_while(bytes, |byte| byte != b']') + 1,
            (_, [quote @ (b'\'' | b'"'), ..]) => end_of_quoted(bytes, 1, *quote, Escape::Doubling),
            _ => return None,
        })
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        while self.skip_blank() {}
        let first = self.rest.bytes().next()?;
        if let Some(length) = self.quoted_length() {
            return Some(Token::Quoted(self.take(length)));
        }
        if is_in_word(first) {
            let length = count_while(self.rest.as_bytes(), |byte| is_in_word(byte) || byte == b'$');
            return Some(Token::Word(self.take(length)));
        }
        self.take(1);
        Some(Token::Sign(first))
    }
}

fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

fn count_while(bytes: &[u8], belongs: impl Fn(u8) -> bool) -> usize {
    bytes.iter().take_while(|byte| belongs(**byte)).count()
}

/// Only PostgreSQL nests these comments.
fn block_comment_length(bytes: &[u8], dialect: Dialect) -> usize {
    let mut depth = 1_usize;
    let mut at = 2;
    while depth > 0 {
        match bytes.get(at..at + 2) {
            None => return bytes.len(),
            Some(b"*/") => {
                depth -= 1;
                at += 2;
            }
            Some(b"/*") if dialect == Dialect::Postgres => {
                depth += 1;
                at += 2;
            }
            Some(_) => at += 1,
        }
    }
    at
}

/// How quoted text can contain its own quote.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Escape {
    /// Only as `''`.
    Doubling,
    /// Also as `\'`.
    Backslash,
}

/// Returns the position after the closing `quote`. The content begins at `start`.
fn end_of_quoted(bytes: &[u8], start: usize, quote: u8, escape: Escape) -> usize {
    let mut at = start;
    while let Some(&byte) = bytes.get(at) {
        if byte == quote && bytes.get(at + 1) != Some(&quote) {
            return at + 1;
        }
        let is_escape = byte == quote || (byte == b'\\' && escape == Escape::Backslash);
        at += if is_escape { 2 } else { 1 };
    }
    bytes.len()
}

/// Returns the length of `$$text$$` or `$tag$text$tag$`, and nothing for a placeholder such as `$1`.
fn dollar_quoted_length(text: &str) -> Option<usize> {
    let tag = text.as_bytes().get(1..)?;
    let tag_length = count_while(tag, is_in_word);
    if tag.get(tag_length) != Some(&b'$') || tag.first()?.is_ascii_digit() {
        return None;
    }
    let (quote, content) = text.split_at_checked(tag_length + 2)?;
    Some(content.find(quote).map_or(text.len(), |length| length + 2 * quote.len()))
}
