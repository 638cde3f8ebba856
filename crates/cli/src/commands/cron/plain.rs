//! A line that is not a `leasehold run`. Its whole command runs under a shell, inside the lock.

use std::ffi::OsString;
use std::path::Path;
use std::process::{Command, Stdio};

use super::line::{self, LineCommand, Parts};
use super::variables::Variables;
use super::{Parser, fields};
use crate::context::crontab::shell_words::{Script, Word};
use crate::context::crontab::{self, Problem, problem};

/// Words that a shell understands without a file of that name.
const BUILT_IN: &str = ": ! . [ [[ { alias builtin case cd command declare echo eval exec exit export false for function if \
    kill let printf pushd pwd read readonly set shopt source test time trap true type ulimit umask unset until wait while";
/// Users that a crontab may name although this host lacks them.
const COMMON_USERS: [&str; 3] = ["nobody", "root", "www-data"];

/// What a scheduler says when it first has such lines.
pub(super) const NOTICE: &str = "each line now runs on only one of the hosts that share this store and namespace
  An unnamed line stays the same job when a release folder in it changes, but not after other edits of its command.
  To name a line, write above it: # leasehold: NAME";

/// Returns whether a command has a `leasehold run`, even behind a wrapper or an operator.
pub(super) fn has_run(script: &Script, parser: Parser) -> bool {
    script.commands.iter().any(|command| {
        let words = &command.words;
        let first = words.iter().position(|word| crontab::assignment(word).is_none());
        let is_invoked =
            |at: usize| crontab::is_program(&words[at]) && is_run(&words[at..], first == Some(at), parser);
        let is_in_script = |pair: &[Word]| {
            let flag = &pair[0].text;
            flag.starts_with('-') && flag.ends_with('c') && has_run(&Script::parse(&pair[1].text), parser)
        };
        (0..words.len()).any(is_invoked) || words.windows(2).any(is_in_script)
    })
}

/// `words` start with this program's name. Unless that `is_first` in its command, it may also be a directory's.
fn is_run(words: &[Word], is_first: bool, parser: Parser) -> bool {
    let Some(next) = words.get(1) else { return false };
    if next.text == "run" {
        return true;
    }
    // Only global flags can stand between the program and its subcommand.
    let may_have_run = next.text.starts_with('-') && words.iter().any(|word| word.text == "run");
    if !is_first && !may_have_run {
        return false;
    }
    let argv: Vec<_> = words.iter().map(|word| OsString::from(&word.text)).collect();
    match parser(&argv) {
        Ok(run) => run.is_some(),
        // Only the shell knows the values of another subcommand's flags.
        Err(_) if words.iter().any(|word| word.has_expansion) => {
            (next.has_expansion && is_first) || may_have_run
        }
        // The error is then reported.
        Err(_) => is_first,
    }
}

/// Returns the `leasehold run` that the line stands for.
pub(super) fn command(
    parts: &Parts<'_>,
    name: String,
    flags: Vec<String>,
    variables: &Variables,
) -> LineCommand {
    let start = ["run".to_owned(), name];
    let end = std::iter::once("--".to_owned()).chain(shell_command(&parts.text, variables));
    let words = start.into_iter().chain(flags).chain(end).map(|text| Word { text, ..Word::default() });
    LineCommand::plain(words.collect(), parts.input.clone(), with_cron_variables(variables))
}

/// Returns the program and the arguments with which cron runs the text of a line.
pub(super) fn shell_command(text: &str, variables: &Variables) -> [String; 3] {
    [line::shell_of(variables), "-c".to_owned(), text.replace(r"\\", r"\")]
}

/// Adds the three variables that cron sets.
pub(super) fn with_cron_variables(variables: &Variables) -> Variables {
    let mut variables = variables.clone();
    variables.set_own("SHELL", line::shell_of(&variables));
    if variables.get_or_inherited("LOGNAME").is_none() {
        variables.set_own("LOGNAME", leasehold::bindings::user_name());
    }
    if variables.get_or_inherited("HOME").is_none() {
        let home = std::env::home_dir().and_then(|home| home.into_os_string().into_string().ok());
        variables.set_own("HOME", home.unwrap_or_else(|| "/".to_owned()));
    }
    variables
}

/// Refuses a line that cannot be what its author meant. Otherwise returns its warnings.
pub(super) fn check(parts: &Parts<'_>, variables: &Variables) -> Result<Vec<Problem>, Problem> {
    let Parts { script, text, input, .. } = parts;
    if script.is_unfinished && (text.ends_with('\\') || !is_accepted_by(&line::shell_of(variables), text)) {
        return Err(if input.is_some() { line::percent_problem() } else { line::unfinished_problem() });
    }
    let Some(first) = script.commands.first() else { return Err(fields::no_command()) };
    let path = variables.get_or_inherited("PATH").unwrap_or_default();
    let program = first.words.iter().find(|word| crontab::assignment(word).is_none());
    let missing = program
        .filter(|word| !BUILT_IN.split(' ').any(|known| known == word.text) && !text.contains("PATH="))
        .and_then(|word| crontab::check_program(word, &path, Path::new("/")));
    if let [user, next, ..] = &first.words[..]
        && missing.is_some()
        && !next.text.starts_with('-')
        && is_user(&user.text)
    {
        return Err(problem(
            format!("`{}` is a user and not a command, but this file has no user column", user.text),
            "remove it, or start the scheduler as that user with --system",
        ));
    }
    let halved = text.contains(r"\\").then(|| {
        problem(
            r"as in Debian's cron, the shell gets \ for each \\, but other crons pass both on",
            "move the command to a script to make it the same everywhere",
        )
    });
    Ok(missing.into_iter().chain(halved).collect())
}

/// Asks a shell about a command, without running it. It knows more syntax than [`Script`], such as `$'..'`.
fn is_accepted_by(shell: &str, text: &str) -> bool {
    if !line::is_posix_shell(shell) {
        return true;
    }
    let output = Command::new(shell).args(["-n", "-c", text]).stdin(Stdio::null()).output();
    output.ok().is_none_or(|output| output.status.success())
}

fn is_user(word: &str) -> bool {
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    COMMON_USERS.contains(&word) || users.lines().any(|line| line.split(':').next() == Some(word))
}
