//! Looks up a password in libpq's password file. See <https://www.postgresql.org/docs/current/libpq-pgpass.html>.

use std::path::Path;

use leasehold_core::Secret;

use crate::sys;

/// A longer file is probably the wrong one.
const MAX_BYTES: u64 = 1 << 20;

/// Returns the password for a host, port, database and user. Like libpq, skips a file that is unreadable or
/// that other users can access.
pub(super) fn lookup(path: &Path, wanted: [&str; 4]) -> Option<Secret> {
    let metadata = std::fs::metadata(path).ok()?;
    if !metadata.is_file() || metadata.len() > MAX_BYTES || !sys::is_private(&metadata) {
        tracing::warn!(
            target: "leasehold_postgres::link",
            path = %path.display(),
            "ignoring the password file: it must be a regular file of at most 1 MiB with mode 0600"
        );
        return None;
    }
    find(&String::from_utf8_lossy(&std::fs::read(path).ok()?), wanted)
}

fn find(text: &str, wanted: [&str; 4]) -> Option<Secret> {
    let mut lines = text.lines().filter(|line| !line.starts_with('#'));
    let password = lines.find_map(|line| {
        let mut rest = line;
        for wanted in wanted {
            rest = match rest.strip_prefix("*:") {
                Some(after) => after,
                None => match split_field(rest) {
                    (field, Some(after)) if field == wanted => after,
                    _ => return None,
                },
            };
        }
        Some(split_field(rest).0)
    });
    password.filter(|password| !password.is_empty()).map(Secret::new)
}

/// Returns the first field without its escapes, and what follows its colon.
fn split_field(text: &str) -> (String, Option<&str>) {
    let mut field = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            ':' => return (field, Some(chars.as_str())),
            '\\' => field.push(chars.next().unwrap_or('\\')),
            _ => field.push(c),
        }
    }
    (field, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_matching_line_wins() {
        let text = "#*:*:*:*:comment\nshort:5432\ndb:5433:*:me:port\r\n\\:\\:1:*:*:*:a\\:b\\\\c:extra\n\
                    \\*:*:*:*:star\n*:*:app:me:any\ndb:5432:app:me:late\n";
        for (wanted, password) in [
            (["db", "5433", "app", "me"], Some("port")),
            (["::1", "5432", "app", "me"], Some("a:b\\c")),
            (["db", "5432", "app", "me"], Some("any")),
            (["db", "5432", "app", "you"], None),
            (["short", "5432", "other", "me"], None),
        ] {
            assert_eq!(find(text, wanted), password.map(Secret::new), "{wanted:?}");
        }
    }
}
