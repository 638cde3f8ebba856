//! The running scheduler: one task for each line, and its signals.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use leasehold::config::exact;
use leasehold::jobs::schedule::{Firing, Launcher, Progress, Scheduler, TryResult};
use leasehold::{Clock, Code, Leasehold, LockName};
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind, signal};
use tokio::task::JoinSet;

use super::children::{Children, Turn};
use super::plain;
use super::reload::Reloads;
use super::stores::{Connection, Stores};
use super::table::{Entry, Source};
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::runner::run::prepare_system;
use crate::sys::ffi;

/// The lines that are being scheduled. Dropping it starts nothing more, and leaves the runs alone.
#[derive(Default)]
struct Table {
    tasks: JoinSet<()>,
    stores: Stores,
    /// By store, name and schedule.
    progress: HashMap<String, Progress>,
    names: BTreeSet<LockName>,
    /// Whether this table or an earlier one has had a plain line.
    has_had_plain_line: bool,
}

/// The signals that end the scheduler.
struct Stops {
    terminate: unix::Signal,
    interrupt: unix::Signal,
    quit: unix::Signal,
}

impl Stops {
    fn catch() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            quit: signal(SignalKind::quit())?,
        })
    }

    async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.terminate.recv() => Signal::TERM,
            _ = self.interrupt.recv() => Signal::INT,
            _ = self.quit.recv() => Signal::QUIT,
        }
    }
}

/// Schedules the file's jobs. Returns after a termination signal, once the runs have exited.
pub(super) async fn run(
    source: &Source,
    max_running: u16,
    drain: Duration,
    printer: Printer,
) -> Result<(), Failure> {
    let failed = |error| Failure::new(Code::BUG, exit::BUG, format!("cannot set up the scheduler: {error}"));
    let mut stops = Stops::catch().map_err(failed)?;
    let reloads = Reloads::catch().map_err(failed)?;
    let mut exits = signal(SignalKind::child()).map_err(failed)?;
    ffi::set_blocked([libc::SIGCHLD], false);
    prepare_system(printer)?;
    let children = Rc::new(Children::new(max_running, printer).map_err(failed)?);
    let reap = async {
        loop {
            children.reap();
            exits.recv().await;
        }
    };
    let mut stop = tokio::select! {
        biased;
        stop = stops.next() => stop,
        never = reap => never,
        ended = schedule(source, &children, reloads, printer) => ended?,
    };
    children.reap();
    if stop == Signal::TERM && !drain.is_zero() && !children.is_empty() {
        printer.notice("", format_args!("waiting up to {} for the running jobs", exact(drain)));
        let mut drained = pin!(tokio::time::sleep(drain));
        while !children.is_empty() {
            tokio::select! {
                () = &mut drained => break,
                next = stops.next() => {
                    stop = next;
                    break;
                }
                _ = exits.recv() => children.reap(),
            }
        }
    }
    children.forward(stop);
    while !children.is_empty() {
        tokio::select! {
            stop = stops.next() => children.forward(stop),
            _ = exits.recv() => children.reap(),
        }
    }
    Ok(())
}

/// Loads the file, and again at each reload. Returns the signal for the runs if the terminal has closed.
async fn schedule(
    source: &Source,
    children: &Rc<Children>,
    mut reloads: Reloads,
    printer: Printer,
) -> Result<Signal, Failure> {
    let mut table = Table::default();
    table.load(source, &reloads.first(source)?, children, printer).await?;
    loop {
        let loaded = match reloads.next(source, printer).await {
            Some(Ok(text)) => table.load(source, &text, children, printer).await,
            Some(Err(failure)) => Err(failure),
            None => return Ok(Signal::HUP),
        };
        if let Err(mut failure) = loaded {
            failure.rows.retain(|(label, _)| *label != "effect");
            printer.error(&failure.row("effect", "the jobs from before the reload stay scheduled"));
        }
    }
}

impl Table {
    /// Replaces the lines with those of the file. A line with the same name and schedule carries on where it was.
    async fn load(
        &mut self,
        source: &Source,
        text: &str,
        children: &Rc<Children>,
        printer: Printer,
    ) -> Result<(), Failure> {
        let now = Clock::system().wall_micros();
        let entries: Vec<_> = source.load(text, printer)?.into_iter().map(Rc::new).collect();
        let stores = self.stores.for_table(&entries, printer).await?;
        if entries.is_empty() {
            printer.warn(source.no_job());
        }
        let has_had_plain_line =
            self.has_had_plain_line || entries.iter().any(|entry| entry.command.is_plain);
        if has_had_plain_line && !self.has_had_plain_line {
            printer.notice("", plain::NOTICE);
        }
        let mut next = Self { stores, has_had_plain_line, ..Self::default() };
        for entry in entries {
            let key = format!("{} {} {}", entry.location(), entry.job.name, entry.schedule());
            let progress = self.progress.remove(&key).unwrap_or_else(|| Progress::new(now));
            next.progress.insert(key, progress.clone());
            next.names.insert(entry.job.name.clone());
            if let Some(connection) = next.stores.find(&entry) {
                let line = Line { entry, progress, children: children.clone(), printer };
                next.tasks.spawn_local(line.run(connection));
            }
        }
        for name in self.names.difference(&next.names) {
            let text = format!(
                "{name} is no longer scheduled here; to end its alerts, run leasehold jobs retire {name}"
            );
            printer.notice("", text);
        }
        *self = next;
        let count = self.tasks.len();
        let jobs = if count == 1 { "job" } else { "jobs" };
        printer.notice("", format_args!("scheduling {count} {jobs} from {}", source.file.display()));
        Ok(())
    }
}

/// The task of one line.
struct Line {
    entry: Rc<Entry>,
    progress: Progress,
    children: Rc<Children>,
    printer: Printer,
}

impl Line {
    async fn run(self, connection: Connection) {
        let client = if self.entry.runs_without_store {
            // Such a line has no standby, so until the store is reached it needs a client only for its timers.
            tokio::select! {
                biased;
                client = connection => client,
                () = async { Box::pin(self.start_runs(Leasehold::memory())).await } => return,
            }
        } else {
            connection.await
        };
        Box::pin(self.start_runs(client)).await;
    }

    async fn start_runs(&self, client: Leasehold) {
        let printer = self.printer;
        let warn = move |text: &str| printer.warn(text);
        match Scheduler::new(client, self.entry.job.clone(), self.progress.clone(), warn) {
            Ok(mut scheduler) => scheduler.run(self).await,
            Err(error) => printer.error(&error.into()),
        }
    }
}

impl Launcher for Line {
    type Turn = Turn;

    fn free_turn(&self) -> Option<Turn> {
        self.children.free_turn()
    }

    async fn next_turn(&self) -> Option<Turn> {
        self.children.next_turn(&self.entry).await
    }

    fn can_take_over(&self) -> bool {
        self.entry.may_take_over && self.children.has_own_program()
    }

    fn start(&self, firing: &Firing, turn: Turn) -> impl Future<Output = TryResult> {
        let started = self.children.start(&self.entry, firing, turn);
        if let Err(error) = &started {
            self.printer.warn(format_args!("{}: cannot start its run: {error}", self.entry.job.name));
        }
        async move {
            match started {
                Ok((pid, exited)) => match exited.await {
                    Ok(code) => TryResult::Exited { pid, code },
                    Err(_) => TryResult::Unknown,
                },
                Err(error) => TryResult::Failed(format!("could not start: {}", error.kind())),
            }
        }
    }
}
