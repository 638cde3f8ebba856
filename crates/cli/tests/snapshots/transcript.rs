//! A snapshot page: a transcript of commands and their output, with placeholders for values that vary.

use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use leasehold_testbed::wait;
use regex::Regex;
use snapbox::Data;
use snapbox::data::DataFormat;

use crate::fixture::{Finished, Fixture, Process, binary};
use crate::table;

/// Patterns for values that vary, and their placeholders. Applied in order.
static PLACEHOLDERS: LazyLock<Vec<(Regex, &str)>> = LazyLock::new(|| {
    let rules = [
        // The random tag may contain a short host name.
        (r"\[HOST\]/[0-9]+(/([0-9a-z]|\[HOST\])+)?", "[HOST]/[PID]"),
        (r"\([^ ,()]+, pid [0-9]+", "([USER], pid [PID]"),
        (r"· [^ ]+ · pid [0-9]+", "· [USER] · pid [PID]"),
        (r"\b(pid|kill) [0-9]+", "$1 [PID]"),
        (r#"[^\s"(]+@\[HOST\]"#, "[USER]@[HOST]"),
        (r"\b1[0-9]{15}\b", "[TOKEN]"),
        (r"[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}(:[0-9]{2}(\.[0-9]+)?)?Z", "[TIME]"),
        (r"\b[0-9]{2}:[0-9]{2}(:[0-9]{2}(\.[0-9]+)?)?Z", "[TIME]"),
        (r"\b[0-9]{2}:[0-9]{2}:[0-9]{2}\.[0-9]{3}", "[TIME]"),
        (r"[0-9]{4}-[0-9]{2}-[0-9]{2}", "[DAY]"),
        (r"Etc/GMT[+-][0-9]+", "[ZONE]"),
        (
            r"\b[0-9]+h[0-9]{2}m\b|\b[0-9]+m[0-9]{2}s\b|\b[0-9]+\.[0-9]s\b|\b[0-9]+(:[0-9]{2}){1,2}\b",
            "[DURATION]",
        ),
        // A cell of `history`, or its median, from 10 s on.
        (r"(^|  median )[0-9]{2}s(…?)$", "${1}[DURATION]${2}"),
        (r"\b[0-9]+(\.[0-9]+)? ms\b", "[MS] ms"),
        (r"(ahead of|behind) the store", "behind the store"),
        (r"\b(Redis|Valkey) [0-9.]+", "$1 [VERSION]"),
        (r"took [▁-█]+", "took [BARS]"),
        (r"(acquire|release|/s:)( +[0-9.]+ /){2} +[0-9.]+", "$1 [MS] / [MS] / [MS]"),
        (r" +[0-9,]+ (acquire\+|of SET)", " [NUMBER] $1"),
        (r"ratio [0-9.]+", "ratio [NUMBER]"),
        (r"[0-9,]+ locks acquired", "[NUMBER] locks acquired"),
        (r"leasehold-bench:[0-9]+", "leasehold-bench:[PID]"),
        (r"127\.0\.0\.([12]):[0-9]+", "127.0.0.$1:[PORT]"),
        (r#""(left_ms|ms|pid)": [0-9]+"#, "\"$1\": [NUMBER]"),
        (r#""user": "[^"]+""#, "\"user\": \"[USER]\""),
    ];
    rules.into_iter().map(|(pattern, placeholder)| (Regex::new(pattern).unwrap(), placeholder)).collect()
});

/// Replaces each value that varies with its placeholder.
pub(crate) fn normalize(text: &str) -> String {
    PLACEHOLDERS.iter().fold(text.to_owned(), |text, (pattern, placeholder)| {
        pattern.replace_all(&text, *placeholder).into_owned()
    })
}

/// A transcript of commands and their output in one test environment.
pub(crate) struct Transcript<'a> {
    env: &'a Fixture,
    text: String,
}

impl<'a> Transcript<'a> {
    /// Creates an empty page, and links `leasehold` into the test's `bin` directory.
    pub(crate) fn new(env: &'a Fixture) -> Self {
        std::fs::create_dir_all(env.path("bin")).unwrap();
        // The link exists already if another page shares this environment.
        let _ = symlink(binary(), env.path("bin/leasehold"));
        Self { env, text: String::new() }
    }

    /// Runs and records a line without a terminal, as a script or cron would.
    pub(crate) fn run(&mut self, line: &str) -> &mut Self {
        let output = Self::start(self.env, line).wait();
        self.write(line, &output)
    }

    /// Starts a line in the background, without a terminal. Record its output with [`write`](Self::write).
    pub(crate) fn start(env: &Fixture, line: &str) -> Process {
        Process::spawn(&mut Self::shell(env, line))
    }

    /// The command that runs a line without a terminal.
    pub(crate) fn shell(env: &Fixture, line: &str) -> Command {
        env.shell(&format!("PATH=$HOME/bin:$PATH\nexec 2>&1\n{line}"))
    }

    /// Runs and records a line at a terminal.
    pub(crate) fn run_at_terminal(&mut self, line: &str) -> &mut Self {
        let output = Self::at_terminal(self.env, line).wait();
        self.write(line, &output)
    }

    /// Runs and records a line that prompts, and types the answer.
    pub(crate) fn answer_prompt(&mut self, line: &str, question: &str, answer: &str) -> &mut Self {
        let mut running = Self::at_terminal(self.env, line);
        wait::until(question, || self.env.read("typescript").contains(question));
        running.type_in(answer);
        let output = running.wait();
        self.write(line, &output)
    }

    /// Starts a line in the background, at a terminal.
    pub(crate) fn at_terminal(env: &Fixture, line: &str) -> Process {
        Process::spawn(&mut Self::terminal(env, line))
    }

    /// The command that runs a line at a terminal.
    pub(crate) fn terminal(env: &Fixture, line: &str) -> Command {
        env.terminal(&format!("PATH=$HOME/bin:$PATH; exec {line}"))
    }

    /// Records a command, its output, and its exit code unless that is 0.
    pub(crate) fn write(&mut self, line: &str, output: &Finished) -> &mut Self {
        let text = output.stdout.replace("\r\n", "\n");
        self.note(&format!("$ {line}"));
        self.note(text.trim_end_matches('\n'));
        match output.exit_code() {
            0 => self,
            code => self.note(&format!("exit {code}")),
        }
    }

    /// Appends a line verbatim.
    pub(crate) fn note(&mut self, text: &str) -> &mut Self {
        if !text.is_empty() {
            self.text.push_str(text);
            self.text.push('\n');
        }
        self
    }

    /// Asserts that the page matches its snapshot file.
    pub(crate) fn assert_snapshot(&self, name: &str) {
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
        let home = self.env.path("");
        let home = home.to_str().unwrap();
        let host = host.trim();
        let text =
            table::aligned(&self.text, |part| normalize(&part.replace(home, "~/").replace(host, "[HOST]")));
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/snapshots/shown/{name}.txt"));
        // Compare exactly, without normalizing whitespace or anything else.
        let expected = Data::read_from(&file, Some(DataFormat::Text)).raw();
        snapbox::Assert::new().action_env("SNAPSHOTS").eq(text, expected);
    }
}

/// Writes an executable shell script to the test's directory.
pub(crate) fn write_script(env: &Fixture, name: &str, lines: &str) {
    let path = env.write(name, &format!("#!/bin/sh\n{lines}\n"));
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o700)).unwrap();
}

/// A script that creates the file `up`, and exits once the file `done` exists.
pub(crate) const UNTIL_DONE: &str = "echo up > up; until [ -e done ]; do sleep 0.02; done";
