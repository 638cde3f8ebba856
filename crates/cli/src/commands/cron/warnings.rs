//! Finds what is valid in a line, but probably not meant.

use std::path::Path;

use leasehold::Clock;

use super::line;
use super::table::Entry;
use crate::context::crontab::{self, Problem};

pub(super) fn of(entry: &Entry) -> Vec<String> {
    let command = &entry.command;
    let path = command.variables.get("PATH").cloned().or_else(|| std::env::var("PATH").ok());
    let missing = crontab::check_command(&command.words, &path.unwrap_or_default(), Path::new("/"));
    let truncated = command.input.is_some().then(line::percent_problem);
    let problems = missing.into_iter().chain(truncated).chain(check_period(entry));
    problems.map(|Problem { message, fix }| format!("{message}; {fix}")).collect()
}

/// Returns a problem if the period makes most firings do nothing, even after a failure.
fn check_period(entry: &Entry) -> Option<Problem> {
    let job = &entry.job;
    let once = job.settings.once.as_ref().filter(|once| once.keep.is_none())?;
    let period = once.spec.period();
    if once.spec.is_constant() {
        let message = format!("{period} is a constant key, so most firings are skipped");
        return Some(crontab::problem(message, "write a period such as daily, or none"));
    }
    let counts_attempts = job.allows_standby();
    let has_retries = job.settings.recovery.is_some_and(|recovery| recovery.retries > 0);
    if !counts_attempts || has_retries || once.spec == *job.firings.as_period() {
        return None;
    }
    let firings = job.firings.all_after(Clock::system().wall_micros()).take(3);
    let slots: Vec<_> = firings.map(|time| once.slot(time)).collect();
    slots.windows(2).any(|pair| pair[0].key() == pair[1].key()).then(|| {
        let message = format!("after a failure, the later firings in the same {period} period are skipped");
        crontab::problem(message, "add --retries to try again")
    })
}
