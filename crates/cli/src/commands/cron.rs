//! `leasehold cron`: runs the jobs of a crontab, each once for the whole fleet.

pub(crate) mod check;
mod children;
mod daemon;
mod line;
mod stores;
mod table;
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

pub(crate) const CRON_HELP: &str = "\
Start it with the same file on every host. Each firing succeeds once: the other hosts stand by,
and take over a run that dies. Every line is a `leasehold run`, whose schedule is its period
unless it has --once. SIGHUP reloads the file. SIGTERM stops the running jobs and exits with 0.

Example:
  CRON_TZ=Europe/Berlin
  0 2 * * *       leasehold run report --retries 2 --overdue 26h -- /opt/app/report.sh
  */10 * * * * *  leasehold run poll -c 'curl -fsS http://localhost/poll >/dev/null'";

#[derive(Debug, Clone, Args)]
pub(crate) struct CronArgs {
    /// A crontab of `leasehold run` lines, of at most 1 MiB
    file: PathBuf,
    /// Check the file and print each job's next firings; run nothing
    #[arg(long)]
    check: bool,
    /// After a downtime, start a job's latest firing if it is at most this late [default: 0]
    #[arg(long, value_name = "DUR", value_parser = parse_duration)]
    catch_up: Option<Duration>,
    /// The most jobs that run at once; the others wait for their turn
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = value_parser!(u16).range(1..))]
    max_running: u16,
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
    let CronArgs { file, check, catch_up, max_running } = args;
    let source = Source { file, global: global.clone(), catch_up: catch_up.unwrap_or_default(), parser };
    if check {
        check::print_table(&source.load(printer)?, printer);
    } else {
        tokio::task::LocalSet::new().run_until(daemon::run(&source, max_running, printer)).await?;
    }
    Ok(exit::OK)
}
