//! Finds an option that a wrong separator has left inside another part of the URL, as in `w=majority;ssl=true`.
//!
//! Such a URL is refused rather than split. A wrong guess at what it means could put the locks in another place than
//! other clients use.

use super::ignored;
use crate::url::{Scheme, UrlError, invalid};

/// The options that are translated before a scheme's own are looked up.
#[rustfmt::skip]
const TRANSLATED: [&str; 15] = [
    "user", "username", "password", "host", "port", "db", "database", "dbname", "master_name", "service_name",
    "servername", "sni", "verifyPeer", "skip_verify", "requirepeer",
];
/// How the names of options for TLS and the login start, including those that Leasehold refuses.
const SECURITY_PREFIXES: [&str; 7] = ["ssl", "tls", "auth", "gss", "proxy", "require_", "sentinel"];

/// Checks the text after a scheme's colon.
pub(super) fn check_url(scheme: Scheme, text: &str) -> Result<(), UrlError> {
    let (address, query) = text.split_once('?').unwrap_or((text, ""));
    let after_login = address.rsplit_once('@').map_or(address, |(_, rest)| rest);
    if scheme.has_hosts() {
        check_value(scheme, "", after_login)?;
    }
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    pairs.try_for_each(|(name, value)| check_value(scheme, name, value))
}

/// Checks the value of the option `name`, as the user wrote it.
pub(super) fn check_value(scheme: Scheme, name: &str, value: &str) -> Result<(), UrlError> {
    if !hides_option(scheme, name, value) {
        return Ok(());
    }
    // Neither is quoted: both may be part of a password.
    invalid(
        format!("an option is inside another part of the {} URL", scheme.as_str()),
        "start the options with ? and separate them with &, not with ; or a comma, and write = in a value as %3D; \
         after host=, separate them with spaces, and put a value with = in single quotes",
    )
}

/// Returns whether the value of the option `name` contains another that would have an effect. `name` is empty for the
/// servers and the path.
pub(in crate::url) fn hides_option(scheme: Scheme, name: &str, value: &str) -> bool {
    // Nothing checks an ignored value later, so even an unknown name in it counts.
    let is_ignored = ignored::is_listed(scheme, name) || ignored::depends_on_value(scheme, name);
    // PostgreSQL's `options` has the server's settings, with blanks between them.
    let is_separator = |c: char| ";,?&#|".contains(c) || c.is_whitespace() && name != "options";
    value.match_indices('=').any(|(at, _)| {
        let text = value[..at].trim_end();
        let before = text.trim_end_matches(|c: char| c.is_ascii_alphanumeric() || "_-".contains(c));
        let inner = &text[before.len()..];
        let is_separate = before.ends_with(is_separator);
        if is_ignored {
            let is_name = !inner.is_empty() && (is_separate || before.is_empty());
            is_name && !ignored::is_listed(scheme, inner) || has_effect(scheme, inner)
        } else {
            is_separate && has_effect(scheme, inner)
        }
    })
}

fn has_effect(scheme: Scheme, name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let mut known = scheme.options().iter().chain(&TRANSLATED);
    known.any(|known| known.eq_ignore_ascii_case(&name))
        || SECURITY_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}
