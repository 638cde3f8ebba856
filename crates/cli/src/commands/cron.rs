//! `leasehold cron`: runs the jobs of a crontab, each once for the whole fleet.

pub(crate) mod check;
mod children;
mod clashes;
mod comment;
mod commented_out;
mod daemon;
mod entry;
mod fields;
mod findings;
mod line;
mod location;
mod name_flag;
mod names;
mod new_jobs;
mod plain;
pub(crate) mod reboot;
mod reload;
mod scheduled;
mod stores;
mod table;
mod variables;
mod warnings;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};
use leasehold::config::parse_duration;

use self::table::Source;
use crate::context::global::Global;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::runner::args::RunArgs;
use crate::runner::capture::options::OutputArgs;

pub(crate) const CRON_HELP: &str = "\
Start it with the same --name and file on every host. Each firing succeeds once: the other hosts
stand by, and take over a run that dies. A line runs under the file's SHELL, and a comment above it
may give it a name and flags of `leasehold run`. A line may also be a `leasehold run` itself.
An @reboot line runs at each scheduler's start, without a lock, and stops with that scheduler.
SIGHUP reloads the file. SIGTERM stops the running jobs and exits with 0.

Example:
  CRON_TZ=Europe/Berlin
  # leasehold: report --retries 2 --overdue 26h
  0 2 * * *   cd /opt/app && ./report.sh > report.log 2>&1
  @every 10s  curl -fsS http://localhost/poll >/dev/null";

#[derive(Debug, Clone, Args)]
pub(crate) struct CronArgs {
    /// A crontab of at most 1 MiB and 10,000 jobs
    file: PathBuf,
    /// This crontab's name, which no other crontab has; required, except with --check
    #[arg(long, value_name = "APP", value_parser = name_flag::parse)]
    name: Option<String>,
    /// Check the file and print each job's next firings; run nothing
    #[arg(long)]
    check: bool,
    /// Read a user column, as in /etc/crontab; it must name the scheduler's own user
    #[arg(long)]
    system: bool,
    /// Reload the file when it has changed, and has then stayed the same for 2s
    #[arg(long)]
    watch: bool,
    /// After SIGTERM, let running jobs finish for this long before stopping them [default: 0]
    #[arg(long, value_name = "DUR", value_parser = parse_duration)]
    drain: Option<Duration>,
    /// After a downtime, start a job's latest firing if it is at most this late [default: 0]
    #[arg(long, value_name = "DUR", value_parser = parse_duration)]
    catch_up: Option<Duration>,
    /// The most jobs that run at once; the others wait for their turn
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = value_parser!(u16).range(1..))]
    max_running: u16,
    #[command(flatten)]
    output: OutputArgs,
}

/// Parses a command line. Returns `None` if it is valid, but not a `run`.
pub(crate) type Parser = fn(&[OsString]) -> Result<Option<(Global, RunArgs)>, Failure>;

/// Runs the jobs until a termination signal.
pub(crate) async fn cron(
    args: CronArgs,
    global: &Global,
    parser: Parser,
    printer: Printer,
) -> Result<u8, Failure> {
    let CronArgs { file, name, check, system, watch, drain, catch_up, max_running, output } = args;
    let source = Source {
        file,
        user: system.then(leasehold::bindings::user_name),
        is_watched: watch,
        global: global.clone(),
        catch_up: catch_up.unwrap_or_default(),
        output: output.variable(printer.json),
        parser,
    };
    if check {
        check::run(&source, name.as_deref(), printer)?;
    } else {
        let name = name.ok_or_else(name_flag::missing)?;
        tokio::task::LocalSet::new()
            .run_until(daemon::run(&source, name, max_running, drain.unwrap_or_default(), printer))
            .await?;
    }
    Ok(exit::OK)
}
