//! Runs a command under a lease that an enclosing `run` or an earlier `acquire` already holds.

mod from_script;

use std::ffi::OsString;

use leasehold::config::Config;

use super::errors::not_started;
use crate::context::global::Global;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Talk;
use crate::runner::args::Nested;
use crate::runner::nested::{self, Around};
use crate::runner::plan::Plan;
use crate::sys::signals::Signals;

/// Runs the command under the lease of an outer `run` or of an earlier `acquire`. `None` if neither holds the lock.
pub(crate) async fn under_outer_lease(
    plan: &mut Plan,
    config: &Config,
    words: &[OsString],
    global: &Global,
    signals: &mut Signals,
    talk: Talk,
) -> Option<Result<u8, Failure>> {
    let Some(around) = nested::around(plan, config).await else {
        return from_script::run(plan, config, words, global, signals, talk).await;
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
