//! Reads a crontab, and resolves each line as its `run` will.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use leasehold::bindings::text_file::read_text_lossy;
use leasehold::config::{Config, DEFAULT_TTL, LockSettings, StoreChoice, StoreDown, exact};
use leasehold::jobs::schedule::{CrontabLine, Firings, ScheduledJob, host_zone};
use leasehold::{Code, LockName, Scheme, Zone};

use super::clashes::Clashes;
use super::comment::{Arguments, Comment};
use super::commented_out::{self, CommentedLine};
use super::entry::{CommentedJob, Crontab, Entry};
use super::findings::Findings;
use super::line::{self, LineCommand, Parts};
use super::names::{self, Names};
use super::reboot::{self, RebootLine};
use super::stores::Target;
use super::variables::{self, Variables};
use super::{Parser, fields, plain, warnings};
use crate::context::crontab::limits::{MAX_JOBS, MAX_LINES_OF_JOB, SPLIT_FILE};
use crate::context::crontab::{self, PROGRAM, Problem, problem};
use crate::context::global::Global;
use crate::context::settings;
use crate::output::error::Failure;
use crate::output::exit;
use crate::output::printer::Printer;
use crate::runner::args::RunArgs;
use crate::runner::capture::options::OUTPUT_VARIABLE;
use crate::runner::plan::options::OptionArgs;
use crate::runner::plan::{Plan, required};

/// The most further bad lines that an error lists.
const MAX_LISTED: usize = 10;
const OVERRUN_ADVICE: &str = "; if its runs may overlap, give the line --overlap N";

/// A crontab, and the flags that apply to all its lines.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) file: PathBuf,
    /// The user that each line must name, if the file has a user column.
    pub(super) user: Option<String>,
    /// Whether a change of its content reloads it.
    pub(super) is_watched: bool,
    pub(super) global: Global,
    pub(super) catch_up: Duration,
    /// The value of [`OUTPUT_VARIABLE`].
    pub(super) output: Option<String>,
    pub(super) parser: Parser,
}

impl From<Problem> for Failure {
    fn from(Problem { message, fix }: Problem) -> Self {
        Self::new(Code::CRON, exit::CONFIG, message).hint(fix)
    }
}

/// The state of reading one file.
struct Reader<'a> {
    source: &'a Source,
    /// The crontab's name, which only a check may lack.
    crontab: Option<&'a str>,
    names: Names,
    /// The scheduler's own flags, as variables. They override the file's.
    flags: BTreeMap<String, String>,
    variables: Variables,
    config: Option<LoadedConfig>,
    entries: Vec<Entry>,
    reboot_lines: Vec<RebootLine>,
    commented_out: Vec<CommentedJob>,
    clashes: Clashes,
    has_plain_line: bool,
    /// How many lines each name has.
    lines_of_job: BTreeMap<LockName, usize>,
    stray_comments: Vec<StrayComment>,
    warnings: Findings,
}

/// A `# leasehold:` comment that lacks its line.
struct StrayComment {
    number: usize,
    problem: Problem,
    has_flags: bool,
}

/// The last configuration, and what it has depended on.
struct LoadedConfig {
    config: Arc<Config>,
    flags: String,
    variables: Vec<(String, Option<String>)>,
}

/// An error, and the number of its line.
type LineFailure = (usize, Failure);

fn at<E: Into<Failure>>(number: usize) -> impl Fn(E) -> LineFailure {
    move |error| (number, error.into())
}

impl Source {
    /// Returns the file's content.
    pub(super) fn read(&self) -> Result<String, Failure> {
        let file = self.file.display();
        read(&self.file).map_err(|Problem { message, fix }| problem(format!("{file}: {message}"), fix).into())
    }

    /// Like [`read`](Self::read), but refuses a pipe, which would now seem empty.
    pub(super) fn read_again(&self) -> Result<String, Failure> {
        if self.file.metadata().is_ok_and(|file| !file.is_file()) {
            let message = format!("{} is not a regular file, so it cannot be reloaded", self.file.display());
            return Err(problem(message, "give the path of a crontab").into());
        }
        self.read()
    }

    pub(super) fn no_job(&self) -> Problem {
        problem(format!("{} has no job", self.file.display()), fields::EXAMPLE)
    }

    /// Resolves the content of the crontab with this name, and prints its warnings. Fails unless every line is valid.
    pub(super) fn load(&self, name: Option<&str>, text: &str, printer: Printer) -> Result<Crontab, Failure> {
        let file = self.file.display();
        let jobs = crontab::lines(text).filter(|(_, line)| crontab::variable(line).is_none()).count();
        if jobs > MAX_JOBS {
            return Err(
                problem(format!("{file} has {jobs} jobs, and the limit is {MAX_JOBS}"), SPLIT_FILE).into()
            );
        }
        let mut reader = Reader::new(self, name, Names::new(self.unnamed_lines(text)));
        let mut failures = reader.take_all(text).into_iter();
        if let Some((number, first)) = failures.next() {
            let message = leasehold::config::redact(&format!("{file} line {number}: {}", first.message));
            let first = Failure { message, exit: exit::CONFIG, ..first };
            return Err(failures.take(MAX_LISTED).fold(first, |all, (number, failure)| {
                all.row("also", leasehold::config::redact(&format!("line {number}: {}", failure.message)))
            }));
        }
        reader.warnings.print(&file.to_string(), printer);
        reader.link_siblings();
        let Reader { entries, reboot_lines, mut commented_out, .. } = reader;
        let live: BTreeSet<_> = entries.iter().map(|entry| &entry.job.name).collect();
        commented_out.retain(|job| !live.contains(&job.name));
        Ok(Crontab { entries, reboot_lines, commented_out })
    }

    /// Returns the jobs that no comment names. It leaves the errors to the [`Reader`].
    fn unnamed_lines<'a>(&self, text: &'a str) -> impl Iterator<Item = (usize, Parts<'a>)> {
        let mut previous = "";
        crontab::all_lines(text).filter_map(move |(number, line)| {
            let above = Comment::find(std::mem::replace(&mut previous, line));
            let is_named = above.is_some_and(|comment| comment.arguments().is_ok_and(|it| it.name.is_some()));
            if is_named || crontab::is_remark(line) || crontab::variable(line).is_some() {
                return None;
            }
            let parts = line::split(line, self.user.as_deref()).ok()?;
            (parts.schedule != reboot::SCHEDULE).then_some((number, parts))
        })
    }
}

fn read(path: &Path) -> Result<String, Problem> {
    // A comment may be in another encoding.
    let text = File::open(path).and_then(read_text_lossy).map_err(|error| match error.kind() {
        ErrorKind::FileTooLarge => problem(error.to_string(), SPLIT_FILE),
        _ => problem(format!("cannot read it: {error}"), "give the path of a crontab"),
    })?;
    if text.contains('\0') {
        let number = crontab::all_lines(&text).take_while(|(_, line)| !line.contains('\0')).count() + 1;
        return Err(problem(format!("line {number} has a NUL"), "save it as UTF-8 text"));
    }
    Ok(text)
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

impl<'a> Reader<'a> {
    fn new(source: &'a Source, crontab: Option<&'a str>, names: Names) -> Self {
        let mut flags = flag_variables(&source.global);
        flags.extend(source.output.clone().map(|value| (OUTPUT_VARIABLE.to_owned(), value)));
        let mut variables = Variables::default();
        for (name, value) in &flags {
            variables.set_own(name, value.clone());
        }
        Self {
            source,
            crontab,
            names,
            flags,
            variables,
            config: None,
            entries: Vec::new(),
            reboot_lines: Vec::new(),
            commented_out: Vec::new(),
            clashes: Clashes::new(),
            has_plain_line: false,
            lines_of_job: BTreeMap::new(),
            stray_comments: Vec::new(),
            warnings: Findings::default(),
        }
    }

    /// Takes the lines, and returns the first errors in order.
    fn take_all(&mut self, text: &str) -> Vec<LineFailure> {
        let mut failures = Vec::new();
        let mut above = None;
        let commented_out = commented_out::find(text, self.source.user.as_deref());
        for (number, line) in crontab::all_lines(text) {
            if let Some(commented) = commented_out.get(&number) {
                failures.extend(self.take_commented_out(commented).err());
            }
            let taken = match crontab::variable(line) {
                _ if crontab::is_remark(line) => Ok(()),
                Some((name, value)) => {
                    if let Err(problem) = self.variables.check_room(name, value) {
                        // The lines below would be checked without their variable.
                        failures.push((number, problem.into()));
                        return failures;
                    }
                    self.take_variable(number, name, value).map_err(at(number))
                }
                None => self.take_job(number, line, &mut above),
            };
            failures.extend(taken.err());
            self.note_unused(std::mem::replace(&mut above, Comment::find(line).map(|it| (number, it))));
            if failures.len() > MAX_LISTED {
                return failures;
            }
        }
        self.note_unused(above);
        let used: BTreeSet<_> = commented_out.values().filter_map(CommentedLine::comment_line).collect();
        self.stray_comments.retain(|comment| !used.contains(&comment.number));
        for StrayComment { number, problem, has_flags } in std::mem::take(&mut self.stray_comments) {
            // In a file without plain lines, a comment without flags may be a remark.
            if self.has_plain_line || has_flags {
                failures.push((number, problem.into()));
            } else {
                self.warn(number, [problem]);
            }
        }
        failures.sort_by_key(|(number, _)| *number);
        failures
    }

    fn take_commented_out(&mut self, line: &CommentedLine<'_>) -> Result<(), LineFailure> {
        if let Some((successor, problem)) = line.successor_problem() {
            if successor.has_same_command {
                return Err((successor.number, problem.into()));
            }
            self.warn(successor.number, [problem]);
        }
        let job = self.resolve_commented_out(line);
        self.commented_out.extend(job);
        Ok(())
    }

    /// Returns `None` if the line has no name, or would not be valid. A remark is never an error.
    fn resolve_commented_out(&mut self, line: &CommentedLine<'_>) -> Option<CommentedJob> {
        let words = line.run_words(self.source.parser)?;
        let argv: Vec<_> = std::iter::once(PROGRAM.into()).chain(words.into_iter().map(Into::into)).collect();
        let (global, args) = (self.source.parser)(&argv).ok()??;
        let name = settings::name(&args.name, global.raw_name).ok()?;
        let config = self.config(&global, &self.variables.clone()).ok()?;
        let store = config.store(Some(name.as_str())).ok()?;
        let has_own_target = global.store.is_some() || global.namespace.is_some() || global.config.is_some();
        Some(CommentedJob { name, target: Target::new(config, store, &self.variables), has_own_target })
    }

    fn note_unused(&mut self, comment: Option<(usize, Comment<'_>)>) {
        if let Some((number, comment)) = comment
            && let Some(problem) = comment.without_line()
        {
            self.stray_comments.push(StrayComment { number, problem, has_flags: comment.has_flags() });
        }
    }

    fn warn(&mut self, number: usize, problems: impl IntoIterator<Item = Problem>) {
        for problem in problems {
            self.warnings.add(number, problem.to_string());
        }
    }

    fn take_variable(&mut self, number: usize, name: &str, value: &str) -> Result<(), Failure> {
        if value.contains('\u{fffd}') {
            return Err(problem("the line is not UTF-8 text", "save the file as UTF-8").into());
        }
        if name == "CRON_TZ" && !value.is_empty() {
            value.parse::<Zone>()?;
        }
        self.warn(number, warnings::of_variable(name, value));
        if !self.flags.contains_key(name) {
            variables::check_literal(name, value)?;
            self.variables.assign(name, value);
        }
        Ok(())
    }

    /// Takes the comment `above` too, unless the line is a `leasehold run`.
    fn take_job(
        &mut self,
        number: usize,
        line: &str,
        above: &mut Option<(usize, Comment<'_>)>,
    ) -> Result<(), LineFailure> {
        let parts = line::split(line, self.source.user.as_deref());
        if let Ok(parts) = &parts
            && parts.schedule == reboot::SCHEDULE
        {
            return self.take_reboot_line(number, parts, above.take());
        }
        let is_plain = parts.as_ref().is_ok_and(|parts| !plain::has_run(&parts.script, self.source.parser));
        self.has_plain_line |= is_plain;
        let comment = above.take_if(|_| is_plain || parts.is_err());
        let parts = parts.map_err(at(number))?;
        let schedule = parts.schedule;
        // The flags of a plain line are in its comment.
        let flags_line = comment.as_ref().map_or(number, |(number, _)| *number);
        let mut has_generated_name = false;
        let command = if is_plain {
            let arguments = comment.map_or_else(|| Ok(Arguments::default()), |(_, it)| it.arguments());
            let Arguments { name, flags } = arguments.map_err(at(flags_line))?;
            has_generated_name = name.is_none();
            let (name, warning) = match (name, self.crontab) {
                (Some(written), _) => (written, None),
                (None, Some(crontab)) => self.names.of(crontab, &parts),
                (None, None) => (names::whole_name(&parts), None),
            };
            self.warn(number, warning);
            plain::command(&parts, name, flags, &self.variables)
        } else {
            line::parse_run(&parts, &self.variables).map_err(at(number))?
        };
        let zone = cron_zone(&command.variables).map_err(at(number))?;
        let firings = Firings::of_crontab(schedule, &zone).map_err(at(number))?;
        self.warn(number, fields::check(schedule, &firings, is_plain).map_err(at(number))?);
        if is_plain {
            self.warn(number, plain::check(&parts, &command.variables).map_err(at(number))?);
        }
        let line = CrontabLine {
            crontab: self.crontab.unwrap_or_default().to_owned(),
            origin: format!("{} line {number}", self.source.file.display()),
            is_plain,
            has_generated_name,
            sibling_schedules: Arc::default(),
        };
        let entry = self.resolve(number, line, (firings, zone), command).map_err(at(flags_line))?;
        self.warn(number, warnings::of(&entry).map_err(at(number))?);
        self.count_line_of(&entry.job.name).map_err(at(number))?;
        self.clashes.add(&entry, &self.entries).map_err(at(number))?;
        self.entries.push(entry);
        Ok(())
    }

    fn take_reboot_line(
        &mut self,
        number: usize,
        parts: &Parts<'_>,
        comment: Option<(usize, Comment<'_>)>,
    ) -> Result<(), LineFailure> {
        let options = match comment {
            Some((number, comment)) => reboot::Options::of(&comment).map_err(at(number))?,
            None => reboot::Options::default(),
        };
        let place = (self.source.file.as_path(), number);
        let line = RebootLine::new(place, parts, options, &self.variables, self.source.parser);
        let mut line = line.map_err(at(number))?;
        self.warn(number, std::mem::take(&mut line.warnings));
        self.reboot_lines.push(line);
        Ok(())
    }

    fn count_line_of(&mut self, job: &LockName) -> Result<(), Problem> {
        let count = self.lines_of_job.entry(job.clone()).or_default();
        *count += 1;
        if *count > MAX_LINES_OF_JOB {
            let message = format!("{job} has more lines than the limit of {MAX_LINES_OF_JOB}");
            return Err(problem(
                message,
                "join their schedules with lists and ranges, or give them several names",
            ));
        }
        Ok(())
    }

    /// `zone` is the one in which the file's schedules fire.
    fn resolve(
        &mut self,
        number: usize,
        line: CrontabLine,
        (firings, zone): (Firings, Zone),
        command: LineCommand,
    ) -> Result<Entry, Failure> {
        let (global, mut args) = self.parse_run(&command).map_err(|failure| {
            // The error would quote what is left, which may be the start of a password.
            if command.input.is_some() && !command.is_plain {
                line::percent_problem().into()
            } else {
                failure
            }
        })?;
        let config = self.config(&global, &command.variables)?;
        let name = settings::name(&args.name, global.raw_name)?;
        // Otherwise the scheduler would accept a job that it can neither list nor run.
        name.within(&config.namespace().value)?;
        let rules = config.lock(name.as_str());
        let has_own_period =
            args.options.once.is_some() || args.options.once_key.is_some() || rules.once.is_some();
        let firings = set_period(
            &mut args.options,
            &rules,
            (firings, has_own_period.then_some(zone)),
            &command.variables,
        )?;
        args.options.scheduled_ttl = Some(firings.default_ttl());
        let has_shell_flag = args.shell.is_some();
        let plan = Plan::new(args, &global, &config)?;
        let mut argv: Vec<_> = plan.command.iter().map(|word| word.to_string_lossy().into_owned()).collect();
        if has_shell_flag {
            argv[0] = line::shell_of(&command.variables);
        }
        let overlaps = plan.overlap.is_some();
        if overlaps && !has_semaphores(&plan.store) {
            let message = format!("--overlap needs semaphores, which the store {} does not have", plan.store);
            return Err(problem(message, "remove the flag, or give the line another store").into());
        }
        if let Some(text) = config.own_file_warning(&plan.store) {
            self.warnings.add(number, text.to_owned());
        }
        let may_take_over = plan.may_take_over();
        // A generated name stands for its command, in any release folder.
        let task = if line.has_generated_name { plan.name.to_string().into_bytes() } else { command.task() };
        let job = ScheduledJob {
            excludes_standby: plan.excludes_standby(),
            name: plan.name,
            also: plan.also,
            settings: plan.options.job,
            ttl: if plan.is_ttl_stated { plan.ttl } else { DEFAULT_TTL },
            firings,
            catch_up: self.source.catch_up,
            task: if has_own_period { None } else { Some(task) },
            line: Some(line),
            siblings: Arc::default(),
            overrun_advice: if overlaps { "" } else { OVERRUN_ADVICE },
        };
        let runs_without_store = plan.store_down == StoreDown::Run;
        let target = Target::new(config, plan.store, &command.variables);
        Ok(Entry { line: number, job, command, argv, target, runs_without_store, may_take_over })
    }

    fn parse_run(&self, command: &LineCommand) -> Result<(Global, RunArgs), Failure> {
        let argv: Vec<_> = std::iter::once(PROGRAM.into()).chain(command.arguments()?).collect();
        let Some((global, mut args)) = (self.source.parser)(&argv)? else {
            return Err(
                problem("these arguments would never run the job", "remove --help or --version").into()
            );
        };
        if args.options.dry_run {
            return Err(problem("--dry-run would never run the job", "use leasehold cron --check").into());
        }
        if args.options.required {
            return Err(required::scheduled_failure());
        }
        // Opening the report would empty it.
        args.options.report = None;
        Ok((global, args))
    }

    fn config(&mut self, global: &Global, variables: &Variables) -> Result<Arc<Config>, Failure> {
        let flags = format!("{global:?}");
        let is_current = |loaded: &&LoadedConfig| {
            loaded.flags == flags
                && loaded.variables.iter().all(|(name, value)| variables.get(name) == *value)
        };
        if let Some(loaded) = self.config.as_ref().filter(is_current) {
            return Ok(loaded.config.clone());
        }
        let used = RefCell::new(Vec::new());
        let config = Arc::new(Config::load_with(settings::overrides(global), &|name| {
            used.borrow_mut().push((name.to_owned(), variables.get(name)));
            variables.get(name).map(Into::into).or_else(|| std::env::var_os(name))
        })?);
        self.config = Some(LoadedConfig { config: config.clone(), flags, variables: used.into_inner() });
        Ok(config)
    }

    /// Tells each line the periods of the lines with the same name and store. They are no edits of each other.
    fn link_siblings(&mut self) {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for entry in &mut self.entries {
            groups.entry((entry.target.location(), entry.job.name.clone())).or_default().push(&mut entry.job);
        }
        for jobs in groups.into_values().filter(|jobs| jobs.len() > 1) {
            let periods = jobs.iter().filter_map(|job| job.settings.once.as_ref());
            let periods: Arc<[_]> =
                periods.map(|once| (once.spec.period().clone(), once.zone.clone())).collect();
            let schedules: Arc<[_]> = jobs.iter().map(|job| job.firings.to_string()).collect();
            for job in jobs {
                job.siblings = periods.clone();
                if let Some(line) = &mut job.line {
                    line.sibling_schedules = schedules.clone();
                }
            }
        }
    }
}

/// A check of the file contacts no store, so this goes by the URL.
fn has_semaphores(store: &StoreChoice) -> bool {
    let url = &store.url;
    !matches!(url.scheme, Scheme::Kubernetes | Scheme::RedlockRedis | Scheme::RedlockRediss)
        && !url.options.contains_key("layout")
}

/// Returns the zone in which a line fires. As in cron, the file's `TZ` is only for the commands.
fn cron_zone(variables: &Variables) -> Result<Zone, Failure> {
    let name = variables.get_or_inherited("CRON_TZ");
    let zone = name.map_or_else(host_zone, |name| name.parse())?;
    if zone.to_string() == "local" && variables.get("TZ").is_some() {
        let message = "this host's time zone has no name, and TZ hides it from the job";
        return Err(problem(message, "set CRON_TZ above the line").into());
    }
    Ok(zone)
}

/// Makes the schedule the period. If the job has a period of its own, `own_zone` is the default zone for that.
fn set_period(
    options: &mut OptionArgs,
    rules: &LockSettings,
    (firings, own_zone): (Firings, Option<Zone>),
    variables: &Variables,
) -> Result<Firings, Failure> {
    let chosen = options.tz.take().or_else(|| rules.tz.as_ref().map(|tz| tz.value.clone()));
    let zone = match (chosen.as_deref(), variables.get("TZ")) {
        (None, _) => own_zone.as_ref().unwrap_or(firings.zone()).clone(),
        (Some("local"), Some(name)) => name.parse()?,
        (Some(name), _) => name.parse()?,
    };
    options.line_zone = Some(zone.clone());
    if own_zone.is_some() {
        return Ok(firings);
    }
    options.once = Some(firings.as_period().clone());
    Ok(firings.in_zone(zone))
}
