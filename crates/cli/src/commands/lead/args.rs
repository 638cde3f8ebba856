//! The flags of `lead`.

use std::ffi::OsString;
use std::num::NonZeroU32;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use leasehold::config::{Descendants, SignalScope, exact, parse_duration};
use leasehold::{Backoff, Code, ConfigError};

use super::hooks::Hooks;
use crate::context::value_parsers::parse_ttl;
use crate::runner::args::RunArgs;
use crate::runner::plan::lock_mode::{LockModeArgs, parse_slots};
use crate::runner::plan::options::OptionArgs;

pub(crate) const LEAD_HELP: &str = "\
Start it on every host: one runs the command and the others stand by. If the leader dies or cannot
renew its lease, its command is stopped and the next host in the queue takes over. lead exits when
the command exits with 0. More: leasehold explain lead

  TERM        stop the command and exit; KILL follows after --stop-grace
  INT         goes to the command; lead exits when the command has. A second TERM or INT kills it
  USR1        step down: stop the command and rejoin the back of the queue
  HUP, USR2   go to the command; a standby keeps waiting

Examples:
  leasehold lead indexer -- ./indexer --serve
  leasehold lead worker --slots 3 -- ./worker           keep three copies running
  leasehold lead vip --on-elected './vip up' --on-demoted './vip down'
  leasehold lead nightly --restart always -- ./poll.sh  run repeatedly, on one host at a time";

#[derive(Debug, Clone, Args)]
pub(crate) struct LeadArgs {
    /// The lock name, the same on all hosts
    pub(crate) name: OsString,
    /// The command to run while this host leads, without a shell
    #[arg(last = true, required_unless_present_any = ["shell", "on_elected"], value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
    /// Run a /bin/sh command line instead of -- COMMAND
    #[arg(short = 'c', value_name = "SHELL LINE", conflicts_with = "command")]
    pub(crate) shell: Option<OsString>,
    /// Run N copies instead of one; while N differs between hosts, the lowest applies
    #[arg(long, value_name = "N", value_parser = parse_slots)]
    pub(crate) slots: Option<NonZeroU32>,
    /// Lease lifetime, and failover delay after a host crash [default: 30s]
    #[arg(long, value_name = "DUR", value_parser = parse_ttl)]
    pub(crate) ttl: Option<Duration>,
    /// Time between TERM and KILL, counted within the lease [default: 10s, at most a third of ttl]
    #[arg(long, value_name = "DUR", value_parser = parse_duration)]
    pub(crate) grace: Option<Duration>,
    /// Time between TERM and KILL after TERM or USR1; the lease is renewed meanwhile [default: --grace]
    #[arg(long, value_name = "DUR", value_parser = parse_duration)]
    pub(crate) stop_grace: Option<Duration>,
    /// Forward signals to the main process only · to all descendants [default: to the process group, but HUP and USR2
    /// only to a main process that handles them and is not a shell]
    #[arg(long, value_name = "main|tree", value_parser = SignalScope::from_str, hide_short_help = true)]
    pub(crate) signal_scope: Option<SignalScope>,
    /// When to restart the command: after a failure [default] · after any exit
    #[arg(long, value_name = "failure|always", value_parser = Restart::from_str)]
    pub(crate) restart: Option<Restart>,
    /// Delay after a failure, doubling from the minimum to the maximum [default: 1s..1m]
    #[arg(long, value_name = "DUR..DUR", value_parser = BackoffRange::from_str)]
    pub(crate) backoff: Option<BackoffRange>,
    /// Shell command to run on election, before COMMAND; makes COMMAND optional
    #[arg(long, value_name = "SHELL LINE")]
    pub(crate) on_elected: Option<OsString>,
    /// Shell command to run after COMMAND has ended, before another host leads
    #[arg(long, value_name = "SHELL LINE")]
    pub(crate) on_demoted: Option<OsString>,
    /// If the command leaves processes behind: stop them [default] · keep leading until they exit · leave
    /// them running
    #[arg(long, value_name = "kill|wait|release", value_parser = Descendants::from_str, hide_short_help = true)]
    pub(crate) descendants: Option<Descendants>,
    /// A note shown by status, such as an address
    #[arg(long, value_name = "TEXT")]
    pub(crate) note: Option<String>,
    /// Write no history records
    #[arg(long, hide_short_help = true)]
    pub(crate) no_history: bool,
}

impl LeadArgs {
    /// Returns the `--on-elected` and `--on-demoted` hooks.
    pub(crate) fn hooks(&self) -> Hooks {
        Hooks { on_elected: self.on_elected.clone(), on_demoted: self.on_demoted.clone() }
    }

    /// Converts these into the `run` arguments of each term.
    pub(crate) fn into_run(self) -> RunArgs {
        let Self {
            name,
            command,
            shell,
            slots,
            ttl,
            grace,
            stop_grace,
            signal_scope,
            restart: _,
            backoff: _,
            on_elected: _,
            on_demoted: _,
            descendants,
            note,
            no_history,
        } = self;
        let options = OptionArgs { no_history, ..OptionArgs::default() };
        let mode = LockModeArgs { slots, ..LockModeArgs::default() };
        RunArgs {
            name,
            command,
            shell,
            mode,
            ttl,
            grace,
            stop_grace,
            signal_scope,
            descendants,
            note,
            options,
            ..RunArgs::default()
        }
    }
}

/// When to restart a command that has exited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Restart {
    #[default]
    Failure,
    Always,
}

impl FromStr for Restart {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        match text {
            "failure" => Ok(Self::Failure),
            "always" => Ok(Self::Always),
            _ => Err(ConfigError::new(format!("invalid value {text:?}"))
                .code(Code::VALUE)
                .help("write failure or always")),
        }
    }
}

/// The value of `--backoff`: how long a host waits after a failure before it campaigns again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BackoffRange {
    pub(crate) min: Duration,
    pub(crate) max: Duration,
}

impl Default for BackoffRange {
    fn default() -> Self {
        Self { min: Duration::from_secs(1), max: Duration::from_secs(60) }
    }
}

impl BackoffRange {
    /// Returns the delay after `failures` consecutive failures.
    pub(crate) fn delay(self, failures: u32) -> Duration {
        Backoff::new(self.min, self.max).delay(failures.saturating_sub(1))
    }
}

impl FromStr for BackoffRange {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        let (min, max) = text.split_once("..").unwrap_or((text, text));
        let min = parse_duration(min)?;
        let max = parse_duration(max)?;
        if min.is_zero() || max < min {
            let message =
                format!("invalid range {}..{}: expected 0 < minimum <= maximum", exact(min), exact(max));
            return Err(ConfigError::new(message).code(Code::VALUE).help("write a range such as 1s..1m"));
        }
        Ok(Self { min, max })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_the_maximum() {
        let backoff: BackoffRange = "500ms..3s".parse().unwrap();
        let millis = |failures| backoff.delay(failures).as_millis();
        assert_eq!([1, 2, 3, 4, 40].map(millis), [500, 1000, 2000, 3000, 3000]);
        assert_eq!("2s".parse::<BackoffRange>().unwrap().delay(9), Duration::from_secs(2));
        for invalid in ["0..1m", "2m..1m", "1..2", "..", "x"] {
            assert!(invalid.parse::<BackoffRange>().is_err(), "{invalid}");
        }
    }
}
