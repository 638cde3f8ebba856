//! `leasehold status`: prints one lock in detail. Data goes to stdout and messages to stderr.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use leasehold::bindings::stopping;
use leasehold::config::exact;
use leasehold::jobs::OnceSettings;
use leasehold::jobs::list::{self, JobStatus};
use leasehold::{Clock, Entry, Leasehold, Snapshot};
use leasehold_query::advice::{self, Advice};
use leasehold_query::format::{self, hms, humanize, sanitize};
use leasehold_query::jobs::{self, JobOutput};
use leasehold_query::json;
use leasehold_query::lock_status::LockStatus;
use leasehold_query::view::{self, State, ledger_rows};
use leasehold_query::{ledger, leftovers, listing, reservation};
use schemars::JsonSchema;
use serde::Serialize;

use crate::context::connect::{self, NOTHING_SHOWN, Source, open_read_only};
use crate::context::global::Global;
use crate::context::settings;
use crate::output::error::{Failure, format_rows_at};
use crate::output::exit;
use crate::output::printer::{Printer, print};

pub(crate) const STATUS_HELP: &str = "\
Exit code: 0 held · 1 free · 2 paused (-q prints nothing)

Examples:
  leasehold status report:daily
  leasehold status report:daily --json | jq .holders[0].host";

/// The column where row values start.
const COLUMN: usize = 10;
const NOTHING_KNOWN: &str = "nothing is known of this name; if it is a job's, check it and --namespace";

#[derive(Debug, Clone, Args)]
pub(crate) struct StatusArgs {
    /// The lock
    pub(crate) name: OsString,
}

/// The status of one lock. Every key but `job` is always present, and unknown values are null.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct StatusOutput {
    #[serde(flatten)]
    lock: LockStatus,
    /// The job with this name, as `jobs` prints it. It is absent for a plain lock, over HTTP, and if the list of jobs cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    job: Option<JobOutput>,
}

/// Runs `status`. Exits with 0 if the lock is taken, 1 if it is free, or 2 if it is paused.
pub(crate) async fn status(args: StatusArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let name = settings::existing_name(&args.name, global.raw_name)?;
    let config = settings::config(global)?;
    let (client, source) = open_read_only(&config, Some(name.as_str()), printer).await?;
    let clock = Clock::system();
    let requested = clock.now();
    let snapshot =
        client.inspect(&name).await.map_err(|error| connect::failure(&error, NOTHING_SHOWN, false))?;
    let took = clock.now().since(requested);
    let ledger_state = ledger::read_status(&client, &name)
        .await
        .map_err(|error| connect::failure(&error, NOTHING_SHOWN, false))?;
    let rules = config.lock(name.as_str());
    let once = OnceSettings::of(None, None, &rules)?;
    let state = State::with(&snapshot, &ledger_state);
    let waiting_for =
        if printer.level < 0 { None } else { reservation::waiting_for(&client, &snapshot).await };
    if printer.level < 0 {
        // With `-q`, the exit code is the only output.
    } else if printer.json {
        let status = LockStatus::new(&client, &snapshot, &ledger_state, once.as_ref(), waiting_for.is_some());
        let job = list::read_one(&client, &config, &name).await.ok().flatten();
        print(&json::line(&StatusOutput {
            lock: status.in_store(&source.store, source.reach),
            job: job.map(|job| JobOutput::new(&job, &source.store)),
        }));
    } else {
        let job = list::read_one(&client, &config, &name).await;
        let job = job.map_err(|error| connect::failure(&error, NOTHING_SHOWN, false))?;
        let mut extra_rows = Vec::new();
        extra_rows
            .extend(waiting_for.map(|other| {
                ("reserved", format!("its command has not started: it is waiting for {other}"))
            }));
        extra_rows.extend(snapshot.holders.iter().filter_map(|entry| {
            let left = leftovers::of(&ledger_state.deadlines, &entry.owner.id())?;
            Some(("kept", format!("on {}, the {left}", entry.owner.host)))
        }));
        if snapshot.holders.is_empty() && snapshot.closed.as_ref().is_some_and(stopping::covers_work) {
            extra_rows.push((
                "hint",
                "its last holder may still be at work; the lock opens once that has stopped".to_owned(),
            ));
        } else if snapshot.holders.is_empty() && snapshot.closed.is_some() {
            extra_rows.push((
                "hint",
                format!("{}   ends the cooldown", settings::command(global, &["break", name.as_str()])),
            ));
        }
        if job.is_none() && !listing::is_known(&name, &snapshot, &ledger_state) {
            extra_rows.push(("history", NOTHING_KNOWN.to_owned()));
        }
        extra_rows.extend(ledger_rows::rows(&ledger_state, once.as_ref(), job.as_ref(), &clock));
        let advice = Advice::of(&advice::recent_success_durations(&client, &name).await);
        extra_rows.extend(advice.map(|advice| ("advice", advice.text())));
        print(&format!("{}\n", details(&client, &source, &snapshot, state, job.as_ref(), extra_rows, took)));
    }
    let code = match state {
        _ if state.is_free() => exit::FREE,
        State::Paused => exit::PAUSED,
        _ => exit::OK,
    };
    connect::close(client, source.timeout, printer).await;
    Ok(code)
}

fn details(
    client: &Leasehold,
    source: &Source,
    snapshot: &Snapshot,
    state: State,
    job: Option<&JobStatus>,
    extra_rows: Vec<(&'static str, String)>,
    took: Duration,
) -> String {
    let name = view::short_name(client, snapshot.name.as_str());
    let mut text = format!("{name:46} {}", state.to_string().to_uppercase());
    if let Some((token, entry)) = snapshot.holders.first().and_then(|entry| Some((entry.token?, entry))) {
        text.push_str(&format!("   token {token}   {}", humanize(entry.age)));
    }
    let mut rows = job.map(jobs::status_rows).unwrap_or_default();
    rows.extend(describe_limit(snapshot).map(|text| ("limit", text)));
    for entry in &snapshot.holders {
        if view::is_foreign(entry) {
            rows.extend(foreign_rows(entry));
            continue;
        }
        let owner = &entry.owner;
        let note = entry.note.text().map_or_else(String::new, |note| format!(" · {note:?}"));
        // ShedLock records no user or process, and the HTTP service no process.
        let process = match owner.pid {
            0 if owner.user.is_empty() => String::new(),
            0 => format!(" · {}", owner.user),
            pid => format!(" · {} · pid {pid}", owner.user),
        };
        rows.push(("holder", format!("{}{process} · {}{note}", owner.host, owner.program)));
        let renewed = humanize(entry.renewed);
        let left = humanize(entry.left);
        let times = if entry.renewals == 1 { "time" } else { "times" };
        let renewed = match entry.renewals {
            // Not every store counts renewals. The first one is due after a third of the TTL.
            0 if entry.age > entry.renewed + entry.ttl / 4 => format!("renewed {renewed} ago"),
            0 => format!("acquired {renewed} ago"),
            renewals => format!("renewed {renewed} ago ({renewals} {times})"),
        };
        let cap = if view::caps_ttl(client) { format!(" ({})", view::TTL_CAP) } else { String::new() };
        rows.push(("lease", format!("{}, {renewed}, {left} left{cap}", exact(entry.ttl))));
    }
    if let Some(closed) = &snapshot.closed {
        let note = closed.note.text().map_or_else(String::new, |note| format!(" · {note:?}"));
        rows.push(("cooldown", format!("for another {} by {}{note}", humanize(closed.left), closed.by.host)));
    }
    if !snapshot.waiters.is_empty() {
        let waiters = snapshot.waiters.iter().enumerate();
        let waiters =
            waiters.map(|(index, entry)| format!("{}. {} {}", index + 1, entry.owner.host, hms(entry.age)));
        let waiters: Vec<_> = waiters.collect();
        rows.push(("waiting", format!("{}     {}", waiters.len(), waiters.join("   "))));
    }
    rows.extend(extra_rows);
    let store = format::store(&source.store);
    let scope = view::scope(source.reach);
    let millis = took.as_secs_f64() * 1000.0;
    rows.push(("store", format!("{store} · {scope}-wide · responded in {millis:.1} ms")));
    let rows: Vec<_> = rows.into_iter().map(|(label, text)| (label, sanitize(&text))).collect();
    text.push_str(&format_rows_at(COLUMN, rows.iter().map(|(label, text)| (*label, text))));
    text
}

/// Describes a semaphore's limit. While the limits differ, it names a host that has the one in force.
fn describe_limit(snapshot: &Snapshot) -> Option<String> {
    let limit = snapshot.limit()?;
    let permits = snapshot.holders.iter().map(|entry| entry.lock_mode).filter(|mode| mode.limit().is_some());
    let taken: u64 = permits.map(|mode| u64::from(mode.take())).sum();
    let entries = || snapshot.holders.iter().chain(&snapshot.waiters);
    let highest = entries().filter_map(|entry| entry.lock_mode.limit()).max()?;
    if highest == limit {
        return Some(format!("{limit} · {taken} taken"));
    }
    let host = &entries().find(|entry| entry.lock_mode.limit() == Some(limit))?.owner.host;
    Some(format!("{limit} · {taken} taken · set by {host}, while others allow up to {highest}"))
}

/// Returns the rows for a third-party holder, of which only the stored value is known.
fn foreign_rows(entry: &Entry) -> [(&'static str, String); 2] {
    let lease = if entry.never_ends() {
        "no expiry: it stays until it is deleted; check whether its holder is alive".to_owned()
    } else if entry.left.is_zero() && !entry.has_expired() {
        "until its session ends".to_owned()
    } else {
        format!("{} left", humanize(entry.left))
    };
    [("holder", format!("a third-party client, identified by {:?}", entry.owner.tag)), ("lease", lease)]
}
