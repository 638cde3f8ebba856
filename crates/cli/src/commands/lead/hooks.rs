//! The hook wrapper for `--on-elected` and `--on-demoted`. It runs the first hook, then the command (or
//! waits), then the second hook.
//!
//! The wrapper is guarded and stopped like any command: it gets SIGTERM, and then has a grace period to
//! finish within the lease. `--on-demoted` therefore runs before another host can lead.

use std::ffi::{OsStr, OsString};
use std::io::{self, Read as _};
use std::os::unix::net::UnixStream;
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::context::settings;
use crate::output::exit;
use crate::output::log::Log;
use crate::process::launch::Launch;
use crate::sys::{ffi, os, processes, signals};

/// The first argument of a wrapper process. The parser and the help do not include it.
pub(crate) const FLAG: &str = "--switch";

/// The shell for the hooks.
const SHELL: &str = "/bin/sh";

/// The hooks for the start and end of a term.
#[derive(Debug, Clone, Default)]
pub(crate) struct Hooks {
    pub(crate) on_elected: Option<OsString>,
    pub(crate) on_demoted: Option<OsString>,
}

impl Hooks {
    pub(crate) fn are_set(&self) -> bool {
        self.on_elected.is_some() || self.on_demoted.is_some()
    }

    /// Wraps the command in these hooks. Returns it unchanged if there are none.
    pub(crate) fn wrap(&self, command: Vec<OsString>) -> Vec<OsString> {
        let Self { on_elected, on_demoted } = self;
        if !self.are_set() {
            return command;
        }
        let line = |line: &Option<OsString>| line.clone().unwrap_or_default();
        let log = Log::global().choice().unwrap_or_default();
        let prefix = [
            os::own_executable().into(),
            FLAG.into(),
            log.into(),
            line(on_elected),
            line(on_demoted),
            "--".into(),
        ];
        prefix.into_iter().chain(command).collect()
    }
}

/// Starts a hook, unless it is empty.
pub(crate) fn start(line: &OsStr) -> io::Result<Option<Child>> {
    if line.is_empty() {
        return Ok(None);
    }
    ffi::inherit_signals(&mut Command::new(SHELL)).arg("-c").arg(line).spawn().map(Some)
}

/// Entry point of the wrapper. Returns the exit code of the first step that failed.
pub(crate) fn main(argv: &[OsString]) -> u8 {
    let [_, _, log, on_elected, on_demoted, _, command @ ..] = argv else {
        crate::output::printer::print_error(
            "this flag is internal: `leasehold lead --on-elected` uses it to run its hooks",
        );
        return exit::USAGE;
    };
    // Log to the same destination as `lead`, or else to stderr.
    drop(settings::log(log.to_str().and_then(|log| log.parse().ok())));
    processes::set_own_name(c"leasehold-switch");
    let mut termination = match Termination::listen() {
        Ok(termination) => termination,
        Err(error) => {
            crate::output::printer::print_error(&format!("cannot catch signals: {error}"));
            return exit::BUG;
        }
    };
    let elected_code = wait_for_exit(start(on_elected), on_elected);
    let command_code = match (elected_code, command.split_first()) {
        (exit::OK, _) if termination.is_requested() => exit::OK,
        (exit::OK, Some((program, arguments))) => {
            let launch = Launch::new(program, arguments, &[], Some(rustix::process::getpid()));
            let command = launch.command();
            wait_for_exit(launch.spawn(command).map(Some), program)
        }
        (exit::OK, None) => termination.wait(),
        (failed, _) => failed,
    };
    // Run `--on-demoted` even if `--on-elected` failed partway.
    let mut demoted_code = wait_for_exit(start(on_demoted), on_demoted);
    if demoted_code == exit::signalled(libc::SIGTERM) {
        // The SIGTERM sent to the whole group may have hit the hook, so run it again.
        demoted_code = wait_for_exit(start(on_demoted), on_demoted);
    }
    if command_code == exit::OK { demoted_code } else { command_code }
}

/// Waits for a process and returns its exit code, or the code for its failure to start.
fn wait_for_exit(started: io::Result<Option<Child>>, name: &OsStr) -> u8 {
    let status = started.and_then(|child| child.map(|mut child| child.wait()).transpose());
    match status {
        Ok(status) => status.map_or(exit::OK, exit::from_status),
        Err(error) => {
            crate::output::printer::print_error(&format!(
                "{}: {error}",
                leasehold_query::format::quoted(name)
            ));
            if error.kind() == io::ErrorKind::NotFound { exit::NOT_FOUND } else { exit::NOT_EXECUTABLE }
        }
    }
}

/// Tracks termination signals.
struct Termination {
    signal: Arc<AtomicUsize>,
    reader: UnixStream,
}

impl Termination {
    fn listen() -> io::Result<Self> {
        let signal = Arc::new(AtomicUsize::new(0));
        let (reader, writer) = UnixStream::pair()?;
        for number in signals::TERMINATING.into_iter().filter(|number| !ffi::is_ignored(*number)) {
            signal_hook::flag::register_usize(number, signal.clone(), usize::try_from(number).unwrap_or(0))?;
            signal_hook::low_level::pipe::register(number, writer.try_clone()?)?;
        }
        ffi::set_blocked(signals::TERMINATING, false);
        // These are meant for the command.
        ffi::set_blocked([libc::SIGUSR1, libc::SIGUSR2].into_iter().chain(signals::uncommon()), true);
        Ok(Self { signal, reader })
    }

    fn is_requested(&self) -> bool {
        self.signal.load(Ordering::SeqCst) != 0
    }

    /// Waits for a termination signal. Returns 0 for SIGTERM, and 128 plus the signal number otherwise.
    fn wait(&mut self) -> u8 {
        while !self.is_requested() {
            // An interrupted read is expected here.
            let _ = self.reader.read(&mut [0; 16]);
        }
        match i32::try_from(self.signal.load(Ordering::SeqCst)) {
            Ok(libc::SIGTERM) | Err(_) => exit::OK,
            Ok(number) => exit::signalled(number),
        }
    }
}
