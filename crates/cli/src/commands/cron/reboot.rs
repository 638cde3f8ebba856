//! An `@reboot` line. Each scheduler runs it once, at its start and without a lock, so it is no job and no store knows it.

pub(crate) mod supervisor;

use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use clap::Parser as _;
use leasehold::config::{exact, parse_duration};

use super::comment::{Arguments, Comment};
use super::line::{self, LineCommand, Parts};
use super::variables::Variables;
use super::{Parser, names, plain, warnings};
use crate::context::crontab::shell_words::Word;
use crate::context::crontab::{self, Problem, problem};
use crate::context::settings;
use crate::output::error::Failure;
use crate::process::deadlines::MAX_DEFAULT_GRACE;

/// What such a line has in place of a schedule.
pub(super) const SCHEDULE: &str = "@reboot";

/// A line that runs when the scheduler starts.
#[derive(Debug)]
pub(super) struct RebootLine {
    pub(super) line: usize,
    /// Its name in the log and in labelled output.
    pub(super) name: String,
    /// Its name, its file and its number.
    pub(super) title: String,
    /// Its command and its input, as the file has them.
    pub(super) work: (String, Option<String>),
    /// Starts its [`supervisor`].
    pub(super) command: LineCommand,
    pub(super) warnings: Vec<Problem>,
}

/// What the comment above such a line may say. The other flags of `run` need a lock.
#[derive(Debug, Default, clap::Parser)]
#[command(no_binary_name = true, disable_help_flag = true)]
pub(super) struct Options {
    #[arg(skip)]
    name: Option<String>,
    #[arg(long, value_parser = parse_duration)]
    stop_grace: Option<Duration>,
}

impl Options {
    pub(super) fn of(comment: &Comment<'_>) -> Result<Self, Failure> {
        let Arguments { name, flags } = comment.arguments()?;
        if let Some(name) = &name {
            settings::name(name.as_ref(), false)?;
        }
        let options = Self::try_parse_from(flags).map_err(|_| {
            problem(
                "an @reboot line is no job, so its comment can have only a name, and --stop-grace with a duration",
                "remove the other flags; for a lock, write the line as: @reboot leasehold run NAME FLAGS -- COMMAND",
            )
        })?;
        Ok(Self { name, ..options })
    }
}

impl RebootLine {
    /// Reads line `number` of `file`.
    pub(super) fn new(
        (file, number): (&Path, usize),
        parts: &Parts<'_>,
        options: Options,
        variables: &Variables,
        parser: Parser,
    ) -> Result<Self, Failure> {
        let Options { name, stop_grace } = options;
        let name = name.unwrap_or_else(|| default_name(parts));
        let title = format!("{name} ({} line {number})", file.display());
        let variables = plain::with_cron_variables(variables);
        let mut warnings = plain::check(parts, &variables)?;
        let call = leading_call(parts);
        let argv = match call {
            Some(words) => {
                check_call(words, parts, parser)?;
                // Those warnings are of the program, which need not be in the PATH.
                let path = variables.get_or_inherited("PATH").unwrap_or_default();
                warnings = Vec::from_iter(crontab::check_command(words, &path, Path::new("/")));
                with_own_program(words, parts, &variables)
            }
            None => plain::shell_command(&parts.text, &variables).into(),
        };

        // A `run` or `lead` has a grace period of its own, after which it must still release its lock.
        let has_own_grace = parts.script.commands.iter().any(|command| calls_run_or_lead(&command.words));
        let stop_grace = stop_grace.or((!has_own_grace).then_some(MAX_DEFAULT_GRACE));
        let mut words =
            vec![supervisor::SUBCOMMAND.to_owned(), format!("--name={name}"), format!("--title={title}")];
        words.extend(stop_grace.map(|grace| format!("--stop-grace={}", exact(grace))));
        words.push("--".to_owned());
        let words = words.into_iter().chain(argv).map(|text| Word { text, ..Word::default() });
        let mut command = LineCommand::plain(words.collect(), parts.input.clone(), variables);
        command.is_plain = call.is_none();

        warnings.extend(parts.input.is_some().then(line::percent_problem));
        warnings.extend(warnings::check_home(&command));
        warnings.extend(check_trailing_comment(parts)?);
        let work = (parts.text.clone(), parts.input.clone());
        Ok(Self { line: number, name, title, work, command, warnings })
    }
}

fn default_name(parts: &Parts<'_>) -> String {
    match names::program_name(&parts.script) {
        Some(program) => format!("{SCHEDULE}:{program}"),
        None => SCHEDULE.to_owned(),
    }
}

fn calls_run_or_lead(words: &[Word]) -> bool {
    let arguments = words.iter().skip_while(|word| !crontab::is_program(word)).skip(1);
    arguments.take_while(|word| word.text != "--").any(|word| ["run", "lead"].contains(&word.text.as_str()))
}

/// Returns the words of the `leasehold run` or `leasehold lead` with which the line starts, if it does.
fn leading_call<'a>(parts: &'a Parts<'_>) -> Option<&'a [Word]> {
    let words = &parts.script.commands.first()?.words;
    let words = &words[words.iter().position(|word| crontab::assignment(word).is_none())?..];
    (crontab::is_program(&words[0]) && calls_run_or_lead(words)).then_some(words)
}

/// Refuses arguments that the call would refuse. Only the shell knows the values of variables.
fn check_call(words: &[Word], parts: &Parts<'_>, parser: Parser) -> Result<(), Failure> {
    if words.iter().take_while(|word| word.text != "--").any(line::needs_shell) {
        return Ok(());
    }
    let argv: Vec<_> = words.iter().map(|word| OsString::from(&word.text)).collect();
    match parser(&argv) {
        Ok(_) => Ok(()),
        // The error would quote what is left, which may be the start of a password.
        Err(_) if parts.input.is_some() => Err(line::percent_problem().into()),
        Err(failure) => Err(failure),
    }
}

/// Returns the line with the scheduler's executable in its leading `call`. It has a shell only if it needs one.
fn with_own_program(call: &[Word], parts: &Parts<'_>, variables: &Variables) -> Vec<String> {
    let own = std::env::current_exe().ok().and_then(|path| path.into_os_string().into_string().ok());
    let program = own.unwrap_or_else(|| call[0].text.clone());
    let is_whole_line = matches!(
        &parts.script.commands[..],
        [only] if only.words == call && only.redirections.is_empty() && only.operator.is_empty()
    );
    if is_whole_line && !call.iter().any(line::needs_shell) {
        return std::iter::once(program).chain(call[1..].iter().map(|word| word.text.clone())).collect();
    }
    let mut text = parts.text.clone();
    text.replace_range(call[0].span.clone(), "\"$0\"");
    plain::shell_command(&text, variables).into_iter().chain([program]).collect()
}

/// Checks a `# leasehold:` comment after the command, which only the shell sees. Without flags, that may be a remark.
fn check_trailing_comment(parts: &Parts<'_>) -> Result<Option<Problem>, Problem> {
    let Some(comment) = parts.script.comment.as_deref().and_then(Comment::find) else { return Ok(None) };
    let misplaced = problem(
        "the `# leasehold:` comment after the command has no effect",
        "move it to a line of its own, directly above",
    );
    if comment.has_flags() { Err(misplaced) } else { Ok(Some(misplaced)) }
}
