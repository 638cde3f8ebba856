//! The syntax of one job's line, and the process that runs it.

use std::ffi::OsString;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use super::fields;
use super::variables::Variables;
use crate::context::crontab::limits::{self, MAX_EXPANSION_KIB};
use crate::context::crontab::shell_words::{Script, Word};
use crate::context::crontab::{self, PROGRAM, Problem, problem, unlocked};
use crate::runner::cron_line::{DEFAULT_SHELL, DIRECTORY_VARIABLE, SHELL_VARIABLE};

/// A job's line, split as cron does.
#[derive(Debug)]
pub(super) struct Parts<'a> {
    pub(super) schedule: &'a str,
    /// The command, up to the first `%`.
    pub(super) text: String,
    pub(super) script: Script,
    /// The text after that `%`.
    pub(super) input: Option<String>,
}

/// What a line runs.
#[derive(Debug)]
pub(super) struct LineCommand {
    pub(super) variables: Variables,
    /// The words after `leasehold`.
    pub(super) words: Vec<Word>,
    /// The text that those words are in.
    pub(super) text: String,
    /// Where the text after `leasehold` starts, if it has syntax that needs a shell.
    shell_from: Option<usize>,
    /// The text after the first `%`.
    pub(super) input: Option<String>,
    /// Whether the line is an ordinary command, which those words wrap.
    pub(super) is_plain: bool,
}

/// Splits a line. If there is a `user`, the line has a column with that name.
pub(super) fn split<'a>(line: &'a str, user: Option<&str>) -> Result<Parts<'a>, Problem> {
    limits::check_line(line)?;
    if line.contains(['\u{fffd}', '\0']) {
        return Err(problem("the line is not UTF-8 text", "save the file as UTF-8"));
    }
    if line.starts_with(char::is_control) {
        return Err(problem("the line starts with a control character, such as a colour code", "remove it"));
    }
    if let Some(problem) = crontab::check_spaces(line) {
        return Err(problem);
    }
    let (schedule, rest) = fields::split(line)?;
    let (text, input) = crontab::split_input(user.map_or(Ok(rest), |user| after_user(rest, user))?);
    Ok(Parts { schedule, script: Script::parse(&text), text, input })
}

/// Returns what follows the user column.
fn after_user<'a>(text: &'a str, own: &str) -> Result<&'a str, Problem> {
    let is_name = |word: &str| word.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    match crontab::first_word(text) {
        Some((user, command)) if user == own => Ok(command),
        Some((user, _)) if is_name(user) => Err(problem(
            format!("the line is for the user `{user}`, but the scheduler runs as `{own}`"),
            "start a scheduler as each user, with a file of that user's lines",
        )),
        _ => Err(problem(
            "with --system, the line needs a user and then a command",
            format!("write {own} before the command, or remove --system"),
        )),
    }
}

/// Parses a line that has a `leasehold run`.
pub(super) fn parse_run(parts: &Parts<'_>, variables: &Variables) -> Result<LineCommand, Problem> {
    let Parts { schedule: _, text, script, input } = parts;
    check_syntax(script, input.is_some())?;
    let run = script.commands.last().cloned().unwrap_or_default();
    let program = run.words.iter().position(|word| crontab::assignment(word).is_none());
    let Some(program) = program.filter(|at| crontab::is_program(&run.words[*at])) else {
        return Err(not_a_run(&run.words));
    };
    let mut variables = variables.clone();
    let mut expanded_bytes = 0;
    for word in &run.words[..program] {
        let (name, value) = crontab::assignment(word).unwrap_or_default();
        let mut value = value.to_owned();
        if needs_shell(word) {
            value = expand_value(text, word, &variables)?;
            expanded_bytes += value.len();
            check_expansion(expanded_bytes)?;
        }
        limits::check_variable(name, &value)?;
        variables.set_own(name, value);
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
    Ok(LineCommand {
        variables,
        words,
        text: text.clone(),
        shell_from,
        input: input.clone(),
        is_plain: false,
    })
}

/// Refuses whatever the shell would do outside the lock.
fn check_syntax(script: &Script, has_input: bool) -> Result<(), Problem> {
    if script.is_unfinished && has_input {
        return Err(percent_problem());
    }
    if script.is_unfinished {
        return Err(unfinished_problem());
    }
    if script.has_substitution {
        return Err(problem(
            "a command in $(..) or backquotes would run outside the lock",
            "put it inside -c '..', where $LEASE_PERIOD_START also has the time of the firing",
        ));
    }
    match script.commands.as_slice() {
        [] => Err(fields::no_command()),
        [run] if run.operator.is_empty() || run.operator == ";" => {
            unlocked::emptied_file(run).map_or(Ok(()), Err)
        }
        [first, rest @ ..] => {
            let other = if first.words.iter().any(crontab::is_program) { rest.first() } else { Some(first) };
            let Problem { message, fix } = unlocked::joined_command(&first.operator, other);
            Err(problem(message, format!("remove `leasehold run NAME --` to lock the whole line, or {fix}")))
        }
    }
}

pub(super) fn unfinished_problem() -> Problem {
    problem(
        "the command ends inside quotes, or after a backslash or a redirection",
        "complete it on the same line; a crontab has no continuation lines",
    )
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
            "remove it: a wrapper goes after the --, and a user column needs --system",
        ),
        _ => problem(
            "the line has a `leasehold run`, but does not start with it",
            "move the wrapper after the --, or remove `leasehold run NAME --` to lock the whole line",
        ),
    }
}

pub(super) fn needs_shell(word: &Word) -> bool {
    word.has_expansion || word.has_pattern
}

/// Returns the file's shell. As in cron, that of the scheduler's own environment does not count.
pub(super) fn shell_of(variables: &Variables) -> String {
    variables.get("SHELL").filter(|shell| !shell.is_empty()).unwrap_or_else(|| DEFAULT_SHELL.to_owned())
}

/// Returns whether a program is a shell that takes a script with `-c`, and only checks its syntax with `-n`.
pub(super) fn is_posix_shell(program: &str) -> bool {
    program.rsplit('/').next().is_some_and(|name| ["ash", "bash", "dash", "ksh", "sh", "zsh"].contains(&name))
}

fn shell(variables: &Variables) -> Command {
    let mut shell = Command::new(shell_of(variables));
    shell.envs(variables.all()).arg("-c");
    shell
}

/// Returns what a script prints. The line has no command substitution, so nothing else runs.
fn evaluate(script: &str, variables: &Variables) -> Result<Vec<u8>, Problem> {
    let failed =
        |reason: String| problem(format!("the shell cannot expand the line: {reason}"), "write plain values");
    let mut shell = shell(variables);
    shell.arg(script).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let output = limited_output(&mut shell).map_err(|error| failed(error.to_string()))?;
    check_expansion(output.stdout.len())?;
    if output.status.success() {
        Ok(output.stdout)
    } else {
        Err(failed(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
    }
}

/// Runs a shell, and reads at most one byte more than an expansion may have from each of its pipes. A shell that has more
/// to write then finds the pipe closed.
fn limited_output(shell: &mut Command) -> io::Result<Output> {
    let mut child = shell.spawn()?;
    let stdout = child.stdout.take();
    let stderr = child.stderr.take();
    let (stdout, stderr) = std::thread::scope(|scope| {
        let errors = scope.spawn(|| read_start(stderr));
        (read_start(stdout), errors.join())
    });
    let status = child.wait()?;
    Ok(Output { status, stdout: stdout?, stderr: stderr.ok().and_then(Result::ok).unwrap_or_default() })
}

fn read_start(pipe: Option<impl io::Read>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take((MAX_EXPANSION_KIB << 10) as u64 + 1).read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

fn check_expansion(bytes: usize) -> Result<(), Problem> {
    if bytes > MAX_EXPANSION_KIB << 10 {
        let message = format!("the line's variables and flags expand to more than {MAX_EXPANSION_KIB} KiB");
        return Err(problem(message, "pass long values to the command itself, after the --"));
    }
    Ok(())
}

fn expand_value(text: &str, assignment: &Word, variables: &Variables) -> Result<String, Problem> {
    let (name, _) = crontab::assignment(assignment).unwrap_or_default();
    let script = format!("{}; printf %s \"${name}\"", &text[assignment.span.clone()]);
    Ok(String::from_utf8_lossy(&evaluate(&script, variables)?).into_owned())
}

impl LineCommand {
    /// Wraps a plain line in the `words` of a `run`.
    pub(super) fn plain(words: Vec<Word>, input: Option<String>, variables: Variables) -> Self {
        Self { variables, words, text: String::new(), shell_from: None, input, is_plain: true }
    }

    /// Returns the home directory of a plain line, if that exists.
    pub(super) fn home(&self) -> Option<String> {
        self.variables
            .get_or_inherited("HOME")
            .filter(|home| home.starts_with('/') && Path::new(home).is_dir())
    }

    /// Returns the directory in which a plain line starts. A service's user often has no home, but a line that was written
    /// for the file's own `HOME` must not apply its relative paths to `/`.
    pub(super) fn directory(&self) -> io::Result<String> {
        match (self.home(), self.variables.get_from_file("HOME")) {
            (Some(home), _) => Ok(home),
            (None, Some(stated)) if !stated.is_empty() => {
                let message = format!("HOME is {stated}, which is not the absolute path of a directory");
                Err(io::Error::new(io::ErrorKind::NotADirectory, message))
            }
            (None, _) => Ok("/".to_owned()),
        }
    }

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
        self.task() == other.task() && self.variables.has_values_of(&other.variables)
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
            process.envs(self.variables.all()).args(flags).args(self.words.iter().map(|word| &word.text));
        }
        process.env(SHELL_VARIABLE, shell_of(&self.variables));
        if self.is_plain {
            process.env(DIRECTORY_VARIABLE, self.directory()?);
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
