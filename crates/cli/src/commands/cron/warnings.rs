//! Finds what `run` accepts in a line, but is probably not meant.

mod background;
mod programs;

use std::path::Path;

use leasehold::Clock;

use super::comment::Comment;
use super::entry::Entry;
use super::line::{self, LineCommand};
use crate::context::crontab::shell_words::Script;
use crate::context::crontab::{self, Problem};

/// Refuses a line that would lose work or a setting in silence. Otherwise returns its warnings.
pub(super) fn of(entry: &Entry) -> Result<Vec<Problem>, Problem> {
    let command = &entry.command;
    let path = command.variables.get_or_inherited("PATH").unwrap_or_default();
    // The words of a plain line end in its shell, which was checked where it is set.
    let missing = crontab::check_command(&command.words, &path, Path::new("/")).filter(|_| !command.is_plain);
    let truncated = command.input.is_some().then(line::percent_problem);
    Ok(missing
        .into_iter()
        .chain(truncated)
        .chain(check_home(command))
        .chain(check_trailing_comment(entry)?)
        .chain(check_constant_key(entry)?)
        .chain(check_period(entry))
        .chain(background::check(entry))
        .chain(programs::check(entry)?)
        .collect())
}

/// The directory may exist by the time of the firing, or on the hosts for which the file is checked.
pub(super) fn check_home(command: &LineCommand) -> Option<Problem> {
    if !command.is_plain || command.home().is_some() {
        return None;
    }
    Some(if command.directory().is_ok() {
        crontab::problem("HOME is not a directory, so the command starts in /", "set HOME above the line")
    } else {
        crontab::problem(
            "HOME is not a directory, so the command cannot start",
            "create it, or correct its path",
        )
    })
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

/// Checks a line such as `0 2 * * * backup # leasehold: --overdue 26h`, whose comment only the shell sees. Without flags, that
/// may be a remark.
fn check_trailing_comment(entry: &Entry) -> Result<Option<Problem>, Problem> {
    let text = if entry.command.is_plain { entry.script().unwrap_or_default() } else { &entry.command.text };
    let remark = Script::parse(text).comment.unwrap_or_default();
    let Some(comment) = Comment::find(&remark) else { return Ok(None) };
    match comment.after_command(&entry.job.name) {
        Some(problem) if comment.has_flags() => Err(problem),
        warning => Ok(warning),
    }
}

/// Checks a line that succeeds only once. `--once-key` says that this is meant, and `--once-keep` makes it a rate limit.
fn check_constant_key(entry: &Entry) -> Result<Option<Problem>, Problem> {
    let Some(once) = &entry.job.settings.once else { return Ok(None) };
    if !once.spec.is_constant() || once.keep.is_some() {
        return Ok(None);
    }
    let message =
        format!("{} is a constant key, so every firing after a success is skipped", once.spec.period());
    if once.spec.is_literal() {
        return Ok(Some(crontab::problem(message, "write a period such as daily, or none")));
    }
    Err(crontab::problem(message, "write a period such as daily, or none; --once-key keeps the key"))
}

/// Returns a problem if the period makes most firings do nothing, even after a failure.
fn check_period(entry: &Entry) -> Option<Problem> {
    let job = &entry.job;
    let once = job.settings.once.as_ref().filter(|once| once.keep.is_none() && !once.spec.is_constant())?;
    let period = once.spec.period();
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
