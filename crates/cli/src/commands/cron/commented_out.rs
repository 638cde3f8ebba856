//! Finds the jobs that are commented out, and their names.
//!
//! Such a line keeps the `# leasehold:` comment above it, whether or not that is commented out too, and even if a remark has
//! been put between the two:
//!
//! ```text
//! # leasehold: backup
//! # off until the new disk is in
//! # 0 2 * * * ./backup.sh
//! ```

use std::collections::BTreeMap;

use leasehold::Zone;
use leasehold::jobs::schedule::Firings;

use super::comment::{Arguments, Comment};
use super::line::{self, Parts};
use super::{Parser, plain, reboot};
use crate::context::crontab::{self, Problem, problem};

/// A remark that is a job's line without its `#`.
#[derive(Debug)]
pub(super) struct CommentedLine<'a> {
    parts: Parts<'a>,
    /// Its `# leasehold:` comment, and the number of that comment's line.
    comment: Option<(usize, Comment<'a>)>,
    successor: Option<Successor>,
}

/// A line below a commented-out one that looks like its new version, but has no comment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Successor {
    pub(super) number: usize,
    /// Otherwise it has only the same schedule, as an unrelated job may.
    pub(super) has_same_command: bool,
}

/// Returns the commented-out lines by their numbers. If there is a `user`, they have a column with that name.
pub(super) fn find<'a>(text: &'a str, user: Option<&str>) -> BTreeMap<usize, CommentedLine<'a>> {
    let mut found = BTreeMap::<_, CommentedLine<'_>>::new();
    let mut comment = None;
    // The line that has taken the last comment, as long as only remarks have followed it.
    let mut owner = None;
    for (number, line) in crontab::all_lines(text) {
        if !line.starts_with('#') {
            comment = None;
            if let Some(old) = owner.take().and_then(|owner| found.get_mut(&owner))
                && let Ok(new) = line::split(line, user)
                && old.resembles(&new)
            {
                old.successor = Some(Successor { number, has_same_command: old.parts.text == new.text });
            }
            continue;
        }
        let inner = line.trim_start_matches(|c: char| c == '#' || c.is_whitespace());
        if let Some(parts) = job(inner, user) {
            if comment.is_some() {
                owner = Some(number);
            }
            found.insert(number, CommentedLine { parts, comment: comment.take(), successor: None });
        } else if let Some(next) = Comment::find_in(inner) {
            comment = Some((number, next));
            owner = None;
        }
    }
    found
}

/// Returns `None` for a remark such as `2 am: keep the last 7 copies`.
fn job<'a>(line: &'a str, user: Option<&str>) -> Option<Parts<'a>> {
    if !line.starts_with(|c: char| c.is_ascii_digit() || c == '*' || c == '@') {
        return None;
    }
    let parts = line::split(line, user).ok()?;
    if parts.schedule != reboot::SCHEDULE {
        Firings::of_crontab(parts.schedule, &"UTC".parse::<Zone>().ok()?).ok()?;
    }
    Some(parts)
}

impl CommentedLine<'_> {
    /// Returns the number of its comment's line.
    pub(super) fn comment_line(&self) -> Option<usize> {
        self.comment.as_ref().map(|(number, _)| *number)
    }

    /// Returns the words after `leasehold` of the `run` that the line stood for, if it had a name. No shell sees a remark, so
    /// its variables stay unexpanded.
    pub(super) fn run_words(&self, parser: Parser) -> Option<Vec<String>> {
        if self.parts.schedule == reboot::SCHEDULE {
            return None;
        }
        if plain::has_run(&self.parts.script, parser) {
            let words = &self.parts.script.commands.first()?.words;
            let program = words.iter().position(crontab::is_program)?;
            return Some(words[program + 1..].iter().map(|word| word.text.clone()).collect());
        }
        let Arguments { name, flags } = self.comment.as_ref()?.1.arguments().ok()?;
        let start = ["run".to_owned(), name?];
        let end = ["-c".to_owned(), self.parts.text.clone()];
        Some(start.into_iter().chain(flags).chain(end).collect())
    }

    /// Returns the next line and its problem, if an edit seems to have left the comment with the old version.
    pub(super) fn successor_problem(&self) -> Option<(Successor, Problem)> {
        let message = format!(
            "the comment in line {} belongs to a line that is commented out, so this line has no name or flags",
            self.comment_line()?
        );
        let fix =
            "move the comment directly above this line, or put an empty line there if it is another job";
        Some((self.successor?, problem(message, fix)))
    }

    fn resembles(&self, other: &Parts<'_>) -> bool {
        self.parts.schedule == other.schedule || self.parts.text == other.text
    }
}
