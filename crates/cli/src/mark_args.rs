//! The arguments of `pause`, `resume` and `forget`.

use std::ffi::OsString;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use leasehold::config::parse_duration;
use leasehold::marks::OnceSpec;
use leasehold::{Code, ConfigError};

#[derive(Debug, Clone, Args)]
pub(crate) struct PauseArgs {
    /// A name, or a quoted pattern; * matches any text
    #[arg(value_name = "PATTERN")]
    pub(crate) pattern: String,
    /// Pause duration; required, so that no pause is forgotten
    #[arg(long = "for", value_name = "DUR", value_parser = some_pause)]
    pub(crate) lasting: Duration,
    /// The reason, shown by status and to skipped runs
    #[arg(long, value_name = "TEXT")]
    pub(crate) note: Option<String>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct ResumeArgs {
    /// The pause to end
    #[arg(value_name = "PATTERN")]
    pub(crate) pattern: String,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct ForgetArgs {
    /// The lock
    pub(crate) name: OsString,
    /// A period (its current slot), a key, or a slot such as 2025-06-03
    #[arg(long, value_name = "PERIOD|KEY", value_parser = OnceSpec::from_str)]
    pub(crate) once: Option<OnceSpec>,
    /// A key that is never read as a period
    #[arg(long, value_name = "KEY", value_parser = OnceSpec::key, conflicts_with = "once")]
    pub(crate) once_key: Option<OnceSpec>,
    /// Time zone of the period: a name, or local [default: UTC; local for a cron expression]
    #[arg(long, value_name = "ZONE")]
    pub(crate) tz: Option<String>,
}

fn some_pause(text: &str) -> Result<Duration, ConfigError> {
    match parse_duration(text)? {
        Duration::ZERO => Err(ConfigError::new("the pause must be longer than 0")
            .code(Code::VALUE)
            .help("write a duration such as 2h; leasehold resume ends a pause")),
        duration => Ok(duration),
    }
}
