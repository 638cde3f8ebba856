//! Parsers and errors for flag values that several subcommands share.

use std::time::Duration;

use leasehold::config::parse_duration;
use leasehold::{Code, ConfigError};

/// The shortest TTL that leaves enough time to stop a command.
pub(crate) const MIN_TTL: Duration = Duration::from_secs(1);

pub(crate) fn parse_ttl(text: &str) -> Result<Duration, ConfigError> {
    let ttl = parse_duration(text)?;
    if ttl < MIN_TTL {
        return Err(too_short("the TTL must be at least 1s", "write a duration such as 30s"));
    }
    Ok(ttl)
}

pub(crate) fn too_short(message: &str, help: &str) -> ConfigError {
    ConfigError::new(message).code(leasehold::Code::VALUE).help(help)
}

pub(crate) fn duration_within(
    text: &str,
    min: Duration,
    max: Duration,
    message: &str,
    example: &str,
) -> Result<Duration, ConfigError> {
    match parse_duration(text)? {
        duration if (min..=max).contains(&duration) => Ok(duration),
        _ => Err(ConfigError::new(message)
            .code(Code::VALUE)
            .help(format!("write a duration such as {example}"))),
    }
}

pub(crate) fn invalid_choice(text: &str, help: &str) -> ConfigError {
    ConfigError::new(format!("invalid value {text:?}")).code(Code::VALUE).help(help)
}
