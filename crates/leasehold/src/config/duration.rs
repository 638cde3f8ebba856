//! Durations in configuration files, and the age at which history is removed.

use std::time::Duration;

use leasehold_core::store_support::durations::{exact, missing_unit, parse_duration};
use leasehold_core::{Code, ConfigError};
use serde::Deserialize;
use serde::de::{self, Deserializer, Visitor};

use super::error::one_line;

/// A duration in a configuration file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DurationValue(pub(super) Duration);

impl From<DurationValue> for Duration {
    fn from(value: DurationValue) -> Self {
        value.0
    }
}

impl<'de> Deserialize<'de> for DurationValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(DurationVisitor)
    }
}

struct DurationVisitor;

impl Visitor<'_> for DurationVisitor {
    type Value = DurationValue;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(r#"a duration in quotes, such as "2m""#)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<DurationValue, E> {
        parse_duration(text)
            .map(DurationValue)
            .map_err(|error| E::custom(format!("{text:?}: {}", one_line(&error))))
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<DurationValue, E> {
        Err(E::custom(if number < 0 {
            "a duration cannot be negative".to_owned()
        } else {
            format!("{} (in quotes)", missing_unit(&number.to_string()))
        }))
    }
}

/// History that is younger than this is never removed because of its age.
pub(crate) const MIN_HISTORY_KEEP: Duration = Duration::from_secs(86_400);

/// Parses the age at which history is removed.
///
/// # Errors
///
/// As [`parse_duration`], and if the age is under a day.
pub fn parse_history_keep(text: &str) -> Result<Duration, ConfigError> {
    HistoryKeep::try_from(DurationValue(parse_duration(text)?)).map(Duration::from)
}

/// The value of `history_keep`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(try_from = "DurationValue")]
pub(super) struct HistoryKeep(Duration);

impl TryFrom<DurationValue> for HistoryKeep {
    type Error = ConfigError;

    fn try_from(DurationValue(keep): DurationValue) -> Result<Self, ConfigError> {
        if keep < MIN_HISTORY_KEEP {
            let error =
                ConfigError::new(format!("history is kept for at least 1d, so {} is too short", exact(keep)));
            return Err(error.code(Code::VALUE).help("to write none, use --no-history or no_history = true"));
        }
        Ok(Self(keep))
    }
}

impl From<HistoryKeep> for Duration {
    fn from(HistoryKeep(keep): HistoryKeep) -> Self {
        keep
    }
}
