//! Runs a command under a lease that an earlier `leasehold acquire` of the same script took.
//!
//! Nothing supervises such a lease, so this process renews it and stops the command if it is lost. The script still
//! owns it: it is never released here. If the script releases it first, the lock stays closed until the command has stopped.

use std::ffi::OsString;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use leasehold::bindings::sharing::{Joined, Sharer};
use leasehold::config::{Config, Wait};
use leasehold::{
    Builder, Clock, Code, Entry, Error, Lease, LeaseTicket, Leasehold, LockName, Lost, LostReason, Note,
};
use leasehold_query::breaks;
use leasehold_query::format::{self, sanitize};

use super::turn::{self, Turn};
use super::{has_flag, warn_about_ignored_flags};
use crate::context::connect;
use crate::context::global::Global;
use crate::context::observer::ClientObserver;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::process::deadlines::StopDeadlines;
use crate::process::guard::OnDeath;
use crate::process::job_control::TransferContext;
use crate::process::supervisor::StopReason;
use crate::runner::args::Nested;
use crate::runner::plan::{Plan, lock_mode};
use crate::runner::run::errors::lost_failure;
use crate::runner::run::{CommandResult, Run};
use crate::runner::script_lease::exports::Exported;
use crate::runner::store_timeout;
use crate::sys::signals::Signals;

/// What an inherited lease means for a run.
enum InheritedLease {
    /// It has ended, or is in another store or namespace.
    Nothing,
    /// Includes the lease's TTL.
    Usable(Box<(Sharer, LeaseTicket, Duration)>),
    Refused(Failure),
}

/// Returns `None` if no inherited lease holds any of the plan's locks.
pub(super) async fn run(
    plan: &mut Plan,
    config: &Config,
    argv: &[OsString],
    global: &Global,
    signals: &mut Signals,
    printer: Printer,
) -> Option<Result<u8, Failure>> {
    let mut inherited = Exported::inherited();
    inherited.retain(|lease| plan.names().any(|name| name.as_str() == lease.name));
    if inherited.is_empty() {
        return None;
    }
    let observer = Arc::new(ClientObserver::new(printer));
    let search = async {
        let start = Clock::system().now();
        let timeout = plan.store.timeout.value;
        let open = connect::open_with(config, &plan.store, &observer, printer, Builder::detached);
        let client = store_timeout::opening(plan, start, Some(Wait::For(timeout)), open).await?;
        let found =
            store_timeout::within_timeout(plan, &client, start, find(&client, plan, &inherited, printer))
                .await?;
        leasehold::Result::Ok((client, found))
    };
    let searched = tokio::select! {
        biased;
        signal = signals.next_termination() => return Some(Ok(exit::signalled(signal))),
        searched = search => searched,
    };
    let (client, found) = match searched {
        Ok(searched) => searched,
        Err(error) => {
            let run = Run::new(plan, argv, global, &observer, printer, None);
            return Some(run.on_store_error(&error, signals).await);
        }
    };
    let result = match found {
        InheritedLease::Nothing => {
            if let Some(other) = inherited.iter().find_map(|lease| lease.other_store(&plan.store)) {
                printer.warn(format_args!(
                    "this script acquired {} in {}, but this run locks it in {}; pass the same --store",
                    plan.name,
                    sanitize(other),
                    plan.store
                ));
            }
            None
        }
        InheritedLease::Refused(failure) => Some(Err(failure)),
        InheritedLease::Usable(usable) => 'shared: {
            let (sharer, ticket, ttl) = *usable;
            let turn = {
                let run = Run::new(plan, argv, global, &observer, printer, None);
                let locks = [(plan.name.clone(), ticket.token())];
                match (Turn { locks: &locks, ttl, note: &Note::NONE }).take(&run, &client, signals).await {
                    ControlFlow::Continue(turn) => turn,
                    ControlFlow::Break(missed) => break 'shared Some(missed.end(&run, signals).await),
                }
            };
            let name = plan.name.as_str();
            let timeout = plan.store.timeout.value;
            let transfer = TransferContext::new(&client, global).with_ticket(name, sharer.key().to_owned());
            let withdrawal = OnDeath::Withdraw { sharer: transfer, timeout };
            let joined = tokio::select! {
                biased;
                signal = signals.next_termination() => Err(signal),
                joined = store_timeout::within_timeout(plan, &client, Clock::system().now(), sharer.join(ticket)) => Ok(joined),
            };
            if let Ok(Ok(Joined { lease, announced: _ })) = &joined {
                adapt_plan(plan, lease, argv, printer);
            }
            let run = Run {
                withdrawal: Some(&withdrawal),
                ..Run::new(plan, argv, global, &observer, printer, None)
            };
            let result = Box::pin(share(&run, &client, &sharer, joined, signals)).await;
            turn::release(&run, turn).await;
            result
        }
    };
    connect::close(client, plan.store.timeout.value, printer).await;
    result
}

/// Gives the plan the terms of the script's lease.
fn adapt_plan(plan: &mut Plan, lease: &Lease, argv: &[OsString], printer: Printer) {
    let applies = |flag: &str| match flag {
        "--at-least" => !plan.options.job.at_least.is_zero(),
        "--standby" | "--retries" | "--keep-output" => has_flag(argv, flag),
        "--ttl" => has_flag(argv, flag) && plan.ttl > lease.ttl(),
        _ => false,
    };
    warn_about_ignored_flags(plan, applies, printer);
    plan.nested = Nested::Borrowed;
    plan.ttl = lease.ttl();
    plan.grace = plan.grace.min(StopDeadlines::most_grace(plan.ttl));
}

/// Runs the command if the sharer has joined, and then withdraws that. The outer error is a signal that came first. Returns
/// `None` if the lease has ended meanwhile.
async fn share(
    run: &Run<'_>,
    client: &Leasehold,
    sharer: &Sharer,
    joined: Result<leasehold::Result<Joined>, i32>,
    signals: &mut Signals,
) -> Option<Result<u8, Failure>> {
    let name = &run.plan.name;
    let printer = run.printer;
    let is_announced = matches!(joined, Ok(Ok(Joined { lease: _, announced: Ok(()) })));
    let result = match joined {
        Err(signal) => Some(Ok(exit::signalled(signal))),
        Ok(Err(Error::Lost(_))) => None,
        Ok(Err(error)) => Some(run.on_store_error(&error, signals).await),
        Ok(Ok(Joined { lease, announced })) => {
            if let Err(error) = announced {
                printer
                    .warn(format_args!("{name}: a release by the script may not wait for this run: {error}"));
            }
            let holder = sanitize(&format!("{}, token {}", lease.owner_id(), lease.token()));
            printer.debug(format_args!("{name} is held by this script ({holder}): running under its lease"));
            Some(supervise(run, client, lease, signals).await)
        }
    };
    let is_withdrawn = matches!(run.cleanup(sharer.withdraw()).await, Some(Ok(())));
    if is_announced && !is_withdrawn {
        printer.warn(format_args!(
            "{name}: cannot report that the command has stopped, so the lock may stay closed for {} after its release",
            format::humanize(run.plan.ttl)
        ));
    }
    result
}

async fn find(
    client: &Leasehold,
    plan: &Plan,
    inherited: &[Exported],
    printer: Printer,
) -> leasehold::Result<InheritedLease> {
    for name in plan.names() {
        let holders = client.inspect(name).await?.holders;
        let ours = inherited.iter().filter(|lease| lease.name == name.as_str()).find_map(|lease| {
            let is_match =
                |entry: &&Entry| entry.token == Some(lease.token) && entry.owner.id() == lease.holder;
            Some((lease, holders.iter().find(is_match)?))
        });
        let Some((exported, entry)) = ours else { continue };
        let holder = sanitize(&format!("{}, token {}", exported.holder, exported.token));
        if let Some(cause) = conflict(plan, name, entry) {
            let message = format!("{name} is held by an earlier `leasehold acquire` of this script: {cause}");
            let failure = Failure::new(Code::NESTED, exit::TEMPFAIL, message).row("holder", holder);
            return Ok(InheritedLease::Refused(
                failure.hint("release that lease first, or use another name"),
            ));
        }
        if plan.options.job.once.is_some() {
            let message = format!(
                "{name} is held by an earlier `leasehold acquire` of this script, so its period or key cannot be marked as done"
            );
            let failure = Failure::new(Code::NESTED, exit::TEMPFAIL, message).row("holder", holder);
            return Ok(InheritedLease::Refused(failure.hint(
                "release that lease first, or hold the lock with `leasehold run` around the script instead",
            )));
        }
        if plan.options.dry_run {
            printer.notice(
                "",
                format_args!(
                    "{name} is held by this script ({holder}): the command would run under its lease"
                ),
            );
            return Ok(InheritedLease::Nothing);
        }
        if let Some(ticket) = client.find(name, exported.token).await? {
            return Ok(InheritedLease::Usable(Box::new((
                Sharer::new(client, name, exported.token)?,
                ticket,
                entry.ttl,
            ))));
        }
    }
    Ok(InheritedLease::Nothing)
}

/// Returns why the plan cannot use the script's lease on `held`, if it cannot.
fn conflict(plan: &Plan, held: &LockName, entry: &Entry) -> Option<String> {
    if plan.nested == Nested::Fail {
        return Some("--nested fail".to_owned());
    }
    if let Some(other) = plan.names().find(|name| *name != held) {
        return Some(format!("this run also needs {other}, and both must be acquired together"));
    }
    (!lock_mode::can_nest(entry.lock_mode, plan.mode))
        .then(|| format!("its lock mode is {}, but this run requests {}", entry.lock_mode, plan.mode))
}

async fn supervise(
    run: &Run<'_>,
    client: &Leasehold,
    lease: Lease,
    signals: &mut Signals,
) -> Result<u8, Failure> {
    let name = &run.plan.name;
    let token = lease.token();
    let started = run.clock.now();
    // Without a client, the guard cannot release the lease when this process is killed.
    let done = run.run_command(Some(lease.into()), None, &format::store(client.store()), signals).await;
    let (lease_check, ended, lease) = match done {
        Ok(CommandResult::Ended { lease_check, ended, lease }) => (lease_check, ended, lease),
        Ok(CommandResult::Signalled(signal)) => return Ok(exit::signalled(signal)),
        Err(failure) if failure.code == Code::NOT_STARTED => {
            return Err(Failure { rows: Vec::new(), ..failure });
        }
        Err(failure) => return Err(failure),
    };
    if let Some(lease) = lease {
        lease.keep();
    }
    let stopped = ended.stopped.map(|(cause, _)| cause).filter(|cause| cause.is_lease_loss());
    let reason = match (stopped, lease_check) {
        (None, Ok(())) => return Ok(ended.code()),
        (Some(StopReason::Lost(reason)), _) | (None, Err(Lost { reason, .. })) => reason,
        (Some(_), _) => LostReason::Expired,
    };
    let reason = breaks::broken_by(client, name, token).await.unwrap_or_else(|| reason.to_string());
    if stopped.is_none() && ended.code() != exit::OK {
        run.printer.warn(format_args!("{name}: the lease was lost before the command ended: {reason}"));
        return Ok(ended.code());
    }
    Err(lost_failure(name, Some(token), run.clock.now().since(started), &reason))
}
