//! `leasehold jobs`: prints the list of jobs, checks it, or retires a job.

pub(crate) mod retire;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::str::FromStr;

use clap::{Args, Subcommand};
use leasehold::config::{Config, Pattern, StoreChoice};
use leasehold::jobs::list::{self, JobStatus};
use leasehold::jobs::monitor::{Sample, schedulers};
use leasehold::jobs::schedule::RefusedLine;
use leasehold::{Clock, Code, ConfigError, LockName};
use leasehold_query::jobs::{self, JobOutput};
use leasehold_query::{format, json, patterns};

use crate::context::connect;
use crate::context::global::Global;
use crate::context::value_parsers::invalid_choice;
use crate::context::{missing_file, multi_store, namespace, settings, similar_job};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::{Printer, print};
use crate::output::table::{Shrink, fitted};

pub(crate) const JOBS_HELP: &str = "\
A job is a name with a period or an overdue limit, or a ShedLock job. It stays in the list until it
is retired. The list covers the default store and those that [[lock]] rules name.

States: ok · new (no success yet) · retrying (another attempt is due or running) · PAUSED
        FAILED (no retry left, and no success since) · OVERDUE (no success within its limit)
        MISSED (a firing has not started, or a run hangs) · LATE (a whole period without a success)
        UNKNOWN (its lock cannot be read; this fails --check for failed and late)

MISSED counts as late for --check and in JSON. Warnings name each crontab that has no live
scheduler, and change no exit code. A failed row JOB:refused:CRONTAB is a line whose name belongs
to another crontab.

Examples:
  leasehold jobs 'report:*'
  leasehold jobs --check   prints nothing and exits with 0 if all is well
  leasehold jobs --json | jq 'select(.failed).name'
  leasehold jobs retire report:weekly
  leasehold jobs retire 'report:*'";

const WHAT_IS_LISTED: &str =
    "only a job with a period or an overdue limit is listed, and no lock, call or leader";
const NOTHING_SHOWN: &str = "the state of the jobs is unknown";

#[derive(Debug, Clone, Args)]
pub(crate) struct JobsArgs {
    /// Names or patterns; * matches any text
    pub(crate) patterns: Vec<String>,
    /// Print only jobs with these problems; exit with 1 if there is one, or if a given name is not a known job; empty also
    /// fails if no job matches [default: all four]
    #[arg(long, value_name = "overdue,failed,late,empty", num_args = 0..=1, require_equals = true, value_delimiter = ',', default_missing_values = ["overdue", "failed", "late", "empty"], value_parser = Problem::from_str)]
    check: Vec<Problem>,
    #[command(subcommand)]
    pub(crate) action: Option<JobsCommand>,
}

/// What `--check` looks for. A paused job has none of these.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Problem {
    Overdue,
    Failed,
    Late,
    /// A pattern matches no job, as in a misspelt namespace.
    Empty,
}

impl FromStr for Problem {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        match text.trim() {
            "overdue" => Ok(Self::Overdue),
            "failed" => Ok(Self::Failed),
            "late" => Ok(Self::Late),
            "empty" => Ok(Self::Empty),
            _ => Err(invalid_choice(text, "write overdue, failed, late or empty, or several with commas")),
        }
    }
}

impl Problem {
    fn affects(self, job: &JobStatus) -> bool {
        match self {
            Self::Overdue => job.is_overdue(),
            // A lock that cannot be read may hide either.
            Self::Failed | Self::Late if job.unread_lock().is_some() => true,
            Self::Failed => job.has_failed() && !job.is_paused(),
            Self::Late => job.is_late(),
            Self::Empty => false,
        }
    }
}

#[derive(Debug, Clone, Subcommand)]
pub(crate) enum JobsCommand {
    /// Remove a job from the list until it runs again; its history stays
    Retire {
        /// The job, or a quoted pattern; * matches any text
        name: OsString,
    },
}

/// The jobs of one store.
struct Found {
    /// The store's URL, without secrets.
    store: String,
    matching: Vec<JobStatus>,
    /// The names of all its jobs. They are read only for a hint, if a pattern matches none of them.
    listed: Option<BTreeSet<LockName>>,
    /// Whether it is the local file, because no store is configured.
    is_default: bool,
    /// What could not be read, and what is wrong with the crontabs of those jobs.
    warnings: Vec<String>,
}

/// Lists the matching jobs. A store that cannot be read fails the command, but does not hide the other stores' jobs.
pub(crate) async fn jobs(args: JobsArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let JobsArgs { patterns, check: problems, action } = args;
    let check = !problems.is_empty();
    match action {
        Some(_) if check => return Err(Failure::usage(Code::FLAG, "--check cannot be used with retire")),
        Some(JobsCommand::Retire { name }) => return Box::pin(retire::retire(&name, global, printer)).await,
        None => {}
    }
    let texts = if patterns.is_empty() { vec!["*".to_owned()] } else { patterns };
    let patterns = texts.iter().map(|text| Pattern::parse(text)).collect::<Result<Vec<_>, _>>()?;
    let config = settings::config(global)?;
    let mut jobs = Vec::new();
    let mut failures = Vec::new();
    let mut empty_stores = Vec::new();
    let mut crontab_warnings = Vec::new();
    let mut all_listed = BTreeSet::new();
    let mut local_file = None;
    for store in stores(&config, &patterns) {
        match read(&config, store, &patterns, check, printer).await {
            Ok(Found { store, matching, listed, is_default, warnings }) => {
                crontab_warnings.extend(warnings);
                if listed.as_ref().is_some_and(BTreeSet::is_empty) {
                    empty_stores.push(format::store(&store));
                }
                all_listed.extend(listed.into_iter().flatten());
                if is_default {
                    local_file = Some(format::store(&store));
                }
                jobs.extend(matching.into_iter().map(|job| (job, store.clone())));
            }
            Err(failure) => failures.push(failure),
        }
    }
    jobs.sort_by(|(one, _), (other, _)| one.name.cmp(&other.name));
    let is_unmatched = |pattern: &&Pattern| !jobs.iter().any(|(job, _)| pattern.matches(job.name.as_str()));
    let unmatched: Vec<_> = patterns.iter().filter(is_unmatched).collect();
    let is_nothing_listed = jobs.is_empty() && !empty_stores.is_empty();
    jobs.retain(|(job, _)| !check || problems.iter().any(|problem| problem.affects(job)));
    if printer.json {
        print(&jobs.iter().map(|(job, store)| json::line(&JobOutput::new(job, store))).collect::<String>());
    } else if printer.level >= 0 || !check {
        print(&table(&jobs));
    }
    // A check that finds no problem prints nothing, because cron would mail that.
    if !check || !jobs.is_empty() {
        for warning in &crontab_warnings {
            printer.warn(format::sanitize(warning));
        }
    }
    if let Some(last) = failures.pop() {
        failures.iter().for_each(|failure| printer.error(failure));
        return Err(last);
    }
    for pattern in &unmatched {
        let text = format!("no known job matches {}", format::quoted(pattern.as_str().as_ref()));
        if patterns::is_name(pattern) {
            let similar = similar_job::suggest_among(&all_listed, pattern.as_str());
            printer.warn(format_args!("{text}; {}", similar.as_deref().unwrap_or(WHAT_IS_LISTED)));
        } else if check {
            printer.warn(text);
        } else {
            printer.info(format_args!("{text}; {WHAT_IS_LISTED}"));
        }
    }
    let must_match = |pattern: &Pattern| patterns::is_name(pattern) || problems.contains(&Problem::Empty);
    let has_failed = check && (!jobs.is_empty() || unmatched.into_iter().any(must_match));
    // On stderr, because a script may count the rows.
    if is_nothing_listed && !printer.json {
        let place = namespace::place(&empty_stores.join(" or "), &config.namespace().value);
        printer.notice("", format_args!("no jobs are listed in {place}; check --store and --namespace"));
    } else if let Some(file) = local_file
        && !printer.json
        && (!check || has_failed)
    {
        printer.notice(
            "",
            format_args!(
                "the store is {file} (this machine only); for another, give --store or LEASEHOLD_STORE"
            ),
        );
    }
    Ok(if has_failed { exit::CHECK_FAILED } else { exit::OK })
}

/// Adds the patterns for refused lines, because a check of `backup` must fail if a line with that name does not run.
fn with_refusals(patterns: &[Pattern]) -> Vec<Pattern> {
    patterns.iter().cloned().chain(patterns.iter().filter_map(RefusedLine::pattern_for)).collect()
}

/// Returns the distinct stores that the matching jobs may use.
fn stores(config: &Config, patterns: &[Pattern]) -> Vec<Result<StoreChoice, ConfigError>> {
    let mut stores: Vec<Result<StoreChoice, ConfigError>> = Vec::new();
    for store in patterns.iter().flat_map(|pattern| multi_store::choices(config, pattern)) {
        if !store.as_ref().is_ok_and(|store| stores.iter().flatten().any(|known| known.url == store.url)) {
            stores.push(store);
        }
    }
    stores
}

/// Returns the matching jobs of one store.
async fn read(
    config: &Config,
    store: Result<StoreChoice, ConfigError>,
    patterns: &[Pattern],
    check: bool,
    printer: Printer,
) -> Result<Found, Failure> {
    let store = store?;
    if check && let Some(path) = missing_file::path(&store) {
        let message = format!("cannot check the jobs: {} does not exist", path.display());
        return Err(Failure::new(Code::UNREACHABLE, exit::UNAVAILABLE, message)
            .hint("use the same store as the jobs; leasehold init creates it"));
    }
    let failure = |error| connect::failure(&error, NOTHING_SHOWN, false);
    let (client, source) = connect::read_only(config, &store, printer).await.map_err(failure)?;
    let wanted = if check { with_refusals(patterns) } else { patterns.to_vec() };
    let sample = jobs::read(&client, config, &store.url, &wanted).await;
    let mut listed = None;
    if let Ok(sample) = &sample
        && !printer.json
        && !patterns.iter().all(|pattern| sample.jobs.iter().any(|job| pattern.matches(job.name.as_str())))
    {
        // Only for a hint, so a failure does not matter.
        listed = list::names(&client, config, Some(&store.url)).await.ok();
    }
    let warnings = match &sample {
        Ok(sample) => [sample.gaps(), crontab_warnings(sample)].concat(),
        Err(_) => Vec::new(),
    };
    connect::close(client, source.timeout, printer).await;
    let matching = sample.map_err(failure)?.jobs.to_vec();
    Ok(Found { store: source.store, matching, listed, is_default: store.is_default(), warnings })
}

/// Warns of crontabs without a live scheduler.
fn crontab_warnings(sample: &Sample) -> Vec<String> {
    sample.crontabs.iter().filter_map(schedulers::Crontab::warning).collect()
}

fn table(jobs: &[(JobStatus, String)]) -> String {
    let clock = Clock::system();
    let has_several = jobs.windows(2).any(|pair| pair[0].1 != pair[1].1);
    let row = |(job, store): &(JobStatus, String)| {
        let mut row = jobs::row(job, &clock);
        if let (true, [.., note]) = (has_several, &mut row) {
            let separator = if note.is_empty() { "" } else { " · " };
            note.push_str(&format!("{separator}in {}", format::store(store)));
        }
        row
    };
    let steps = [
        Shrink::Below("NOTE", ""),
        Shrink::Below("PERIOD", "period: "),
        Shrink::Below("NEXT DUE", "next due: "),
    ];
    fitted(["NAME", "STATE", "PERIOD", "LAST OK", "NEXT DUE", "NOTE"], jobs.iter().map(row).collect(), &steps)
}
