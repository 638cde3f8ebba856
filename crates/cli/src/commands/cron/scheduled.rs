//! The lines that are being scheduled, each in a task of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use leasehold::jobs::schedule::{CrontabFile, Occasion};
use leasehold::{Clock, LockName};
use tokio::task::JoinSet;

use super::children::Children;
use super::entry::{CommentedJob, Crontab, Entry};
use super::location::{Line, Location, Share};
use super::reboot::RebootLine;
use super::stores::Stores;
use super::table::Source;
use super::{new_jobs, plain};
use crate::context::missing_file;
use crate::output::error::Failure;
use crate::output::printer::Printer;

/// The longest that a store that is down delays the exit.
const SIGN_OFF_TIMEOUT: Duration = Duration::from_secs(1);

/// Dropping it starts nothing more, and leaves the runs alone.
pub(super) struct Scheduled {
    /// The crontab's name.
    name: String,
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
    /// The `@reboot` lines of the first load, which are the only ones to run.
    reboot_lines: Vec<RebootLine>,
    has_loaded: bool,
    has_had_plain_line: bool,
}

impl Scheduled {
    pub(super) fn new(name: String, children: Rc<Children>, printer: Printer) -> Self {
        Self {
            name,
            children,
            printer,
            stores: Stores::default(),
            locations: BTreeMap::new(),
            tasks: JoinSet::new(),
            last_tasks: JoinSet::new(),
            entries: Vec::new(),
            commented_out: BTreeSet::new(),
            reboot_lines: Vec::new(),
            has_loaded: false,
            has_had_plain_line: false,
        }
    }

    /// Replaces the lines with those of the file. If that fails, nothing has changed.
    pub(super) async fn load(&mut self, source: &Source, text: &str) -> Result<(), Failure> {
        let began = Clock::system().wall_micros();
        let Crontab { entries, reboot_lines, commented_out } =
            source.load(Some(&self.name), text, self.printer)?;
        let entries: Vec<_> = entries.into_iter().map(Rc::new).collect();
        self.stores = self.connect(&entries, &commented_out).await?;
        let occasion = if entries.is_empty() {
            Occasion::EmptyFile
        } else if self.has_loaded {
            Occasion::Reload
        } else {
            Occasion::Start
        };
        // At a reload, the former lines have gone on until now.
        let now = if self.has_loaded { Clock::system().wall_micros() } else { began };
        self.replace(self.shares(&entries, &commented_out), occasion, now);
        self.children.set_scheduled(entries.iter().map(|entry| entry.job.name.clone()).collect());
        self.announce_edits(source, &entries, &commented_out);
        if entries.is_empty() && reboot_lines.is_empty() {
            self.printer.warn(source.no_job());
        }
        if self.has_loaded {
            self.announce_new_reboot_lines(&reboot_lines);
        } else {
            self.start_reboot_lines(reboot_lines);
        }
        self.has_loaded = true;
        self.announce(source, &entries);
        self.entries = entries;
        self.commented_out = names_of(&commented_out);
        Ok(())
    }

    /// Starts nothing more. Returns the tasks that tell the stores so.
    pub(super) fn stop(self) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for location in self.locations.into_values() {
            tasks.spawn_local(
                async move { _ = tokio::time::timeout(SIGN_OFF_TIMEOUT, location.stop()).await },
            );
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
                file: CrontabFile { commented_out: names_of(retiring), config: Some(target.config.clone()) },
                lines: Vec::new(),
            });
            if let Some(entry) = entry {
                let children = self.children.clone();
                share.lines.push(Line { entry: entry.clone(), connection, children, printer: self.printer });
            }
        }
        shares
    }

    fn replace(&mut self, shares: BTreeMap<String, Share>, occasion: Occasion, now: u64) {
        let printer = self.printer;
        self.tasks = JoinSet::new();
        let mut former = std::mem::take(&mut self.locations);
        for (key, share) in shares {
            let new = || Location::new(&self.name, &share, printer);
            let mut location = former.remove(&key).unwrap_or_else(new);
            location.load(share, occasion, now, &mut self.tasks);
            self.locations.insert(key, location);
        }
        while self.last_tasks.try_join_next().is_some() {}
        for location in former.into_values() {
            location.leave(occasion, now, &mut self.last_tasks);
        }
    }

    fn start_reboot_lines(&mut self, lines: Vec<RebootLine>) {
        for line in &lines {
            self.printer.notice("", format_args!("starting {} on this host", line.title));
            if let Err(error) = self.children.start_reboot_line(line) {
                self.printer.warn(format_args!("{} cannot start: {error}", line.title));
            }
        }
        self.reboot_lines = lines;
    }

    fn announce_new_reboot_lines(&self, lines: &[RebootLine]) {
        let started: BTreeSet<_> = self.reboot_lines.iter().map(|line| &line.work).collect();
        for line in lines.iter().filter(|line| !started.contains(&line.work)) {
            self.printer.notice("", format_args!("{} runs only at the scheduler's next start", line.title));
        }
    }

    /// Warns of the new jobs since the last load, and says what to do about the jobs that no keeper retires.
    fn announce_edits(&self, source: &Source, entries: &[Rc<Entry>], commented_out: &[CommentedJob]) {
        let printer = self.printer;
        for warning in new_jobs::warnings(&source.file.display().to_string(), &self.entries, entries) {
            printer.warn(warning);
        }
        let mut to_retire = BTreeMap::new();
        if entries.is_empty() {
            let former = self.entries.iter().map(|entry| &entry.job).filter(|job| !job.has_generated_name());
            to_retire.extend(former.map(|job| (&job.name, "is no longer scheduled here")));
        }
        for CommentedJob { name, target, .. } in commented_out {
            to_retire.remove(name);
            let retires = self.stores.find(target).is_some();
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
        if !self.has_had_plain_line && entries.iter().any(|entry| entry.command.is_plain) {
            self.has_had_plain_line = true;
            printer.notice("", plain::NOTICE);
        }
        let count = entries.len();
        let jobs = if count == 1 { "job" } else { "jobs" };
        printer.notice("", format_args!("scheduling {count} {jobs} from {}", source.file.display()));
    }
}

fn names_of(jobs: &[CommentedJob]) -> BTreeSet<LockName> {
    jobs.iter().map(|job| job.name.clone()).collect()
}
