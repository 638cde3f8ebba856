//! The arguments of `doctor`, `bench` and `torture`.

use std::ffi::OsString;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use leasehold::config::parse_duration;
use leasehold::{Code, ConfigError};

/// More clients would measure this machine rather than the store.
const MOST_CLIENTS: usize = 1024;
const LONGEST: Duration = Duration::from_secs(600);
/// Contention needs two processes. More than 1024 would stress this machine rather than the store.
const CONTENDERS: std::ops::RangeInclusive<u32> = 2..=1024;

pub(crate) const DOCTOR_HELP: &str = "\
Exit code: 0 no check failed · 1 a check failed · 69 store unreachable · 77 access denied
With -q it prints nothing.

It acquires and releases one test lock, leasehold-doctor:..

Examples:
  leasehold doctor
  leasehold doctor report:daily       use the store and TTL configured for this lock
  leasehold doctor --json | jq '.checks[] | select(.verdict == \"failed\")'
  leasehold explain doctor            describe each check";

pub(crate) const BENCH_HELP: &str = "\
It loads the store as heavily as it can, alternating between one client and --clients concurrent
ones, each with its own lock. As a baseline, it does the same with the store's cheapest native
commands. Other users of the server will notice the load.

Examples:
  leasehold bench
  leasehold bench --clients 64 --for 10s --json | jq '.rows[].of_raw'";

pub(crate) const TORTURE_HELP: &str = "\
Exit code: 0 all guarantees held · 1 a guarantee was violated, or the test was inconclusive

Processes contend for one test lock, leasehold-torture:.., and are killed and frozen at random. Each
records when it believed it held the lock, and the records are then compared. During the test you
can stop, kill, restart or disconnect the store's servers. For the guarantees under such faults, see
leasehold explain LH0212.

Examples:
  leasehold torture
  leasehold torture --store redis://redis.internal --for 10m --ttl 5s
  leasehold torture --processes 100 --json | jq '.checks[] | select(.verdict != \"ok\")'";

#[derive(Debug, Clone, Args)]
pub(crate) struct TortureArgs {
    /// Number of contending processes
    #[arg(long, value_name = "N", default_value = "16", value_parser = some_contenders)]
    pub(crate) processes: u32,
    /// Test duration
    #[arg(long = "for", value_name = "DUR", default_value = "30s", value_parser = some_fight)]
    pub(crate) lasting: Duration,
    /// TTL of each lease; adjusted to the range that the store supports
    #[arg(long, value_name = "DUR", default_value = "2s", value_parser = some_ttl)]
    pub(crate) ttl: Duration,
    /// Reuse the random seed of an earlier test; process timing still varies
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct DoctorArgs {
    /// Check the store and TTL configured for this lock
    pub(crate) name: Option<OsString>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct BenchArgs {
    /// Number of concurrent clients, measured besides one
    #[arg(long, value_name = "N", default_value = "16", value_parser = some_clients)]
    pub(crate) clients: usize,
    /// Total duration
    #[arg(long = "for", value_name = "DUR", default_value = "5s", value_parser = some_lasting)]
    pub(crate) lasting: Duration,
}

fn some_clients(text: &str) -> Result<usize, ConfigError> {
    match usize::from_str(text) {
        Ok(clients @ 1..=MOST_CLIENTS) => Ok(clients),
        _ => Err(ConfigError::new(format!("expected 1 to {MOST_CLIENTS}"))
            .code(Code::VALUE)
            .help("write a number such as 16")),
    }
}

fn some_lasting(text: &str) -> Result<Duration, ConfigError> {
    within(text, Duration::from_millis(100), LONGEST, "expected 100ms to 10m", "5s")
}

fn some_contenders(text: &str) -> Result<u32, ConfigError> {
    match u32::from_str(text) {
        Ok(processes) if CONTENDERS.contains(&processes) => Ok(processes),
        _ => Err(ConfigError::new(format!("expected {} to {}", CONTENDERS.start(), CONTENDERS.end()))
            .code(Code::VALUE)
            .help("write a number such as 16")),
    }
}

fn some_fight(text: &str) -> Result<Duration, ConfigError> {
    within(text, Duration::from_secs(5), Duration::from_secs(48 * 3600), "expected 5s to 48h", "1m")
}

fn some_ttl(text: &str) -> Result<Duration, ConfigError> {
    within(text, Duration::from_secs(1), Duration::from_secs(60), "expected 1s to 1m", "2s")
}

fn within(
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
