//! Fuzz properties of command lines, crontabs, history records, guard messages and control socket requests.
//! Each function panics if its property is violated. The fuzz targets and the tests below call them.

use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use clap::{CommandFactory as _, FromArgMatches as _};
use leasehold::history::History;
use leasehold::{LockName, Record, RecordId, RecordKind};
use leasehold_query::format::command_line;

use crate::cli::args::Cli;
use crate::cli::{missing_separator, usage};
use crate::commands::doctor::crontab;
use crate::context::crontab::shell_words::Script;
pub use crate::process::guard::fuzz::frames;
use crate::runner::control::server;

/// The password to look for in URLs.
const SECRET: &str = ":hunter2@";

/// Checks that arguments, one per line, either parse or give an error that contains no password. Also checks
/// that the fast parser for `run` and `check` agrees with the full one.
pub fn arguments(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let argv: Vec<OsString> =
        std::iter::once("leasehold").chain(text.split('\n')).map(OsString::from).collect();
    if let Some(cli) = usage::parse_fast(&argv) {
        assert_eq!(Some(format!("{cli:?}")), parse_full(&argv).map(|cli| format!("{cli:?}")));
    }
    let secrets = text.matches("hunter2").count();
    if let Err(failure) = usage::parse(&argv) {
        assert!(!failure.message.is_empty());
        let output = format!("{}{}", failure.text(false), failure.json());
        assert!(secrets != 1 || !text.split('\n').any(is_secret) || !output.contains("hunter2"), "{output}");
    }
}

/// Returns whether a word contains the password in the URL's password position and nowhere else.
fn is_secret(word: &str) -> bool {
    let login = word.split_once("://").and_then(|(_, rest)| rest.split_once(SECRET)).map(|(user, _)| user);
    login.is_some_and(|user| user.chars().all(char::is_alphanumeric)) && word.matches("hunter2").count() == 1
}

/// Parses arguments with the full parser.
pub(crate) fn parse_full(words: &[OsString]) -> Option<Cli> {
    let parser = Cli::command();
    if missing_separator::check(&parser, words).is_some() {
        return None;
    }
    Cli::from_arg_matches(&parser.try_get_matches_from(words).ok()?).ok()
}

/// Checks that any crontab can be analyzed, and that shell-quoted words round-trip so that suggested commands
/// are valid.
pub fn shell_lines(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let nowhere = Path::new("/nowhere");
    let host = crontab::Host {
        root: nowhere,
        program: Path::new("/opt/leasehold"),
        env_only_user: Some("root"),
        config: None,
        parser: usage::parse_invocation,
    };
    for (line, problems) in crontab::lines(&text, None, &host) {
        assert!(line <= text.split(['\n', '\r']).count());
        assert!(problems.iter().all(|problem| !problem.message.is_empty() && !problem.fix.is_empty()));
    }
    let words: Vec<OsString> =
        text.split('\n').filter(|word| !word.contains("://")).map(OsString::from).collect();
    let written = command_line(words.iter().map(OsString::as_os_str));
    let read = Script::parse(&written).commands;
    let read: Vec<&str> =
        read.iter().flat_map(|command| &command.words).map(|word| word.text.as_str()).collect();
    assert!(
        read.iter().copied().eq(words.iter().filter_map(|word| word.to_str())),
        "{written:?} is read as {read:?}"
    );
}

/// Checks that a control socket request parses the same however it is split.
pub fn questions(input: &[u8]) {
    let whole = server::parse(input);
    for end in 0..input.len() {
        let part = server::parse(&input[..end]);
        assert!(part.is_none() || part == whole, "{part:?} became {whole:?}");
    }
}

/// Checks that any history records, one per line, give a summary that the next record preserves.
pub fn records(input: &[u8]) {
    let Ok(name) = LockName::parse("report:daily") else { return };
    let text = String::from_utf8_lossy(input);
    let record = |(id, text): (u64, &str)| {
        let kind = if text.contains("\"outcome\"") { RecordKind::Run } else { RecordKind::Skip };
        let age = Duration::from_secs(1000_u64.saturating_sub(id));
        (RecordId(id), Record { kind, name: name.clone(), by: String::new(), text: text.to_owned(), age })
    };
    let records: Vec<_> = (1..).zip(text.split('\n')).map(record).collect();
    let history = History::of(&records);
    assert!(history.median_duration().is_none() || history.ok.is_some() || text.contains("good_ms"));
    assert!(history.since_last_success().is_some());
    let summary = serde_json::json!({"host": "a", "so_far": history.summary()}).to_string();
    let last = records.last().map_or(RecordId(0), |(id, _)| *id);
    let next = Record { kind: RecordKind::Skip, name, by: String::new(), text: summary, age: Duration::ZERO };
    let later = History::of(&[(RecordId(last.0 + 1), next)]);
    if serde_json::json!(history.summary())["upto"] == last.0 {
        assert_eq!((later.ok, later.skips), (history.ok, history.skips.saturating_add(1)));
    }
}

#[cfg(test)]
mod tests {
    use leasehold_conformance::corpus;

    #[test]
    #[cfg_attr(xtask, tier(full))]
    fn arguments_corpus() {
        corpus::check("arguments", super::arguments);
    }

    #[test]
    fn shell_corpus() {
        corpus::check("shell", super::shell_lines);
    }

    #[test]
    fn frames_corpus() {
        corpus::check("frames", super::frames);
    }

    #[test]
    fn control_requests_corpus() {
        corpus::check("questions", super::questions);
    }

    #[test]
    fn records_corpus() {
        corpus::check("records", super::records);
    }
}
