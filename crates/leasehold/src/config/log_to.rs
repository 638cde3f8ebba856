//! The log destination setting.

use std::fmt;
use std::path::{MAIN_SEPARATOR, Path, PathBuf};
use std::str::FromStr;

use leasehold_core::ConfigError;
use serde::Deserialize;
use serde::de::{self, Deserializer};

use super::error::invalid;

/// A destination for log messages.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LogTo {
    /// Standard error.
    Stderr,
    /// The systemd journal.
    Journal,
    /// The local syslog.
    Syslog,
    /// A file, opened for appending.
    File(PathBuf),
}

impl FromStr for LogTo {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        match text {
            "stderr" => Ok(Self::Stderr),
            "journal" => Ok(Self::Journal),
            "syslog" => Ok(Self::Syslog),
            // Require `/` or `.` in a path, so that a typo such as `jornal` does not silently create a file.
            _ if !text.contains(['/', MAIN_SEPARATOR, '.']) => {
                let help = format!(
                    "write stderr, journal, syslog or a file path; write a file in this directory as ./{text}"
                );
                Err(invalid(format!("invalid value {text:?}"), help))
            }
            _ => Ok(Self::File(PathBuf::from(text))),
        }
    }
}

impl fmt::Display for LogTo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stderr => f.write_str("stderr"),
            Self::Journal => f.write_str("journal"),
            Self::Syslog => f.write_str("syslog"),
            Self::File(path) => path.display().fmt(f),
        }
    }
}

impl<'de> Deserialize<'de> for LogTo {
    /// Rejects relative paths, because a configuration file applies in every working directory.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match super::choice::from_text(deserializer)? {
            Self::File(path) if !Path::is_absolute(&path) => Err(de::Error::custom(format!(
                "the path {} is relative; use an absolute path, because this setting applies in every \
                 directory",
                path.display()
            ))),
            log => Ok(log),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typo_is_not_taken_as_a_file_name() {
        for text in ["stderr", "journal", "syslog", "/var/log/jobs.log", "./jobs", "jobs.log"] {
            assert_eq!(text.parse::<LogTo>().unwrap().to_string(), text);
        }
        let error = "jornal".parse::<LogTo>().unwrap_err();
        assert!(error.help.unwrap().ends_with("as ./jornal"));
        assert!("".parse::<LogTo>().is_err());
    }
}
