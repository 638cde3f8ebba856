//! `leasehold torture`: processes contend for one lock while being killed and frozen, to test mutual
//! exclusion.

mod contender;
pub(crate) mod verdict;

use std::ffi::OsString;
use std::process::Stdio;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
pub(crate) use contender::main;
use leasehold::config::exact;
use leasehold::{Builder, Code, ConfigError, Leasehold, Reach};
use leasehold_query::format;
use leasehold_witness::BoxError;
use leasehold_witness::contender::ContenderArgs;
use leasehold_witness::contention::{self, ContentionTest};
use leasehold_witness::stalls::{self, StallTest};
use tokio::process::Command;

use self::verdict::Verdict;
use crate::context::global::Global;
use crate::context::value_parsers::duration_within;
use crate::context::{connect, settings};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::{Printer, print};
use crate::sys::{os, signals};

/// Contention needs two processes. More than 1024 would stress this machine rather than the store.
const PROCESS_RANGE: std::ops::RangeInclusive<u32> = 2..=1024;

pub(crate) const TORTURE_HELP: &str = "\
Exit code: 0 all guarantees held · 1 a guarantee was violated, or the test was inconclusive

Processes contend for one test lock, leasehold-torture:.., and are killed and frozen at random. Each
records when it believed it held the lock, and the records are then compared. During the test you
can stop, kill, restart or disconnect the store's servers. For the guarantees under such faults, see
leasehold explain LH0212.

On three more test locks, callers stall while they wait, for up to 1.25 times the TTL. Every lease
must be valid when its caller receives it.

Examples:
  leasehold torture
  leasehold torture --store redis://redis.internal --for 10m --ttl 5s
  leasehold torture --processes 100 --json | jq '.checks[] | select(.verdict != \"ok\")'";

/// The first argument of a contender process. The parser and the help do not include it.
pub(crate) const FLAG: &str = "--contender";
/// Maximum hold time, except for the few holds that exercise renewal.
const MAX_HOLD: Duration = Duration::from_millis(5);
const NOT_COMPLETED: &str = "the test did not complete; any lease that it acquired expires within seconds";

#[derive(Debug, Clone, Args)]
pub(crate) struct TortureArgs {
    /// Number of contending processes, from 2 to 1024
    #[arg(long, value_name = "N", default_value = "16", value_parser = parse_processes)]
    pub(crate) processes: u32,
    /// Test duration, from 5s to 48h
    #[arg(long = "for", value_name = "DUR", default_value = "30s", value_parser = parse_run_time)]
    pub(crate) lasting: Duration,
    /// TTL of each lease, from 1s to 1m; adjusted to the range that the store supports
    #[arg(long, value_name = "DUR", default_value = "2s", value_parser = parse_ttl)]
    pub(crate) ttl: Duration,
    /// Reuse the random seed of an earlier test; process timing still varies
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,
}

/// Runs the test and prints the verdict. Exits with 0 if all guarantees held, or 1 if one failed or the test
/// was inconclusive.
pub(crate) async fn torture(args: TortureArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let config = settings::config(global)?;
    let (client, choice) = connect::connect(&config, None, NOT_COMPLETED, printer).await?;
    let capabilities = client.capabilities();
    if capabilities.reach == Reach::Process {
        return Err(Failure::usage(
            Code::SCOPE,
            "cannot test the in-memory store: other processes cannot see its locks",
        )
        .hint("leasehold torture --store sqlite:/tmp/locks.db"));
    }
    let ttl = args.ttl.clamp(*capabilities.ttl.start(), *capabilities.ttl.end());
    let plan = ContentionTest {
        name: format!("leasehold-torture:{}", std::process::id()),
        processes: args.processes,
        duration: args.lasting,
        ttl,
        max_hold: MAX_HOLD,
        max_rest: ttl / 20,
        fair: false,
        inject_faults: true,
        continue_after_errors: true,
        max_fault_interval: ttl * 2,
        seed: args.seed.unwrap_or(std::process::id().into()),
    };
    // Catch signals before any worker starts, or a signal would leave the workers running.
    let interrupted = signals::interruption();
    printer.notice(
        "",
        format_args!(
            "for {}, {} processes contend for the lock {} in {} while being killed and frozen; you can \
             inject server faults meanwhile",
            exact(plan.duration),
            plan.processes,
            plan.name,
            format::store(client.store()),
        ),
    );
    let open = async |builder: Builder| {
        let builder = builder.strict(false).namespace(client.namespace());
        builder.timeout(choice.timeout.value).open(choice.url.clone()).await
    };
    let code = tokio::select! {
        done = Box::pin(run_test(&client, &plan, global, open)) => {
            let verdict = done.map_err(|error| {
                Failure::new(Code::UNREACHABLE, exit::UNAVAILABLE, format!("the test ended early: {error}"))
                    .row("effect", NOT_COMPLETED)
            })?;
            if printer.level >= 0 {
                let store = client.store();
                print(&if printer.json { verdict.to_json(store, &plan) } else { verdict.text(store, &plan) });
            }
            if verdict.passed() { exit::OK } else { exit::CHECK_FAILED }
        }
        // All contenders are killed, and there is no verdict.
        signal = interrupted => exit::signalled(signal),
    };
    connect::close(client, choice.timeout.value, printer).await;
    Ok(code)
}

/// Runs copies of this program as contenders, and the stall test beside them, and checks their records.
async fn run_test(
    client: &Leasehold,
    plan: &ContentionTest,
    global: &Global,
    open: impl AsyncFn(Builder) -> leasehold::Result<Leasehold>,
) -> Result<Verdict, BoxError> {
    let directory = tempfile::tempdir()?;
    let command = |args: &ContenderArgs| {
        let mut command = Command::new(os::own_executable());
        command.arg0("leasehold").arg(FLAG).args(args.to_args());
        command.stdout(Stdio::null()).stderr(Stdio::null());
        // Use the environment, because the URL may contain a password and arguments are public.
        let Global { store, namespace, timeout, config, .. } = global;
        let variables = [
            ("LEASEHOLD_STORE", store.clone().map(OsString::from)),
            ("LEASEHOLD_NAMESPACE", namespace.clone().map(OsString::from)),
            ("LEASEHOLD_TIMEOUT", timeout.map(|timeout| exact(timeout).into())),
            ("LEASEHOLD_CONFIG", config.clone().map(OsString::from)),
        ];
        command.envs(variables.into_iter().filter_map(|(name, value)| Some((name, value?))));
        command
    };
    let stall_test = StallTest::new(&plan.name, plan.ttl, plan.duration);
    let stalled = Box::pin(async { Ok(stalls::run(&stall_test, open).await?) });
    let (result, stalled) =
        tokio::try_join!(contention::run(plan, client, directory.path(), &command), stalled)?;
    Ok(Verdict::of(&result, &stalled, plan))
}

fn parse_processes(text: &str) -> Result<u32, ConfigError> {
    match u32::from_str(text) {
        Ok(processes) if PROCESS_RANGE.contains(&processes) => Ok(processes),
        _ => Err(ConfigError::new(format!("expected {} to {}", PROCESS_RANGE.start(), PROCESS_RANGE.end()))
            .code(Code::VALUE)
            .help("write a number such as 16")),
    }
}

fn parse_run_time(text: &str) -> Result<Duration, ConfigError> {
    duration_within(text, Duration::from_secs(5), Duration::from_secs(48 * 3600), "expected 5s to 48h", "1m")
}

fn parse_ttl(text: &str) -> Result<Duration, ConfigError> {
    duration_within(text, Duration::from_secs(1), Duration::from_secs(60), "expected 1s to 1m", "2s")
}
