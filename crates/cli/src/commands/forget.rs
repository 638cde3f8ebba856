//! `leasehold forget`: deletes a `--once` marker, and the attempts at its slot.

use std::ffi::{OsStr, OsString};
use std::str::FromStr;

use clap::Args;
use leasehold::config::Config;
use leasehold::jobs::{self, Forgotten, ListedPeriods, OnceSettings, namespaces};
use leasehold::markers::{self, OnceSpec};
use leasehold::{Clock, Leasehold, LockName, Marker, MarkerKind, Zone};
use leasehold_query::format::sanitize;
use leasehold_query::json::{self, V1, Version};
use leasehold_query::ledger::{self, ListMarkers};
use schemars::JsonSchema;
use serde::Serialize;

use crate::context::connect::{self, NOTHING_DONE, write_failure};
use crate::context::global::Global;
use crate::context::{settings, similar_job};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::{Printer, print};

pub(crate) const FORGET_HELP: &str = "\
Examples:
  leasehold forget report:daily                     let the period that `leasehold jobs` shows run again
  leasehold forget report:daily --once daily        let today's job run again
  leasehold forget report:daily --once 2025-06-03   delete the marker of another day
  leasehold forget import --once order-10017        delete the marker of a key
  leasehold forget charge:10017                     delete the result of an idempotent call";

/// The slot of an idempotent call, and of other work that is done only once.
const DONE: &str = "done";
const ROW_WITHOUT_MARKER: &str =
    "a call with db may still be done in its database; to forget it there, use the call's own forget with db";

#[derive(Debug, Clone, Args)]
pub(crate) struct ForgetArgs {
    /// The lock, or the key of an idempotent call
    pub(crate) name: OsString,
    /// A period (its current slot), a key, or a slot such as 2025-06-03 [default: the listed period, or else done]
    #[arg(long, value_name = "PERIOD|KEY", value_parser = OnceSpec::from_str)]
    pub(crate) once: Option<OnceSpec>,
    /// A key that is never read as a period
    #[arg(long, value_name = "KEY", value_parser = OnceSpec::key, conflicts_with = "once")]
    pub(crate) once_key: Option<OnceSpec>,
    /// Time zone of the period: a name, or local [default: the listed zone; else UTC, or local for a cron expression]
    #[arg(long, value_name = "ZONE")]
    pub(crate) tz: Option<String>,
}

/// The result of deleting a `--once` marker.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ForgetOutput<'a> {
    v: Version,
    /// The lock name, without its namespace.
    name: &'a str,
    /// The slot or key of the marker.
    slot: &'a str,
    /// Whether the marker existed.
    was_done: bool,
    /// Whether the slot had attempts, as a job with a standby or retries stores them.
    had_attempts: bool,
}

/// Deletes a `--once` marker.
pub(crate) async fn forget(args: ForgetArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let ForgetArgs { name, once, once_key, tz } = args;
    let once = once.or(once_key);
    let config = settings::config(global)?;
    let (name, once) = resolve(&name, once, &config, global, printer).await?;
    let tz = tz.map(|zone| zone.parse()).transpose()?;
    let rules = config.lock(name.as_str());
    let has_zone = tz.is_some() || rules.tz.is_some();
    let given = OnceSettings::of(once, tz.clone(), &rules)?;
    let (client, store) = connect::connect(&config, Some(name.as_str()), NOTHING_DONE, printer).await?;
    let listed = jobs::listed_periods(&client, &name).await;
    let ListedPeriods { periods, is_scheduled } =
        listed.map_err(|error| connect::failure(&error, NOTHING_DONE, true))?;
    let is_given =
        |listed: &OnceSettings| given.as_ref().is_some_and(|it| it.spec.period() == listed.spec.period());
    let listed = periods.iter().find(|listed| is_given(listed)).or(periods.first()).cloned();
    let once = match (given, &listed) {
        (Some(mut given), Some(listed)) if !has_zone && given.spec.period() == listed.spec.period() => {
            given.zone = listed.zone.clone();
            given
        }
        (Some(given), _) => given,
        (None, Some(listed)) => {
            let mut once = listed.clone();
            once.zone = tz.unwrap_or(once.zone);
            once
        }
        (None, None) => {
            let is_done = has_done_marker(&client, &name).await?;
            let done = OnceSettings::of(Some(OnceSpec::key(DONE)?), None, &rules)?;
            let Some(done) = done.filter(|_| is_done) else {
                let newest = newest_marker(&client, &name).await;
                let mut failure = missing_period(&name, newest.as_ref(), global);
                if newest.is_none()
                    && let Some(question) =
                        similar_job::suggest(&client, &config, &store, name.as_str()).await
                {
                    failure = failure.also(&question);
                }
                connect::close(client, store.timeout.value, printer).await;
                return Err(failure);
            };
            done
        }
    };
    let now = Clock::system().wall_micros();
    let slot = once.slot(now);
    let resolved = namespaces::resolve(&client, &name).await;
    let (own_client, own_name) = resolved.map_err(|error| connect::failure(&error, NOTHING_DONE, true))?;
    let forgotten = jobs::forget(&own_client, &own_name, &slot).await;
    let Forgotten { was_done: existed, had_attempts, is_requested } = forgotten.map_err(|error| {
        write_failure(&error, "the marker may or may not have been removed; run this again")
    })?;
    let slot = slot.key();
    let is_latest = listed.is_some_and(|listed| listed.slot(now).key() == slot);
    let will_run = is_requested && is_scheduled && is_latest;
    let next = if will_run {
        "unless it is paused or still running, its scheduler will run it within a minute"
    } else {
        "the next run will run it"
    };
    // Only for a hint: the period or zone may differ from the run's.
    let newest = if existed || had_attempts || will_run || printer.json || once.spec.is_literal() {
        None
    } else {
        newest_marker(&client, &name).await
    };
    if printer.json {
        print(&json::line(&ForgetOutput {
            v: V1,
            name: name.as_str(),
            slot,
            was_done: existed,
            had_attempts,
        }));
    } else if printer.level >= 0 {
        print(&if existed && slot == DONE {
            format!("forgot that {name} was done; {next}\n")
        } else if existed {
            // "on" a date, "for" any other slot or key.
            let when = if slot.parse::<jiff::civil::Date>().is_ok() { "on" } else { "for" };
            format!("forgot that {name} was done {when} {slot}; {next}\n")
        } else if had_attempts {
            format!("forgot the attempts of {name} for {slot}; {next}\n")
        } else if will_run {
            format!("{name} is not marked as done for {slot}; {next}\n")
        } else {
            let newest = newest.map_or_else(String::new, |marker| {
                format!(
                    "  its newest marker is {}; give the same --once and --tz as the run\n",
                    sanitize(&marker.key)
                )
            });
            let row = if slot == DONE { format!("  {ROW_WITHOUT_MARKER}\n") } else { String::new() };
            format!("{name} is not marked as done for {slot}; there was nothing to forget\n{newest}{row}")
        });
    }
    connect::close(client, store.timeout.value, printer).await;
    Ok(exit::OK)
}

/// Returns the lock and the slot that the arguments mean. An idempotency key that is not a plain name has a lock of
/// another name. A word that is valid as it stands means such a key only if that alone is done.
async fn resolve(
    word: &OsStr,
    once: Option<OnceSpec>,
    config: &Config,
    global: &Global,
    printer: Printer,
) -> Result<(LockName, Option<OnceSpec>), Failure> {
    let done = OnceSpec::key(DONE)?;
    let typed = settings::name(word, global.raw_name);
    let may_be_call = once.as_ref().is_none_or(|once| once.period() == done.period());
    let Some(call) = settings::lock_of_key(word).filter(|_| may_be_call) else { return Ok((typed?, once)) };
    let is_done = async |name: &LockName| {
        let (client, store) = connect::connect(config, Some(name.as_str()), NOTHING_DONE, printer).await?;
        let is_done = has_done_marker(&client, name).await;
        connect::close(client, store.timeout.value, printer).await;
        is_done
    };
    let is_call = match &typed {
        Ok(name) => !is_done(name).await? && is_done(&call).await?,
        Err(_) => once.is_some() || is_done(&call).await?,
    };
    if is_call {
        return Ok((call, Some(done)));
    }
    let name = typed.map_err(|failure| {
        failure.also("no idempotent call with this key has a stored result").also(ROW_WITHOUT_MARKER)
    })?;
    Ok((name, once))
}

async fn has_done_marker(client: &Leasehold, name: &LockName) -> Result<bool, Failure> {
    let slot = OnceSpec::key(DONE)?.slot(0, &Zone::default());
    let state = ledger::read_state(client, name, Some(&slot), false).await;
    Ok(state.map_err(|error| connect::failure(&error, NOTHING_DONE, true))?.done.is_some())
}

/// Returns the marker to name in a hint, if one can be read.
async fn newest_marker(client: &Leasehold, name: &LockName) -> Option<Marker> {
    let query = ListMarkers { kind: MarkerKind::Once, name: ledger::full_name(client, name).ok()? };
    client.read_ledger(query).await.ok()?.into_iter().find(|marker| !markers::is_alias(marker))
}

fn missing_period(name: &LockName, newest: Option<&Marker>, global: &Global) -> Failure {
    let Some(marker) = newest else {
        let message = format!("nothing to forget: {name} has no stored result and no marker");
        return Failure::usage(leasehold::Code::VALUE, message)
            .hint("it may be forgotten already, or have expired; to reset failed attempts, give their --once")
            .also(ROW_WITHOUT_MARKER);
    };
    let message =
        "nothing to forget: --once is not given, and neither a rule nor the list of jobs has a period";
    let command = settings::command(global, &["forget", name.as_str(), "--once-key", &sanitize(&marker.key)]);
    Failure::usage(leasehold::Code::VALUE, message).hint(command).also("deletes its newest marker")
}
