//! Runs a command with its output in a log, and formats it as a shell line for rerunning.

use std::ffi::OsString;
use std::fmt;
use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use crate::Result;
use crate::stopwatch::Stopwatch;

static INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Makes Ctrl-C stop the running commands, which have process groups of their own and do not receive it.
pub(crate) fn catch_interrupts() -> Result<()> {
    for signal in [SIGHUP, SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&INTERRUPTED))?;
    }
    Ok(())
}

pub(crate) fn interrupted() -> bool {
    INTERRUPTED.load(Ordering::Relaxed)
}

/// A command line that can be run and displayed.
#[derive(Debug, Clone)]
pub(crate) struct Line {
    program: String,
    args: Vec<String>,
    envs: Vec<(String, String)>,
    unshown_envs: Vec<(String, String)>,
    deadline: Option<Duration>,
    path: Option<PathBuf>,
    folder: Option<PathBuf>,
    /// The file for standard output, if it does not go to the log.
    answers: Option<PathBuf>,
}

/// How a command ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ended {
    Well,
    Badly,
    /// It was stopped at its deadline.
    Late,
}

/// Returns the package variables set by `cargo run`. Remove them before starting cargo: otherwise build
/// scripts that read them rerun after every manual build and trigger recompilation.
pub(crate) fn told_by_cargo() -> impl Iterator<Item = OsString> {
    let is_told = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    std::env::vars_os().map(|(name, _)| name).filter(move |name| name.to_str().is_some_and(is_told))
}

impl Line {
    pub(crate) fn new(program: &str) -> Self {
        Self {
            program: program.to_owned(),
            args: Vec::new(),
            envs: Vec::new(),
            unshown_envs: Vec::new(),
            deadline: None,
            path: None,
            folder: None,
            answers: None,
        }
    }

    /// Creates a `cargo` command with these space-separated arguments.
    pub(crate) fn cargo(words: &str) -> Self {
        Self::new("cargo").args(words.split_whitespace())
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
    pub(crate) fn unshown_env(mut self, name: &str, value: &str) -> Self {
        self.unshown_envs.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets a timeout, after which the command's process group is killed.
    pub(crate) fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = Some(deadline);
        self
    }

    /// Prepends a directory to `PATH`.
    pub(crate) fn path(mut self, folder: Option<&Path>) -> Self {
        self.path = folder.map(Path::to_owned);
        self
    }

    /// Runs it in this directory instead of the caller's.
    pub(crate) fn folder(mut self, folder: &Path) -> Self {
        self.folder = Some(folder.to_owned());
        self
    }

    /// Redirects standard output to `file`. Standard error still goes to the log.
    pub(crate) fn answers(mut self, file: &Path) -> Self {
        self.answers = Some(file.to_owned());
        self
    }

    /// Runs the command in `folder` and writes its output to `log`.
    pub(crate) fn run(&self, folder: &Path, log: &File) -> Result<Ended> {
        let mut command = Command::new(&self.program);
        told_by_cargo().for_each(|name| _ = command.env_remove(name));
        // The output is parsed, and a developer's own store settings must not reach a test.
        command.env("CARGO_TERM_COLOR", "never").env_remove("LEASEHOLD_STORE").env_remove("LEASEHOLD_SCOPE");
        command.args(&self.args).envs(self.envs.iter().chain(&self.unshown_envs).cloned());
        command.current_dir(self.folder.as_deref().unwrap_or(folder)).stdin(Stdio::null());
        let answers = self.answers.as_ref().map_or_else(|| log.try_clone(), File::create)?;
        command.stdout(answers).stderr(log.try_clone()?);
        if let Some(extra) = &self.path {
            command.env("PATH", with_folder(extra)?);
        }
        // Use a new process group, so that the command's children can be killed with it.
        let mut child =
            command.process_group(0).spawn().map_err(|error| format!("{}: {error}", self.program))?;
        let watch = Stopwatch::start();
        loop {
            if let Some(status) = child.try_wait()? {
                return Ok(Ended::of(status));
            }
            if interrupted() || self.deadline.is_some_and(|deadline| watch.elapsed() >= deadline) {
                end_group(&mut child)?;
                return Ok(Ended::Late);
            }
            // Most tests take a few milliseconds.
            std::thread::sleep(
                (watch.elapsed() / 10).clamp(Duration::from_millis(2), Duration::from_millis(50)),
            );
        }
    }
}

fn with_folder(extra: &Path) -> Result<OsString> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    Ok(std::env::join_paths([extra.to_owned()].into_iter().chain(std::env::split_paths(&path)))?)
}

fn end_group(child: &mut Child) -> Result<()> {
    if let Some(group) = i32::try_from(child.id()).ok().and_then(rustix::process::Pid::from_raw) {
        match rustix::process::kill_process_group(group, rustix::process::Signal::KILL) {
            // It may have ended by itself meanwhile.
            Ok(()) | Err(rustix::io::Errno::SRCH) => {}
            Err(error) => return Err(error.into()),
        }
    }
    child.wait()?;
    Ok(())
}

impl Ended {
    fn of(status: ExitStatus) -> Self {
        if status.success() { Self::Well } else { Self::Badly }
    }
}

impl fmt::Display for Line {
    /// Formats the command as a shell line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(folder) = &self.folder {
            write!(f, "cd {} && ", quoted(&folder.to_string_lossy()))?;
        }
        for (name, value) in &self.envs {
            write!(f, "{name}={} ", quoted(value))?;
        }
        f.write_str(&quoted(&self.program))?;
        self.args.iter().try_for_each(|arg| write!(f, " {}", quoted(arg)))
    }
}

fn quoted(word: &str) -> String {
    let harmless = |char: char| char.is_ascii_alphanumeric() || "-_./=:,@%+".contains(char);
    if !word.is_empty() && word.chars().all(harmless) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_ready_for_a_shell() {
        let line = Line::cargo("test -p x").args(["it's"]).env("RUSTFLAGS", "--cfg y");
        assert_eq!(line.to_string(), r"RUSTFLAGS='--cfg y' cargo test -p x 'it'\''s'");
    }

    #[test]
    fn what_hangs_is_stopped_with_all_that_it_started() {
        let (folder, log) = (std::env::temp_dir(), tempfile::tempfile().unwrap());
        let hangs = Line::new("sh").args(["-c", "sleep 60 & wait"]).deadline(Duration::from_millis(50));
        let watch = Stopwatch::start();
        assert_eq!(hangs.run(&folder, &log).unwrap(), Ended::Late);
        assert!(watch.elapsed() < Duration::from_secs(30));
        assert_eq!(Line::new("false").run(&folder, &log).unwrap(), Ended::Badly);
        assert_eq!(
            Line::new("true").deadline(Duration::from_secs(30)).run(&folder, &log).unwrap(),
            Ended::Well
        );
    }
}
