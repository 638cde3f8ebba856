//! Encodes owners and lock modes in a format that people can read and scripts can split.

use std::fmt;

use leasehold_core::{LockMode, Owner};

/// Formats an owner as `host/user/pid/program/tag`, percent-encoding `/`, `|`, `%` and ASCII control
/// characters.
pub(crate) struct EncodedOwner<'a>(pub(crate) &'a Owner);

impl fmt::Display for EncodedOwner<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Destructured in full, so that a new field cannot be left out by accident.
        let Owner { host, user, pid, program, tag } = self.0;
        write!(f, "{}/{}/{pid}/{}/{}", Escaped(host), Escaped(user), Escaped(program), Escaped(tag))
    }
}

/// Parses a packed owner. Text in any other format becomes the `program` field, so it can still be displayed.
pub(crate) fn parse_owner(text: &str) -> Owner {
    let parts: Vec<String> = text.split('/').map(unescape).collect();
    match <[String; 5]>::try_from(parts) {
        Ok([host, user, pid, program, tag]) => {
            Owner { host, user, pid: pid.parse().unwrap_or(0), program, tag }
        }
        Err(_) => Owner { program: unescape(text), ..Owner::default() },
    }
}

/// A field as it is stored. Unlike `percent_encoding`, this leaves non-ASCII text alone and writes lower case.
struct Escaped<'a>(&'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let needs_escape = |c: char| matches!(c, '/' | '|' | '%') || c.is_ascii_control();
        if !self.0.bytes().map(char::from).any(needs_escape) {
            return f.write_str(self.0);
        }
        self.0.split_inclusive(needs_escape).try_for_each(|part| match part.strip_suffix(needs_escape) {
            Some(prefix) => write!(f, "{prefix}%{:02x}", part.as_bytes()[part.len() - 1]),
            None => f.write_str(part),
        })
    }
}

fn unescape(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Builds a lock mode from the numbers in a queue entry. Returns `None` if they are invalid.
pub(crate) fn lock_mode(take: u64, of: u64) -> Option<LockMode> {
    LockMode::from_parts(u32::try_from(take).ok()?, u32::try_from(of).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owner_round_trips() {
        let owner = Owner {
            host: "web/1".to_owned(),
            user: "ü|%".to_owned(),
            pid: 7,
            program: "a b\n".to_owned(),
            tag: String::new(),
        };
        let text = EncodedOwner(&owner).to_string();
        assert_eq!(parse_owner(&text), owner);
        assert!(!text.contains(['|', '\n']));
        assert_eq!(parse_owner(&EncodedOwner(&Owner::default()).to_string()), Owner::default());
        assert_eq!(parse_owner("somebody").program, "somebody");
    }
}
