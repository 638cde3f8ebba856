//! Recognises a line that leaves its work in the background, so that its exit code says nothing about that work.

use std::path::Path;

use crate::commands::cron::entry::Entry;
use crate::commands::cron::line::{self, is_posix_shell};
use crate::context::crontab::shell_words::{Command, Script};
use crate::context::crontab::{Problem, problem};

/// How many levels of `sh -c` are searched.
const MAX_DEPTH: usize = 4;
/// Words that may stand before a command's program.
const KEYWORDS: [&str; 5] = ["!", "{", "do", "else", "then"];
/// Commands with which a script looks after its background processes.
const COLLECTORS: [&str; 2] = ["kill", "wait"];

/// How a script starts a command in the background.
enum Cause {
    Operator,
    /// Dash reads `work &> log` as `work &`, and then `> log`.
    Redirection,
}

/// Returns the problem of a line. It names the job, because equal warnings are printed only once.
pub(super) fn check(entry: &Entry) -> Option<Problem> {
    let name = &entry.job.name;
    let cause = match entry.script() {
        Some(script) => in_script(script, &entry.argv[0], MAX_DEPTH),
        None => in_arguments(&entry.argv, MAX_DEPTH),
    };
    Some(match cause? {
        Cause::Operator => problem(
            format!("`&` puts a command in the background, so {name} succeeds even if that command fails"),
            "remove the `&`; a line that runs for long does not hold up the other lines",
        ),
        Cause::Redirection => problem(
            format!(
                "in dash, `&>` puts a command in the background, so {name} succeeds even if that command fails"
            ),
            format!(
                "write > FILE 2>&1, or set SHELL=/bin/bash in place of {}",
                line::shell_of(&entry.command.variables)
            ),
        ),
    })
}

fn in_script(script: &str, shell: &str, depth: usize) -> Option<Cause> {
    let mut cause = None;
    let mut previous_operator = "";
    let commands = Script::parse(script).commands;
    for command in &commands {
        let words: Vec<_> = command.words.iter().map(|word| word.text.clone()).collect();
        if let Some(nested) = in_arguments(&words, depth) {
            return Some(nested);
        }
        let program = words.iter().find(|word| !KEYWORDS.contains(&word.as_str()));
        if program.is_some_and(|program| COLLECTORS.contains(&program.as_str())) {
            cause = None;
        }
        if is_in_background(command, previous_operator) {
            cause = Some(Cause::Operator);
        } else if command.redirections.iter().any(|it| it.operator.starts_with("&>")) && is_dash(shell) {
            cause = Some(Cause::Redirection);
        }
        previous_operator = &command.operator;
    }
    cause
}

/// Searches the script of a command such as `nice bash -lc 'work &'`.
fn in_arguments(words: &[String], depth: usize) -> Option<Cause> {
    // These run their script somewhere else, where the background may be the purpose.
    if depth == 0 || words.first().is_some_and(|program| program.ends_with("ssh")) {
        return None;
    }
    let shell = words.iter().position(|word| is_posix_shell(word))?;
    let is_script_flag =
        |word: &String| word.starts_with('-') && !word.starts_with("--") && word.ends_with('c');
    let script = words[shell..].iter().skip_while(|word| !is_script_flag(word)).nth(1)?;
    in_script(script, &words[shell], depth - 1)
}

fn is_in_background(command: &Command, previous_operator: &str) -> bool {
    // Bash has the operators `|&` and `;&`, and `${url%&*}` is one word.
    let ends_operator = command.words.is_empty() && ["|", ";"].contains(&previous_operator);
    let is_in_braces =
        command.words.last().is_some_and(|word| word.text.contains("${") && !word.text.contains('}'));
    command.operator == "&" && !ends_operator && !is_in_braces
}

fn is_dash(shell: &str) -> bool {
    let path = Path::new("/bin").join(shell);
    path.canonicalize().unwrap_or(path).ends_with("dash")
}
