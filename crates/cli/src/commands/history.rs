//! `leasehold history`: lists a lock's past runs with host, start, duration and outcome.

use std::ffi::OsString;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use leasehold::{Code, ConfigError, Record};
use leasehold_query::breaks;
use leasehold_query::format::{hms, humanize, sanitize, utc_seconds};
use leasehold_query::history_entry::HistoryEntry;
use leasehold_query::json;
use leasehold_query::runs::{self, Run, success_durations};

use crate::context::connect::{self, NOTHING_SHOWN, open_read_only};
use crate::context::global::Global;
use crate::context::settings;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::{Printer, print};
use crate::output::table::columns;

pub(crate) const HISTORY_HELP: &str = "\
Runs are listed newest first, as are the bars that show their durations. A store keeps 1000 records
of a lock, and removes old skips first. Times come from the host on which each run happened.

  unknown     seen running but left no record: its host died or was cut off, or it was a plain lock
  vanished    a standby found that it had died, and took over if an attempt was left
  reserved    held by a `run --also` that is waiting for another lock; its command has not started

Examples:
  leasehold history report:daily -n 5
  leasehold history report:daily --json | jq 'select(.outcome != \"ok\")'";

/// Number of runs in the sparkline.
const SPARKLINE_RUNS: usize = 30;

#[derive(Debug, Clone, Args)]
pub(crate) struct HistoryArgs {
    /// The lock
    pub(crate) name: OsString,
    /// Runs to show
    #[arg(short = 'n', long, value_name = "N", default_value = "10", value_parser = parse_runs)]
    pub(crate) runs: usize,
}

/// Prints the last runs of a lock, newest first.
pub(crate) async fn history(args: HistoryArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let name = settings::name(&args.name, global.raw_name)?;
    let config = settings::config(global)?;
    let (client, source) = open_read_only(&config, Some(name.as_str()), printer).await?;
    let read = runs::read(&client, &name).await;
    let (runs, records) = read.map_err(|error| connect::failure(&error, NOTHING_SHOWN, false))?;
    let shown = &runs[..runs.len().min(args.runs)];
    if printer.json {
        print(&shown.iter().map(|run| json::line(&HistoryEntry::new(&name, run))).collect::<String>());
    } else {
        print(&text(&runs, shown));
        if let Some(ended) = breaks::last_ended_cooldown(&records) {
            print(&format!("{ended}\n"));
        }
        if runs.is_empty() {
            printer.info(format_args!(
                "no runs of {name} are recorded; only `leasehold run` and `lead` record runs"
            ));
        }
    }
    connect::close(client, source.timeout, printer).await;
    Ok(exit::OK)
}

fn text(runs: &[Run], shown: &[Run]) -> String {
    let header = ["STARTED", "HOST", "TOOK", "OUTCOME", "TOKEN", "WAITED", "SKIPPED BY"];
    let dash = || "-".to_owned();
    let row = |run: &Run| {
        let took = run.took.map_or_else(dash, format_duration);
        [
            utc_seconds(run.started).unwrap_or_else(dash),
            run.host.clone(),
            if run.is_running() { format!("{took}…") } else { took },
            run.attempt_text()
                .into_iter()
                .fold(run.outcome_text(), |text, attempt| format!("{text} ({attempt})")),
            run.token.map_or_else(dash, |token| token.to_string()),
            run.waited.map_or_else(dash, waited),
            run.skipped.iter().map(skipped).collect::<Vec<_>>().join(" "),
        ]
    };
    let mut text = columns(header, shown.iter().map(row).collect());
    for (run, left) in shown.iter().filter_map(|run| Some((run, run.leftovers.as_ref()?))) {
        let token = run.token.map_or_else(dash, |token| token.to_string());
        text.push_str(&format!("token {token}: the {}\n", sanitize(&left.to_string())));
    }
    let took: Vec<_> =
        runs.iter().filter(|run| !run.is_running()).filter_map(|run| run.took).take(SPARKLINE_RUNS).collect();
    if !took.is_empty() {
        text.push_str(&format!("took {}", sparkline(&took)));
        let durations = success_durations(runs);
        if let Some(median) = durations.get(durations.len().saturating_sub(1) / 2) {
            text.push_str(&format!("  median {}", format_duration(*median)));
        }
        text.push('\n');
    }
    text
}

/// Formats a duration in clock style, or in tenths below one second.
fn format_duration(took: Duration) -> String {
    if took < Duration::from_secs(1) { humanize(took) } else { hms(took) }
}

fn waited(waited: Duration) -> String {
    if waited < Duration::from_secs(1) { "0s".to_owned() } else { humanize(waited) }
}

fn skipped((host, times): &(String, u64)) -> String {
    if *times == 1 { host.clone() } else { format!("{host} ({times} times)") }
}

/// Draws the sparkline in row order. The square-root scale keeps one hung run from flattening the others.
fn sparkline(took: &[Duration]) -> String {
    const BLOCKS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let longest = took.iter().max().map_or(0.0, Duration::as_secs_f64);
    let bar = |took: &Duration| {
        let part = if longest > 0.0 { (took.as_secs_f64() / longest).sqrt() } else { 0.0 };
        let height = (1..BLOCKS.len()).take_while(|height| part * 7.0 >= *height as f64).count();
        BLOCKS[height]
    };
    took.iter().map(bar).collect()
}

fn parse_runs(text: &str) -> Result<usize, ConfigError> {
    match usize::from_str(text) {
        Ok(runs) if (1..=usize::from(Record::MAX_PER_LOCK)).contains(&runs) => Ok(runs),
        _ => Err(ConfigError::new(format!("expected 1 to {}", Record::MAX_PER_LOCK))
            .code(Code::VALUE)
            .help("write a number such as 5")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sparkline_is_not_flattened_by_an_outlier() {
        let took = [250, 242, 9, 3600].map(Duration::from_secs);
        assert_eq!(sparkline(&took), "▂▂▁█");
        assert_eq!(sparkline(&[Duration::ZERO]), "▁");
        assert_eq!([0.3, 252.0].map(Duration::from_secs_f64).map(format_duration), ["0.3s", "4:12"]);
    }
}
