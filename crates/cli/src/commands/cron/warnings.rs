//! Finds what is valid in a line, but probably not meant.

mod background;
mod programs;

use std::path::Path;

use leasehold::Clock;

use super::comment::Comment;
use super::entry::Entry;
use super::line;
use crate::context::crontab::shell_words::Script;
use crate::context::crontab::{self, Problem};

pub(super) fn of(entry: &Entry) -> Vec<Problem> {
    let command = &entry.command;
    let path = command.variables.get_or_inherited("PATH").unwrap_or_default();
    // The words of a plain line end in its shell, which was checked where it is set.
    let missing = crontab::check_command(&command.words, &path, Path::new("/")).filter(|_| !command.is_plain);
    let truncated = command.input.is_some().then(line::percent_problem);
    let homeless = (command.is_plain && command.home().is_none()).then(|| {
        crontab::problem("HOME is not a directory, so the command starts in /", "set HOME above the line")
    });
    missing
        .into_iter()
        .chain(truncated)
        .chain(homeless)
        .chain(check_trailing_comment(entry))
        .chain(check_period(entry))
        .chain(background::check(entry))
        .chain(programs::check(entry))
        .collect()
}

/// Returns a problem if a variable will not do what its author expects.
pub(super) fn of_variable(name: &str, value: &str) -> Option<Problem> {
    let is_path = ["HOME", "PATH", "SHELL"].contains(&name);
    let uses = |name: &str| value.contains(&format!("${name}")) || value.contains(&format!("${{{name}}}"));
    if uses(name) || (is_path && (value.contains('$') || value.split(':').any(|item| item.starts_with('~'))))
    {
        let message = format!("as in cron, the value of {name} is not expanded");
        return Some(crontab::problem(message, "write it out in full"));
    }
    let fix = match name {
        _ if value.is_empty() => return None,
        "SHELL" if value.starts_with('/') && !Path::new(value).exists() => {
            return Some(crontab::problem(format!("the shell {value} does not exist"), "correct its path"));
        }
        "MAILTO" => {
            "for alerts, use leasehold serve --notify-url or leasehold jobs --check=overdue,failed,late,empty"
        }
        "RANDOM_DELAY" => "start the command with a sleep instead",
        _ => return None,
    };
    Some(crontab::problem(format!("{name} has no effect on the scheduler"), fix))
}

/// Returns a problem for a line such as `0 2 * * * backup # leasehold: --overdue 26h`, whose comment only the shell sees.
fn check_trailing_comment(entry: &Entry) -> Option<Problem> {
    let text = if entry.command.is_plain { entry.script()? } else { &entry.command.text };
    let comment = Script::parse(text).comment?;
    Comment::find(&comment)?.after_command(&entry.job.name)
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
