//! The effective `--once` period or key of a lock.

use std::str::FromStr;
use std::time::Duration;

use leasehold::config::{LockSettings, OnceAfter, Origin, Setting};
use leasehold::markers::{OnceSpec, PeriodSlot};
use leasehold::{ConfigError, Period, Zone};

/// An invalid period or time zone.
#[derive(Debug)]
pub struct InvalidOnce {
    pub error: ConfigError,
    /// The setting that has it, unless the caller gave it.
    pub origin: Option<Origin>,
}

/// The effective `--once` settings.
#[derive(Debug)]
pub struct Once {
    pub spec: OnceSpec,
    pub zone: Zone,
    pub after: OnceAfter,
    /// The marker's lifetime, if it is not the slot's default.
    pub keep: Option<Duration>,
}

impl Once {
    /// Returns the requested period and its time zone, if any.
    pub fn new(
        period: Option<Period>,
        tz: Option<String>,
        file: &LockSettings,
    ) -> Result<Option<Self>, InvalidOnce> {
        Self::of(period.map(OnceSpec::from), tz, file)
    }

    /// Like [`new`](Self::new), but also accepts a key.
    pub fn of(
        spec: Option<OnceSpec>,
        tz: Option<String>,
        file: &LockSettings,
    ) -> Result<Option<Self>, InvalidOnce> {
        let spec: OnceSpec = match (spec, &file.once) {
            (Some(spec), _) => spec,
            (None, Some(setting)) => {
                let parse = if file.once_is_key { OnceSpec::key } else { OnceSpec::from_str };
                parse(&setting.value).map_err(|error| invalid_setting(setting, error))?
            }
            (None, None) => return Ok(None),
        };
        let zone = match (tz, &file.tz) {
            (Some(name), _) => name.parse().map_err(|error| InvalidOnce { error, origin: None })?,
            (None, Some(setting)) => {
                setting.value.parse().map_err(|error| invalid_setting(setting, error))?
            }
            (None, None) => spec.period().default_zone(),
        };
        Ok(Some(Self { spec, zone, after: OnceAfter::Success, keep: None }))
    }

    /// Returns the slot that contains this wall-clock time.
    pub fn slot(&self, wall_micros: u64) -> PeriodSlot {
        self.spec.slot(wall_micros, &self.zone)
    }
}

fn invalid_setting(setting: &Setting<String>, mut error: ConfigError) -> InvalidOnce {
    error.message = format!("{} {}: {}", setting.origin, setting.value, error.message);
    InvalidOnce { error, origin: Some(setting.origin.clone()) }
}
