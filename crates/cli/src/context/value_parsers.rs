//! Parsers and errors for flag values that several subcommands share.

use std::time::Duration;

use leasehold::config::parse_duration;
use leasehold::{Code, ConfigError};

/// The shortest TTL that leaves enough time to stop a command.
pub(crate) const LEAST_TTL: Duration = Duration::from_secs(1);

pub(crate) fn some_ttl(text: &str) -> Result<Duration, ConfigError> {
    let ttl = parse_duration(text)?;
    if ttl < LEAST_TTL {
        return Err(too_short("the TTL must be at least 1s", "write a duration such as 30s"));
    }
    Ok(ttl)
}

pub(crate) fn too_short(message: &str, help: &str) -> ConfigError {
    ConfigError::new(message).code(leasehold::Code::VALUE).help(help)
}

pub(crate) fn duration_within(
    text: &str,
    least: Duration,
    most: Duration,
    takes: &str,
    such: &str,
) -> Result<Duration, ConfigError> {
    match parse_duration(text)? {
        duration if (least..=most).contains(&duration) => Ok(duration),
        _ => Err(ConfigError::new(takes).code(Code::VALUE).help(format!("write a duration such as {such}"))),
    }
}

pub(crate) fn not_a_choice(text: &str, help: &str) -> ConfigError {
    ConfigError::new(format!("invalid value {text:?}")).code(Code::VALUE).help(help)
}
