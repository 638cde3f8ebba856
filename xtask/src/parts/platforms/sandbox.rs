//! A directory outside the checkout, in which commands run without Rust or the caller's settings.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;

use crate::command::{CommandLine, Exit};
use crate::context::Session;
use crate::parts::programs::text;
use crate::{Result, sys};

/// Emulators are slow.
const TIME_LIMIT: Duration = Duration::from_secs(600);
/// All that is on `PATH`, until a package is installed.
const UTILITIES: [&str; 5] = ["bash", "cat", "echo", "sh", "sleep"];

pub(super) struct Sandbox<'s, 'c> {
    pub(super) session: &'s mut Session<'c>,
    dir: TempDir,
    /// Runs at the end, to stop an emulator's own server.
    pub(super) cleanup: Option<CommandLine>,
}

impl<'s, 'c> Sandbox<'s, 'c> {
    pub(super) fn new(session: &'s mut Session<'c>) -> Result<Self> {
        let sandbox = Self { session, dir: tempfile::tempdir()?, cleanup: None };
        fs::create_dir(sandbox.path("bin"))?;
        for name in UTILITIES {
            sys::symlink(locate(name)?, sandbox.path("bin").join(name))?;
        }
        Ok(sandbox)
    }

    pub(super) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir().join(name)
    }

    /// Returns a command with a new environment, whose store is a SQLite file in the directory.
    pub(super) fn command(&self, program: &str) -> CommandLine {
        CommandLine::new(program)
            .without_inherited_env()
            .env("PATH", text(&self.path("bin")))
            .env("HOME", text(self.dir()))
            .env("XDG_RUNTIME_DIR", text(self.dir()))
            .env("LEASEHOLD_STORE", "sqlite:locks.db")
            .current_dir(self.dir())
            .timeout(TIME_LIMIT)
    }

    /// Runs a command that must succeed, and returns its output.
    pub(super) fn run(&mut self, command: &CommandLine) -> Result<String> {
        let outcome = self.session.capture(command)?;
        if outcome.exit != Exit::Success {
            return Err(format!("{:?}:\n{}", outcome.exit, outcome.output.trim_end()).into());
        }
        // The first line is the command.
        Ok(outcome.output.split_once('\n').unwrap_or_default().1.to_owned())
    }

    /// Runs a command that must succeed and print `expected`.
    pub(super) fn expect(&mut self, command: &CommandLine, expected: &str) -> Result<()> {
        let output = self.run(command)?;
        if output.contains(expected) {
            Ok(())
        } else {
            Err(format!("{command}\ndid not print {expected:?}:\n{output}").into())
        }
    }

    /// Runs one of this machine's tools in the directory.
    pub(super) fn tool(&mut self, program: &str, args: &[&str]) -> Result<String> {
        self.run(&CommandLine::new(program).args(args.iter().copied()).current_dir(self.dir()))
    }

    /// Unpacks a wheel or a jar.
    pub(super) fn unzip(&mut self, package: &Path, dir: &str) -> Result<()> {
        self.tool("python3", &["-m", "zipfile", "--extract", &text(package), dir]).map(drop)
    }
}

impl Drop for Sandbox<'_, '_> {
    fn drop(&mut self) {
        if let Some(command) = self.cleanup.take() {
            // It fails if the server has already stopped.
            drop(self.session.capture(&command));
        }
    }
}

/// Finds a program on this machine's `PATH`.
pub(super) fn locate(name: &str) -> Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file());
    Ok(found.ok_or(format!("{name} is not installed"))?)
}
