//! Detects a `run` or `lead` with no `--` before its command, and suggests the corrected command line.
//!
//! This check runs before normal parsing. `--` is required because a wrapper that guesses where the command
//! starts can confuse the command's flags with its own.

use std::ffi::{OsStr, OsString};

use clap::{Arg, Command};
use leasehold::Code;
use leasehold_query::format::command_line;

use crate::output::error::Failure;
use crate::runner::start_hint;

/// The subcommands that run a command.
const SUBCOMMANDS: [&str; 3] = ["run", "lead", "elect"];

/// Returns an error if the arguments have the form `leasehold run NAME COMMAND ..`.
pub(crate) fn check(parser: &Command, argv: &[OsString]) -> Option<Failure> {
    SUBCOMMANDS.iter().find_map(|name| check_subcommand(name, parser, argv))
}

fn check_subcommand(name: &str, parser: &Command, argv: &[OsString]) -> Option<Failure> {
    let run = parser.find_subcommand(name)?;
    let flags = Flags::of(parser, Some(run));
    let at_run = flags.positional(argv, 1)?;
    if argv.get(at_run)? != name {
        return None;
    }
    let at_name = flags.positional(argv, at_run + 1)?;
    let separator = argv.iter().position(|word| word == "--");
    if flags.has_shell_flag(&argv[at_name + 1..]) || flags.has_shell_flag(&argv[at_run + 1..at_name]) {
        return None;
    }
    let Some(at_command) = flags.positional(argv, at_name + 1) else {
        let nothing_follows = match separator {
            Some(at) => at + 1 == argv.len() && flags.all_known(&argv[at_name + 1..at]),
            None => flags.all_known(&argv[at_name + 1..]),
        };
        // `lead` needs no command if it has an `--on-elected` hook.
        let is_hook = |word: &OsString| word.to_string_lossy().starts_with("--on-elected");
        let nothing_follows = nothing_follows && !argv.iter().any(is_hook);
        return nothing_follows.then(|| nothing_to_run(&argv[..separator.unwrap_or(argv.len())]));
    };
    if separator.is_some() {
        // An extra word before `--`, such as an unquoted name with a space, is a different error.
        return None;
    }
    let typed = command_line(argv.iter().map(OsString::as_os_str));
    let before = argv[1..at_command].iter().map(OsString::as_os_str);
    let after = argv[at_command..].iter().map(OsString::as_os_str);
    let is_line = matches!(&argv[at_command..], [word] if start_hint::is_shell_line(word));
    let (flag, message) = if is_line {
        ("-c", "missing -c before the shell line")
    } else {
        ("--", "missing -- before the command")
    };
    let corrected = command_line(before.chain([OsStr::new(flag)]).chain(after));
    let typed = typed.split_once(' ').map_or("", |(_, rest)| rest);
    Some(
        Failure::usage(Code::DASHES, message)
            .row("you typed", format!("leasehold {typed}"))
            .row("you mean", format!("leasehold {corrected}")),
    )
}

fn nothing_to_run(argv: &[OsString]) -> Failure {
    let typed = command_line(argv[1..].iter().map(OsString::as_os_str));
    Failure::usage(Code::DASHES, "missing command to run")
        .row("you typed", format!("leasehold {typed}"))
        .row("you mean", format!("leasehold {typed} -- COMMAND"))
}

/// Returns whether the parser would take this word as the value of the flag before it.
fn is_value(word: &OsStr) -> bool {
    word == "-" || !word.as_encoded_bytes().starts_with(b"-")
}

/// Knows which flags take a value, so that a value is not mistaken for a lock name.
pub(crate) struct Flags<'a> {
    arguments: Vec<&'a Arg>,
}

impl<'a> Flags<'a> {
    /// Collects the global flags and those of `command`.
    pub(crate) fn of(parser: &'a Command, command: Option<&'a Command>) -> Self {
        let own = command.into_iter().flat_map(Command::get_arguments);
        Self { arguments: parser.get_arguments().chain(own).collect() }
    }

    /// Returns the index of the first positional argument at or after `from` and before any `--`. Returns
    /// `None` if an unknown flag comes first, which is a different error.
    pub(crate) fn positional(&self, argv: &[OsString], from: usize) -> Option<usize> {
        let mut at = from;
        while let Some(word) = argv.get(at) {
            let text = word.to_string_lossy();
            if text == "--" {
                return None;
            }
            if !text.starts_with('-') || text.len() == 1 {
                return Some(at);
            }
            let takes_value = self.takes_next(&text)?;
            if takes_value && argv.get(at + 1).is_some_and(|next| !is_value(next)) {
                // A missing value is a different error.
                return None;
            }
            at += 1 + usize::from(takes_value);
        }
        None
    }

    /// Returns whether these words include `-c`, which replaces the command.
    fn has_shell_flag(&self, argv: &[OsString]) -> bool {
        let mut at = 0;
        while let Some(word) = argv.get(at) {
            let text = word.to_string_lossy();
            if self.is_shell_flag(&text) {
                return true;
            }
            match self.takes_next(&text) {
                Some(takes_value) if text.starts_with('-') && text != "--" => {
                    at += 1 + usize::from(takes_value)
                }
                _ => return false,
            }
        }
        false
    }

    /// Returns whether a word has the flag `-c`, perhaps after others, as in `-qc`.
    fn is_shell_flag(&self, text: &str) -> bool {
        let is_switch = |letter: char| {
            self.arguments
                .iter()
                .any(|flag| flag.get_short() == Some(letter) && !flag.get_action().takes_values())
        };
        text.strip_prefix('-').is_some_and(|letters| letters.trim_start_matches(is_switch).starts_with('c'))
    }

    /// Returns whether these words are all known flags and their values.
    pub(crate) fn all_known(&self, argv: &[OsString]) -> bool {
        let mut at = 0;
        while let Some(word) = argv.get(at) {
            let text = word.to_string_lossy();
            match self.takes_next(&text) {
                Some(_) if matches!(&*text, "-h" | "--help" | "-V" | "--version") => return false,
                Some(true) if argv.get(at + 1).is_some_and(|next| !is_value(next)) => return false,
                Some(takes_value) if text.starts_with('-') => at += 1 + usize::from(takes_value),
                _ => return false,
            }
        }
        // A missing value is a different error.
        at == argv.len()
    }

    /// Returns whether the next word is this flag's value, or `None` for an unknown flag.
    fn takes_next(&self, text: &str) -> Option<bool> {
        if let Some(long) = text.strip_prefix("--") {
            let (name, value) = long.split_once('=').map_or((long, false), |(name, _)| (name, true));
            if name == "help" || name == "version" {
                return Some(false);
            }
            let flag = self.arguments.iter().find(|flag| flag.get_long() == Some(name))?;
            return Some(flag.get_action().takes_values() && !value);
        }
        let mut letters = text.strip_prefix('-')?.chars();
        while let Some(letter) = letters.next() {
            if letter == 'h' || letter == 'V' {
                return Some(false);
            }
            let flag = self.arguments.iter().find(|flag| flag.get_short() == Some(letter))?;
            if flag.get_action().takes_values() {
                return Some(letters.next().is_none());
            }
        }
        Some(false)
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn error_text(line: &str) -> Option<String> {
        let argv: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        check(&crate::cli::args::Cli::command(), &argv).map(|failure| failure.text(false))
    }

    #[test]
    fn suggests_the_corrected_command_line() {
        let text = error_text("leasehold run report:daily --ttl 2m ./report.sh --fast").unwrap();
        assert!(
            text.contains("you mean    leasehold run report:daily --ttl 2m -- ./report.sh --fast"),
            "{text}"
        );
        let text = error_text("leasehold -s memory: run -qw5m a -v --ttl=2m b c").unwrap();
        assert!(text.contains("leasehold -s memory: run -qw5m a -v --ttl=2m -- b c"), "{text}");
        let text = error_text("leasehold run demo").unwrap();
        assert!(text.contains("leasehold run demo -- COMMAND"), "{text}");
        assert!(error_text("leasehold lead a --slots 2 b").unwrap().contains("lead a --slots 2 -- b"));
        assert!(error_text("leasehold run demo --").unwrap().contains("leasehold run demo -- COMMAND"));
    }

    #[test]
    fn suggests_the_shell_flag_for_a_quoted_line() {
        let suggestion = |words: &[&str]| {
            let argv: Vec<_> = ["leasehold"].iter().chain(words).map(OsString::from).collect();
            let text = check(&crate::cli::args::Cli::command(), &argv).unwrap().text(false);
            text.lines().find_map(|line| line.split_once("you mean")).unwrap().1.trim().to_owned()
        };
        assert_eq!(suggestion(&["run", "l", "cat -v f"]), "leasehold run l -c 'cat -v f'");
        assert_eq!(suggestion(&["lead", "l", "--ttl", "9s", "a|b"]), "leasehold lead l --ttl 9s -c 'a|b'");
        assert_eq!(suggestion(&["run", "l", "echo", "a b"]), "leasehold run l -- echo 'a b'");
    }

    #[test]
    fn ignores_valid_lines_and_other_errors() {
        for line in [
            "leasehold",
            "leasehold list a b",
            "leasehold run a -- b c",
            "leasehold run a -c b",
            "leasehold run a --ttl 2m -c b",
            "leasehold run -c b a",
            "leasehold run a --ttl 2m -- b",
            "leasehold run --wait 5m a -- b",
            "leasehold run a --at-lest 3s b",
            "leasehold run a --ttl",
            "leasehold run a --ttl --",
            "leasehold run a --ttl -1s b",
            "leasehold run a -qc b",
            "leasehold run a --ttl -- b",
            "leasehold run a b -- c",
            "leasehold run a --help",
            "leasehold run -h",
            "leasehold run -- b",
        ] {
            assert_eq!(error_text(line), None, "{line}");
        }
    }
}
