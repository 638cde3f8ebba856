//! Reads a crontab, and resolves each line as its `run` will.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use leasehold::config::{Config, LockSettings, StoreChoice, StoreDown, exact};
use leasehold::jobs::schedule::{Firings, ScheduledJob};
use leasehold::{Clock, Code, Zone};

use super::line::{self, LineCommand, Variables};
use super::{Parser, warnings};
use crate::context::crontab::{self, PROGRAM, Problem, problem};
use crate::context::global::Global;
use crate::context::settings;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::runner::args::RunArgs;
use crate::runner::plan::Plan;
use crate::runner::plan::options::OptionArgs;

const MAX_BYTES: u64 = 1 << 20;
/// The most further bad lines that an error lists.
const MAX_LISTED: usize = 10;

/// A crontab, and the flags that apply to all its lines.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) file: PathBuf,
    pub(super) global: Global,
    pub(super) catch_up: Duration,
    pub(super) parser: Parser,
}

/// A line that runs a job.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) line: usize,
    pub(super) job: ScheduledJob,
    pub(super) command: LineCommand,
    pub(super) config: Rc<Config>,
    pub(super) store: StoreChoice,
    /// Whether it has `--store-down run`.
    pub(super) runs_without_store: bool,
    /// Whether the scheduler may claim the lock for its `run`.
    pub(super) may_take_over: bool,
}

impl From<Problem> for Failure {
    fn from(Problem { message, fix }: Problem) -> Self {
        Self::new(Code::CRON, exit::CONFIG, message).hint(fix)
    }
}

/// The state of reading one file.
struct Reader<'a> {
    source: &'a Source,
    /// The scheduler's own flags, as variables. They override the file's.
    flags: BTreeMap<String, String>,
    variables: Variables,
    /// The last configuration, with the variables and the flags that it was loaded for.
    config: Option<(Variables, String, Rc<Config>)>,
    entries: Vec<Entry>,
    /// The indexes of each name's entries.
    by_name: BTreeMap<String, Vec<usize>>,
    warnings: Vec<(usize, String)>,
}

impl Source {
    /// Reads the file, and prints its warnings. Fails unless it has jobs and every line is valid.
    pub(super) fn load(&self, printer: Printer) -> Result<Vec<Entry>, Failure> {
        let file = self.file.display();
        let text = read(&self.file)
            .map_err(|Problem { message, fix }| problem(format!("{file}: {message}"), fix))?;
        let flags = flag_variables(&self.global);
        let mut reader = Reader {
            source: self,
            variables: Rc::new(flags.clone()),
            flags,
            config: None,
            entries: Vec::new(),
            by_name: BTreeMap::new(),
            warnings: Vec::new(),
        };
        let failures = crontab::lines(&text)
            .filter_map(|(number, line)| Some((number, reader.take(number, line).err()?)));
        let mut failures = failures.take(MAX_LISTED + 1);
        if let Some((number, first)) = failures.next() {
            let message = leasehold::config::redact(&format!("{file} line {number}: {}", first.message));
            let first = Failure { message, exit: exit::CONFIG, ..first };
            return Err(failures.fold(first, |all, (number, failure)| {
                all.row("also", leasehold::config::redact(&format!("line {number}: {}", failure.message)))
            }));
        }
        if reader.entries.is_empty() {
            let fix = "add a line such as: 0 2 * * * leasehold run NAME -- COMMAND";
            return Err(problem(format!("{file} has no job"), fix).into());
        }
        let mut shown = BTreeSet::new();
        for (number, text) in reader.warnings.iter().filter(|(_, text)| shown.insert(text)) {
            printer.warn(format_args!("{file} line {number}: {text}"));
        }
        reader.link_siblings();
        Ok(reader.entries)
    }
}

fn read(path: &Path) -> Result<String, Problem> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|error| problem(format!("cannot read it: {error}"), "give the path of a crontab"))?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(problem("it is larger than 1 MiB", "split it, and start a scheduler for each part"));
    }
    if bytes.contains(&0) {
        return Err(problem("it is UTF-16 or binary", "save it as UTF-8"));
    }
    // A comment may be in another encoding.
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the variables that pass the scheduler's flags on to its runs.
fn flag_variables(global: &Global) -> BTreeMap<String, String> {
    let all = [
        ("LEASEHOLD_STORE", global.store.clone()),
        ("LEASEHOLD_NAMESPACE", global.namespace.clone()),
        ("LEASEHOLD_SCOPE", global.scope.map(|scope| scope.to_string())),
        ("LEASEHOLD_TIMEOUT", global.timeout.map(exact)),
        ("LEASEHOLD_CONFIG", global.config.as_ref().map(|path| path.to_string_lossy().into_owned())),
        (settings::LOG, global.log.as_ref().map(ToString::to_string)),
        ("LEASEHOLD_JSON", global.json.then(|| "1".to_owned())),
    ];
    all.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}

impl Reader<'_> {
    fn take(&mut self, number: usize, line: &str) -> Result<(), Failure> {
        let Some((name, value)) = crontab::variable(line) else {
            let entry = self.resolve(number, line)?;
            self.warnings.extend(warnings::of(&entry).into_iter().map(|text| (number, text)));
            return Ok(self.add(entry)?);
        };
        if value.contains('\u{fffd}') {
            return Err(problem("the line is not UTF-8 text", "save the file as UTF-8").into());
        }
        if name == "CRON_TZ" && !value.is_empty() {
            value.parse::<Zone>()?;
        }
        if !self.flags.contains_key(name) {
            Rc::make_mut(&mut self.variables).insert(name.to_owned(), value.to_owned());
        }
        Ok(())
    }

    fn resolve(&mut self, number: usize, line: &str) -> Result<Entry, Failure> {
        let (schedule, command) = line::parse(line, &self.variables)?;
        let firings = Firings::of_crontab(schedule, &cron_zone(&command.variables)?)?;
        let (global, mut args) = self.parse_run(&command).map_err(|failure| {
            // The error would quote what is left, which may be the start of a password.
            if command.input.is_some() { line::percent_problem().into() } else { failure }
        })?;
        let config = self.config(&global, &command.variables)?;
        let rules = config.lock(settings::name(&args.name, global.raw_name)?.as_str());
        let has_own_period =
            args.options.once.is_some() || args.options.once_key.is_some() || rules.once.is_some();
        let firings = set_period(&mut args.options, &rules, (firings, has_own_period), &command.variables)?;
        let plan = Plan::new(args, &global, &config)?;
        self.warnings.extend(config.own_file_warning(&plan.store).map(|text| (number, text.to_owned())));
        let may_take_over = plan.may_take_over();
        let job = ScheduledJob {
            excludes_standby: plan.excludes_standby(),
            name: plan.name,
            also: plan.also,
            settings: plan.options.job,
            ttl: plan.ttl,
            firings,
            catch_up: self.source.catch_up,
            task: (!has_own_period).then(|| command.task()),
            siblings: Vec::new(),
        };
        let runs_without_store = plan.store_down == StoreDown::Run;
        Ok(Entry { line: number, job, command, config, store: plan.store, runs_without_store, may_take_over })
    }

    fn parse_run(&self, command: &LineCommand) -> Result<(Global, RunArgs), Failure> {
        let argv: Vec<_> = std::iter::once(PROGRAM.into()).chain(command.arguments()?).collect();
        let Some((global, mut args)) = (self.source.parser)(&argv)? else {
            let fix = "write leasehold run NAME -- leasehold .., so that one host runs it";
            return Err(problem("the line is not a `leasehold run`", fix).into());
        };
        if args.options.dry_run {
            return Err(problem("--dry-run would never run the job", "use leasehold cron --check").into());
        }
        // Opening the report would empty it.
        args.options.report = None;
        Ok((global, args))
    }

    fn config(&mut self, global: &Global, variables: &Variables) -> Result<Rc<Config>, Failure> {
        let flags = format!("{global:?}");
        if let Some((_, _, config)) =
            self.config.as_ref().filter(|(old, key, _)| old == variables && *key == flags)
        {
            return Ok(config.clone());
        }
        let overrides = settings::overrides(global);
        let config = Rc::new(Config::load_with_variables(overrides, variables)?);
        self.config = Some((variables.clone(), flags, config.clone()));
        Ok(config)
    }

    /// Tells each line the periods of the lines with the same name and store. They are no edits of each other.
    fn link_siblings(&mut self) {
        for indexes in self.by_name.values().filter(|indexes| indexes.len() > 1) {
            let period_of = |index: &usize| {
                let entry = &self.entries[*index];
                let once = entry.job.settings.once.as_ref()?;
                Some((entry.location(), (once.spec.period().clone(), once.zone.clone())))
            };
            let periods: Vec<_> = indexes.iter().filter_map(period_of).collect();
            for index in indexes {
                let own = self.entries[*index].location();
                let siblings = periods.iter().filter(|(location, _)| *location == own);
                self.entries[*index].job.siblings = siblings.map(|(_, period)| period.clone()).collect();
            }
        }
    }

    /// Refuses a line whose work another line's success would skip.
    fn add(&mut self, entry: Entry) -> Result<(), Problem> {
        let now = Clock::system().wall_micros();
        let same_name = self.by_name.entry(entry.job.name.to_string()).or_default();
        let clashes = |other: &&Entry| {
            let periods = other.job.settings.once.as_ref().zip(entry.job.settings.once.as_ref());
            let is_second_chance =
                other.command.runs_same_as(&entry.command) && other.schedule() != entry.schedule();
            other.location() == entry.location()
                && !is_second_chance
                && periods.is_some_and(|(one, other)| one.shares_slot_with(other, now))
        };
        if let Some(other) = same_name.iter().map(|index| &self.entries[*index]).find(clashes) {
            return Err(problem(
                format!("line {} has the same name and period, so only one of the two would run", other.line),
                "give each job its own name; --also lets them exclude each other",
            ));
        }
        same_name.push(self.entries.len());
        self.entries.push(entry);
        Ok(())
    }
}

impl Entry {
    /// Returns its store, without secrets, and its namespace.
    pub(super) fn location(&self) -> String {
        format!("{} {}", self.store, self.config.namespace().value)
    }

    /// Returns its firings and its period.
    pub(super) fn schedule(&self) -> String {
        let period: String =
            self.job.settings.once.iter().map(|once| once.spec.period().to_string()).collect();
        format!("{} {period}", self.job.firings)
    }
}

/// Returns the zone in which a line fires. As in cron, the file's `TZ` is only for the commands.
fn cron_zone(variables: &Variables) -> Result<Zone, Failure> {
    let name = variables.get("CRON_TZ").cloned().or_else(|| std::env::var("CRON_TZ").ok());
    let zone: Zone = name.filter(|name| !name.is_empty()).as_deref().unwrap_or("local").parse()?;
    if zone.to_string() == "local" && variables.contains_key("TZ") {
        let message = "this host's time zone has no name, and TZ hides it from the job";
        return Err(problem(message, "set CRON_TZ above the line").into());
    }
    Ok(zone)
}

/// Makes the schedule the period unless the job has one, and gives a period the schedule's zone unless it has one.
fn set_period(
    options: &mut OptionArgs,
    rules: &LockSettings,
    (firings, has_own_period): (Firings, bool),
    variables: &Variables,
) -> Result<Firings, Failure> {
    let chosen = options.tz.take().or_else(|| rules.tz.as_ref().map(|tz| tz.value.clone()));
    let zone = match (chosen.as_deref(), variables.get("TZ")) {
        (None, _) => firings.zone().clone(),
        (Some("local"), Some(name)) => name.parse()?,
        (Some(name), _) => name.parse()?,
    };
    options.tz = Some(zone.to_string());
    if has_own_period {
        return Ok(firings);
    }
    options.once = Some(firings.as_period().clone());
    Ok(firings.in_zone(zone))
}
