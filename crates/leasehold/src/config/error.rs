//! Builds the errors that all settings share.

use std::fmt;

use leasehold_core::{Code, ConfigError};

/// Returns the error for a value that a setting does not accept.
pub(super) fn invalid(message: impl Into<String>, help: impl Into<String>) -> ConfigError {
    ConfigError::new(message).code(Code::VALUE).help(help)
}

/// Joins an error's message and help, for serde, whose errors have only one text.
pub(super) fn one_line(error: &ConfigError) -> String {
    let help = error.help.as_ref().map_or_else(String::new, |help| format!("; {help}"));
    format!("{}{help}", error.message)
}

/// Prefixes an error message with the source of the invalid setting.
pub(super) fn with_source(source: &dyn fmt::Display, mut error: ConfigError) -> ConfigError {
    error.message = format!("{source}: {}", error.message);
    error
}
