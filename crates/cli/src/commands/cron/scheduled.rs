//! The lines that are being scheduled, each in a task of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold::jobs::schedule::{
    Firing, Launcher, Occasion, Progress, ScheduledJob, Scheduler, Table, TableLine, TryResult,
};
use leasehold::{Clock, Leasehold, LockName};
use tokio::task::JoinSet;

use super::children::{Children, Turn};
use super::plain;
use super::stores::{Connection, Stores};
use super::table::{Entry, Source};
use crate::output::error::Failure;
use crate::output::printer::Printer;

/// The longest that a store that is down delays the exit.
const SIGN_OFF_TIMEOUT: Duration = Duration::from_secs(1);

/// Dropping it starts nothing more, and leaves the runs alone.
pub(super) struct Scheduled {
    children: Rc<Children>,
    printer: Printer,
    stores: Stores,
    /// By [`Entry::location`].
    locations: BTreeMap<String, Location>,
    tasks: JoinSet<()>,
    /// The last tasks for locations that the file no longer has. They end by themselves.
    last_tasks: JoinSet<()>,
    /// The jobs that do not retire by themselves.
    names: BTreeSet<LockName>,
    has_loaded: bool,
    has_had_plain_line: bool,
}

/// One store and namespace.
struct Location {
    table: Table<Line>,
    connection: Connection,
}

impl Scheduled {
    pub(super) fn new(children: Rc<Children>, printer: Printer) -> Self {
        Self {
            children,
            printer,
            stores: Stores::default(),
            locations: BTreeMap::new(),
            tasks: JoinSet::new(),
            last_tasks: JoinSet::new(),
            names: BTreeSet::new(),
            has_loaded: false,
            has_had_plain_line: false,
        }
    }

    /// Replaces the lines with those of the file. If that fails, nothing has changed.
    pub(super) async fn load(&mut self, source: &Source, text: &str) -> Result<(), Failure> {
        let began = Clock::system().wall_micros();
        let entries: Vec<_> = source.load(text, self.printer)?.into_iter().map(Rc::new).collect();
        self.stores = self.stores.for_table(&entries, self.printer).await?;
        if self.has_loaded {
            let occasion = if entries.is_empty() { Occasion::EmptyFile } else { Occasion::Reload };
            // The former lines have gone on until now.
            self.replace(source, &entries, occasion, Clock::system().wall_micros());
        } else {
            self.replace(source, &entries, Occasion::Start, began);
        }
        self.has_loaded = true;
        self.announce(source, &entries);
        Ok(())
    }

    /// Starts nothing more. Returns the tasks that tell the stores so.
    pub(super) fn stop(self) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for Location { table, connection } in self.locations.into_values() {
            let Some(client) = connection.now_or_never() else { continue };
            let keeper = table.keeper();
            tasks.spawn_local(async move {
                _ = tokio::time::timeout(SIGN_OFF_TIMEOUT, keeper.stop(&client)).await;
            });
        }
        tasks
    }

    fn replace(&mut self, source: &Source, entries: &[Rc<Entry>], occasion: Occasion, now: u64) {
        let printer = self.printer;
        let mut by_location = BTreeMap::<_, Vec<_>>::new();
        for entry in entries {
            let Some(connection) = self.stores.find(entry) else { continue };
            let line = Line { entry: entry.clone(), connection, children: self.children.clone(), printer };
            by_location.entry(entry.location()).or_default().push(line);
        }
        self.tasks = JoinSet::new();
        let mut former = std::mem::take(&mut self.locations);
        for (key, lines) in by_location {
            let table = former.remove(&key).map_or_else(|| Table::new(source.name.clone()), |it| it.table);
            let mut location = Location { table, connection: lines[0].connection.clone() };
            let lines = location.table.load(lines, occasion, now);
            location.spawn(lines, &mut self.tasks, printer);
            self.locations.insert(key, location);
        }
        while self.last_tasks.try_join_next().is_some() {}
        for mut location in former.into_values() {
            // A store that was never reached may have been a typing error.
            if location.connection.clone().now_or_never().is_some() {
                let lines = location.table.load(Vec::new(), occasion, now);
                location.spawn(lines, &mut self.last_tasks, printer);
            }
        }
    }

    fn announce(&mut self, source: &Source, entries: &[Rc<Entry>]) {
        let printer = self.printer;
        if entries.is_empty() {
            printer.warn(source.no_job());
        }
        if !self.has_had_plain_line && entries.iter().any(|entry| entry.command.is_plain) {
            self.has_had_plain_line = true;
            printer.notice("", plain::notice(source.name.is_some()));
        }
        let jobs = entries.iter().map(|entry| &entry.job);
        let names = jobs.filter(|job| !job.has_generated_name()).map(|job| job.name.clone()).collect();
        for name in self.names.difference(&names) {
            let text = format!(
                "{name} is no longer scheduled here; to end its alerts, run leasehold jobs retire {name}"
            );
            printer.notice("", text);
        }
        self.names = names;
        let count = entries.len();
        let jobs = if count == 1 { "job" } else { "jobs" };
        printer.notice("", format_args!("scheduling {count} {jobs} from {}", source.file.display()));
    }
}

impl Location {
    /// Starts the tasks of its lines and of its keeper.
    fn spawn(&self, lines: Vec<(Line, Progress)>, tasks: &mut JoinSet<()>, printer: Printer) {
        let keeper = self.table.keeper();
        let connection = self.connection.clone();
        tasks
            .spawn_local(async move { keeper.run(&connection.await, |text| printer.notice("", text)).await });
        for (line, progress) in lines {
            tasks.spawn_local(line.run(progress));
        }
    }
}

/// A line, and what its task needs.
#[derive(Clone)]
struct Line {
    entry: Rc<Entry>,
    connection: Connection,
    children: Rc<Children>,
    printer: Printer,
}

impl Line {
    async fn run(self, progress: Progress) {
        let connection = self.connection.clone();
        let client = if self.entry.runs_without_store {
            // Such a line has no standby, so until the store is reached it needs a client only for its timers.
            let for_timers = || Leasehold::builder().strict(false).memory();
            tokio::select! {
                biased;
                client = connection => client,
                () = async { Box::pin(self.start_runs(for_timers(), progress.clone())).await } => return,
            }
        } else {
            connection.await
        };
        Box::pin(self.start_runs(client, progress)).await;
    }

    async fn start_runs(&self, client: Leasehold, progress: Progress) {
        let printer = self.printer;
        let warn = move |text: &str| printer.warn(text);
        match Scheduler::new(client, self.entry.job.clone(), progress, warn) {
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

impl TableLine for Line {
    fn job(&self) -> &ScheduledJob {
        &self.entry.job
    }
}
