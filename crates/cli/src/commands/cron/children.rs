//! The running processes of a scheduler: a `leasehold run` for each job, and a supervisor for each `@reboot` line.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::{Child, Command};
use std::sync::Arc;
use std::time::Duration;

use leasehold::LockName;
use leasehold::jobs::schedule::Firing;
use rustix::process::{Pid, Resource, Signal, getrlimit, kill_process};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::entry::Entry;
use super::line::LineCommand;
use super::reboot::{RebootLine, supervisor};
use crate::output::exit;
use crate::output::printer::Printer;
use crate::process::guard::orphans;
use crate::runner::failure_note::FailureNote;
use crate::runner::plan::options::FIRING_VARIABLE;
use crate::runner::systemd;
use crate::sys::{ffi, os};

const LONG_WAIT: Duration = Duration::from_secs(60);

/// The right to start one process.
pub(super) type Turn = OwnedSemaphorePermit;

struct Running {
    child: Child,
    job: LockName,
    /// Names the job, its line and its firing.
    title: String,
    note: Option<FailureNote>,
    /// `None` once its work is over. A run that only waits for one store must not hold up the lines that need no store, or another.
    turn: Option<Turn>,
    exit_code: oneshot::Sender<u8>,
}

/// The supervisor of an `@reboot` line. It takes no turn, because a daemon would never give that back.
struct Supervisor {
    child: Child,
    title: String,
    /// It stops its line when this is closed.
    _socket: UnixStream,
}

/// A file's inode, and when it was modified.
type FileVersion = (u64, i64, i64);

fn version_of(path: &Path) -> Option<FileVersion> {
    let metadata = path.metadata().ok()?;
    Some((metadata.ino(), metadata.mtime(), metadata.mtime_nsec()))
}

/// They outlive the table that started them.
pub(super) struct Children {
    program: PathBuf,
    /// The version of that file at the start.
    version: Option<FileVersion>,
    turns: Arc<Semaphore>,
    running: RefCell<HashMap<Pid, Running>>,
    supervisors: RefCell<HashMap<Pid, Supervisor>>,
    /// The jobs of the current table.
    scheduled: RefCell<BTreeSet<LockName>>,
    has_warned: Cell<bool>,
    printer: Printer,
}

impl Children {
    pub(super) fn new(max_running: u16, printer: Printer) -> io::Result<Self> {
        let turns = Arc::new(Semaphore::new(max_running.into()));
        let program = std::env::current_exe()?;
        Ok(Self {
            version: version_of(&program),
            program,
            turns,
            running: RefCell::default(),
            supervisors: RefCell::default(),
            scheduled: RefCell::default(),
            has_warned: Cell::default(),
            printer,
        })
    }

    /// Notes which jobs the table has after a load.
    pub(super) fn set_scheduled(&self, jobs: BTreeSet<LockName>) {
        self.scheduled.replace(jobs);
    }

    /// Returns whether the executable is still the scheduler's own. Another version may not take over a lease.
    pub(super) fn has_own_program(&self) -> bool {
        version_of(&self.program) == self.version
    }

    /// Returns a turn if fewer than the maximum are running.
    pub(super) fn free_turn(&self) -> Option<Turn> {
        let turn = self.turns.clone().try_acquire_owned().ok()?;
        self.has_warned.set(false);
        Some(turn)
    }

    /// Waits for a turn, in the order of the requests. Warns if that takes long, once until the queue is empty.
    pub(super) async fn next_turn(&self, entry: &Entry) -> Option<Turn> {
        let mut turn = pin!(self.turns.clone().acquire_owned());
        if let Ok(turn) = tokio::time::timeout(LONG_WAIT, &mut turn).await {
            return turn.ok();
        }
        if !self.has_warned.replace(true) {
            self.printer.warn(format_args!(
                "{} has waited a minute to start, because as many jobs are running as --max-running allows",
                entry.job.name
            ));
        }
        turn.await.ok()
    }

    /// Starts the line's `run`, and returns its pid and a future for its exit code.
    pub(super) fn start(
        &self,
        entry: &Entry,
        firing: &Firing,
        turn: Turn,
    ) -> io::Result<(u32, oneshot::Receiver<u8>)> {
        let mut process = self.process(&entry.command)?;
        process.env(FIRING_VARIABLE, serde_json::to_string(firing)?);
        let (child, note) = if self.may_take_note() {
            let (child, note) = FailureNote::spawn(&mut process)?;
            (child, Some(note))
        } else {
            (process.spawn()?, None)
        };
        let pid = ffi::pid_of(&child).ok_or(io::ErrorKind::NotFound)?;
        let origin = entry.job.line.as_ref().map_or("", |line| &line.origin);
        let title =
            format!("{} ({origin}): the run for {}", entry.job.name, entry.job.firings.describe(firing.at()));
        let (sender, exited) = oneshot::channel();
        let id = child.id();
        let job = entry.job.name.clone();
        let running = Running { child, job, title, note, turn: Some(turn), exit_code: sender };
        self.running.borrow_mut().insert(pid, running);
        Ok((id, exited))
    }

    /// Starts the supervisor of an `@reboot` line.
    pub(super) fn start_reboot_line(&self, line: &RebootLine) -> io::Result<()> {
        let (child, socket) = supervisor::spawn(&mut self.process(&line.command)?)?;
        let pid = ffi::pid_of(&child).ok_or(io::ErrorKind::NotFound)?;
        let supervisor = Supervisor { child, title: line.title.clone(), _socket: socket };
        self.supervisors.borrow_mut().insert(pid, supervisor);
        Ok(())
    }

    fn process(&self, command: &LineCommand) -> io::Result<Command> {
        let verbosity = if self.printer.level < 0 { "-q" } else { "-v" };
        let flags = vec![verbosity; self.printer.level.unsigned_abs().into()];
        // An upgrade may have removed the folder of this version.
        let program = if self.program.exists() { self.program.clone() } else { os::removed_executable() };
        let mut process = command.process(&program, &flags)?;
        for name in systemd::VARIABLES {
            process.env_remove(name);
        }
        // In a group of its own, it gets a Ctrl-C once, from the scheduler.
        process.process_group(0);
        Ok(process)
    }

    /// Returns whether the next run gets a socket for its note. Without one, it logs the note itself.
    ///
    /// A large `--max-running` must not use up the descriptors, so the sockets get a quarter of them.
    fn may_take_note(&self) -> bool {
        let sockets = self.running.borrow().values().filter(|run| run.note.is_some()).count();
        getrlimit(Resource::Nofile).current.is_none_or(|limit| (sockets as u64) < limit / 4)
    }

    /// Collects the processes that have exited, and as process 1 also the orphans of others. Also frees the turns of those
    /// whose work is over.
    pub(super) fn reap(&self) {
        let mut running = self.running.borrow_mut();
        let exited = running.extract_if(|_, run| !matches!(run.child.try_wait(), Ok(None)));
        for (_, Running { mut child, job, title, note, exit_code, .. }) in exited {
            let code = child.wait().map_or(exit::BUG, exit::from_status);
            match note.and_then(FailureNote::read) {
                // The run's note would promise a next start, and advise a trigger.
                Some(_) if !self.scheduled.borrow().contains(&job) => self.printer.warn(format_args!(
                    "{title} ended with exit code {code}; it is no longer scheduled here"
                )),
                Some(note) => self.printer.warn(format_args!("{title} ended with exit code {code}: {note}")),
                None if code == exit::OK => {}
                None => self.printer.warn(format_args!("{title} ended with exit code {code}")),
            }
            // Its line may not wait for it, or may have been reloaded.
            let _ = exit_code.send(code);
        }
        for run in running.values_mut() {
            if run.note.as_mut().is_some_and(FailureNote::has_ended) {
                run.turn = None;
            }
        }
        let mut supervisors = self.supervisors.borrow_mut();
        let exited = supervisors.extract_if(|_, it| !matches!(it.child.try_wait(), Ok(None)));
        for (_, Supervisor { mut child, title, .. }) in exited {
            // It has logged a failure of the line itself. A stop may have come before it could catch signals.
            let code = child.wait().map_or(exit::BUG, exit::from_status);
            if code != exit::OK && code != exit::signalled(libc::SIGTERM) {
                self.printer.warn(format_args!("{title}: its supervisor ended with exit code {code}"));
            }
        }
        orphans::reap_as_init(&running.keys().chain(supervisors.keys()).copied().collect::<Vec<_>>());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.borrow().is_empty() && self.supervisors.borrow().is_empty()
    }

    /// Returns whether the work of any run is not over.
    pub(super) fn has_work(&self) -> bool {
        self.running.borrow().values().any(|run| run.turn.is_some())
    }

    /// Sends a signal to each `run`, which passes it on to its command. An `@reboot` line always gets SIGTERM.
    pub(super) fn forward(&self, signal: Signal) {
        for pid in self.running.borrow().keys() {
            // It has not been reaped, so its pid is still its own.
            let _ = kill_process(*pid, signal);
        }
        for pid in self.supervisors.borrow().keys() {
            let _ = kill_process(*pid, Signal::TERM);
        }
    }
}
