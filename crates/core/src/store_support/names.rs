//! Lock names and claim ids in keys, and pages of names.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, utf8_percent_encode};

use crate::{ClaimId, Cursor, LockName};

/// The maximum number of names that one call of `Store::list` returns.
pub const PAGE_SIZE: usize = 1000;

/// The characters to escape in a key. The most important is `/`, because other clients would treat the keys
/// of lock `a/b` as part of lock `a`.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b':');

/// Escapes text for use as one segment of a key or path.
pub fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// Parses an [escaped](escape) lock name.
pub fn unescape_name(segment: &[u8]) -> Option<LockName> {
    LockName::parse(&percent_decode(segment).decode_utf8().ok()?).ok()
}

/// Formats a claim id as 32 hexadecimal digits.
pub fn hex_id(id: ClaimId) -> String {
    format!("{:032x}", u128::from_be_bytes(id.to_bytes()))
}

/// Returns whether a name matches the arguments of `Store::list`.
pub fn is_listed(name: &LockName, prefix: &str, after: Option<&LockName>) -> bool {
    name.as_str().starts_with(prefix) && after.is_none_or(|after| name > after)
}

/// Returns the cursor of a `Store::scan` that continues after `name`.
pub fn cursor_at(name: &LockName) -> Cursor {
    Cursor::new(name.as_str().as_bytes())
}

/// Reverses [`cursor_at`].
pub fn name_at(cursor: &Cursor) -> Option<LockName> {
    LockName::parse(std::str::from_utf8(cursor.as_bytes()).ok()?).ok()
}
