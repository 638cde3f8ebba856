//! The state of a test part: the workspace, its log and its results so far.

use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tempfile::TempDir;

use crate::command::{CommandLine, Exit, Priority};
use crate::parts::runner::TestBinary;
use crate::servers::Tools;
use crate::steps::Steps;
use crate::tally::{self, Tally};
use crate::workspace::Workspace;
use crate::{Result, failed_tests, scratch, shell};

/// Number of trailing output lines shown when a command fails.
const TAIL_LINES: usize = 60;

/// How much is tested. Each tier includes the smaller ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tier {
    Quick,
    Default,
    Full,
}

/// The workspace and the options of a run.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) workspace: Workspace,
    pub(crate) tier: Tier,
    pub(crate) store: Option<String>,
    pub(crate) filter: Vec<String>,
    pub(crate) portable: bool,
    pub(crate) threads: Option<usize>,
    /// Where tests keep their temporary files.
    pub(crate) scratch: TempDir,
    pub(crate) tools: OnceLock<Tools>,
    pub(crate) test_binaries: OnceLock<Vec<TestBinary>>,
    pub(crate) steps: Steps,
}

impl Context {
    /// Returns the context of a run of a whole tier.
    pub(crate) fn new(tier: Tier) -> Result<Self> {
        Ok(Self {
            workspace: Workspace::load(false)?,
            tier,
            store: None,
            filter: Vec::new(),
            portable: false,
            threads: None,
            scratch: scratch::create()?,
            tools: OnceLock::new(),
            test_binaries: OnceLock::new(),
            steps: Steps::default(),
        })
    }

    pub(crate) fn root(&self) -> &Path {
        &self.workspace.workspace_root
    }

    pub(crate) fn target(&self) -> &Path {
        &self.workspace.target_directory
    }

    /// Returns a `cargo` command that compiles the code under test. A wrapper spares the dependencies a rebuild.
    pub(crate) fn cargo(&self, args: &str) -> Result<CommandLine> {
        if !self.portable {
            return Ok(CommandLine::cargo(args));
        }
        let wrapper = self.target().join("xtask/portable");
        shell::write_rustc_wrapper(&wrapper, "exec \"$@\" --cfg leasehold_portable")?;
        Ok(CommandLine::cargo(args).env("RUSTC_WORKSPACE_WRAPPER", wrapper.to_string_lossy()))
    }

    /// The servers and tools for this run, downloaded on first use.
    pub(crate) fn tools(&self) -> &Tools {
        let store = if self.tier == Tier::Quick { Some("sqlite") } else { self.store.as_deref() };
        self.tools.get_or_init(|| match store {
            Some(store) => Tools::provide_for(self.root(), self.target(), store),
            None => Tools::provide(self.root(), self.target()),
        })
    }
}

/// One run of one part.
#[derive(Debug)]
pub(crate) struct Session<'a> {
    pub(crate) context: &'a Context,
    /// The priority of the commands that it runs.
    pub(crate) priority: Priority,
    log: File,
    log_path: PathBuf,
    /// Failure messages.
    pub(crate) problems: Vec<String>,
    /// The name and message of each failed test, for the summary.
    pub(crate) failed_tests: Vec<String>,
    /// Messages that are not failures.
    pub(crate) notes: Vec<String>,
    /// What could not run, with the reason.
    pub(crate) skipped: Vec<String>,
    pub(crate) tally: Tally,
}

/// The result of one command.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) exit: Exit,
    pub(crate) output: String,
}

impl<'a> Session<'a> {
    pub(crate) fn new(context: &'a Context, part: &str, priority: Priority) -> Result<Self> {
        let dir = context.target().join("xtask");
        std::fs::create_dir_all(&dir)?;
        let log_path = dir.join(format!("{part}.log"));
        let log = File::options().create(true).truncate(true).read(true).write(true).open(&log_path)?;
        Ok(Self {
            context,
            priority,
            log,
            log_path,
            problems: Vec::new(),
            failed_tests: Vec::new(),
            notes: Vec::new(),
            skipped: Vec::new(),
            tally: Tally::default(),
        })
    }

    pub(crate) fn log_path(&self) -> &Path {
        self.context.workspace.short(&self.log_path)
    }

    /// Runs a command, records a problem if it fails, and returns whether it succeeded.
    pub(crate) fn run_checked(&mut self, command: &CommandLine) -> Result<bool> {
        let outcome = self.capture(command)?;
        Ok(self.record_outcome(command, &outcome))
    }

    /// Like `run_checked`, but does nothing if the same command has succeeded before, in any part.
    pub(crate) fn run_once(&mut self, command: &CommandLine) -> Result<bool> {
        self.context.steps.once(&command.to_string(), || self.run_checked(command))
    }

    /// Returns the log's path with another extension.
    pub(crate) fn log_path_with_extension(&self, extension: &str) -> PathBuf {
        self.log_path.with_extension(extension)
    }

    /// Logs a command that ran elsewhere.
    pub(crate) fn log(&mut self, command: &CommandLine, output: &str) -> Result<()> {
        self.log.seek(SeekFrom::End(0))?;
        Ok(write!(self.log, "$ {command}\n{output}")?)
    }

    fn record_outcome(&mut self, command: &CommandLine, Outcome { exit, output }: &Outcome) -> bool {
        self.tally += Tally::parse(output);
        self.skipped.extend(tally::skipped(output));
        self.failed_tests.extend(failed_tests::of_libtest(output));
        let is_success = *exit == Exit::Success;
        if !is_success {
            self.fail(command, "", output);
        }
        is_success
    }

    /// Runs a command and returns its outcome, without recording failures or counting tests.
    pub(crate) fn capture(&mut self, command: &CommandLine) -> Result<Outcome> {
        let start = self.log.seek(SeekFrom::End(0))?;
        writeln!(self.log, "$ {command}")?;
        // Incremental state takes gigabytes and slows a first build; only runs that follow an edit gain from it.
        let command = match self.context.tier {
            _ if std::env::var_os("CARGO_INCREMENTAL").is_some() => command.clone(),
            _ if !self.context.filter.is_empty() => command.clone(),
            Tier::Quick => command.clone(),
            Tier::Default | Tier::Full => command.clone().env("CARGO_INCREMENTAL", "0"),
        };
        let exit = command.priority(self.priority).run(self.context.root(), &self.log)?;
        self.log.seek(SeekFrom::Start(start))?;
        let mut output = Vec::new();
        self.log.read_to_end(&mut output)?;
        Ok(Outcome { exit, output: String::from_utf8_lossy(&output).into_owned() })
    }

    /// Like `capture`, for several commands with `parallelism` running in parallel. Logs them in order.
    pub(crate) fn capture_all(
        &mut self,
        commands: &[CommandLine],
        parallelism: usize,
    ) -> Result<Vec<Outcome>> {
        let root = self.context.root().to_owned();
        let next = AtomicUsize::new(0);
        let outcomes: Vec<OnceLock<Result<Outcome, String>>> =
            commands.iter().map(|_| OnceLock::new()).collect();
        std::thread::scope(|scope| {
            for _ in 0..parallelism.min(commands.len()) {
                scope.spawn(|| {
                    while let Some((command, outcome)) = {
                        let index = next.fetch_add(1, Ordering::Relaxed);
                        commands.get(index).zip(outcomes.get(index))
                    } {
                        outcome
                            .get_or_init(|| run_captured(command, &root).map_err(|error| error.to_string()));
                    }
                });
            }
        });
        let mut all = Vec::with_capacity(commands.len());
        for (command, outcome) in commands.iter().zip(outcomes) {
            let outcome = outcome.into_inner().unwrap_or_else(|| Err(format!("{command}: did not run")))?;
            self.log(command, &outcome.output)?;
            all.push(outcome);
        }
        Ok(all)
    }

    /// Runs a command that must succeed, saves its standard output next to the log, and returns that path.
    pub(crate) fn save_stdout(&mut self, command: &CommandLine, name: &str) -> Result<Option<String>> {
        let path = self.log_path_with_extension(name);
        let Outcome { exit, output } = self.capture(&command.clone().stdout_file(&path))?;
        if exit != Exit::Success {
            self.fail(command, "", &output);
            return Ok(None);
        }
        Ok(Some(path.to_string_lossy().into_owned()))
    }

    /// Records a problem with the end of a command's output and the shell line to rerun it.
    pub(crate) fn fail(&mut self, command: &CommandLine, reason: &str, output: &str) {
        let excerpt: String = excerpt(output).iter().map(|line| format!("{line}\n")).collect();
        let rerun = format!("to run it again:\n  {command}\nfull output: {}", self.log_path().display());
        self.problems.push(format!("{excerpt}{reason}{rerun}"));
    }
}

/// Runs a command with a temporary log.
pub(crate) fn run_captured(command: &CommandLine, dir: &Path) -> Result<Outcome> {
    let mut log = tempfile::tempfile()?;
    let exit = command.run(dir, &log)?;
    log.seek(SeekFrom::Start(0))?;
    let mut output = Vec::new();
    log.read_to_end(&mut output)?;
    Ok(Outcome { exit, output: String::from_utf8_lossy(&output).into_owned() })
}

/// The end of a failed command's output, without cargo's progress lines.
fn excerpt(output: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = output.lines().filter(|line| !line.is_empty() && !is_progress(line)).collect();
    lines.split_off(lines.len().saturating_sub(TAIL_LINES))
}

/// Returns whether a line is a cargo progress message.
fn is_progress(line: &str) -> bool {
    let prefixes = ["Compiling", "Checking", "Documenting", "Downloading", "Downloaded", "Fresh", "Blocking"];
    prefixes.iter().any(|prefix| line.trim_start().starts_with(prefix))
}

/// Formats a duration in seconds.
pub(crate) fn format_seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excerpt_keeps_the_last_lines() {
        let long: String = (0..100).map(|number| format!("{number}\n   Compiling x\n")).collect();
        assert_eq!(excerpt(&long).first(), Some(&"40"));
        assert_eq!(excerpt(&long).last(), Some(&"99"));
    }
}
