//! The CLI's interface to the library: opens clients, acquires leases and converts store errors.

mod acquire;
pub(crate) mod silence;
mod wanted;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use acquire::{acquire_within, is_unclaimed, remaining};
use leasehold::config::{Config, Scope, StoreChoice, exact};
use leasehold::{Builder, Clock, Code, Error, Leasehold, Reach, Result, Scheme, StoreErrorKind};
pub(crate) use wanted::Asked;

use crate::failure::Failure;
use crate::human;
use crate::listener::Listener;
use crate::plan::Plan;
use crate::talk::Talk;

/// Opens the store and prints any notices about it.
pub(crate) async fn open(
    config: &Config,
    choice: &StoreChoice,
    program: Option<&str>,
    listener: &Arc<Listener>,
    talk: Talk,
) -> Result<Leasehold> {
    open_for(config, choice, listener, talk, program.is_some(), |builder| match program {
        Some(program) => builder.program(program),
        None => builder,
    })
    .await
}

/// Opens the store for a subcommand that runs no command. `effect` describes the consequence of a failure.
pub(crate) async fn connect(
    config: &Config,
    name: Option<&str>,
    effect: &str,
    talk: Talk,
) -> Result<(Leasehold, StoreChoice), Failure> {
    let choice = config.store(name)?;
    let client = open(config, &choice, None, &Arc::new(Listener::new(talk)), talk).await;
    Ok((client.map_err(|error| failure(&error, effect, false))?, choice))
}

/// Like [`open`], but lets the caller customize the builder.
pub(crate) async fn open_as(
    config: &Config,
    choice: &StoreChoice,
    listener: &Arc<Listener>,
    talk: Talk,
    shape: impl FnOnce(Builder) -> Builder,
) -> Result<Leasehold> {
    open_for(config, choice, listener, talk, false, shape).await
}

/// Opens the store. `runs` says whether a command will run under one of its locks.
async fn open_for(
    config: &Config,
    choice: &StoreChoice,
    listener: &Arc<Listener>,
    talk: Talk,
    runs: bool,
    shape: impl FnOnce(Builder) -> Builder,
) -> Result<Leasehold> {
    crate::settings::warn_of_fallback(config, choice, talk);
    let scope = config.scope().map(|scope| scope.value);
    // Check the scope first, to avoid creating a database file that is then refused.
    refuse_narrow(scope, reach_of(choice), &choice.to_string())?;
    let builder = Leasehold::builder()
        .namespace(config.namespace().value)
        .timeout(choice.timeout.value)
        .clock(Clock::system())
        .observer(listener.clone());
    let builder = shape(builder);
    talk.explain(format_args!(
        "store {choice} (from {}), timeout {}",
        choice.origin,
        exact(choice.timeout.value)
    ));
    let client = builder.open(choice.url.clone()).await?;
    // On a terminal, the "held" message of `run` already names the store.
    let is_told_anyway = runs && choice.is_default() && talk.told() && !talk.json;
    if let Some(file) = client.created_store().filter(|_| !is_told_anyway) {
        let file = human::store(&format!("sqlite:{file}"));
        let advice =
            if choice.is_default() { "; set LEASEHOLD_STORE to share locks with others" } else { "" };
        talk.notice("", format_args!("created {file}; it locks on this machine only{advice}"));
    }
    refuse_narrow(scope, Some(client.capabilities().reach), client.store())?;
    Ok(client)
}

/// Returns the store's reach if the URL alone determines it.
fn reach_of(choice: &StoreChoice) -> Option<Reach> {
    match choice.url.scheme {
        Scheme::Sqlite => Some(Reach::Host),
        Scheme::Memory => Some(Reach::Process),
        _ => None,
    }
}

fn refuse_narrow(scope: Option<Scope>, reach: Option<Reach>, store: &str) -> Result<()> {
    match (scope, reach) {
        (Some(scope), Some(reach)) => Ok(scope.check(reach, store)?),
        _ => Ok(()),
    }
}

/// Finishes pending releases and closes the store, within `most` but given at least a second. Warns if a lock may remain.
pub(crate) async fn close(client: Leasehold, most: Duration, talk: Talk) {
    // A store that is known to be down has had its timeout.
    let most = if silence::is_failing() { Duration::ZERO } else { most.max(silence::slow_request()) };
    match client.close_within(most).await {
        Ok(()) => {}
        Err(error) if may_leave_lock(&error) => talk.warn(error),
        Err(error) => talk.explain(format_args!("closing the store: {error}")),
    }
}

/// Whether an error of [`Leasehold::close`] reports an unacknowledged release.
pub(crate) fn may_leave_lock(error: &Error) -> bool {
    matches!(error, Error::Store(error) if error.message.contains("may remain"))
}

/// Returns the program name to record for the holder: the command's file name.
pub(crate) fn program(plan: &Plan) -> Option<String> {
    let path = Path::new(plan.command.first()?);
    Some(human::harmless(&path.file_name()?.to_string_lossy()))
}

/// Converts a library error to a [`Failure`], adding its effect and hints.
pub(crate) fn failure(error: &Error, effect: &str, during_run: bool) -> Failure {
    let mut failure = Failure::from(error);
    // Show one line per node for a quorum error.
    if let Some((all, each)) = failure.message.split_once(" are needed: ") {
        (failure.message, failure.rows) = (format!("{all} are needed"), vec![("nodes", nodes(each))]);
    }
    if let Error::Store(error) = error
        && during_run
        && failure.code == Code::UNREACHABLE
    {
        failure.message = format!("cannot reach the store {} ({})", error.store, reason(&error.message));
    }
    if matches!(error, Error::Lost(_)) {
        failure.hint = None;
    }
    if failure.code == Code::UNREACHABLE || matches!(error, Error::Store(_) | Error::Lost(_)) {
        failure = failure.row("effect", effect);
    }
    let code = failure.code;
    failure = failure.also(&format!("leasehold explain {code}   explains this error"));
    let is_told = failure.hint.as_ref().is_some_and(|hint| hint.contains("leasehold doctor"));
    if matches!(error, Error::Store(_)) && !is_told {
        failure = failure.also("leasehold doctor           diagnoses the store");
    }
    if during_run && is_down(error) {
        failure = failure.also("--store-down skip|run      skips the command, or runs it without the lock");
    }
    failure
}

/// Formats one line per node error.
fn nodes(said: &str) -> String {
    let mut each: Vec<_> =
        said.split("; ").map(|node| node.split(" (os error ").next().unwrap_or(node)).collect();
    // The nodes respond in no particular order.
    each.sort_unstable();
    each.join("\n")
}

/// Strips the redundant prefix and the OS error number from a connection error.
fn reason(message: &str) -> &str {
    let message = message.strip_prefix("the connection failed: ").unwrap_or(message);
    message.split_once(" (os error ").map_or(message, |(reason, _)| reason)
}

/// Returns whether the store is unreachable, as opposed to denying access or holding foreign data.
/// `--store-down` applies only to this case.
pub(crate) fn is_down(error: &Error) -> bool {
    matches!(error, Error::Store(store) if store.kind == StoreErrorKind::Unavailable)
}
