//! Detects a `run` or `lead` with no `--` before its command, and suggests the corrected command line.
//!
//! This check runs before normal parsing. `--` is required because a wrapper that guesses where the command
//! starts can confuse the command's flags with its own.

use std::ffi::{OsStr, OsString};

use clap::{Arg, Command};
use leasehold::Code;

use crate::output::error::Failure;
use crate::output::format::command_line;

/// The subcommands that run a command.
const RUNNING: [&str; 3] = ["run", "lead", "elect"];

/// Returns an error if the arguments have the form `leasehold run NAME COMMAND ..`.
pub(crate) fn missing(grammar: &Command, words: &[OsString]) -> Option<Failure> {
    RUNNING.iter().find_map(|name| missing_after(name, grammar, words))
}

fn missing_after(name: &str, grammar: &Command, words: &[OsString]) -> Option<Failure> {
    let run = grammar.find_subcommand(name)?;
    let flags = Flags::of(grammar, Some(run));
    let at_run = flags.positional(words, 1)?;
    if words.get(at_run)? != name {
        return None;
    }
    let at_name = flags.positional(words, at_run + 1)?;
    let dashes = words.iter().position(|word| word == "--");
    if flags.shell_line(&words[at_name + 1..]) || flags.shell_line(&words[at_run + 1..at_name]) {
        return None;
    }
    let Some(at_command) = flags.positional(words, at_name + 1) else {
        let nothing_follows = match dashes {
            Some(at) => at + 1 == words.len(),
            None => flags.all_known(&words[at_name + 1..]),
        };
        // `lead` needs no command if it has an `--on-elected` hook.
        let has_line = |word: &OsString| word.to_string_lossy().starts_with("--on-elected");
        let nothing_follows = nothing_follows && !words.iter().any(has_line);
        return nothing_follows.then(|| nothing_to_run(&words[..dashes.unwrap_or(words.len())]));
    };
    if dashes.is_some() {
        // An extra word before `--`, such as an unquoted name with a space, is a different error.
        return None;
    }
    let typed = command_line(words.iter().map(OsString::as_os_str));
    let before = words[1..at_command].iter().map(OsString::as_os_str);
    let after = words[at_command..].iter().map(OsString::as_os_str);
    let meant = command_line(before.chain([OsStr::new("--")]).chain(after));
    let typed = typed.split_once(' ').map_or("", |(_, rest)| rest);
    Some(
        Failure::usage(Code::DASHES, "missing -- before the command")
            .row("you typed", format!("leasehold {typed}"))
            .row("you mean", format!("leasehold {meant}")),
    )
}

fn nothing_to_run(words: &[OsString]) -> Failure {
    let typed = command_line(words[1..].iter().map(OsString::as_os_str));
    Failure::usage(Code::DASHES, "missing command to run")
        .row("you typed", format!("leasehold {typed}"))
        .row("you mean", format!("leasehold {typed} -- COMMAND"))
}

/// Knows which flags take a value, so that a value is not mistaken for a lock name.
pub(crate) struct Flags<'a> {
    arguments: Vec<&'a Arg>,
}

impl<'a> Flags<'a> {
    /// Collects the global flags and those of `command`.
    pub(crate) fn of(grammar: &'a Command, command: Option<&'a Command>) -> Self {
        let own = command.into_iter().flat_map(Command::get_arguments);
        Self { arguments: grammar.get_arguments().chain(own).collect() }
    }

    /// Returns the index of the first positional argument at or after `from` and before any `--`. Returns
    /// `None` if an unknown flag comes first, which is a different error.
    pub(crate) fn positional(&self, words: &[OsString], from: usize) -> Option<usize> {
        let mut at = from;
        while let Some(word) = words.get(at) {
            let text = word.to_string_lossy();
            if text == "--" {
                return None;
            }
            if !text.starts_with('-') || text.len() == 1 {
                return Some(at);
            }
            let takes = self.takes_next(&text)?;
            if takes && words.get(at + 1).is_some_and(|next| next == "--") {
                // A missing value is a different error.
                return None;
            }
            at += 1 + usize::from(takes);
        }
        None
    }

    /// Returns whether these words include `-c`, which replaces the command.
    fn shell_line(&self, words: &[OsString]) -> bool {
        let mut at = 0;
        while let Some(word) = words.get(at) {
            let text = word.to_string_lossy();
            if text == "-c" || (text.starts_with("-c") && text.len() > 2) {
                return true;
            }
            match self.takes_next(&text) {
                Some(takes) if text.starts_with('-') && text != "--" => at += 1 + usize::from(takes),
                _ => return false,
            }
        }
        false
    }

    /// Returns whether these words are all known flags and their values.
    pub(crate) fn all_known(&self, words: &[OsString]) -> bool {
        let mut at = 0;
        while let Some(word) = words.get(at) {
            let text = word.to_string_lossy();
            match self.takes_next(&text) {
                Some(_) if matches!(&*text, "-h" | "--help" | "-V" | "--version") => return false,
                Some(takes) if text.starts_with('-') => at += 1 + usize::from(takes),
                _ => return false,
            }
        }
        // A missing value is a different error.
        at == words.len()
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

    fn said(line: &str) -> Option<String> {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        missing(&crate::cli::args::Cli::command(), &words).map(|failure| failure.text(false))
    }

    #[test]
    fn the_corrected_line_is_printed() {
        let text = said("leasehold run report:daily --ttl 2m ./report.sh --fast").unwrap();
        assert!(
            text.contains("you mean    leasehold run report:daily --ttl 2m -- ./report.sh --fast"),
            "{text}"
        );
        let text = said("leasehold -s memory: run -qw5m a -v --ttl=2m b c").unwrap();
        assert!(text.contains("leasehold -s memory: run -qw5m a -v --ttl=2m -- b c"), "{text}");
        let text = said("leasehold run demo").unwrap();
        assert!(text.contains("leasehold run demo -- COMMAND"), "{text}");
        assert!(said("leasehold lead a --slots 2 b").unwrap().contains("lead a --slots 2 -- b"));
        assert!(said("leasehold run demo --").unwrap().contains("leasehold run demo -- COMMAND"));
    }

    #[test]
    fn a_right_line_and_other_mistakes_are_left_alone() {
        for fine in [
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
            "leasehold run a --ttl -- b",
            "leasehold run a b -- c",
            "leasehold run a --help",
            "leasehold run -h",
            "leasehold run -- b",
        ] {
            assert_eq!(said(fine), None, "{fine}");
        }
    }
}
