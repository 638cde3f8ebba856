//! The settings that all SQL stores have in common.

use std::time::Duration;

use leasehold_core::{StoreUrl, UrlError};

/// The default request timeout. It allows for a stalled client that holds the row lock, which the server
/// disconnects after a second, and for other clients queued for that row.
pub const TIMEOUT: Duration = Duration::from_secs(4);
/// A longer `connect_timeout` is cut to this, the longest request timeout.
const MAX_CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns whether a store URL has `layout=shedlock`, which shares ShedLock's table.
///
/// # Errors
///
/// Returns an error if the URL names any other layout.
pub fn shares_shedlock(url: &StoreUrl) -> Result<bool, UrlError> {
    match url.options.get("layout").map(String::as_str) {
        None => Ok(false),
        Some("shedlock") => Ok(true),
        Some(other) => {
            let help = "write layout=shedlock to share locks with ShedLock, or leave it out";
            Err(UrlError::new(format!("invalid layout={other:?}"), help))
        }
    }
}

/// Returns whether a store URL has `few_connections=true`.
///
/// # Errors
///
/// Returns an error if the option is neither true nor false.
pub fn few_connections(url: &StoreUrl) -> Result<bool, UrlError> {
    let Some(value) = url.options.get("few_connections") else { return Ok(false) };
    match &*value.to_ascii_lowercase() {
        "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(invalid_option("few_connections", value, "write true or false")),
    }
}

/// Returns the name and value of an option that clients spell in several ways.
///
/// # Errors
///
/// Returns an error if two spellings have different values.
pub fn aliased<'a>(
    url: &'a StoreUrl,
    names: &[&'static str],
) -> Result<Option<(&'static str, &'a str)>, UrlError> {
    let mut given = names.iter().filter_map(|name| Some((*name, url.options.get(*name)?.as_str())));
    let Some((name, value)) = given.next() else { return Ok(None) };
    match given.find(|(_, other)| *other != value) {
        Some((other, _)) => Err(UrlError::new(format!("{name}= and {other}= differ"), "remove one of them")),
        None => Ok(Some((name, value))),
    }
}

/// Returns the error for an option's invalid value.
#[must_use]
pub fn invalid_option(name: &str, value: &str, help: &str) -> UrlError {
    UrlError::new(format!("invalid {name}={value:?}"), help)
}

/// Returns how long opening a connection may take: the request `timeout`, or `connect_timeout` if that is
/// longer, as for a server that first has to wake up.
///
/// # Errors
///
/// Returns an error if the option is not a whole number of seconds.
pub fn connect_timeout(url: &StoreUrl, timeout: Duration) -> Result<Duration, UrlError> {
    let Some(value) = url.options.get("connect_timeout") else { return Ok(timeout) };
    let help = "write whole seconds, such as connect_timeout=10";
    // Other clients take a bare number, and Leasehold's other options a unit.
    let seconds = value.strip_suffix('s').unwrap_or(value);
    let seconds = seconds.parse().map_err(|_| invalid_option("connect_timeout", value, help))?;
    Ok(Duration::from_secs(seconds).min(MAX_CONNECT_TIMEOUT).max(timeout))
}
