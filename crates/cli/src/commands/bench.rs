//! `leasehold bench`: measures acquire and release throughput against the store's raw baseline.

pub(crate) mod results;

use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use clap::Args;
use leasehold::config::exact;
use leasehold::{Clock, Code, ConfigError, Error, Leasehold, Result};
use leasehold_query::format;
use tokio::task::JoinSet;

use self::results::{Row, text, to_json};
use crate::context::global::Global;
use crate::context::value_parsers::duration_within;
use crate::context::{connect, settings};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::{Printer, print};
use crate::sys::signals;

/// More clients would measure this machine rather than the store.
const MAX_CLIENTS: usize = 1024;
const MAX_DURATION: Duration = Duration::from_secs(600);

pub(crate) const BENCH_HELP: &str = "\
It loads the store as heavily as it can, alternating between one client and --clients concurrent
ones, each with its own lock. As a baseline, it does the same with the store's cheapest native
commands. Other users of the server will notice the load.

Examples:
  leasehold bench
  leasehold bench --clients 64 --for 10s --json | jq '.rows[].of_raw'";

/// Minimum number of rounds. The measurements are interleaved so that a load spike does not skew just one.
const ROUNDS: u32 = 5;
/// Target length of one turn, short enough for Ctrl-C to take effect promptly.
const SLICE: Duration = Duration::from_millis(250);
/// TTL of the benchmark locks. They are released at once, so it only matters if this process is killed.
const TTL: Duration = Duration::from_secs(10);
const NOTHING_MEASURED: &str = "any lease that the benchmark acquired is released or expires within seconds";

#[derive(Debug, Clone, Args)]
pub(crate) struct BenchArgs {
    /// Number of concurrent clients, measured besides one
    #[arg(long, value_name = "N", default_value = "16", value_parser = parse_clients)]
    pub(crate) clients: usize,
    /// Total duration
    #[arg(long = "for", value_name = "DUR", default_value = "5s", value_parser = parse_run_time)]
    pub(crate) duration: Duration,
}

/// The signal that interrupted the benchmark, or 0.
type StopSignal = Arc<AtomicI32>;

/// Runs the benchmark and prints the results. After a signal, prints the partial results.
pub(crate) async fn bench(args: BenchArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let config = settings::config(global)?;
    let (client, choice) = connect::connect(&config, None, NOTHING_MEASURED, printer).await?;
    let interrupted = signals::interruption();
    let prefix = format!("leasehold-bench:{}:", std::process::id());
    printer.notice(
        "",
        format_args!(
            "for {}, up to {} clients acquire and release their own locks ({prefix}*) as fast as {} \
             responds; leftover data expires by itself",
            exact(args.duration),
            args.clients,
            format::store(client.store()),
        ),
    );
    let stop = StopSignal::default();
    let mut rows: Vec<Row> = if args.clients == 1 { vec![1] } else { vec![1, args.clients] }
        .into_iter()
        .map(|clients| Row { clients, ..Row::default() })
        .collect();
    let done = {
        let measuring = measure(&client, &prefix, args.duration, &mut rows, &stop);
        tokio::pin!(measuring);
        tokio::select! {
            done = &mut measuring => done,
            // Let the current turn finish, so that its locks are released.
            number = interrupted => {
                stop.store(number, Ordering::Relaxed);
                measuring.await
            }
        }
    };
    let signal = stop.load(Ordering::Relaxed);
    if done.is_ok() && printer.level >= 0 {
        let render = if printer.json { to_json } else { text };
        print(&render(client.store(), args.duration, &rows, signal != 0));
    }
    connect::close(client, choice.timeout.value, printer).await;
    done.map_err(|error| connect::failure(&error, NOTHING_MEASURED, false))?;
    Ok(if signal == 0 { exit::OK } else { exit::signalled(signal) })
}

async fn measure(
    client: &Leasehold,
    prefix: &str,
    duration: Duration,
    rows: &mut [Row],
    stop: &StopSignal,
) -> Result<()> {
    let slices = u32::try_from(2 * rows.len()).unwrap_or(2);
    let rounds =
        u32::try_from(duration.as_millis() / (SLICE * slices).as_millis()).unwrap_or(u32::MAX).max(ROUNDS);
    let slice = duration / (rounds * slices);
    // The baseline needs unused names, and a released lock keeps its document on Kubernetes and MongoDB.
    let baseline_prefix = format!("{prefix}baseline:");
    for _ in 0..rounds {
        for row in &mut *rows {
            let clock = Clock::system();
            let started = clock.now();
            if let Some(baseline) = client.baseline(&baseline_prefix, row.clients, slice).await? {
                row.baseline_elapsed += clock.now().since(started);
                row.baseline_name = Some(baseline.what);
                row.raw.extend(baseline.took);
            }
            measure_locks(client, prefix, row, slice, stop).await?;
            if stop.load(Ordering::Relaxed) != 0 {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Runs one turn in which `row.at_once` tasks each acquire and release their own lock.
async fn measure_locks(
    client: &Leasehold,
    prefix: &str,
    row: &mut Row,
    slice: Duration,
    stop: &StopSignal,
) -> Result<()> {
    let clock = Clock::system();
    let started = clock.now();
    let until = started.after(slice);
    let mut tasks = JoinSet::new();
    for index in 0..row.clients {
        let lock = client.lock(format!("{prefix}{index}")).ttl(TTL);
        let clock = clock.clone();
        let stop = stop.clone();
        tasks.spawn(async move {
            let mut latencies = Vec::new();
            while clock.now() < until && stop.load(Ordering::Relaxed) == 0 {
                let requested = clock.now();
                let Some(lease) = lock.try_acquire().await? else { continue };
                let held = clock.now();
                lease.release().await?;
                latencies.push((held.since(requested), clock.now().since(held)));
            }
            Ok::<_, Error>(latencies)
        });
    }
    while let Some(done) = tasks.join_next().await {
        // A panic has already been printed, and no task is cancelled.
        let Ok(latencies) = done else { continue };
        for (acquire, release) in latencies? {
            row.acquire.push(acquire);
            row.release.push(release);
        }
    }
    row.elapsed += clock.now().since(started);
    Ok(())
}

fn parse_clients(text: &str) -> Result<usize, ConfigError> {
    match usize::from_str(text) {
        Ok(clients @ 1..=MAX_CLIENTS) => Ok(clients),
        _ => Err(ConfigError::new(format!("expected 1 to {MAX_CLIENTS}"))
            .code(Code::VALUE)
            .help("write a number such as 16")),
    }
}

fn parse_run_time(text: &str) -> Result<Duration, ConfigError> {
    duration_within(text, Duration::from_millis(100), MAX_DURATION, "expected 100ms to 10m", "5s")
}
