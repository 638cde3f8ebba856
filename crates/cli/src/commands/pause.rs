//! `leasehold pause`: blocks new runs of the matching locks for a while.

use std::time::Duration;

use clap::Args;
use leasehold::config::{Config, Pattern, StoreChoice, parse_duration};
use leasehold::jobs::namespaces::{self, ForeignJob};
use leasehold::markers::eviction_warning;
use leasehold::{Clock, Code, ConfigError, Leasehold, LockName, Note};
use leasehold_query::format::{hms, micros, sanitize};
use leasehold_query::json::{self, Time, V1, Version};
use leasehold_query::pauses::{self, until};
use leasehold_query::{jobs, listing, patterns, view};
use schemars::JsonSchema;
use serde::Serialize;

use crate::context::connect;
use crate::context::global::Global;
use crate::context::multi_store::{self, store_lines};
use crate::context::{namespace, similar_job};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::{Printer, print};

pub(crate) const PAUSE_HELP: &str = "\
While a lock is paused, run skips its command and exits with 75. A job with --once or --overdue
exits with 0, unless it has --wait. A current holder may finish.
A pause stops only the jobs that have the same --namespace.

ShedLock's jobs ignore pauses unless they have the setting respect_pauses. pause fails for the name
of such a job, and warns if a pattern matches one.

Examples:
  leasehold pause 'report:*' --for 2h --note 'ledger migration'
  leasehold resume 'report:*'";

#[derive(Debug, Clone, Args)]
pub(crate) struct PauseArgs {
    /// A name, or a quoted pattern; * matches any text
    #[arg(value_name = "PATTERN")]
    pub(crate) pattern: String,
    /// Pause duration; required, so that no pause is forgotten
    #[arg(long = "for", value_name = "DUR", value_parser = parse_pause)]
    pub(crate) duration: Duration,
    /// The reason, shown by status and to skipped runs
    #[arg(long, value_name = "TEXT")]
    pub(crate) note: Option<String>,
}

/// The pause that was created.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct PauseOutput<'a> {
    v: Version,
    /// The pattern that was paused.
    paused: &'a str,
    /// When the pause ends.
    until: Time,
    /// The URLs of the stores in which it was paused, without secrets.
    stores: &'a [String],
    /// The matching locks that are held. Their holders may finish.
    held: Vec<&'a str>,
    /// False if a store could not list its holders. The pause is in effect either way.
    held_complete: bool,
    /// The matching jobs that are known to run even while they are paused.
    ignored_by: Vec<&'a str>,
}

/// The result of a pause in one store.
struct Paused {
    /// `None` if the holders could not be listed.
    held: Option<Vec<(String, String)>>,
    names: Vec<String>,
    /// `None` if the jobs could not be read.
    jobs: Option<jobs::Affected>,
    /// The matching jobs of other namespaces.
    foreign: Vec<ForeignJob>,
    /// If it matches nothing, a question that names a similar job.
    similar: Option<String>,
}

impl Paused {
    /// Finds out what a pause matches. The pause is in effect whatever fails here.
    async fn read(
        client: &Leasehold,
        config: &Config,
        store: &StoreChoice,
        pattern: &Pattern,
        printer: Printer,
    ) -> Self {
        let shown = pattern.as_str();
        let held = match held_locks(client, pattern).await {
            Ok(held) => held,
            Err(error) => {
                printer.warn(format_args!("{shown} is paused, but its holders could not be listed: {error}"));
                return Self {
                    held: None,
                    names: Vec::new(),
                    jobs: None,
                    foreign: Vec::new(),
                    similar: None,
                };
            }
        };
        let mut names = if printer.json { Vec::new() } else { known_names(client, pattern).await };
        let warn = |error: &leasehold::Error| {
            printer.warn(format_args!("{shown} is paused, but may match jobs that ignore pauses: {error}"));
        };
        let jobs = jobs::affected_by_pause(client, config, &store.url, pattern).await.inspect_err(warn).ok();
        let mut foreign = Vec::new();
        if jobs.is_some() && !patterns::is_name(pattern) {
            let seen: Vec<_> = held.iter().map(|(name, _)| name).chain(&names).map(String::as_str).collect();
            foreign =
                namespaces::matching(client, pattern, &seen).await.inspect_err(warn).unwrap_or_default();
        }
        names.retain(|name| foreign.iter().all(|job| job.shown.as_str() != name));
        let mut paused = Self { held: Some(held), names, jobs, foreign, similar: None };
        if paused.matches_nothing() && !printer.json {
            paused.similar = similar_job::suggest(client, config, store, shown).await;
        }
        paused
    }

    /// Returns whether it is certain that the pattern matches nothing that the store knows.
    fn matches_nothing(&self) -> bool {
        let is_unheld = self.held.as_ref().is_some_and(Vec::is_empty);
        is_unheld
            && self.names.is_empty()
            && self.foreign.is_empty()
            && self.jobs.as_ref().is_some_and(|jobs| !jobs.is_any)
    }
}

/// Pauses all matching locks for a given time. Current holders may finish.
pub(crate) async fn pause(args: PauseArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let PauseArgs { pattern, duration, note } = args;
    let pattern = Pattern::parse(&pattern)?;
    let note = Note::parse(note.as_deref().unwrap_or_default())
        .map_err(|error| Failure::usage(leasehold::Code::VALUE, format!("--note: {error}")))?;
    let clock = Clock::system();
    let shown = pattern.as_str();
    let ends = clock.now().after(duration);
    let pause_in =
        async |client: &Leasehold, config: &Config, store: &StoreChoice| -> Result<Paused, Failure> {
            if patterns::is_name(&pattern) {
                namespace::refuse_foreign(client, shown).await?;
            }
            let written = pauses::write(client, client.owner(), &pattern, duration, &note).await;
            written.map_err(|failed| connect::failure(&failed.error, failed.effect, false))?;
            if let Some(warning) = eviction_warning(client, "pause").await {
                printer.warn(format_args!("{shown} may run while paused: {}", sanitize(&warning)));
            }
            Ok(Box::pin(Paused::read(client, config, store, &pattern, printer)).await)
        };
    let (stores, paused) = multi_store::for_each_store(&pattern, "paused", global, printer, pause_in).await?;
    let held: Vec<_> = paused.iter().flat_map(|paused| paused.held.iter().flatten()).collect();
    let affected = paused.iter().filter_map(|paused| paused.jobs.as_ref());
    let mut ignored_by: Vec<_> = affected.flat_map(|jobs| &jobs.ignoring).map(LockName::as_str).collect();
    if !ignored_by.is_empty() {
        let verb = if ignored_by.len() == 1 { "ignores" } else { "ignore" };
        let text = format!("{} {verb} pauses and will still run", sanitize(&ignored_by.join(", ")));
        if patterns::is_name(&pattern) {
            return Err(Failure::new(Code::UNSUPPORTED, exit::CONFIG, text)
                .row("effect", "the pause is stored, but does not stop this job")
                .hint(jobs::RESPECT_PAUSES));
        }
        printer.warn(format_args!("{text}; {}", jobs::RESPECT_PAUSES));
    }
    let foreign: Vec<_> = paused.iter().flat_map(|paused| paused.foreign.clone()).collect();
    for warning in pauses::foreign_warnings(&foreign) {
        printer.warn(warning);
    }
    for job in &foreign {
        if !ignored_by.contains(&job.shown.as_str()) {
            ignored_by.push(job.shown.as_str());
        }
    }
    let left = ends.since(clock.now());
    if printer.json {
        let end = Time::from_micros(clock.wall_micros().saturating_add(micros(left)));
        print(&json::line(&PauseOutput {
            v: V1,
            paused: shown,
            until: end.unwrap_or_default(),
            stores: &stores,
            held: held.iter().map(|(name, _)| name.as_str()).collect(),
            held_complete: paused.iter().all(|paused| paused.held.is_some()),
            ignored_by,
        }));
    } else if printer.level >= 0 {
        let names: Vec<_> = paused.iter().flat_map(|paused| &paused.names).map(String::as_str).collect();
        let names =
            if names.is_empty() { String::new() } else { format!(": {}", sanitize(&names.join(" "))) };
        let mut text =
            format!("paused {shown} until {}{names}\n{}", until(left, &clock), store_lines(&stores));
        if paused.iter().all(Paused::matches_nothing) {
            let similar = paused.iter().find_map(|paused| paused.similar.as_deref());
            let advice = similar
                .unwrap_or("a pause does not stop a library's plain locks; leasehold jobs lists the jobs");
            text.push_str(&format!("  it matches no known job or lock; {advice}\n"));
        }
        for (name, line) in held {
            let effect = if ignored_by.contains(&name.as_str()) {
                ""
            } else {
                "; it may finish, but no new run will start"
            };
            text.push_str(&format!("  {}{effect}\n", sanitize(line)));
        }
        print(&text);
    }
    Ok(exit::OK)
}

/// Returns the known locks that a wildcard pattern matches.
async fn known_names(client: &Leasehold, pattern: &Pattern) -> Vec<String> {
    if pattern.prefix() == pattern.as_str() {
        return Vec::new();
    }
    // The pause is in effect even if listing fails.
    let names = listing::names(client, std::slice::from_ref(pattern), true).await.unwrap_or_default();
    names.iter().map(|full| view::short_name(client, full.as_str()).to_owned()).collect()
}

/// Returns the name and a description of each matching lock that is held.
async fn held_locks(client: &Leasehold, pattern: &Pattern) -> leasehold::Result<Vec<(String, String)>> {
    let mut held = Vec::new();
    // Listing scans the whole store on Redis, which a plain name does not need.
    let names: Vec<String> = if pattern.prefix() == pattern.as_str() {
        LockName::parse(pattern.as_str()).iter().map(ToString::to_string).collect()
    } else {
        let listed = client.list(pattern.prefix()).await?;
        listed.iter().map(|full| view::short_name(client, full.as_str()).to_owned()).collect()
    };
    let names: Vec<_> = names.iter().filter(|name| pattern.matches(name)).collect();
    for (name, snapshot) in names.iter().copied().zip(client.inspect_many(&names).await?) {
        if let Some(holder) = snapshot?.holders.first().and_then(|entry| view::holder(client, entry)) {
            let line = format!("{name} is held by {} ({})", holder.host, hms(holder.held));
            held.push((name.to_owned(), line));
        }
    }
    Ok(held)
}

fn parse_pause(text: &str) -> Result<Duration, ConfigError> {
    match parse_duration(text)? {
        Duration::ZERO => Err(ConfigError::new("the pause must be longer than 0")
            .code(Code::VALUE)
            .help("write a duration such as 2h; leasehold resume ends a pause")),
        duration => Ok(duration),
    }
}
