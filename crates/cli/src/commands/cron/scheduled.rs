//! The lines that are being scheduled, each in a task of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join;
use leasehold::config::Config;
use leasehold::jobs::schedule::{
    ConflictChange, ConflictWatcher, CrontabFile, Firing, Launcher, NameConflict, Occasion, Progress,
    ScheduledJob, Scheduler, Table, TableLine, TryResult,
};
use leasehold::{Clock, Leasehold, LockName};
use tokio::task::JoinSet;

use super::children::{Children, Turn};
use super::stores::{Connection, Stores};
use super::table::{CommentedJob, Crontab, Entry, Source};
use super::{new_jobs, plain};
use crate::context::missing_file;
use crate::output::error::Failure;
use crate::output::printer::Printer;

/// The longest that a store that is down delays the exit.
const SIGN_OFF_TIMEOUT: Duration = Duration::from_secs(1);

/// Dropping it starts nothing more, and leaves the runs alone.
pub(super) struct Scheduled {
    children: Rc<Children>,
    printer: Printer,
    stores: Stores,
    /// By [`Target::location`](super::stores::Target::location).
    locations: BTreeMap<String, Location>,
    tasks: JoinSet<()>,
    /// The last tasks for locations that the file no longer has. They end by themselves.
    last_tasks: JoinSet<()>,
    /// The lines of the last load.
    entries: Vec<Rc<Entry>>,
    /// The names that the last load has found commented out.
    commented_out: BTreeSet<LockName>,
    has_loaded: bool,
    has_had_plain_line: bool,
}

/// One store and namespace.
struct Location {
    table: Table<Line>,
    /// Only a crontab with a name has one.
    conflicts: Option<ConflictWatcher>,
    connection: Connection,
    config: Arc<Config>,
}

/// What a load has for one location.
struct Share {
    connection: Connection,
    config: Arc<Config>,
    lines: Vec<Line>,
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
            entries: Vec::new(),
            commented_out: BTreeSet::new(),
            has_loaded: false,
            has_had_plain_line: false,
        }
    }

    /// Replaces the lines with those of the file. If that fails, nothing has changed.
    pub(super) async fn load(&mut self, source: &Source, text: &str) -> Result<(), Failure> {
        let began = Clock::system().wall_micros();
        let Crontab { entries, commented_out } = source.load(text, self.printer)?;
        let entries: Vec<_> = entries.into_iter().map(Rc::new).collect();
        // Only a crontab with a name retires jobs.
        let retiring = if source.name.is_some() { &commented_out[..] } else { &[] };
        self.stores = self.connect(&entries, retiring).await?;
        let occasion = if entries.is_empty() {
            Occasion::EmptyFile
        } else if self.has_loaded {
            Occasion::Reload
        } else {
            Occasion::Start
        };
        // At a reload, the former lines have gone on until now.
        let now = if self.has_loaded { Clock::system().wall_micros() } else { began };
        self.replace(source, self.shares(&entries, retiring), retiring, occasion, now);
        self.has_loaded = true;
        self.announce_edits(source, &entries, &commented_out);
        self.announce(source, &entries);
        self.entries = entries;
        self.commented_out = names_of(&commented_out);
        Ok(())
    }

    /// Starts nothing more. Returns the tasks that tell the stores so.
    pub(super) fn stop(self) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for Location { table, conflicts, connection, config: _ } in self.locations.into_values() {
            let Some(client) = connection.now_or_never() else { continue };
            let keeper = table.keeper();
            tasks.spawn_local(async move {
                let end_conflicts = async {
                    if let Some(conflicts) = conflicts {
                        conflicts.stop(&client).await;
                    }
                };
                _ = tokio::time::timeout(SIGN_OFF_TIMEOUT, join(keeper.stop(&client), end_conflicts)).await;
            });
        }
        tasks
    }

    /// Returns the connections for the lines, and for the commented-out jobs that are to retire.
    async fn connect(&self, entries: &[Rc<Entry>], retiring: &[CommentedJob]) -> Result<Stores, Failure> {
        let mut stores = Stores::default();
        for entry in entries {
            stores.add(&entry.target, &self.stores, self.printer).await?;
        }
        let mut tried = BTreeSet::new();
        for CommentedJob { target, has_own_target, .. } in retiring {
            let is_connected = self.stores.find(target).is_some();
            let may_connect = !has_own_target && missing_file::path(&target.store).is_none();
            if (is_connected || may_connect) && tried.insert(target.location()) {
                // A remark must not make the file invalid. The log then says how to retire the job.
                drop(stores.add(target, &self.stores, self.printer).await);
            }
        }
        Ok(stores)
    }

    /// Divides the lines by location. The location of a job that is to retire has a share even without a line.
    fn shares(&self, entries: &[Rc<Entry>], retiring: &[CommentedJob]) -> BTreeMap<String, Share> {
        let live = entries.iter().map(|entry| (&entry.target, Some(entry)));
        let mut shares = BTreeMap::new();
        for (target, entry) in live.chain(retiring.iter().map(|job| (&job.target, None))) {
            let Some(connection) = self.stores.find(target) else { continue };
            let share = shares.entry(target.location()).or_insert_with(|| Share {
                connection: connection.clone(),
                config: target.config.clone(),
                lines: Vec::new(),
            });
            if let Some(entry) = entry {
                let children = self.children.clone();
                share.lines.push(Line { entry: entry.clone(), connection, children, printer: self.printer });
            }
        }
        shares
    }

    fn replace(
        &mut self,
        source: &Source,
        shares: BTreeMap<String, Share>,
        retiring: &[CommentedJob],
        occasion: Occasion,
        now: u64,
    ) {
        let printer = self.printer;
        self.tasks = JoinSet::new();
        let mut former = std::mem::take(&mut self.locations);
        for (key, Share { connection, config, lines }) in shares {
            let (table, conflicts) = match former.remove(&key) {
                Some(Location { table, conflicts, .. }) => (table, conflicts),
                None => (Table::new(source.name.clone()), source.name.clone().map(ConflictWatcher::new)),
            };
            let mut location = Location { table, conflicts, connection, config };
            location.load(lines, names_of(retiring), (occasion, now), &mut self.tasks, printer);
            self.locations.insert(key, location);
        }
        while self.last_tasks.try_join_next().is_some() {}
        for mut location in former.into_values() {
            // A store that was never reached may have been a typing error.
            if location.connection.clone().now_or_never().is_some() {
                location.load(Vec::new(), BTreeSet::new(), (occasion, now), &mut self.last_tasks, printer);
            }
        }
    }

    /// Warns of the new jobs since the last load, and says what to do about the jobs that no keeper retires.
    fn announce_edits(&self, source: &Source, entries: &[Rc<Entry>], commented_out: &[CommentedJob]) {
        let printer = self.printer;
        for warning in new_jobs::warnings(&source.file.display().to_string(), &self.entries, entries) {
            printer.warn(warning);
        }
        let mut to_retire = BTreeMap::new();
        if source.name.is_none() || entries.is_empty() {
            let former = self.entries.iter().map(|entry| &entry.job).filter(|job| !job.has_generated_name());
            to_retire.extend(former.map(|job| (&job.name, "is no longer scheduled here")));
        }
        for entry in entries {
            to_retire.remove(&entry.job.name);
        }
        for CommentedJob { name, target, .. } in commented_out {
            to_retire.remove(name);
            let retires = source.name.is_some() && self.stores.find(target).is_some();
            if !retires && !self.commented_out.contains(name) {
                to_retire.insert(name, "is commented out, so it is no longer scheduled here");
            }
        }
        for (name, state) in to_retire {
            printer.notice(
                "",
                format_args!("{name} {state}; to end its alerts, run leasehold jobs retire {name}"),
            );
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
        let count = entries.len();
        let jobs = if count == 1 { "job" } else { "jobs" };
        printer.notice("", format_args!("scheduling {count} {jobs} from {}", source.file.display()));
    }
}

fn names_of(jobs: &[CommentedJob]) -> BTreeSet<LockName> {
    jobs.iter().map(|job| job.name.clone()).collect()
}

impl Location {
    /// Replaces its lines, and starts their tasks, its keeper and its watcher of conflicts.
    fn load(
        &mut self,
        lines: Vec<Line>,
        commented_out: BTreeSet<LockName>,
        (occasion, now): (Occasion, u64),
        tasks: &mut JoinSet<()>,
        printer: Printer,
    ) {
        if let Some(conflicts) = self.conflicts.clone() {
            let named = lines.iter().map(|line| &line.entry).filter(|entry| !entry.is_unnamed);
            let commands = named.map(|entry| (entry.job.name.clone(), entry.work())).collect();
            let connection = self.connection.clone();
            tasks.spawn_local(async move {
                conflicts.run(&connection.await, commands, |change| log_conflict(change, printer)).await;
            });
        }
        self.table.set_file(CrontabFile { commented_out, config: Some(self.config.clone()) });
        let lines = self.table.load(lines, occasion, now);
        let keeper = self.table.keeper();
        let connection = self.connection.clone();
        tasks
            .spawn_local(async move { keeper.run(&connection.await, |text| printer.notice("", text)).await });
        for (line, progress) in lines {
            tasks.spawn_local(line.run(progress));
        }
    }
}

fn log_conflict(change: ConflictChange<'_>, printer: Printer) {
    match change {
        ConflictChange::Began(conflict) => printer.warn(format_args!("{conflict}; {}", NameConflict::FIX)),
        ConflictChange::Ended(job) => {
            printer.notice("", format_args!("{job} no longer has another command in another crontab"));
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
