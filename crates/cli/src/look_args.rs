//! The arguments of the read-only commands.

use std::ffi::OsString;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use leasehold::config::parse_duration;
use leasehold::{Code, ConfigError, Period, Record};

pub(crate) const LIST_HELP: &str = "\
Examples:
  leasehold list                        all locks that have a holder or a waiter
  leasehold list 'order:*' stock        only the matching locks
  leasehold list --stale                only the locks that may be stuck
  leasehold list --mine -o name | xargs -n1 leasehold status
  leasehold list --json | jq .name";

pub(crate) const HISTORY_HELP: &str = "\
Runs are listed newest first, as are the bars that show their durations. A store keeps the last 1000
runs and skips of a lock for at least a day. Times come from the host on which each run happened.

  unknown     seen running but left no record: it died, was partitioned, or did not use `run`
  reserved    held by a `run --also` that is waiting for another lock; its command has not started

Examples:
  leasehold history report:daily -n 5
  leasehold history report:daily --json | jq 'select(.outcome != \"ok\")'";

#[derive(Debug, Clone, Args)]
pub(crate) struct ListArgs {
    /// Names or patterns; * matches any text
    pub(crate) patterns: Vec<String>,
    /// Only locks held far longer than usual, or with a late renewal
    #[arg(long)]
    pub(crate) stale: bool,
    /// Only locks you hold or wait for on this host
    #[arg(long)]
    pub(crate) mine: bool,
    /// Only locks held or waited for by the given host
    #[arg(long, value_name = "HOST")]
    pub(crate) host: Option<String>,
    /// Include recently used free locks
    #[arg(long)]
    pub(crate) all: bool,
    /// held: longest held first · left: first to expire · wait: most waiters · name [default]
    #[arg(long, value_name = "held|left|wait|name", value_parser = Order::from_str)]
    pub(crate) sort: Option<Order>,
    /// name: print only the names, for xargs
    #[arg(short, long, value_name = "name", value_parser = Shape::from_str)]
    pub(crate) output: Option<Shape>,
}

pub(crate) const WATCH_HELP: &str = "\
Events:
  held        the lock was already held when the watch began
  acquired    a client acquired the lock
  reserved    a `run --also` holds it while waiting for another lock; held follows when it starts
  skipped     a run was skipped, for example because the lock was held or the work was done
  suspect     the holder's renewal is late; renewed follows if it arrives
  released    the lock was released; shows the hold time and the command's outcome
  lost        the holder had to stop, or stopped renewing
  broken, paused, resumed     caused by break, pause and resume

With --until it prints no events. It exits with 0 once the condition holds, or 75 at --timeout.
It retries through a store outage. If --timeout expires during one, the exit code is 69.

Examples:
  leasehold watch 'report:*'
  leasehold watch deploy:prod --until free --timeout 10m && ./next.sh
  leasehold watch report:daily --until done=daily && ./publish.sh";

#[derive(Debug, Clone, Args)]
pub(crate) struct WatchArgs {
    /// Names or patterns; * matches any text
    #[arg(required = true, value_name = "PATTERN")]
    pub(crate) patterns: Vec<String>,
    /// Wait until: all are free · one is held · one is held by HOST · all are done (run --once)
    #[arg(long, value_name = "free|held|held-by=HOST|done=PERIOD", value_parser = Until::from_str)]
    pub(crate) until: Option<Until>,
    // This overrides the global `--timeout` and limits the watch instead, so the field must have the same
    // name.
    /// Stop after this long [default: forever]
    #[arg(long, value_name = "DUR", value_parser = parse_duration)]
    pub(crate) timeout: Option<Duration>,
}

#[cfg(feature = "top")]
pub(crate) const TOP_HELP: &str = "\
The view is read-only. Keys: q quits, s changes the sort order, the arrows scroll.

Examples:
  leasehold top
  leasehold top 'order:*' 'report:*'";

#[cfg(feature = "top")]
#[derive(Debug, Clone, Args)]
pub(crate) struct TopArgs {
    /// Names or patterns; * matches any text
    #[arg(value_name = "PATTERN")]
    pub(crate) patterns: Vec<String>,
}

/// The condition of `--until`.
#[derive(Debug, Clone)]
pub(crate) enum Until {
    Free,
    Held,
    HeldBy(String),
    Done(Period),
}

impl FromStr for Until {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        match text.split_once('=') {
            None if text == "free" => Ok(Self::Free),
            None if text == "held" => Ok(Self::Held),
            Some(("held-by", host)) if !host.is_empty() => Ok(Self::HeldBy(host.to_owned())),
            Some(("done", period)) => Ok(Self::Done(period.parse()?)),
            _ => Err(not_a_choice(text, "write free, held, held-by=web-2 or done=daily")),
        }
    }
}

impl fmt::Display for Until {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Free => f.write_str("free"),
            Self::Held => f.write_str("held"),
            Self::HeldBy(host) => write!(f, "held by {host}"),
            Self::Done(period) => write!(f, "done ({period})"),
        }
    }
}

#[derive(Debug, Clone, Args)]
pub(crate) struct HistoryArgs {
    /// The lock
    pub(crate) name: OsString,
    /// Runs to show
    #[arg(short = 'n', long, value_name = "N", default_value = "10", value_parser = some_runs)]
    pub(crate) runs: usize,
}

/// The sort order of `list`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Order {
    Held,
    Left,
    Wait,
    #[default]
    Name,
}

impl FromStr for Order {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        match text {
            "held" => Ok(Self::Held),
            "left" => Ok(Self::Left),
            "wait" => Ok(Self::Wait),
            "name" => Ok(Self::Name),
            _ => Err(not_a_choice(text, "write held, left, wait or name")),
        }
    }
}

/// An alternative output format of `list`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    Name,
}

impl FromStr for Shape {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        match text {
            "name" => Ok(Self::Name),
            _ => Err(not_a_choice(text, "write name; --json prints everything")),
        }
    }
}

pub(crate) fn not_a_choice(text: &str, help: &str) -> ConfigError {
    ConfigError::new(format!("invalid value {text:?}")).code(Code::VALUE).help(help)
}

fn some_runs(text: &str) -> Result<usize, ConfigError> {
    match usize::from_str(text) {
        Ok(runs) if (1..=usize::from(Record::MOST)).contains(&runs) => Ok(runs),
        _ => Err(ConfigError::new(format!("expected 1 to {}", Record::MOST))
            .code(Code::VALUE)
            .help("write a number such as 5")),
    }
}
