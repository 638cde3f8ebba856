//! The options of a job, which every binding sets by name.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold_core::{Code, ConfigError, Result};

use super::{JobOptions, parse_period};
use crate::bindings::lock::Setting;
use crate::config::Wait;
use crate::config::period::spring;
use crate::jobs::{FirstTry, RunKind};
use crate::markers::OnceSpec;

const DAYS_PER_WEEK: usize = 7;

/// The value of an option in a binding's own form. The option decides which type it is read as.
pub trait Value {
    /// Why the value is not of that type.
    type Error;

    /// Reads a text.
    fn text(self) -> Result<String, Self::Error>;

    /// Reads a duration.
    fn duration(self) -> Result<Duration, Self::Error>;

    /// Reads a whole number.
    fn count(self) -> Result<u32, Self::Error>;

    /// Reads a yes or no.
    fn flag(self) -> Result<bool, Self::Error>;
}

/// The options of a job, as the caller wrote them.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
#[expect(missing_docs, reason = "the methods of `Job` with the same names describe them")]
pub struct Options {
    pub period: Option<String>,
    pub key: Option<String>,
    pub tz: Option<String>,
    pub on_fail: Option<String>,
    pub after: Option<String>,
    pub tolerance: Option<Duration>,
    pub wait: Option<Duration>,
    pub at_least: Option<Duration>,
    pub at_most: Option<Duration>,
    pub overdue: Option<Duration>,
    pub remember: Option<Duration>,
    pub standby: Option<Duration>,
    pub retries: Option<u32>,
    pub retry_delay: Option<Duration>,
    /// See [`JobOptions::is_listed`].
    pub is_listed: bool,
    /// Whether the job has the presets of the ShedLock provider.
    pub is_shedlock: bool,
    /// Whether such a job obeys pauses. Every other job does.
    pub respect_pauses: Option<bool>,
    /// See [`JobOptions::first_try`].
    pub first_try: FirstTry,
    /// Whether the work will run in a [`Transaction`](crate::bindings::db::Transaction).
    pub db: bool,
    pub verbatim: bool,
    /// The options of the job's lock.
    pub lock: Vec<Setting>,
}

impl Options {
    /// Sets the option with this name, which is that of its field or of the lock's method. The lock's own `at_least` is
    /// `lock_at_least`. Returns whether there is such an option; if not, the value is left unread.
    pub fn set<V: Value>(&mut self, name: &str, value: V) -> Result<bool, V::Error> {
        match name {
            "period" => self.period = Some(value.text()?),
            "key" => self.key = Some(value.text()?),
            "tz" => self.tz = Some(value.text()?),
            "on_fail" => self.on_fail = Some(value.text()?),
            "after" => self.after = Some(value.text()?),
            "tolerance" => self.tolerance = Some(value.duration()?),
            "wait" => self.wait = Some(value.duration()?),
            "at_least" => self.at_least = Some(value.duration()?),
            "at_most" => self.at_most = Some(value.duration()?),
            "overdue" => self.overdue = Some(value.duration()?),
            "remember" => self.remember = Some(value.duration()?),
            "respect_pauses" => self.respect_pauses = Some(value.flag()?),
            "standby" => self.standby = Some(value.duration()?),
            "retries" => self.retries = Some(value.count()?),
            "retry_delay" => self.retry_delay = Some(value.duration()?),
            "is_listed" => self.is_listed = value.flag()?,
            "shedlock" => self.is_shedlock = value.flag()?,
            "db" => self.db = value.flag()?,
            "verbatim" => self.verbatim = value.flag()?,
            "ttl" => self.lock.push(Setting::Ttl(value.duration()?)),
            "lock_at_least" => self.lock.push(Setting::AtLeast(value.duration()?)),
            "note" => self.lock.push(Setting::Note(value.text()?)),
            _ => return Ok(false),
        }
        Ok(true)
    }

    pub(super) fn parse(&self) -> Result<JobOptions, ConfigError> {
        let once = match (&self.period, &self.key) {
            (Some(_), Some(_)) => {
                return Err(ConfigError::new("a job has a period or a key, not both").code(Code::VALUE));
            }
            (Some(period), None) => Some(parse_period(period, "daily")?),
            (None, key) => key.as_deref().map(OnceSpec::key).transpose()?,
        };
        Ok(JobOptions {
            kind: RunKind::Job,
            once,
            tz: self.tz.as_deref().map(str::parse).transpose()?,
            once_after: self.after.as_deref().map(str::parse).transpose()?,
            once_keep: self.remember,
            once_tolerance: self.tolerance,
            wait: self.wait.map(Wait::For),
            at_least: self.at_least,
            at_most: self.at_most,
            overdue: self.overdue,
            on_fail: self.on_fail.as_deref().map(str::parse).transpose()?,
            no_history: None,
            standby: self.standby,
            retries: self.retries,
            retry_delay: self.retry_delay,
            excludes_standby: None,
            is_listed: self.is_listed,
            first_try: self.first_try,
            ignores_pauses: false,
            ignores_job_keys: false,
        })
    }
}

/// Writes the numbered weekdays of a six-field expression by name, as npm's `cron` package means them: Sunday is 0 or 7.
/// Returns `None` if the text is a period already, or would not become one.
pub fn name_weekdays(period: &str) -> Option<String> {
    let is_period = |text: &str| parse_period(text, "daily").is_ok();
    let fields: Vec<_> = period.split_whitespace().collect();
    let [second, minute, hour, day, month, weekdays] = fields[..] else { return None };
    if is_period(period) {
        return None;
    }
    let (both, weekdays) = weekdays.strip_prefix('+').map_or(("", weekdays), |rest| ("+", rest));
    // Spring has the same numbers. But its steps count from Monday, and it combines the two day fields differently.
    let translated = spring::translate(&format!("0 0 0 * * {}", weekdays.replace('*', "0-6")))?;
    let names = translated.rsplit(' ').next()?;
    // In that package, a list of all weekdays leaves the choice to the day of the month.
    let is_every_day = names.split(',').collect::<BTreeSet<_>>().len() == DAYS_PER_WEEK;
    let weekdays = if is_every_day { "*".to_owned() } else { format!("{both}{names}") };
    Some(format!("{second} {minute} {hour} {day} {month} {weekdays}")).filter(|named| is_period(named))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbered_weekdays_get_their_names() {
        for (period, expected) in [
            ("0 0 09 * * 1-5", Some("0 0 09 * * MON,TUE,WED,THU,FRI")),
            ("0 0 2 * * 0", Some("0 0 2 * * SUN")),
            ("0 0 2 * * 5-7", Some("0 0 2 * * FRI,SAT,SUN")),
            ("0 0 2 * * */2", Some("0 0 2 * * SUN,TUE,THU,SAT")),
            ("0 0 2 13 * 5", Some("0 0 2 13 * FRI")),
            ("0 0 2 13 * +5", Some("0 0 2 13 * +FRI")),
            ("0 0 2 13 * 0-7", Some("0 0 2 13 * *")),
            ("0 0 2 * * mon-fri", None),
            ("0 2 * * 1", None),
            ("0 0 2 * * 8", None),
            ("0 0 25 * * 1", None),
            ("daily", None),
        ] {
            assert_eq!(name_weekdays(period).as_deref(), expected, "{period}");
        }
    }
}
