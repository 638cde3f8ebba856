//! `leasehold history`: lists a lock's past runs with host, start, duration and outcome.

use std::ffi::OsString;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use leasehold::config::Config;
use leasehold::jobs::list::{self, JobStatus};
use leasehold::jobs::namespaces;
use leasehold::jobs::output::{self, KeptOutput};
use leasehold::{Clock, Code, ConfigError, Leasehold, LockName, Record};
use leasehold_query::format::{self, humanize, sanitize, utc_seconds};
use leasehold_query::history_entry::HistoryEntry;
use leasehold_query::kept_output::{self, RunOutput};
use leasehold_query::runs::{self, Past, Run, RunOutcome, success_durations};
use leasehold_query::skips::{self, Skips};
use leasehold_query::{breaks, jobs, json, pauses};

use crate::context::connect::{self, NOTHING_SHOWN, Source, open_read_only};
use crate::context::global::Global;
use crate::context::{namespace, settings, similar_job};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::{Printer, print};
use crate::output::table::{Shrink, fitted};

pub(crate) const HISTORY_HELP: &str = "\
Jobs, `run` and `lead` record their runs. A library's locks, idempotent calls and leaders do not.
Runs are listed newest first, as are the bars that show their durations. A store keeps about 1000
records of a lock, and removes old skips first. Times come from the host of each run.
FIRING is the scheduled time that a run was for, if a scheduler has started it.

  unknown     seen running but left no record: its host died or was cut off, or it was a plain lock
  vanished    it started and left no result, as when its host dies; a standby may take over
  lost        its lease ended first, as in an outage, so its work may be incomplete
  stopped     it was told to stop, as in a deployment; a scheduler or a standby starts it again
  reserved    held by a `run --also` that is waiting for another lock; its command has not started
  skipped     no run started, for the reason shown; several skips in a row share one row

Examples:
  leasehold history report:daily --output
  leasehold history report:daily -n 5
  leasehold history report:daily --json | jq 'select(.outcome != \"ok\")'";

const WHAT_IS_RECORDED: &str = "Jobs, leasehold run and leasehold lead record their runs. A library's locks, idempotent calls \
    and leaders record nothing.";

/// Number of runs in the sparkline.
const SPARKLINE_RUNS: usize = 30;

#[derive(Debug, Clone, Args)]
pub(crate) struct HistoryArgs {
    /// The lock
    pub(crate) name: OsString,
    /// Runs to show
    #[arg(short = 'n', long, value_name = "N", default_value = "10", value_parser = parse_runs)]
    pub(crate) runs: usize,
    /// Also show what --keep-output has stored of the last run and the last failure; with --json, only that
    #[arg(long)]
    pub(crate) output: bool,
}

/// Prints the last runs of a lock, newest first.
pub(crate) async fn history(args: HistoryArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let name = settings::name(&args.name, global.raw_name)?;
    let config = settings::config(global)?;
    let (client, source) = open_read_only(&config, Some(name.as_str()), printer).await?;
    let failure = |error| connect::failure(&error, NOTHING_SHOWN, false);
    let kept = if args.output {
        let (own_client, own_name) = namespaces::resolve(&client, &name).await.map_err(failure)?;
        output::read(&own_client, &own_name).await.map_err(failure)?
    } else {
        Vec::new()
    };
    let mut past = runs::read(&client, &name).await.map_err(failure)?;
    // The history is worth showing even if the list of jobs cannot be read.
    let job = if printer.json { None } else { list::read_one(&client, &config, &name).await.ok().flatten() };
    if let (Some(job), Some(run)) = (&job, past.runs.iter_mut().find(|run| run.is_running())) {
        run.firing = running_firing(job);
    }
    let shown = &past.runs[..past.runs.len().min(args.runs)];
    if printer.json && args.output {
        print(&kept.into_iter().map(|output| json::line(&RunOutput::new(&name, output))).collect::<String>());
    } else if printer.json {
        print(&shown.iter().map(|run| json::line(&HistoryEntry::new(&name, run))).collect::<String>());
    } else {
        print(&text(&past, shown));
        if let Some(ended) = breaks::last_ended_cooldown(&past.records) {
            print(&format!("{ended}\n"));
        }
        print(&job.as_ref().map(|job| outlook(job, client.clock())).unwrap_or_default());
        let is_unknown = past.runs.is_empty() && past.records.is_empty() && kept.is_empty();
        if is_unknown && job.is_none() {
            let text = Box::pin(explain_unknown(&client, &config, &source, &name, global)).await?;
            if args.output {
                print(&format!("{text}\n"));
            } else {
                // On stderr, because a script may count the rows.
                printer.notice("", text);
            }
        } else if args.output {
            print(&outputs(&kept));
        } else if past.runs.is_empty() {
            let reason = if job.is_none() { format!(". {WHAT_IS_RECORDED}") } else { String::new() };
            printer.info(format_args!("no runs of {name} are recorded{reason}"));
        }
    }
    connect::close(client, source.timeout, printer).await;
    Ok(exit::OK)
}

/// Says why a name that is no job may have no records. It may well be right, and in use.
async fn explain_unknown(
    client: &Leasehold,
    config: &Config,
    source: &Source,
    name: &LockName,
    global: &Global,
) -> Result<String, Failure> {
    let place = namespace::place(&format::store(&source.store), client.namespace());
    let summary = format!("nothing is recorded for {name} in {place}");
    if let Some(rule) = config.lock(name.as_str()).no_history.filter(|rule| rule.value) {
        return Ok(format!("{summary}, because the configuration sets no_history ({})", rule.origin));
    }
    let store = config.store(Some(name.as_str()))?;
    let similar = similar_job::suggest(client, config, &store, name.as_str()).await;
    let hint = similar.as_deref().unwrap_or("if it is a job, check --store and --namespace");
    let status = settings::command(global, &["status", name.as_str()]);
    Ok(format!("{summary}; {hint}\n  {WHAT_IS_RECORDED}\n  To see who holds it now: {status}"))
}

/// Returns the firing of the run in progress, which has no record yet. The slot of a cron expression is its firing.
fn running_firing(job: &JobStatus) -> Option<u64> {
    let (schedule, _) = job.firings()?;
    let is_own_period = job.schedule.as_ref()?.spec.period() == schedule;
    if !job.is_scheduled || !is_own_period || job.running.is_none() {
        return None;
    }
    format::parse_utc(&job.last_attempt.as_ref()?.slot)
}

/// Says what no record shows: that a job is paused, or that nothing has tried to start it.
fn outlook(job: &JobStatus, clock: &Clock) -> String {
    let pause = job.pause.as_ref().filter(|_| job.is_paused()).map(|pause| pauses::describe(pause, clock));
    let untried = jobs::describe_due(job).filter(|_| job.is_untried()).map(|due| {
        format!(
            "{due}, but no start has reached the store; check the scheduler or cron, and leasehold doctor"
        )
    });
    let next = job.next_start().filter(|start| *start > job.at);
    let next = next.map(|start| format!("next start {}", job.format_time(start)));
    [pause, untried, next].into_iter().flatten().map(|line| sanitize(&line) + "\n").collect()
}

fn outputs(kept: &[KeptOutput]) -> String {
    if kept.is_empty() {
        return "no output is kept; give run or cron --keep-output 4KiB\n".to_owned();
    }
    kept.iter().map(|output| format!("\n{}", kept_output::describe(output))).collect()
}

fn text(Past { runs, early_skips, records: _ }: &Past, shown: &[Run]) -> String {
    let header = ["STARTED", "FIRING", "HOST", "TOOK", "OUTCOME", "TOKEN", "WAITED", "SKIPPED BY"];
    let dash = || "-".to_owned();
    let skip_row = |Skips { first, last, reason, hosts }: &Skips| {
        let since = utc_seconds(*first).filter(|_| last.saturating_sub(*first) >= 1_000_000);
        let since = since.map(|first| format!(" (since {first})")).unwrap_or_default();
        [
            utc_seconds(*last).unwrap_or_else(dash),
            dash(),
            dash(),
            dash(),
            format!("skipped: {}", skips::describe(reason)),
            dash(),
            dash(),
            hosts.iter().map(skipped).collect::<Vec<_>>().join(" ") + &since,
        ]
    };
    let row = |run: &Run| {
        let took = run.took.map_or_else(dash, humanize);
        [
            utc_seconds(run.started).unwrap_or_else(dash),
            run.firing.and_then(utc_seconds).unwrap_or_else(dash),
            run.host.clone(),
            if run.is_running() { format!("{took}…") } else { took },
            run.attempt_text()
                .into_iter()
                .fold(run.outcome_text(), |text, attempt| format!("{text} ({attempt})")),
            run.token.map_or_else(dash, |token| token.to_string()),
            run.waited.map_or_else(dash, humanize),
            run.skipped.iter().map(skipped).collect::<Vec<_>>().join(" "),
        ]
    };
    let rows = shown.iter().flat_map(|run| run.later_skips.iter().rev().map(skip_row).chain([row(run)]));
    let early = early_skips.iter().rev().filter(|_| shown.len() == runs.len()).map(skip_row);
    let steps = [
        Shrink::HideIfEmpty("FIRING"),
        Shrink::Below("SKIPPED BY", "skipped by "),
        Shrink::Hide("WAITED"),
        Shrink::Hide("TOKEN"),
        Shrink::Below("FIRING", "for the firing at "),
    ];
    let mut text = fitted(header, rows.chain(early).collect(), &steps);
    for (run, left) in shown.iter().filter_map(|run| Some((run, run.leftovers.as_ref()?))) {
        let token = run.token.map_or_else(dash, |token| token.to_string());
        text.push_str(&format!("token {token}: the {}\n", sanitize(&left.to_string())));
    }
    for run in shown {
        // The row of a broken run has no room for the reason, and that of another run does not show the break.
        if let (Some(token), Some(broken)) = (run.token, &run.broken)
            && (broken.note.is_some() || run.outcome != RunOutcome::Broken)
        {
            text.push_str(&format!("token {token}: broken by {broken}\n"));
        }
    }
    let took: Vec<_> =
        runs.iter().filter(|run| !run.is_running()).filter_map(|run| run.took).take(SPARKLINE_RUNS).collect();
    if !took.is_empty() {
        text.push_str(&format!("took {}", sparkline(&took)));
        let durations = success_durations(runs);
        if let Some(median) = durations.get(durations.len().saturating_sub(1) / 2) {
            text.push_str(&format!("  median {}", humanize(*median)));
        }
        text.push('\n');
    }
    text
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
    }
}
