//! The command's environment, nested runs, and the errors for a command that did not start or lost its lease.

mod acquired;

use std::ffi::OsString;
use std::io;
use std::time::Duration;

use leasehold::config::Config;
use leasehold::{Clock, Code, LockName, Scheme, Token};

use crate::args::Global;
use crate::failure::Failure;
use crate::human::{self, millis, rough};
use crate::job::Held;
use crate::leases::Leases;
use crate::nested::{self, Around};
use crate::plan::Plan;
use crate::script::exports;
use crate::script_args::Nested;
use crate::signals::Signals;
use crate::sock::{Door, Facts};
use crate::talk::Talk;
use crate::{exit, notify, traces};

/// Runs the command under the lease of an outer `run` or of an earlier `acquire`. `None` if neither holds the lock.
pub(super) async fn under_outer_lease(
    plan: &mut Plan,
    config: &Config,
    words: &[OsString],
    global: &Global,
    signals: &mut Signals,
    talk: Talk,
) -> Option<Result<u8, Failure>> {
    let Some(around) = nested::around(plan, config).await else {
        return acquired::run(plan, config, words, global, signals, talk).await;
    };
    if plan.options.dry_run {
        let (name, who) = (plan.title(), around.who());
        talk.notice("", format_args!("{name} is held by an outer run ({who}), so --nested applies"));
        return None;
    }
    Some(match signals.asked_to_end() {
        Some(signal) => Ok(exit::signalled(signal)),
        None => Err(under_another(plan, &around, words, talk)),
    })
}

/// Warns of each flag that a run cannot honour under an outer lease. `applies` says whether a flag was given.
fn warn_of_ignored(plan: &Plan, applies: impl Fn(&str) -> bool, talk: Talk) {
    for flag in ["--once", "--once-key", "--at-least", "--at-most", "--ttl"] {
        if applies(flag) {
            talk.warn(format_args!(
                "{}: {flag} has no effect under an outer lease on the same lock",
                plan.name
            ));
        }
    }
}

/// Whether a flag is on the command line.
fn is_typed(words: &[OsString], flag: &str) -> bool {
    let mut own = words.iter().take_while(|word| *word != "--").filter_map(|word| word.to_str());
    own.any(|word| word.split('=').next() == Some(flag))
}

/// Execs the command under the lease of an enclosing `run`. Returns only on failure.
fn under_another(plan: &Plan, around: &Around, words: &[OsString], talk: Talk) -> Failure {
    if plan.nested == Nested::Fail {
        return around.refuse("--nested fail");
    }
    if let Some(why) = around.differs(plan) {
        return around.refuse(&why);
    }
    let who = around.who();
    talk.explain(format_args!("{} is held by an outer run ({who}): running under its lease", plan.title()));
    // Only flags matter here, because the outer run has applied the lock's configuration.
    warn_of_ignored(plan, |flag| is_typed(words, flag) && (flag != "--ttl" || plan.ttl > around.ttl()), talk);
    let error = around.become_command(&plan.command);
    Failure { rows: Vec::new(), ..not_started(&plan.command, &error) }
}

/// Opens the control socket. The command can run without one.
pub(super) fn open_door(talk: Talk) -> Option<Door> {
    match Door::open() {
        Ok(door) => Some(door),
        Err(error) => {
            talk.explain(format_args!("no LEASE_SOCK for the command: {error}"));
            None
        }
    }
}

/// Serves the control socket while the command runs.
pub(super) async fn answer(door: Option<&Door>, plan: &Plan, held: &Held) {
    match door {
        Some(door) => {
            let ttl = held.now().map_or(plan.ttl, |lease| granted_ttl(plan, &lease));
            let facts = Facts { plan, store: nested::place(&plan.store), held, ttl };
            door.serve(&facts).await;
        }
        None => std::future::pending().await,
    }
}

/// Returns the command's lease variables. Without a lease, those inherited from an outer run are removed.
pub(super) fn variables(
    plan: &Plan,
    lease: Option<&Leases>,
    door: Option<&Door>,
    clock: &Clock,
) -> Vec<(&'static str, Option<String>)> {
    // Wall-clock time, for display and scripts only. The deadline is enforced on the boot clock.
    let ends =
        |most: Duration| human::utc(clock.wall_micros().saturating_add(millis(most).saturating_mul(1000)));
    let chain = std::env::var(nested::VARIABLE).ok();
    let longer = door
        .zip(lease)
        .and_then(|(door, lease)| nested::longer(chain.as_deref(), lease.token().get(), door.path()));
    let of_supervisor = notify::VARIABLES.into_iter().filter(|_| plan.leads).map(|name| (name, None));
    let of_lease = vec![
        ("LEASE_SOCK", door.and_then(|door| door.path().to_str()).map(str::to_owned)),
        // Keep the outer runs in the chain even if this run has no socket.
        (nested::VARIABLE, longer.or(chain)),
        ("LEASE_NAME", Some(plan.title())),
        ("LEASE_TOKEN", lease.map(|lease| lease.token().to_string())),
        ("LEASE_TOKENS", lease.and_then(|lease| tokens(plan, lease))),
        ("LEASE_HOLDER", lease.map(|lease| lease.first().owner_id().to_owned())),
        ("LEASE_TTL_MS", lease.map(|lease| millis(granted_ttl(plan, lease)).to_string())),
        // Empty rather than missing, so that a script may read it under `set -u`.
        ("LEASE_AT_MOST_AT", Some(plan.at_most.and_then(ends).unwrap_or_default())),
    ];
    of_lease
        .into_iter()
        .chain(exports::for_command())
        .chain(of_supervisor)
        .chain(traces::for_command())
        .collect()
}

/// The TTL of a lease that was just granted or renewed. ZooKeeper may grant less than was requested, which shows
/// only in the time that remains: the TTL less the library's 1% clock margin.
fn granted_ttl(plan: &Plan, lease: &Leases) -> Duration {
    let (requested, remaining) = (lease.first().ttl(), lease.remaining());
    if !matches!(plan.store.url.scheme, Scheme::Zookeeper | Scheme::Zookeepers)
        || remaining > requested / 10 * 9
    {
        return requested;
    }
    Duration::from_secs(millis(remaining * 100 / 99).div_ceil(1000)).min(requested)
}

/// Returns the value of `LEASE_TOKENS` if the run holds several locks.
fn tokens(plan: &Plan, lease: &Leases) -> Option<String> {
    let each = plan.names().zip(lease.each()).map(|(name, lease)| (name.as_str(), lease.token().to_string()));
    (!plan.also.is_empty()).then(|| nested::tokens(each))
}

pub(super) fn lost_failure(name: &LockName, token: Option<Token>, ran: Duration, reason: &str) -> Failure {
    let token = token.map_or_else(String::new, |token| format!(" (token {token})"));
    let message = format!("lost {name}{token} after {}: {reason}", rough(ran));
    let mut failure = Failure::new(Code::LOST, exit::LOST, message);
    failure.retryable = true;
    failure.hint("the work may be incomplete; the next run will retry it")
}

pub(super) fn not_started(command: &[OsString], error: &io::Error) -> Failure {
    let program = command.first().map(|word| human::quoted(word)).unwrap_or_default();
    let (exit, what) = match error.kind() {
        io::ErrorKind::NotFound => (exit::NOT_FOUND, "not found"),
        _ => (exit::NOT_EXECUTABLE, "cannot be executed"),
    };
    let failure = Failure::new(Code::NOT_STARTED, exit, format!("{program}: {what} ({error})"));
    let there = command.first().is_some_and(|word| std::path::Path::new(word).is_file());
    match exit {
        exit::NOT_FOUND if there => {
            failure.hint("the file exists: check that the interpreter on its #! line is installed")
        }
        exit::NOT_FOUND => failure.hint("use an absolute path; cron has a short PATH"),
        _ => failure.hint("chmod +x makes a script executable"),
    }
    .row("effect", super::NOT_RUN)
}

pub(super) fn bug(message: &str) -> Failure {
    Failure::new(Code::BUG, exit::BUG, message)
}
