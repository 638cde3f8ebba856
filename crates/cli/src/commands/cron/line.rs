//! The syntax of one job's line, and the process that runs it.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Seek as _, Write as _};
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::rc::Rc;

use crate::context::crontab::shell_words::{Script, Word};
use crate::context::crontab::{self, PROGRAM, Problem, problem, unlocked};

const DEFAULT_SHELL: &str = "/bin/sh";
const EXAMPLE: &str = "write a line such as: 0 2 * * * leasehold run NAME -- COMMAND";
const WEEKDAYS: [&str; 7] = ["MON", "TUE", "WED", "THU", "FRI", "SAT", "SUN"];

/// The variables that a crontab has set.
pub(super) type Variables = Rc<BTreeMap<String, String>>;

/// What a line runs.
#[derive(Debug)]
pub(super) struct LineCommand {
    pub(super) variables: Variables,
    /// The words after `leasehold`.
    pub(super) words: Vec<Word>,
    /// The text that those words are in.
    text: String,
    /// Where the text after `leasehold` starts, if it has syntax that needs a shell.
    shell_from: Option<usize>,
    /// The text after the first `%`.
    pub(super) input: Option<String>,
}

/// Splits a line into its schedule and its command.
pub(super) fn parse<'a>(line: &'a str, variables: &Variables) -> Result<(&'a str, LineCommand), Problem> {
    if line.contains(['\u{fffd}', '\0']) {
        return Err(problem("the line is not UTF-8 text", "save the file as UTF-8"));
    }
    if let Some(problem) = crontab::check_spaces(line) {
        return Err(problem);
    }
    let (schedule, command) = split_schedule(line)?;
    let (text, input) = crontab::split_input(command);
    let mut script = Script::parse(&text);
    check_syntax(&script, input.is_some())?;
    let run = script.commands.pop().unwrap_or_default();
    let program = run.words.iter().position(|word| crontab::assignment(word).is_none());
    let Some(program) = program.filter(|at| crontab::is_program(&run.words[*at])) else {
        return Err(not_a_run(&run.words));
    };
    let mut variables = variables.clone();
    for word in &run.words[..program] {
        let (name, value) = crontab::assignment(word).unwrap_or_default();
        let value = if needs_shell(word) { expand_value(&text, word, &variables)? } else { value.to_owned() };
        Rc::make_mut(&mut variables).insert(name.to_owned(), value);
    }
    let words = run.words[program + 1..].to_vec();
    let has_syntax = !run.redirections.is_empty() || words.iter().any(needs_shell);
    if run.redirections.iter().any(|it| it.operator.starts_with('&')) {
        return Err(problem("`&>` is not understood by every shell", "write >> FILE 2>&1"));
    }
    if run.words[0].span.start > 0 {
        return Err(problem("the line starts with a redirection", "move it to the end of the line"));
    }
    let shell_from = has_syntax.then_some(run.words[program].span.end);
    Ok((schedule, LineCommand { variables, words, text, shell_from, input }))
}

/// A sixth field makes the first one the seconds.
fn split_schedule(line: &str) -> Result<(&str, &str), Problem> {
    let is_field = |word: &&str| {
        let starts_with = |day: &&str| word.to_ascii_uppercase().starts_with(*day);
        let is_named = WEEKDAYS.iter().any(starts_with) && !word.contains(['=', '.', '_']);
        word.starts_with(|c: char| c.is_ascii_digit() || "*?+".contains(c)) || is_named
    };
    let words: Vec<_> = line.split([' ', '\t']).filter(|word| !word.is_empty()).collect();
    let before_program = words.iter().position(|word| word.rsplit('/').next() == Some(PROGRAM));
    let fields = match before_program {
        Some(0) => return Err(problem("the line has no schedule", EXAMPLE)),
        // The schedule is then reported as too short.
        Some(count @ 1..5) => count,
        _ => 5 + words.iter().skip(5).take_while(|word| is_field(word)).count(),
    };
    crontab::split_schedule(line, fields)
        .ok_or_else(|| problem("the line is neither a job nor a variable", EXAMPLE))
}

/// Refuses whatever the shell would do outside the lock.
fn check_syntax(script: &Script, has_input: bool) -> Result<(), Problem> {
    if script.is_unfinished && has_input {
        return Err(percent_problem());
    }
    if script.is_unfinished {
        return Err(problem(
            "the command ends inside quotes, or after a backslash or a redirection",
            "complete it on the same line",
        ));
    }
    if script.has_substitution {
        return Err(problem(
            "a command in $(..) or backquotes would run outside the lock",
            "put it inside -c '..', where $LEASE_PERIOD_START also has the time of the firing",
        ));
    }
    match script.commands.as_slice() {
        [] => Err(problem("the line has no command", EXAMPLE)),
        [run] if run.operator.is_empty() || run.operator == ";" => {
            unlocked::emptied_file(run).map_or(Ok(()), Err)
        }
        [first, rest @ ..] => {
            let other = if first.words.iter().any(crontab::is_program) { rest.first() } else { Some(first) };
            Err(unlocked::joined_command(&first.operator, other))
        }
    }
}

pub(super) fn percent_problem() -> Problem {
    problem(
        "as in cron, the command ends at its first %, and the rest is its input",
        r"write \% for a plain one",
    )
}

fn not_a_run(words: &[Word]) -> Problem {
    match words {
        [first, second, ..] if crontab::is_program(second) => problem(
            format!("`{}` stands before {PROGRAM}, but this file has no user column", first.text),
            "remove it; every job runs as the scheduler's user, and a wrapper goes after the --",
        ),
        _ => problem("the line does not start with `leasehold run`, so every host would run it", EXAMPLE),
    }
}

fn needs_shell(word: &Word) -> bool {
    word.has_expansion || word.has_pattern
}

fn shell(variables: &Variables) -> Command {
    let mut shell = Command::new(variables.get("SHELL").map_or(DEFAULT_SHELL, String::as_str));
    shell.envs(variables.iter()).arg("-c");
    shell
}

/// Returns what a script prints. The line has no command substitution, so nothing else runs.
fn evaluate(script: &str, variables: &Variables) -> Result<Vec<u8>, Problem> {
    let failed =
        |reason: String| problem(format!("the shell cannot expand the line: {reason}"), "write plain values");
    let output = shell(variables).arg(script).stdin(Stdio::null()).output();
    let output = output.map_err(|error| failed(error.to_string()))?;
    if output.status.success() {
        Ok(output.stdout)
    } else {
        Err(failed(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
    }
}

fn expand_value(text: &str, assignment: &Word, variables: &Variables) -> Result<String, Problem> {
    let (name, _) = crontab::assignment(assignment).unwrap_or_default();
    let script = format!("{}; printf %s \"${name}\"", &text[assignment.span.clone()]);
    Ok(String::from_utf8_lossy(&evaluate(&script, variables)?).into_owned())
}

impl LineCommand {
    /// Returns the arguments that `leasehold` gets. Those of its command are left unexpanded.
    pub(super) fn arguments(&self) -> Result<Vec<OsString>, Problem> {
        let own = self.words.iter().position(|word| word.text == "--").unwrap_or(self.words.len());
        let (own, command) = self.words.split_at(own);
        let plain = |words: &[Word]| words.iter().map(|word| OsString::from(&word.text)).collect::<Vec<_>>();
        if !own.iter().any(needs_shell) {
            return Ok(plain(&self.words));
        }
        let typed: Vec<_> = own.iter().map(|word| &self.text[word.span.clone()]).collect();
        let printed = evaluate(&format!(r"printf '%s\000' {}", typed.join(" ")), &self.variables)?;
        let expanded = printed.strip_suffix(&[0]).unwrap_or_default().split(|byte| *byte == 0);
        Ok(expanded.map(|word| OsString::from_vec(word.to_vec())).chain(plain(command)).collect())
    }

    /// Returns whether both lines end in the same command.
    pub(super) fn runs_same_as(&self, other: &Self) -> bool {
        self.task() == other.task() && self.variables == other.variables
    }

    /// Returns its command and its input, which stay the same if the schedule or a flag is edited.
    pub(super) fn task(&self) -> Vec<u8> {
        let words = self.words.iter().skip_while(|word| word.text != "--" && !word.text.starts_with("-c"));
        let words: Vec<_> = words.map(|word| &word.text).collect();
        serde_json::json!([words, self.input]).to_string().into_bytes()
    }

    /// Builds the process. `program` replaces the line's `leasehold`, and `flags` follow it.
    pub(super) fn process(&self, program: &Path, flags: &[&str]) -> io::Result<Command> {
        let mut process;
        if let Some(from) = self.shell_from {
            process = shell(&self.variables);
            process.arg(format!("exec \"$0\" {}{}", flags.join(" "), &self.text[from..])).arg(program);
        } else {
            process = Command::new(program);
            process.envs(self.variables.iter()).args(flags).args(self.words.iter().map(|word| &word.text));
        }
        let Some(input) = &self.input else {
            process.stdin(Stdio::null());
            return Ok(process);
        };
        let mut file = tempfile::tempfile()?;
        file.write_all(input.as_bytes())?;
        file.rewind()?;
        process.stdin(file);
        Ok(process)
    }
}
