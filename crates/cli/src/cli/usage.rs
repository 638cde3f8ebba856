//! Parses the command line, and turns clap's errors into messages that suggest a fix.

mod flock;

use std::ffi::{OsStr, OsString};

use anstream::stream::RawStream;
use anstream::{AutoStream, ColorChoice};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Args, CommandFactory, FromArgMatches};
use leasehold::config::LogTo;
use leasehold::{Code, ConfigError};

use crate::cli::args::{Cli, Command};
use crate::cli::completions::SHELLS;
use crate::cli::{help_groups, missing_separator};
use crate::commands::check::CheckArgs;
use crate::commands::doctor::crontab::Invocation;
use crate::context::global::{Global, json_variable};
use crate::output::error::Failure;
use crate::runner::args::RunArgs;

/// Other tools' names for `--retries`, which are closer to other flags in spelling.
const RETRY_COUNTS: [&str; 6] =
    ["--retry", "--retrys", "--retry-count", "--retry-limit", "--retry-max", "--retry-times"];

/// The result of parsing.
pub(crate) enum Parsed {
    Command(Box<Cli>),
    /// Help or the version, to be printed.
    Text(String),
}

/// Parses the command line.
pub(crate) fn parse(argv: &[OsString]) -> Result<Parsed, Failure> {
    if let Some(cli) = parse_fast(argv) {
        return Ok(Parsed::Command(Box::new(cli)));
    }
    let parser = help_groups::apply(Cli::command());
    if let Some(failure) = missing_separator::check(&parser, argv) {
        return Err(failure);
    }
    let error = match parser.try_get_matches_from(argv) {
        Ok(matches) => match Cli::from_arg_matches(&matches) {
            Ok(cli) => return Ok(Parsed::Command(Box::new(cli))),
            Err(error) => error,
        },
        Err(error) => error,
    };
    match error.kind() {
        ErrorKind::DisplayHelp
        | ErrorKind::DisplayVersion
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let text = error.render();
            let color = wants_color(argv, &std::io::stdout());
            Ok(Parsed::Text(if color { text.ansi().to_string() } else { text.to_string() }))
        }
        _ => {
            let mut failure = failure(&error, argv);
            if let Some(line) = flock_hint(&error, argv) {
                failure = failure.also(line);
            }
            // The message may quote a misplaced URL.
            failure.message = leasehold::config::redact(&failure.message);
            Err(failure)
        }
    }
}

/// Parses a command line for the crontab check of `doctor`.
pub(crate) fn parse_invocation(argv: &[OsString]) -> Result<Option<Invocation>, Failure> {
    let Parsed::Command(cli) = parse(argv)? else { return Ok(None) };
    let Cli { global, command } = *cli;
    Ok(match command {
        Some(Command::Run(args)) => Some(Invocation { global, name: args.name, options: Some(args.options) }),
        Some(Command::Lead(args)) => Some(Invocation { global, name: args.name, options: None }),
        _ => None,
    })
}

/// Parses a line of `leasehold cron`. Returns `None` if it is not a `run`.
pub(crate) fn parse_run(argv: &[OsString]) -> Result<Option<(Global, RunArgs)>, Failure> {
    let Parsed::Command(cli) = parse(argv)? else { return Ok(None) };
    let Cli { global, command: Some(Command::Run(args)) } = *cli else { return Ok(None) };
    Ok(Some((global, *args)))
}

/// Fast path for `run` and `check`, which cron and loops call often. The full parser has hundreds of flags
/// and takes longer to build than a lock takes to acquire. Returns `None` on any error, so that the full
/// parser reports it.
pub(crate) fn parse_fast(argv: &[OsString]) -> Option<Cli> {
    let name = argv.get(1)?.to_str()?;
    let parser = match name {
        "run" => RunArgs::augment_args(clap::Command::new("run")),
        "check" => CheckArgs::augment_args(clap::Command::new("check")),
        _ => return None,
    };
    let parser = Global::augment_args(clap::Command::new("leasehold")).subcommand(parser);
    if missing_separator::check(&parser, argv).is_some() {
        return None;
    }
    let matches = parser.try_get_matches_from(argv).ok()?;
    let (_, own) = matches.subcommand()?;
    let command = match name {
        "run" => Command::Run(Box::new(RunArgs::from_arg_matches(own).ok()?)),
        _ => Command::Check(CheckArgs::from_arg_matches(own).ok()?),
    };
    Some(Cli { global: Global::from_arg_matches(&matches).ok()?, command: Some(command) })
}

/// Returns the Leasehold equivalent if a flag of flock(1) caused the error.
fn flock_hint(error: &clap::Error, argv: &[OsString]) -> Option<&'static str> {
    let parser = Cli::command();
    let mut own = argv.iter().take_while(|word| *word != "--");
    let command = own.clone().skip(1).find_map(|word| parser.find_subcommand(word))?.get_name();
    let argument = context(error, ContextKind::InvalidArg)?;
    let flag = match error.kind() {
        ErrorKind::UnknownArgument => argument.as_str(),
        // `-s` has taken the lock's name as its value, or has none.
        ErrorKind::MissingRequiredArgument if argument == "<NAME>" => {
            own.find(|word| *word == "-s")?.to_str()?
        }
        ErrorKind::InvalidValue if argument.starts_with("--store ") => {
            own.find(|word| *word == "-s")?.to_str()?
        }
        _ => return None,
    };
    flock::equivalent(flag, command)
}

fn context(error: &clap::Error, kind: ContextKind) -> Option<String> {
    match error.get(kind)? {
        ContextValue::String(text) => Some(text.clone()),
        ContextValue::Strings(texts) => texts.first().cloned(),
        other => Some(other.to_string()),
    }
}

/// Returns all values of an error context.
fn context_values(error: &clap::Error, kind: ContextKind) -> Vec<String> {
    match error.get(kind) {
        Some(ContextValue::Strings(texts)) => texts.clone(),
        _ => context(error, kind).into_iter().collect(),
    }
}

fn failure(error: &clap::Error, argv: &[OsString]) -> Failure {
    let argument = context(error, ContextKind::InvalidArg).unwrap_or_default();
    match error.kind() {
        ErrorKind::ValueValidation => {
            let value = context(error, ContextKind::InvalidValue).unwrap_or_default();
            invalid_value(&argument, &value, error)
        }
        ErrorKind::UnknownArgument if argument.strip_prefix('-').is_some_and(starts_with_digit) => {
            negative_value(&argument, argv)
        }
        ErrorKind::UnknownArgument => {
            let what = if argument.starts_with('-') { "flag" } else { "argument" };
            let message = match suggested_flag(error, &argument, argv) {
                Some(suggestion) if argument.starts_with('-') => {
                    format!("unknown {what} {argument}; did you mean {suggestion}?")
                }
                _ => format!("unknown {what} {argument}"),
            };
            let failure = Failure::usage(Code::FLAG, message).hint(help_line(error));
            if what == "flag" {
                failure
            } else if crontab_name(argv).is_some() {
                failure.also("cron takes one file, and its --name cannot contain spaces")
            } else {
                failure.also("a lock name cannot contain spaces; put the command after --")
            }
        }
        ErrorKind::InvalidSubcommand => {
            let word = context(error, ContextKind::InvalidSubcommand).unwrap_or_default();
            // clap lists the best match last.
            unknown_command(&word, context_values(error, ContextKind::SuggestedSubcommand).pop())
        }
        ErrorKind::MissingRequiredArgument if argument == "<NAME>" => {
            Failure::usage(Code::NAME, "missing lock name")
                .hint("a name for the job or resource, such as report:daily")
        }
        ErrorKind::MissingRequiredArgument if argument.contains("SHELL") => {
            Failure::usage(Code::VALUE, "missing shell name").hint(SHELLS)
        }
        ErrorKind::MissingRequiredArgument if argument == "<FILE>" => missing_crontab(argv),
        ErrorKind::MissingRequiredArgument => {
            let missing = context_values(error, ContextKind::InvalidArg).join(", ");
            Failure::usage(Code::FLAG, format!("required but missing: {missing}")).hint(help_line(error))
        }
        ErrorKind::InvalidValue | ErrorKind::NoEquals => {
            let flag = argument.split_whitespace().next().unwrap_or_default();
            let message = match context(error, ContextKind::InvalidValue).filter(|value| !value.is_empty()) {
                Some(value) => {
                    format!(
                        "{flag} {value}: write one of {}",
                        context_values(error, ContextKind::ValidValue).join(", ")
                    )
                }
                None => format!("{flag}: its value is missing"),
            };
            Failure::usage(Code::VALUE, message).hint(help_line(error))
        }
        ErrorKind::ArgumentConflict => {
            let others = context_values(error, ContextKind::PriorArg);
            let message = if others.iter().all(|other| *other == argument) {
                format!("{argument} cannot be given twice")
            } else {
                format!("{argument} cannot be used with {}", others.join(", "))
            };
            Failure::usage(Code::FLAG, message).hint(help_line(error))
        }
        ErrorKind::InvalidUtf8 => Failure::usage(Code::VALUE, "an argument is not UTF-8 text"),
        _ => {
            let text = error.to_string();
            let text = text.trim_start_matches("error: ").lines().next().unwrap_or_default();
            Failure::usage(Code::FLAG, text).hint(help_line(error))
        }
    }
}

/// Returns the value of `--name`, a flag that only `cron` has.
fn crontab_name(argv: &[OsString]) -> Option<String> {
    flag_value(argv, "--name")
}

/// With an unset variable, `cron --name $APP crontab` has a name and no file.
fn missing_crontab(argv: &[OsString]) -> Failure {
    let usage = "leasehold cron --name APP FILE";
    match crontab_name(argv) {
        Some(name) => {
            Failure::usage(Code::FLAG, format!("missing crontab file; --name has taken {name} as its value"))
                .hint(format!("{usage}; check for an unset shell variable"))
        }
        None => Failure::usage(Code::FLAG, "missing crontab file").hint(usage),
    }
}

fn suggested_flag(error: &clap::Error, typed: &str, argv: &[OsString]) -> Option<String> {
    let parser = Cli::command();
    let command = argv.iter().skip(1).find_map(|word| parser.find_subcommand(word));
    let has_flag = |long| command.is_some_and(|it| it.get_arguments().any(|it| it.get_long() == Some(long)));
    if has_flag("retries") && RETRY_COUNTS.contains(&typed) {
        return Some("--retries".to_owned());
    }
    if has_flag("at-most") && typed == "--max-hold" {
        return Some("--at-most".to_owned());
    }
    context(error, ContextKind::SuggestedArg)
}

fn starts_with_digit(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_digit())
}

/// Reports a negative number. clap takes `-1s` for short flags and reports only `-1`, as `start`.
fn negative_value(start: &str, argv: &[OsString]) -> Failure {
    let words: Vec<_> = argv.iter().map(|word| word.to_string_lossy()).collect();
    let found = words.iter().zip(words.iter().skip(1)).find(|(_, value)| value.starts_with(start));
    let (flag, value) = found.map_or(("", start), |(flag, value)| (flag.as_ref(), value.as_ref()));
    let typed = if flag.starts_with('-') { format!("{flag} {value}") } else { value.to_owned() };
    let parser = Cli::command();
    let mut arguments = parser.get_subcommands().flat_map(clap::Command::get_arguments);
    let takes_number = arguments.any(|argument| {
        argument.get_long().is_some_and(|long| flag.strip_prefix("--") == Some(long))
            && argument.get_value_names().is_some_and(|names| names.iter().any(|name| name == "N"))
    });
    let what = if takes_number { "the number" } else { "a duration" };
    Failure::usage(Code::DURATION, format!("{typed}: {what} cannot be negative"))
        .hint("remove the minus sign")
}

fn invalid_value(argument: &str, value: &str, error: &clap::Error) -> Failure {
    // Strip the value placeholder from `--ttl <DUR>`.
    let name = argument.split_whitespace().next().unwrap_or(argument);
    let source = std::error::Error::source(error).and_then(|source| source.downcast_ref::<ConfigError>());
    match source {
        Some(invalid) => {
            let mut failure = Failure::usage(invalid.code, format!("{name} {value}: {}", invalid.message));
            failure.hint.clone_from(&invalid.help);
            failure
        }
        None => Failure::usage(Code::VALUE, format!("{name} {value}: invalid value")),
    }
}

fn unknown_command(word: &str, suggestion: Option<String>) -> Failure {
    let failure = |text: &str| Failure::usage(Code::FLAG, format!("unknown command {word}; {text}"));
    let is_visible = |name: &String| Cli::command().find_subcommand(name).is_none_or(|it| !it.is_hide_set());
    match (word, suggestion.filter(is_visible)) {
        // There is deliberately no `unlock`, so that a slip cannot end another holder's lease.
        ("unlock", _) => failure("did you mean release (your lease) or break (another holder's)?")
            .hint("leasehold status NAME   shows who holds it"),
        ("lock", _) => failure("did you mean run or acquire?").hint("leasehold run NAME -- COMMAND"),
        (_, Some(suggestion)) => {
            failure(&format!("did you mean {suggestion}?")).hint("leasehold --help   lists all commands")
        }
        _ => Failure::usage(Code::FLAG, format!("unknown command {word}"))
            .hint("leasehold --help   lists all commands"),
    }
}

/// Returns a hint that points to the subcommand's help.
fn help_line(error: &clap::Error) -> String {
    let usage = context(error, ContextKind::Usage).unwrap_or_default();
    let parser = Cli::command();
    let mut commands = parser.get_subcommands().map(clap::Command::get_name);
    let command = commands.find(|command| usage.contains(&format!("leasehold {command} ")));
    command.map_or_else(
        || "leasehold --help   lists all commands".to_owned(),
        |command| format!("leasehold {command} --help   lists all options"),
    )
}

/// Returns whether JSON output is requested, even if the command line is invalid.
pub(crate) fn wants_json(argv: &[OsString]) -> bool {
    let before_command = argv.iter().take_while(|word| *word != OsStr::new("--"));
    before_command.into_iter().any(|word| word == OsStr::new("--json")) || json_variable()
}

/// Returns the value of a flag, even if the command line is invalid.
fn flag_value(argv: &[OsString], flag: &str) -> Option<String> {
    let mut argv = argv.iter().take_while(|word| *word != "--").map(|word| word.to_string_lossy());
    let word = argv.find_map(|word| match word.strip_prefix(flag)? {
        "" => Some(None),
        value => value.strip_prefix('=').map(|value| Some(value.to_owned())),
    });
    word?.or_else(|| argv.next().map(|word| word.into_owned()))
}

/// Returns whether to use color on a stream, even if the command line is invalid.
pub(crate) fn wants_color(argv: &[OsString], stream: &impl RawStream) -> bool {
    match flag_value(argv, "--color").as_deref() {
        Some("always") => true,
        Some("never") => false,
        _ => AutoStream::choice(stream) != ColorChoice::Never,
    }
}

/// Returns the `--log` destination, even if the command line is invalid.
pub(crate) fn log_destination(argv: &[OsString]) -> Option<LogTo> {
    flag_value(argv, "--log")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzz::parse_full;

    fn argv(line: &str) -> Vec<OsString> {
        std::iter::once("leasehold").chain(line.split(' ')).map(OsString::from).collect()
    }

    #[test]
    fn fast_parser_matches_the_full_parser() {
        for line in [
            "run x -- true",
            "run x --ttl 5s -w 1m -s memory: -vv --json --at-least=3s -- ./a --ttl 2 -- b",
            "run --also y --also z --note n x -c ls",
            "run --slots 3 --log journal x --timeout 1s --namespace n -q -- a",
            "check",
            "check --left 30s -q",
        ] {
            let fast = parse_fast(&argv(line));
            let full = parse_full(&argv(line));
            assert!(fast.is_some(), "{line}");
            assert_eq!(format!("{fast:?}"), format!("{full:?}"), "{line}");
        }
    }

    #[test]
    fn a_flag_without_its_value_is_named_whatever_follows_it() {
        for (line, flag) in [
            ("run j --keep-output -c a;b", "--keep-output"),
            ("run --keep-output -c a;b j", "--keep-output"),
            ("run j --once --ttl 5s ./a", "--once"),
            ("run j --ttl --fair", "--ttl"),
            ("run j -w -c a", "--wait"),
            ("run j --ttl --", "--ttl"),
            ("lead j --ttl -c a;b", "--ttl"),
        ] {
            let message = parse(&argv(line)).err().unwrap().message;
            assert_eq!(message, format!("{flag}: its value is missing"), "{line}");
        }
    }

    #[test]
    fn fast_parser_defers_on_errors_and_other_commands() {
        for line in [
            "run --help",
            "run x true",
            "run x --ttl 2 -- true",
            "run x --at-lest 1s -- true",
            "check --left",
            "-V",
            "list",
        ] {
            assert!(parse_fast(&argv(line)).is_none(), "{line}");
        }
    }
}
