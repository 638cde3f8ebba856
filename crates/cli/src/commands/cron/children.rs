//! The running `leasehold run` processes of a scheduler.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Child;
use std::sync::Arc;

use leasehold::jobs::schedule::Firing;
use rustix::process::{Pid, Signal, kill_process};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::table::Entry;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::process::guard::orphans;
use crate::runner::plan::options::FIRING_VARIABLE;
use crate::runner::systemd;
use crate::sys::ffi;

/// The right to start one process.
pub(super) type Turn = OwnedSemaphorePermit;

struct Running {
    child: Child,
    /// Names the job and its firing.
    title: String,
    _turn: Turn,
    /// Closes when the process has exited.
    _exited: oneshot::Sender<()>,
}

/// They outlive the table that started them.
pub(super) struct Children {
    program: PathBuf,
    turns: Arc<Semaphore>,
    running: RefCell<HashMap<Pid, Running>>,
    printer: Printer,
}

impl Children {
    pub(super) fn new(max_running: u16, printer: Printer) -> io::Result<Self> {
        let turns = Arc::new(Semaphore::new(max_running.into()));
        Ok(Self { program: std::env::current_exe()?, turns, running: RefCell::default(), printer })
    }

    /// Returns a turn if fewer than the maximum are running.
    pub(super) fn free_turn(&self) -> Option<Turn> {
        self.turns.clone().try_acquire_owned().ok()
    }

    /// Waits for a turn, in the order of the requests.
    pub(super) async fn next_turn(&self) -> Option<Turn> {
        self.turns.clone().acquire_owned().await.ok()
    }

    /// Starts the line's `run`, and returns a future that ends when that has exited.
    pub(super) fn start(
        &self,
        entry: &Entry,
        firing: &Firing,
        turn: Turn,
    ) -> io::Result<oneshot::Receiver<()>> {
        let verbosity = if self.printer.level < 0 { "-q" } else { "-v" };
        let flags = vec![verbosity; self.printer.level.unsigned_abs().into()];
        let mut process = entry.command.process(&self.program, &flags)?;
        process.env(FIRING_VARIABLE, serde_json::to_string(firing)?);
        for name in systemd::VARIABLES {
            process.env_remove(name);
        }
        // In a group of its own, it gets a Ctrl-C once, from the scheduler.
        let child = process.process_group(0).spawn()?;
        let pid = ffi::pid_of(&child).ok_or(io::ErrorKind::NotFound)?;
        let title = format!("{}: the run for {}", entry.job.name, entry.job.firings.format(firing.at()));
        let (sender, exited) = oneshot::channel();
        self.running.borrow_mut().insert(pid, Running { child, title, _turn: turn, _exited: sender });
        Ok(exited)
    }

    /// Collects the processes that have exited, and as process 1 also the orphans of others.
    pub(super) fn reap(&self) {
        let mut running = self.running.borrow_mut();
        running.retain(|_, Running { child, title, .. }| match child.try_wait() {
            Ok(None) => true,
            Ok(Some(status)) if !status.success() => {
                self.printer.warn(format_args!("{title} ended with exit code {}", exit::from_status(status)));
                false
            }
            Ok(Some(_)) | Err(_) => false,
        });
        orphans::reap_as_init(&running.keys().copied().collect::<Vec<_>>());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.borrow().is_empty()
    }

    /// Sends a signal to each `run`, which passes it on to its command.
    pub(super) fn forward(&self, signal: Signal) {
        for pid in self.running.borrow().keys() {
            // It has not been reaped, so its pid is still its own.
            let _ = kill_process(*pid, signal);
        }
    }
}
