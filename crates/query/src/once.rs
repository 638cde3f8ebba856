//! The effective `--once` period or key of a lock.

use std::str::FromStr;
use std::time::Duration;

use leasehold::config::{LockSettings, OnceAfter, Origin, Setting};
use leasehold::markers::{OnceSpec, PeriodSlot};
use leasehold::{ConfigError, Period, Zone};

use crate::output::error::Failure;
use crate::output::exit;

/// The effective `--once` settings.
#[derive(Debug)]
pub(crate) struct Once {
    pub(crate) spec: OnceSpec,
    pub(crate) zone: Zone,
    pub(crate) after: OnceAfter,
    /// The marker's lifetime, if it is not the slot's default.
    pub(crate) keep: Option<Duration>,
}

impl Once {
    /// Returns the requested period and its time zone, if any.
    pub(crate) fn new(
        period: Option<Period>,
        tz: Option<String>,
        file: &LockSettings,
    ) -> Result<Option<Self>, Failure> {
        Self::of(period.map(OnceSpec::from), tz, file)
    }

    /// Like [`new`](Self::new), but also accepts a key.
    pub(crate) fn of(
        spec: Option<OnceSpec>,
        tz: Option<String>,
        file: &LockSettings,
    ) -> Result<Option<Self>, Failure> {
        let spec: OnceSpec = match (spec, &file.once) {
            (Some(spec), _) => spec,
            (None, Some(setting)) => {
                let parse = if file.once_is_key { OnceSpec::key } else { OnceSpec::from_str };
                parse(&setting.value).map_err(|error| invalid_setting(setting, error))?
            }
            (None, None) => return Ok(None),
        };
        let zone = match (tz, &file.tz) {
            (Some(name), _) => name.parse()?,
            (None, Some(setting)) => {
                setting.value.parse().map_err(|error| invalid_setting(setting, error))?
            }
            (None, None) => spec.period().default_zone(),
        };
        Ok(Some(Self { spec, zone, after: OnceAfter::Success, keep: None }))
    }

    /// Returns the slot that contains this wall-clock time.
    pub(crate) fn slot(&self, wall_micros: u64) -> PeriodSlot {
        self.spec.slot(wall_micros, &self.zone)
    }
}

fn invalid_setting(setting: &Setting<String>, error: ConfigError) -> Failure {
    let exit = if matches!(setting.origin, Origin::File { .. }) { exit::CONFIG } else { exit::USAGE };
    let mut failure =
        Failure::new(error.code, exit, format!("{} {}: {}", setting.origin, setting.value, error.message));
    failure.hint = error.help;
    failure
}
