//! Runs a command with its output in a log, and formats it as a shell line for rerunning.

use std::ffi::OsString;
use std::fmt;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use shell_words::quote;

use crate::stopwatch::Stopwatch;
use crate::{Result, idle_priority, sys};

static INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Makes Ctrl-C stop the running commands, which have process groups of their own and do not receive it.
pub(crate) fn catch_interrupts() -> Result<()> {
    for &signal in sys::INTERRUPTS {
        signal_hook::flag::register(signal, Arc::clone(&INTERRUPTED))?;
    }
    Ok(())
}

pub(crate) fn interrupted() -> bool {
    INTERRUPTED.load(Ordering::Relaxed)
}

/// A command line that can be run and displayed.
#[derive(Debug, Clone)]
pub(crate) struct CommandLine {
    program: String,
    args: Vec<String>,
    envs: Vec<(String, String)>,
    hidden_envs: Vec<(String, String)>,
    inherits_env: bool,
    timeout: Option<Duration>,
    priority: Priority,
    path_prefix: Option<PathBuf>,
    dir: Option<PathBuf>,
    /// The file for standard output, if it does not go to the log.
    stdout_file: Option<PathBuf>,
}

/// How much processor time a command gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Priority {
    Normal,
    /// Only what all other commands leave unused.
    Idle,
}

/// How a command ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exit {
    Success,
    Failure,
    /// It was killed at its timeout.
    TimedOut,
}

/// Returns the package variables set by `cargo run`. Remove them before starting cargo: otherwise build
/// scripts that read them rerun after every manual build and trigger recompilation.
pub(crate) fn cargo_package_vars() -> impl Iterator<Item = OsString> {
    let is_package_var = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    std::env::vars_os().map(|(name, _)| name).filter(move |name| name.to_str().is_some_and(is_package_var))
}

impl CommandLine {
    pub(crate) fn new(program: &str) -> Self {
        Self {
            program: program.to_owned(),
            args: Vec::new(),
            envs: Vec::new(),
            hidden_envs: Vec::new(),
            inherits_env: true,
            timeout: None,
            priority: Priority::Normal,
            path_prefix: None,
            dir: None,
            stdout_file: None,
        }
    }

    /// Creates a `cargo` command with these space-separated arguments.
    pub(crate) fn cargo(args: &str) -> Self {
        Self::new("cargo").args(args.split_whitespace())
    }

    pub(crate) fn args<S: Into<String>>(mut self, args: impl IntoIterator<Item = S>) -> Self {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    pub(crate) fn env(mut self, name: &str, value: impl Into<String>) -> Self {
        self.envs.push((name.to_owned(), value.into()));
        self
    }

    /// Sets a variable that is not needed to run the command again by hand.
    pub(crate) fn hidden_env(mut self, name: &str, value: &str) -> Self {
        self.hidden_envs.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Gives the command only the variables that are set on it.
    pub(crate) fn without_inherited_env(mut self) -> Self {
        self.inherits_env = false;
        self
    }

    /// Sets a timeout, after which the command's process group is killed.
    pub(crate) fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    pub(crate) fn priority(mut self, priority: Priority) -> Self {
        self.priority = priority;
        self
    }

    /// Prepends a directory to `PATH`.
    pub(crate) fn prepend_path(mut self, dir: Option<&Path>) -> Self {
        self.path_prefix = dir.map(Path::to_owned);
        self
    }

    /// Runs it in this directory instead of the caller's.
    pub(crate) fn current_dir(mut self, dir: &Path) -> Self {
        self.dir = Some(dir.to_owned());
        self
    }

    /// Redirects standard output to `file`. Standard error still goes to the log.
    pub(crate) fn stdout_file(mut self, file: &Path) -> Self {
        self.stdout_file = Some(file.to_owned());
        self
    }

    /// Returns the program in a new process group, so that its children can be killed with it.
    fn in_new_group(&self) -> Command {
        if self.priority == Priority::Idle {
            return idle_priority::command(&self.program);
        }
        let mut command = Command::new(&self.program);
        sys::in_new_group(&mut command);
        command
    }

    /// Runs the command in `dir` and writes its output to `log`.
    pub(crate) fn run(&self, dir: &Path, mut log: &File) -> Result<Exit> {
        let mut command = self.in_new_group();
        if !self.inherits_env {
            command.env_clear();
        }
        for name in cargo_package_vars() {
            command.env_remove(name);
        }
        // The output is parsed, and a developer's own store settings must not reach a test.
        command.env("CARGO_TERM_COLOR", "never").env_remove("LEASEHOLD_STORE").env_remove("LEASEHOLD_SCOPE");
        command.args(&self.args).envs(self.envs.iter().chain(&self.hidden_envs).cloned());
        command.current_dir(self.dir.as_deref().unwrap_or(dir)).stdin(Stdio::null());
        let stdout = self.stdout_file.as_ref().map_or_else(|| log.try_clone(), File::create)?;
        command.stdout(stdout).stderr(log.try_clone()?);
        if let Some(prefix) = &self.path_prefix {
            prepend_path(&mut command, prefix)?;
        }
        let mut child = command.spawn().map_err(|error| format!("{}: {error}", self.program))?;
        let stopwatch = Stopwatch::start();
        loop {
            if let Some(status) = child.try_wait()? {
                return Ok(Exit::from_status(status));
            }
            if interrupted() || self.timeout.is_some_and(|timeout| stopwatch.elapsed() >= timeout) {
                sys::kill_group(child.id())?;
                // A command of idle priority may not have made its group yet.
                child.kill()?;
                child.wait()?;
                if !interrupted() {
                    // A killed command's output just ends, often in the middle of a line.
                    writeln!(log, "\ntime limit exceeded after {} s", stopwatch.elapsed().as_secs())?;
                }
                return Ok(Exit::TimedOut);
            }
            // Most tests take a few milliseconds.
            std::thread::sleep(
                (stopwatch.elapsed() / 10).clamp(Duration::from_millis(2), Duration::from_millis(50)),
            );
        }
    }
}

/// Puts `dir` first on a command's `PATH`.
pub(crate) fn prepend_path(command: &mut Command, dir: &Path) -> Result<()> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = [dir.to_owned()].into_iter().chain(std::env::split_paths(&path));
    command.env("PATH", std::env::join_paths(dirs)?);
    Ok(())
}

impl Exit {
    fn from_status(status: ExitStatus) -> Self {
        if status.success() { Self::Success } else { Self::Failure }
    }
}

impl fmt::Display for CommandLine {
    /// Formats the command as a shell line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(dir) = &self.dir {
            write!(f, "cd {} && ", quote(&dir.to_string_lossy()))?;
        }
        if !self.inherits_env {
            f.write_str("env -i ")?;
        }
        for (name, value) in &self.envs {
            write!(f, "{name}={} ", quote(value))?;
        }
        f.write_str(&quote(&self.program))?;
        self.args.iter().try_for_each(|arg| write!(f, " {}", quote(arg)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn displays_as_a_quoted_shell_line() {
        let line = CommandLine::cargo("test -p x").args(["it's"]).env("RUSTFLAGS", "--cfg y");
        assert_eq!(line.to_string(), r"RUSTFLAGS='--cfg y' cargo test -p x 'it'\''s'");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_command_of_idle_priority_keeps_its_arguments_and_result() {
        let (log, path) = tempfile::NamedTempFile::new().unwrap().into_parts();
        let script = ["-c", r#"chrt --pid $$; echo "$0"; exit 3"#, "two words"];
        let command = CommandLine::new("sh").args(script).priority(Priority::Idle);
        assert_eq!(command.run(&std::env::temp_dir(), &log).unwrap(), Exit::Failure);
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.contains("SCHED_IDLE") && text.ends_with("\ntwo words\n"), "{text}");
    }

    #[test]
    fn timeout_kills_the_process_group() {
        let dir = std::env::temp_dir();
        let (log, path) = tempfile::NamedTempFile::new().unwrap().into_parts();
        let hanging =
            CommandLine::new("sh").args(["-c", "sleep 60 & wait"]).timeout(Duration::from_millis(50));
        let stopwatch = Stopwatch::start();
        assert_eq!(hanging.run(&dir, &log).unwrap(), Exit::TimedOut);
        assert!(stopwatch.elapsed() < Duration::from_secs(30));
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.starts_with("\ntime limit exceeded after "), "{text}");
        assert_eq!(CommandLine::new("false").run(&dir, &log).unwrap(), Exit::Failure);
        assert_eq!(
            CommandLine::new("true").timeout(Duration::from_secs(30)).run(&dir, &log).unwrap(),
            Exit::Success
        );
    }
}
