//! Merges and validates the flags, config rules and defaults of a `run`, before any store access.

pub(crate) mod lock_mode;
pub(crate) mod options;
mod overlap;
pub(crate) mod required;
pub(crate) mod skips;

use std::ffi::{OsStr, OsString};
use std::num::NonZeroU32;
use std::path::Path;
use std::time::Duration;

use leasehold::bindings::stopping;
use leasehold::config::{
    Config, DEFAULT_TTL, Descendants, LockSettings, OnBusy, OnInterrupt, OnLost, Origin, Setting,
    SignalScope, StoreChoice, StoreDown, Wait, exact,
};
use leasehold::jobs::schedule::TryClaim;
use leasehold::{BootTime, Busy, Clock, Code, Error, LockMode, LockName, Note};
use leasehold_query::format;

use self::options::Options;
use crate::context::global::Global;
use crate::context::settings;
use crate::context::value_parsers::MIN_TTL;
use crate::output::error::Failure;
use crate::output::exit;
use crate::process::deadlines;
use crate::runner::args::{Nested, RunArgs};
use crate::runner::{cron_line, wait};

/// The defaults of `--ttl`, `--busy` and `--store-down`.
pub(crate) const DEFAULTS: (Duration, OnBusy, StoreDown) = (DEFAULT_TTL, OnBusy::Skip, StoreDown::Fail);

/// The effective settings of one `run`.
#[derive(Debug)]
pub(crate) struct Plan {
    /// The primary lock's name, as typed.
    pub(crate) name: LockName,
    /// The `--also` locks, sorted by name.
    pub(crate) also: Vec<LockName>,
    pub(crate) command: Vec<OsString>,
    /// The lock mode: exclusive, shared or one semaphore slot.
    pub(crate) mode: LockMode,
    /// How many runs for different periods may hold the lock together.
    pub(crate) overlap: Option<NonZeroU32>,
    pub(crate) ttl: Duration,
    /// Whether a flag or the configuration has set `ttl`.
    pub(crate) is_ttl_stated: bool,
    pub(crate) grace: Duration,
    /// The grace period of a requested stop, if it is not `grace`.
    pub(crate) stop_grace: Option<Duration>,
    pub(crate) signal_scope: Option<SignalScope>,
    pub(crate) wait: Option<Wait>,
    pub(crate) fair: bool,
    pub(crate) busy: OnBusy,
    /// Whether `--busy` was chosen, so that a skip for a busy lock is no surprise.
    pub(crate) expects_busy: bool,
    /// Whether this run is a term of `lead`.
    pub(crate) is_leader: bool,
    /// Whether `command` starts with `lead`'s hook wrapper.
    pub(crate) has_hooks: bool,
    pub(crate) store_down: StoreDown,
    pub(crate) nested: Nested,
    pub(crate) on_lost: OnLost,
    pub(crate) descendants: Descendants,
    /// Whether `--descendants wait` was chosen, so that a lock which such processes keep is no surprise.
    pub(crate) expects_descendants: bool,
    /// Whether daemons stop counting as descendants once the command has exited.
    pub(crate) excludes_daemons: bool,
    /// The command's time limit.
    pub(crate) at_most: Option<Duration>,
    pub(crate) note: Note,
    pub(crate) store: StoreChoice,
    /// The flags besides `--store` that a hint's command needs to find the same lock.
    namespace_flags: Vec<String>,
    pub(crate) options: Options,
}

impl Plan {
    pub(crate) fn new(args: RunArgs, global: &Global, config: &Config) -> Result<Self, Failure> {
        Self::build(args, global, config, |rules| rules)
    }

    /// Builds the plan for a script's `acquire` or `try`, which has no standby and keeps its configured wait.
    pub(crate) fn for_script(args: RunArgs, global: &Global, config: &Config) -> Result<Self, Failure> {
        Self::build(args, global, config, |mut rules| {
            rules.standby = None;
            rules
        })
    }

    /// Builds the plan for a term of `lead`. Ignores config settings that only apply to finite jobs.
    pub(crate) fn for_leader(mut args: RunArgs, global: &Global, config: &Config) -> Result<Self, Failure> {
        // A signal is the normal end of a service.
        args.options.on_interrupt = Some(OnInterrupt::Accept);
        let plan = Self::build(args, global, config, |mut rules| {
            rules.wait = None;
            rules.busy = None;
            rules.store_down = None;
            rules.shared = None;
            rules.at_least = None;
            rules.at_most = None;
            rules.once = None;
            rules.overdue = None;
            rules.only_errors = None;
            rules
        })?;
        Ok(Self { wait: Some(Wait::Forever), is_leader: true, ..plan })
    }

    fn build(
        mut args: RunArgs,
        global: &Global,
        config: &Config,
        adjust_rules: impl FnOnce(LockSettings) -> LockSettings,
    ) -> Result<Self, Failure> {
        let name = settings::name(&args.name, global.raw_name)?;
        let mut rules = adjust_rules(config.lock(name.as_str()));
        if args.options.required {
            required::prepare(&mut args, &mut rules)?;
        }
        let RunArgs {
            name: _,
            command,
            shell,
            mode,
            wait,
            fair,
            busy,
            ttl,
            grace,
            stop_grace,
            signal_scope,
            store_down,
            nested,
            note,
            on_lost,
            descendants,
            at_most,
            mut options,
        } = args;
        let mode_args = mode;
        let overlap = mode_args.overlap;
        if overlap.is_some() {
            overlap::prepare(&mut options, &mut rules)?;
        }
        let mode = lock_mode::resolve(&mode_args, &rules)?;
        let also = lock_mode::also(&mode_args, &mode, &name, config, global.raw_name)?;
        let LockSettings {
            ttl: file_ttl,
            fair: file_fair,
            grace: file_grace,
            stop_grace: file_stop_grace,
            signal_scope: file_signal_scope,
            busy: file_busy,
            store_down: file_store_down,
            note: file_note,
            on_lost: file_on_lost,
            descendants: file_descendants,
            ..
        } = rules.clone();
        let command = match shell {
            Some(line) => vec![cron_line::shell(), "-c".into(), line],
            None => command,
        };
        let ttl = checked_ttl(flag(ttl, "--ttl").or(file_ttl), options.scheduled_ttl)?;
        let note = match flag(note, "--note").or(file_note) {
            Some(note) => Note::parse(&note.value).map_err(|error| {
                Failure::usage(Code::VALUE, format!("{}: {error}", note.origin))
                    .hint("write a single line of plain text")
            })?,
            None => Note::NONE,
        };
        let grace = match flag(grace, "--grace").or(file_grace) {
            None => deadlines::default_grace(ttl.value),
            Some(grace) => checked_grace(&grace, &ttl)?,
        };
        let chosen_busy = busy.or(file_busy.map(|busy| busy.value));
        let busy = chosen_busy.unwrap_or(DEFAULTS.1);
        let store_down = store_down.or(file_store_down.map(|down| down.value)).unwrap_or(DEFAULTS.2);
        let excludes_standby = option_against_standby(busy, store_down);
        let descendants = descendants.or(file_descendants.map(|descendants| descendants.value));
        let store = config.store(Some(name.as_str()))?;
        // This comes last because it truncates the previous report, which an invalid plan must not do.
        let file = if overlap.is_some() { rules } else { lock_mode::check(&mode, &options, rules)? };
        let mut options = Options::new(options, wait, at_most, excludes_standby, file)?;
        options.job.runs_without_store = store_down == StoreDown::Run;
        if overlap.is_some() {
            overlap::complete(&mut options.job)?;
        }
        Ok(Self {
            store,
            namespace_flags: settings::namespace_flags(global),
            // `--busy replace` implies waiting for the lock.
            wait: options.job.wait.or((busy == OnBusy::Replace).then_some(Wait::Forever)),
            // Shared locks are always fair. Otherwise a stream of readers would starve a waiting writer.
            fair: fair || file_fair.is_some_and(|fair| fair.value) || mode.value == LockMode::SHARED,
            mode: mode.value,
            overlap,
            busy,
            expects_busy: chosen_busy.is_some(),
            is_leader: false,
            has_hooks: false,
            stop_grace: stop_grace.or(file_stop_grace.map(|grace| grace.value)),
            signal_scope: signal_scope.or(file_signal_scope.map(|scope| scope.value)),
            store_down,
            nested: nested.unwrap_or_default(),
            on_lost: on_lost.or(file_on_lost.map(|lost| lost.value)).unwrap_or(OnLost::Stop),
            descendants: descendants.unwrap_or(Descendants::Wait),
            expects_descendants: descendants == Some(Descendants::Wait),
            excludes_daemons: descendants.is_none()
                && cron_line::excludes_daemons(options.firing.is_some(), &command),
            at_most: options.job.at_most,
            options,
            ttl: ttl.value,
            is_ttl_stated: !matches!(ttl.origin, Origin::Default),
            also,
            name,
            command,
            grace,
            note,
        })
    }

    /// Returns whether an option rules out a standby.
    pub(crate) fn excludes_standby(&self) -> bool {
        option_against_standby(self.busy, self.store_down).is_some()
    }

    /// Returns whether its scheduler may claim the lock for it.
    pub(crate) fn may_take_over(&self) -> bool {
        let claim = TryClaim {
            url: &self.store.url,
            mode: self.mode,
            has_other_locks: !self.also.is_empty(),
            waits: self.wait.is_some(),
        };
        claim.can_take_over()
    }

    /// Iterates over the lock names, primary first.
    pub(crate) fn names(&self) -> impl Iterator<Item = &LockName> {
        std::iter::once(&self.name).chain(&self.also)
    }

    /// Returns the lock names joined with commas.
    pub(crate) fn title(&self) -> String {
        let names: Vec<_> = self.names().map(LockName::as_str).collect();
        names.join(",")
    }

    /// Maps a name that includes the namespace back to the name as typed.
    pub(crate) fn short_name(&self, full: &LockName) -> &LockName {
        let known = |name: &&LockName| {
            let before = full.as_str().strip_suffix(name.as_str());
            before.is_some_and(|namespace| namespace.is_empty() || namespace.ends_with(':'))
        };
        self.names().filter(known).max_by_key(|name| name.as_str().len()).unwrap_or(&self.name)
    }

    /// Builds the error for a busy lock.
    pub(crate) fn busy_failure(&self, busy: &Busy) -> Failure {
        let mut failure = Failure::new(Code::BUSY, exit::TEMPFAIL, format::sanitize(&busy.to_string()));
        failure.retryable = true;
        failure.rows = wait::holder_rows(busy);
        failure.hint(self.busy_hint(busy))
    }

    /// Adds a hint to the failure if an outage has cut short a wait that began at `start`.
    pub(crate) fn with_timeout_hint(&self, failure: Failure, error: &Error, start: BootTime) -> Failure {
        let has_time = match self.wait {
            Some(Wait::For(wait)) => Clock::system().now().since(start) < wait,
            Some(Wait::Forever) => true,
            None => false,
        };
        if has_time && error.is_interruption() {
            return failure
                .also("--timeout 1m               waits longer for the store; --wait is for the lock");
        }
        failure
    }

    /// Returns hints for inspecting a busy lock and for ending its cooldown, if it has one.
    pub(crate) fn busy_hint(&self, busy: &Busy) -> String {
        let status = format!("{}   shows the holder and waiters", self.status_command(Some(busy)));
        match busy.closed.as_ref().filter(|cooldown| !stopping::covers_work(cooldown)) {
            Some(_) => format!("{status}\n{}   ends the cooldown", self.command_line("break", Some(busy))),
            None => status,
        }
    }

    /// Returns the `status` command line for this store and the busy lock, or the primary lock.
    pub(crate) fn status_command(&self, busy: Option<&Busy>) -> String {
        self.command_line("status", busy)
    }

    /// Returns the command line of any subcommand for that store and lock.
    pub(crate) fn command_line(&self, subcommand: &str, busy: Option<&Busy>) -> String {
        let store = &self.store;
        let name = busy.map_or(&self.name, |busy| self.short_name(&busy.name));
        let mut argv: Vec<_> =
            ["leasehold"].into_iter().chain(subcommand.split(' ')).map(str::to_owned).collect();
        if matches!(store.origin, Origin::Flag(_)) {
            argv.extend(["--store".to_owned(), store.name.clone().unwrap_or_else(|| store.to_string())]);
        }
        argv.extend(self.namespace_flags.iter().cloned());
        argv.push(name.to_string());
        if LockName::parse_plain(name.as_str()).is_err() {
            argv.push("--raw-name".to_owned());
        }
        format::command_line(argv.iter().map(OsStr::new))
    }
}

fn option_against_standby(busy: OnBusy, store_down: StoreDown) -> Option<&'static str> {
    match (busy, store_down) {
        (OnBusy::Replace, _) => Some("--busy replace"),
        (_, StoreDown::Run) => Some("--store-down run"),
        _ => None,
    }
}

fn flag<T>(value: Option<T>, name: &'static str) -> Option<Setting<T>> {
    value.map(|value| Setting { value, origin: Origin::Flag(name) })
}

/// Returns the stated TTL, or else the default of a scheduler's run or of any other.
fn checked_ttl(
    stated: Option<Setting<Duration>>,
    scheduled: Option<Duration>,
) -> Result<Setting<Duration>, Failure> {
    let ttl = stated.unwrap_or(Setting { value: scheduled.unwrap_or(DEFAULT_TTL), origin: Origin::Default });
    if ttl.value < MIN_TTL {
        return Err(invalid_setting(&ttl, "the TTL must be at least 1s").hint("write a duration such as 30s"));
    }
    Ok(ttl)
}

/// Checks that the grace period fits in the TTL. An oversized flag is an error. An oversized config value is
/// clamped, because the TTL may be set elsewhere and every run would fail.
fn checked_grace(grace: &Setting<Duration>, ttl: &Setting<Duration>) -> Result<Duration, Failure> {
    let max = deadlines::StopDeadlines::most_grace(ttl.value);
    if grace.value <= max || !matches!(grace.origin, Origin::Flag(_)) {
        return Ok(grace.value.min(max));
    }
    let message = format!("must be at most a third of the TTL, which is {}", exact(ttl.value));
    Err(invalid_setting(grace, &message).hint(format!("--grace {}   or a longer --ttl", exact(max))).also(
        &format!("--stop-grace {}   allows that long for a requested stop, with any TTL", exact(grace.value)),
    ))
}

fn invalid_setting(setting: &Setting<Duration>, message: &str) -> Failure {
    let text = format!("{} {}: {message}", setting.origin, exact(setting.value));
    let exit = if matches!(setting.origin, Origin::File { .. }) { exit::CONFIG } else { exit::USAGE };
    Failure::new(Code::VALUE, exit, text)
}

/// Returns the program name to record for the holder: the command's file name.
pub(crate) fn program(plan: &Plan) -> Option<String> {
    let path = Path::new(plan.command.first()?);
    Some(format::sanitize(&path.file_name()?.to_string_lossy()))
}
