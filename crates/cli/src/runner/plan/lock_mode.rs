//! Resolves the lock mode of a `run` (exclusive, shared or semaphore slot) and its `--also` locks.

use std::cmp::Reverse;
use std::ffi::OsString;
use std::num::NonZeroU32;
use std::str::FromStr;

use clap::Args;
use leasehold::backend::{Verdict, admit};
use leasehold::config::{Config, LockSettings, Origin, Setting};
use leasehold::{Code, ConfigError, Entry, LockMode, LockName, Snapshot, jobs};

use super::options::OptionArgs;
use crate::context::settings;
use crate::output::error::Failure;
use crate::output::exit;

/// The flags that need an exclusive lock, or that `--overlap` sets.
const NOT_WITH_OVERLAP: [&str; 8] =
    ["also", "at_least", "busy", "on_fail", "once_after", "shared", "slots", "wait"];

/// The lock mode flags.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct LockModeArgs {
    /// Also hold this lock (repeatable; all or nothing, deadlock-free)
    #[arg(long, help_heading = "Lock mode", value_name = "NAME", hide_short_help = true)]
    pub(crate) also: Vec<OsString>,
    /// Take a shared (read) lock instead of an exclusive one
    #[arg(long, help_heading = "Lock mode", hide_short_help = true)]
    pub(crate) shared: bool,
    /// Allow up to N holders at once; while N differs between runs, the lowest applies
    #[arg(long, help_heading = "Lock mode", value_name = "N", value_parser = parse_slots, hide_short_help = true)]
    pub(crate) slots: Option<NonZeroU32>,
    /// Let runs for up to N periods overlap; each starts at most once, without a standby or retries
    #[arg(long, help_heading = "Lock mode", value_name = "N", value_parser = parse_slots, hide_short_help = true, conflicts_with_all = NOT_WITH_OVERLAP)]
    pub(crate) overlap: Option<NonZeroU32>,
}

/// Returns the lock mode. Flags override the configuration.
pub(crate) fn resolve(args: &LockModeArgs, file: &LockSettings) -> Result<Setting<LockMode>, Failure> {
    let LockModeArgs { shared, slots, overlap, also: _ } = args;
    match (*shared, slots.or(*overlap)) {
        (true, Some(_)) => {
            let failure = Failure::usage(Code::FLAG, "--shared cannot be used with --slots");
            Err(failure.hint("--shared admits any number of holders, --slots N at most N"))
        }
        (true, None) => Ok(Setting { value: LockMode::SHARED, origin: Origin::Flag("--shared") }),
        (false, Some(slots)) => {
            let mut flag = LockSettings::default();
            let origin = Origin::Flag(if overlap.is_some() { "--overlap" } else { "--slots" });
            flag.slots = Some(Setting { value: slots, origin });
            Ok(jobs::lock_mode(&flag)?)
        }
        (false, None) => Ok(jobs::lock_mode(file)?),
    }
}

/// Returns the locks to hold in addition to `name`, sorted by name.
pub(crate) fn also(
    args: &LockModeArgs,
    mode: &Setting<LockMode>,
    name: &LockName,
    config: &Config,
    raw: bool,
) -> Result<Vec<LockName>, Failure> {
    let from_file = config.lock(name.as_str()).also;
    let (typed, origin) = match from_file {
        Some(Setting { value, origin }) if args.also.is_empty() => {
            (value.into_iter().map(OsString::from).collect(), origin)
        }
        _ => (args.also.clone(), Origin::Flag("--also")),
    };
    let mut also: Vec<_> = typed.iter().map(|typed| settings::name(typed, raw)).collect::<Result<_, _>>()?;
    also.sort_unstable();
    also.dedup();
    also.retain(|other| other != name);
    if also.is_empty() {
        return Ok(also);
    }
    let conflict_failure = |message: String| Failure::new(Code::FLAG, exit_code_for(&origin), message);
    if mode.value != LockMode::EXCLUSIVE {
        let failure = conflict_failure(format!("{origin} cannot be used with {}", mode.origin));
        return Err(failure.hint("multiple locks can only be held exclusively"));
    }
    let store = config.store(Some(name.as_str()))?;
    for other in &also {
        let other_store = config.store(Some(other.as_str()))?;
        if other_store.url != store.url {
            let message =
                format!("{origin}: {other} is in the store {other_store}, but {name} is in {store}");
            return Err(conflict_failure(message)
                .hint("locks in different stores cannot be acquired together: put both in one store"));
        }
    }
    Ok(also)
}

/// Rejects `--once` and `--at-least` for non-exclusive locks, which cannot guarantee them. If the mode comes
/// from a flag, the config's settings for them are ignored, because they are meant for exclusive runs.
pub(crate) fn check(
    mode: &Setting<LockMode>,
    typed: &OptionArgs,
    mut file: LockSettings,
) -> Result<LockSettings, Failure> {
    if mode.value == LockMode::EXCLUSIVE {
        return Ok(file);
    }
    let flags = [
        ("--once", typed.once.is_some()),
        ("--once-key", typed.once_key.is_some()),
        ("--at-least", typed.at_least.is_some_and(|min| !min.is_zero())),
    ];
    let flag = flags.iter().find(|(_, given)| *given).map(|(flag, _)| Origin::Flag(flag));
    let from_file = file.once.as_ref().filter(|_| !matches!(mode.origin, Origin::Flag(_)));
    if let Some(origin) = flag.or_else(|| from_file.map(|once| once.origin.clone())) {
        let message = format!("{origin} cannot be used with {}", mode.origin);
        let failure = Failure::new(Code::FLAG, exit_code_for(&origin), message);
        return Err(failure.hint("this option needs an exclusive lock; give the job its own lock"));
    }
    file.once = None;
    file.at_least = None;
    Ok(file)
}

/// Returns whether a request in this mode would be granted now, judging by the snapshot.
pub(crate) fn fits(mode: LockMode, snapshot: &Snapshot) -> bool {
    has_room(mode, &snapshot.holders) && snapshot.closed.is_none() && snapshot.waiters.is_empty()
}

/// Returns the leases that must end to make room for this mode.
pub(crate) fn conflicting_holders(mode: LockMode, snapshot: &Snapshot) -> Vec<&Entry> {
    if has_room(mode, &snapshot.holders) {
        return Vec::new();
    }
    let (mut ending, mut staying): (Vec<_>, Vec<_>) =
        snapshot.holders.iter().partition(|holder| holder.lock_mode.excludes(mode));
    // A full semaphore frees its oldest slots: one, or more under a lower limit. Compare tokens, because some stores
    // have imprecise ages.
    staying.sort_by_key(|holder| Reverse(holder.token));
    while !has_room(mode, staying.iter().copied()) {
        ending.extend(staying.pop());
    }
    ending
}

fn has_room<'a>(mode: LockMode, holders: impl IntoIterator<Item = &'a Entry>) -> bool {
    let live = holders.into_iter().filter(|holder| !holder.has_expired());
    let held: Vec<_> = live.map(|holder| holder.lock_mode).collect();
    admit(&held, mode) == Verdict::Admit
}

/// Returns whether a run that asks for `wanted` may use an outer lease that is `held`. It needs the same mode, but its
/// limit may have been raised since the outer lease began.
pub(crate) fn can_nest(held: LockMode, wanted: LockMode) -> bool {
    held == wanted || (held.limit().is_some() && held.covers(wanted))
}

/// Parses a lock mode from its displayed form, in which an outer run reports it.
pub(crate) fn parse_mode(text: &str) -> Option<LockMode> {
    match text.split_once(" of ") {
        Some((take, of)) => LockMode::permits(take.parse().ok()?, of.parse().ok()?).ok(),
        None => [LockMode::EXCLUSIVE, LockMode::SHARED].into_iter().find(|mode| mode.to_string() == text),
    }
}

fn exit_code_for(origin: &Origin) -> u8 {
    if matches!(origin, Origin::File { .. }) { exit::CONFIG } else { exit::USAGE }
}

pub(crate) fn parse_slots(text: &str) -> Result<NonZeroU32, ConfigError> {
    NonZeroU32::from_str(text).map_err(|_| {
        ConfigError::new("expected a number of at least 1").code(Code::VALUE).help("write a number such as 5")
    })
}
