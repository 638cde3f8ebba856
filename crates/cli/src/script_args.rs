//! The flags of the commands for scripts, and of `break`.

use std::ffi::OsString;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use leasehold::config::{Wait, parse_duration};
use leasehold::{Code, ConfigError, Token};

use crate::args::some_ttl;

pub(crate) const ACQUIRE_HELP: &str = "\
The lease is not renewed automatically. It expires after --ttl unless the script calls
`leasehold renew` in time, or --while-pid renews it in the background.

Acquire and eval on separate lines. eval of an empty string succeeds and would hide a failure:
  vars=$(leasehold acquire import --ttl 5m --wait 30s --print sh) || exit
  eval \"$vars\"
  trap 'leasehold release' EXIT
  step_one; leasehold renew || exit 79
  step_two

The variables include the store and namespace (never a password) for check, renew and release.
While they are set, `leasehold run` on the same lock runs its command under this lease.

If the lock is paused, acquire waits for the pause to end.

Exit code: 0 acquired · 75 the lock is held or paused · 69 the store is unreachable";

pub(crate) const TRY_HELP: &str = "\
Exit code: 0 acquired · 75 the lock is held or paused · 69 the store is unreachable

See `leasehold acquire --help` for how to use the lease in a script.";

pub(crate) const CHECK_HELP: &str = "\
Exit code: 0 still held · 79 the lease was lost · 69 the store is unreachable

Use it under `leasehold run`, or after eval of `leasehold acquire --print sh`:
  for f in *.csv; do
    leasehold check --left 30s || exit 1     renews if less than 30s is left
    load \"$f\"
  done";

pub(crate) const RENEW_HELP: &str = "\
Resets the lease to its full TTL. LEASE_NAME and LEASE_TOKEN identify the lease.

Exit code: 0 renewed · 79 the lease was lost · 69 the store is unreachable";

pub(crate) const RELEASE_HELP: &str = "\
LEASE_NAME and LEASE_TOKEN identify the lease. To end another holder's, use `leasehold break`.

Exit code: 0 released · 79 the lease had already ended · 69 the store is unreachable";

pub(crate) const BREAK_HELP: &str = "\
A second job may start at once, while the first is still running. The first holder notices at its
next renewal and then stops its command. The token (see `leasehold status`) ensures that a newer
lease is not broken by mistake.

If the lock has no holder but is in cooldown (run --at-least), break ends the cooldown. That needs
no token.

Examples:
  leasehold break report:daily                      show the holder and ask for confirmation
  leasehold break report:daily --token 4182 --yes   do not ask; exit 75 if the holder has changed
  leasehold break report:daily --yes                end a cooldown without asking; never a lease";

/// The arguments of both `acquire` and `try`.
#[derive(Debug, Clone, Args)]
pub(crate) struct TakeArgs {
    /// The lock name, such as report:daily
    pub(crate) name: OsString,
    /// The lease expires after this long unless it is renewed [default: 30s]
    #[arg(long, value_name = "DUR", value_parser = some_ttl)]
    pub(crate) ttl: Option<Duration>,
    /// A note shown by status and list
    #[arg(long, value_name = "TEXT")]
    pub(crate) note: Option<String>,
    /// Print shell variables for eval instead of only the token
    #[arg(long, value_name = "sh", value_parser = Print::from_str)]
    pub(crate) print: Option<Print>,
    /// Renew in the background until this process exits, then release; use $$ for the script
    #[arg(long, value_name = "PID")]
    pub(crate) while_pid: Option<u32>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct AcquireArgs {
    #[command(flatten)]
    pub(crate) take: TakeArgs,
    /// Maximum time to wait in the queue [default: forever]
    #[arg(short, long, value_name = "DUR|forever", value_parser = Wait::from_str)]
    pub(crate) wait: Option<Wait>,
    /// Do not wait: exit 75 if the lock is held
    #[arg(long)]
    pub(crate) no_wait: bool,
    /// Acquire in strict arrival order (FIFO)
    #[arg(long)]
    pub(crate) fair: bool,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct TryArgs {
    #[command(flatten)]
    pub(crate) take: TakeArgs,
}

/// The arguments of `renew` and `release`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HeldArgs {
    /// The lock [default: LEASE_NAME]
    pub(crate) name: Option<OsString>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct CheckArgs {
    /// The lock [default: LEASE_NAME]
    pub(crate) name: Option<OsString>,
    /// Renew the lease if less than this much time is left
    #[arg(long, value_name = "DUR", value_parser = parse_duration)]
    pub(crate) left: Option<Duration>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct BreakArgs {
    /// The lock
    pub(crate) name: OsString,
    /// The token of the lease to break; does nothing if the holder has changed
    #[arg(long, value_name = "N", value_parser = some_token)]
    pub(crate) token: Option<Token>,
    /// Do not ask; needs --token, except to end a cooldown
    #[arg(long)]
    pub(crate) yes: bool,
    /// The reason, for the history
    #[arg(long, value_name = "TEXT")]
    pub(crate) note: Option<String>,
}

/// The arguments of the background renewer. The lease ticket arrives on stdin.
#[derive(Debug, Clone, Args)]
pub(crate) struct KeeperArgs {
    /// The process to wait for
    #[arg(long)]
    pub(crate) pid: u32,
    /// That process's start time, in clock ticks
    #[arg(long)]
    pub(crate) started: u64,
    /// The lock name as typed, which selects the store
    pub(crate) name: String,
}

/// The output format for a new lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Print {
    Sh,
}

impl FromStr for Print {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        match text {
            "sh" => Ok(Self::Sh),
            _ => Err(ConfigError::new(format!("invalid value {text:?}")).code(Code::VALUE).help("write sh")),
        }
    }
}

/// What a `run` does if an enclosing one already holds its lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Nested {
    #[default]
    Reuse,
    Fail,
    /// Not a value of the flag: the run is using a script's lease, which it must not release.
    Borrowed,
}

impl FromStr for Nested {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        match text {
            "reuse" => Ok(Self::Reuse),
            "fail" => Ok(Self::Fail),
            _ => {
                let error = ConfigError::new(format!("invalid value {text:?}")).code(Code::VALUE);
                Err(error.help("write reuse or fail"))
            }
        }
    }
}

fn some_token(text: &str) -> Result<Token, ConfigError> {
    text.parse().ok().and_then(Token::new).ok_or_else(|| {
        ConfigError::new("invalid token: expected a number above 0")
            .code(Code::VALUE)
            .help("leasehold status NAME   shows the holder's token")
    })
}
