//! An append-only journal of critical sections, and its checker.
//!
//! The kernel orders appends from all processes. A holder writes `+` after acquiring and `-` before
//! releasing, so an overlap shows as two `+` lines without the first holder's `-` between them. The check
//! needs no clock and does not trust the clients' own reports.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;

use leasehold::Token;

/// The maximum number of violations of each kind to print.
const MAX_PRINTED: usize = 5;

/// A writer of the journal.
#[derive(Debug)]
pub struct JournalWriter {
    journal: File,
    who: String,
}

impl JournalWriter {
    /// Opens the journal for the client `who`, whose name must not contain spaces.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be opened.
    pub fn open(journal: &Path, who: &str) -> io::Result<Self> {
        let journal = File::options().append(true).create(true).open(journal)?;
        Ok(Self { journal, who: format!("{who} {}", std::process::id()) })
    }

    /// Records entering the critical section, with the token if there is one.
    ///
    /// # Errors
    ///
    /// Fails if the write fails.
    pub fn enter(&mut self, token: Option<Token>) -> io::Result<()> {
        let token = token.map_or_else(String::new, |token| format!(" {token}"));
        let line = format!("+ {}{token}\n", self.who);
        // Use a single write, so that lines do not interleave.
        self.journal.write_all(line.as_bytes())
    }

    /// Records leaving the critical section.
    ///
    /// # Errors
    ///
    /// Fails if the write fails.
    pub fn leave(&mut self) -> io::Result<()> {
        let line = format!("- {}\n", self.who);
        self.journal.write_all(line.as_bytes())
    }
}

/// The result of checking a journal.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Verdict {
    /// Critical sections per client.
    pub entries: BTreeMap<String, u64>,
    /// Entries made while another client was inside.
    pub overlaps: Vec<String>,
    /// Other violations: a token that did not increase, a malformed line, or an unmatched entry or exit.
    pub anomalies: Vec<String>,
}

impl Verdict {
    /// Checks a journal.
    #[must_use]
    pub fn of(journal: &str) -> Self {
        let mut verdict = Self::default();
        let mut inside: Vec<(&str, &str)> = Vec::new();
        let mut last: Option<Token> = None;
        for (at, line) in (1..).zip(journal.lines()) {
            let fields: Vec<&str> = line.split(' ').collect();
            match fields[..] {
                ["+", who, pid, ref token @ ..] if token.len() < 2 => {
                    *verdict.entries.entry(who.to_owned()).or_default() += 1;
                    if let Some((other, _)) = inside.first() {
                        verdict.overlaps.push(format!("line {at}: {who} entered while {other} was inside"));
                    }
                    inside.push((who, pid));
                    let Some(text) = token.first() else { continue };
                    let token = text.parse().ok().and_then(Token::new);
                    if token.is_none() || token <= last {
                        verdict
                            .anomalies
                            .push(format!("line {at}: the token {text} of {who} did not increase"));
                    }
                    last = last.max(token);
                }
                ["-", who, pid] => match inside.iter().position(|one| *one == (who, pid)) {
                    Some(index) => _ = inside.remove(index),
                    None => verdict.anomalies.push(format!("line {at}: {who} was not inside")),
                },
                _ => verdict.anomalies.push(format!("line {at} is malformed: {line}")),
            }
        }
        verdict.anomalies.extend(inside.iter().map(|(who, _)| format!("{who} never left")));
        verdict
    }

    /// Returns a client's number of critical sections.
    #[must_use]
    pub fn entries(&self, who: &str) -> u64 {
        self.entries.get(who).copied().unwrap_or(0)
    }

    /// Returns whether there was no violation.
    #[must_use]
    pub fn passed(&self) -> bool {
        self.overlaps.is_empty() && self.anomalies.is_empty()
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { entries: _, overlaps, anomalies } = self;
        write!(f, "{} overlaps, {} anomalies", overlaps.len(), anomalies.len())?;
        overlaps
            .iter()
            .take(MAX_PRINTED)
            .chain(anomalies.iter().take(MAX_PRINTED))
            .try_for_each(|one| write!(f, "\n  {one}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequential_entries_pass_and_are_counted() {
        let verdict = Verdict::of("+ a 1 7\n- a 1\n+ b 2\n- b 2\n+ a 1 9\n- a 1\n");
        assert!(verdict.passed(), "{verdict}");
        assert_eq!((verdict.entries("a"), verdict.entries("b"), verdict.entries("c")), (2, 1, 0));
    }

    #[test]
    fn overlap_is_reported_in_either_exit_order() {
        for ends in ["- a 1\n- b 2\n", "- b 2\n- a 1\n"] {
            let verdict = Verdict::of(&format!("+ a 1\n+ b 2\n{ends}"));
            assert_eq!(verdict.overlaps, ["line 2: b entered while a was inside"]);
            assert_eq!(verdict.anomalies, [""; 0]);
        }
        // Two processes with the same name are distinct clients.
        assert_eq!(Verdict::of("+ a 1\n+ a 2\n- a 1\n- a 2\n").overlaps.len(), 1);
    }

    #[test]
    fn anomalies_are_reported() {
        for (journal, expected) in [
            ("+ a 1 7\n- a 1\n+ a 1 7\n- a 1\n", "line 3: the token 7 of a did not increase"),
            ("+ a 1 x\n- a 1\n", "line 1: the token x of a did not increase"),
            ("+ a 1\n", "a never left"),
            ("- a 1\n", "line 1: a was not inside"),
            ("+ a 1\n- a 2\n- a 1\n", "line 2: a was not inside"),
            ("hello\n", "line 1 is malformed: hello"),
            ("+ a 1 2 3\n", "line 1 is malformed: + a 1 2 3"),
        ] {
            let verdict = Verdict::of(journal);
            assert_eq!(verdict.anomalies, [expected], "{journal}");
            assert!(!verdict.passed());
        }
    }

    #[test]
    fn written_journal_round_trips() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("journal");
        let mut a = JournalWriter::open(&path, "a").unwrap();
        let mut b = JournalWriter::open(&path, "b").unwrap();
        a.enter(Token::new(7)).unwrap();
        b.enter(None).unwrap();
        a.leave().unwrap();
        b.leave().unwrap();
        let verdict = Verdict::of(&std::fs::read_to_string(&path).unwrap());
        assert_eq!((verdict.entries("a"), verdict.overlaps.len(), verdict.anomalies.len()), (1, 1, 0));
    }
}
