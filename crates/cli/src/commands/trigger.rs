//! `leasehold trigger`: has a job's schedulers run one of its firings now.

use std::ffi::OsString;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use leasehold::config::{Config, exact, parse_duration};
use leasehold::history::Outcome;
use leasehold::jobs::{self, FiringTime, NotTriggered, TriggerResult, Triggered};
use leasehold::{Code, Leasehold, LockName};
use leasehold_query::format::sanitize;
use leasehold_query::json::{self, Time, V1, Version};
use schemars::JsonSchema;
use serde::Serialize;

use crate::context::connect::{self, NOTHING_DONE, write_failure};
use crate::context::global::Global;
use crate::context::{namespace, settings, similar_job};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::{Printer, print};

pub(crate) const TRIGGER_HELP: &str = "\
A scheduler runs its own line or function, with the job's takeover and retries.

Examples:
  leasehold trigger report                     run the latest firing, if it has not succeeded
  leasehold trigger report --again --wait 1h   also if it has; exit with the run's result
  leasehold trigger report --for 2026-12-29    run an earlier firing";

#[derive(Debug, Clone, Args)]
pub(crate) struct TriggerArgs {
    /// A job of `leasehold cron`, or of a library's scheduler
    name: OsString,
    /// Run the firing even if it has succeeded
    #[arg(long)]
    again: bool,
    /// The date or time of an earlier firing, in the job's time zone [default: the latest firing]
    #[arg(long = "for", value_name = "TIME", value_parser = FiringTime::from_str)]
    time: Option<FiringTime>,
    /// Wait this long for the last attempt, and exit with its result
    #[arg(long, value_name = "DUR", value_parser = parse_duration)]
    wait: Option<Duration>,
}

/// The result of a request to run a firing.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct TriggerOutput<'a> {
    v: Version,
    /// The job's name, without its namespace.
    name: &'a str,
    /// The time of the firing.
    firing: Option<Time>,
    /// The id of the request, which equal requests share. Null if the firing was done, so that nothing runs.
    request: Option<&'a str>,
    /// Whether the work is done. Null without `--wait`, unless it was done before.
    succeeded: Option<bool>,
    /// Why it is not, such as `exit 3`.
    failure: Option<&'a str>,
    /// The host of the last attempt, if it is known.
    host: Option<&'a str>,
}

/// Makes the request, and reports its answer or its result.
pub(crate) async fn trigger(args: TriggerArgs, global: &Global, printer: Printer) -> Result<u8, Failure> {
    let name = settings::name(&args.name, global.raw_name)?;
    let config = settings::config(global)?;
    let (client, store) = connect::connect(&config, Some(name.as_str()), NOTHING_DONE, printer).await?;
    let code = Box::pin(request(&client, &config, &name, &args, global, printer)).await;
    connect::close(client, store.timeout.value, printer).await;
    code
}

async fn request(
    client: &Leasehold,
    config: &Config,
    name: &LockName,
    args: &TriggerArgs,
    global: &Global,
    printer: Printer,
) -> Result<u8, Failure> {
    let triggered = jobs::trigger(client, name, args.time, args.again)
        .await
        .map_err(|error| write_failure(&error, "a scheduler may still take the request within a minute"))?;
    if matches!(triggered, Err(NotTriggered::Unscheduled)) {
        namespace::refuse_foreign(client, name.as_str()).await?;
        let store = config.store(Some(name.as_str()))?;
        if let Some(question) = similar_job::suggest(client, config, &store, name.as_str()).await {
            return Err(refused(client, name, &NotTriggered::Unscheduled, global).hint(question));
        }
    }
    let triggered = triggered.map_err(|refusal| refused(client, name, &refusal, global))?;
    let say = |text: String| {
        if !printer.json && printer.level >= 0 {
            print(&format!("{}\n", sanitize(&text)));
        }
    };
    let Triggered { at, firing, id } = &triggered;
    say(if id.is_some() {
        format!("a scheduler will run {name} for {firing}")
    } else {
        format!("{name} is already done for {firing}; --again runs it anyway")
    });
    let result = match args.wait.filter(|_| id.is_some()) {
        Some(limit) => Some(wait(client, name, &triggered, limit, global).await?),
        None => None,
    };
    let failure = result.as_ref().and_then(|result| result.failure.as_deref());
    let host = result.as_ref().and_then(|result| result.host.as_deref());
    if printer.json {
        print(&json::line(&TriggerOutput {
            v: V1,
            name: name.as_str(),
            firing: Time::from_micros(*at),
            request: id.as_deref(),
            succeeded: (id.is_none() || result.is_some()).then_some(failure.is_none()),
            failure,
            host,
        }));
    }
    let Some(result) = &result else { return Ok(exit::OK) };
    let place = host.map_or_else(String::new, |host| format!(" on {host}"));
    let Some(failure) = failure else {
        say(format!("{name} succeeded{place}"));
        return Ok(exit::OK);
    };
    say(format!("{name} failed{place}: {failure}"));
    Ok(failure_code(result))
}

/// Returns the code with which the last `leasehold run` has exited, as far as its result shows that.
fn failure_code(result: &TriggerResult) -> u8 {
    let own = result.exit_code.and_then(|code| u8::try_from(code).ok()).filter(|code| *code != exit::OK);
    match result.outcome {
        Some(Outcome::AtMost) => exit::AT_MOST,
        Some(Outcome::Lost) => exit::LOST,
        _ => own.unwrap_or(exit::CHECK_FAILED),
    }
}

async fn wait(
    client: &Leasehold,
    name: &LockName,
    triggered: &Triggered,
    limit: Duration,
    global: &Global,
) -> Result<TriggerResult, Failure> {
    let effect = "the schedulers go on with the request";
    let result = triggered.wait(client, name, limit).await;
    result.map_err(|error| connect::failure(&error, effect, true))?.ok_or_else(|| {
        let message = format!("{name} has no result after {}", exact(limit));
        let history = settings::command(global, &["history", name.as_str()]);
        Failure::new(Code::TIMED_OUT, exit::TEMPFAIL, message).row("effect", effect).hint(history)
    })
}

fn refused(client: &Leasehold, name: &LockName, refusal: &NotTriggered, global: &Global) -> Failure {
    let command = |words: &[&str]| settings::command(global, words);
    let (code, hint) = match refusal {
        NotTriggered::Unscheduled => (
            exit::USAGE,
            format!(
                "give the scheduler's --store and --namespace, or find the name with {}",
                command(&["jobs"])
            ),
        ),
        NotTriggered::Paused { pattern, .. } => (exit::TEMPFAIL, command(&["resume", &sanitize(pattern)])),
        NotTriggered::NoFiring(_) => {
            (exit::USAGE, "give --for the date and time of one firing, as in 2026-12-29T02:00".to_owned())
        }
        NotTriggered::MayHaveRun(_) | NotTriggered::Started(_) => {
            (exit::USAGE, "add --again to run it anyway".to_owned())
        }
        NotTriggered::NotTaken => (exit::TEMPFAIL, "start a scheduler that has this job".to_owned()),
    };
    Failure::new(refusal.code(), code, sanitize(&format!("{name} {refusal}")))
        .row("store", namespace::place(client.store(), client.namespace()))
        .row("effect", "nothing will run")
        .hint(hint)
}
