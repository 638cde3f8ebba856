//! The times at which a scheduled job fires.

use std::fmt;
use std::ops::Range;

use jiff::Timestamp;
use leasehold_core::{Code, ConfigError};

use crate::config::period::{Period, Zone, cron, format_in, spring, timestamp};
use crate::markers::OnceSpec;

/// A schedule in a time zone. All times are wall-clock microseconds.
#[derive(Debug, Clone)]
pub struct Firings {
    spec: OnceSpec,
    zone: Zone,
}

fn invalid(message: String, help: impl Into<String>) -> ConfigError {
    ConfigError::new(message).code(Code::VALUE).help(help)
}

impl Firings {
    /// Fires at the start of each period. Returns `None` for a constant key.
    #[must_use]
    pub fn of_period(spec: &OnceSpec, zone: &Zone) -> Option<Self> {
        spec.is_schedule().then(|| Self { spec: spec.clone(), zone: zone.clone() })
    }

    /// Parses the schedule of a crontab line: five fields, six with the seconds first, or a word such as `@daily`.
    ///
    /// `@every 10s` is in UTC whatever the `zone`, so that all hosts count from the same instant.
    pub fn of_crontab(text: &str, zone: &Zone) -> Result<Self, ConfigError> {
        let expression = cron::expand_keyword(text);
        if let Some(length) = expression.strip_prefix("@every") {
            let spec = length.trim().parse::<OnceSpec>().ok();
            let spec = spec.filter(|spec| matches!(spec.period(), Period::Every(_))).ok_or_else(|| {
                let help = "write a duration of at least 1s, as in @every 10s or @every 1h30m";
                invalid(format!("invalid schedule {text:?}"), help)
            })?;
            return Ok(Self { spec, zone: Zone::default() });
        }
        if expression.starts_with('@') {
            let help = if expression == "@reboot" {
                cron::REBOOT_ADVICE
            } else {
                "write @reboot, @hourly, @daily, @weekly, @monthly, @yearly or @every 10s, or five fields"
            };
            return Err(invalid(format!("{text} is not a schedule"), help));
        }
        Self::of_expression(&cron::in_standard_form(expression), text, zone)
    }

    /// Parses the `cron` attribute of Spring's `@Scheduled`.
    pub fn of_spring(text: &str, zone: &Zone) -> Result<Self, ConfigError> {
        let expression = spring::translate(text).ok_or_else(|| {
            let help = "write six fields with the seconds first, and weekdays from 0 to 7 or by name";
            invalid(format!("invalid schedule {text:?}"), help)
        })?;
        Self::of_expression(&expression, text, zone)
    }

    /// An error quotes the schedule as it was `typed`.
    fn of_expression(expression: &str, typed: &str, zone: &Zone) -> Result<Self, ConfigError> {
        // Wide spacing must not make the text too long for a period.
        let spec = expression.split_whitespace().collect::<Vec<_>>().join(" ").parse::<OnceSpec>().ok();
        let Some(spec) = spec.filter(|spec| spec.is_schedule() && matches!(spec.period(), Period::Cron(_)))
        else {
            let fault = cron::fault(expression);
            return Err(invalid(format!("invalid schedule {typed:?}: {}", fault.problem), fault.advice));
        };
        Ok(Self { spec, zone: zone.clone() })
    }

    /// Says in English when it fires.
    #[must_use]
    pub fn in_words(&self) -> String {
        let period = self.spec.period();
        match (period, cron::Schedule::parse(&period.to_string())) {
            (Period::Cron(_), Some(schedule)) => schedule.in_words(),
            (Period::Every(_), _) => format!("Every {period}"),
            _ => period.to_string(),
        }
    }

    /// Returns the same schedule in another zone.
    #[must_use]
    pub fn in_zone(self, zone: Zone) -> Self {
        Self { zone, ..self }
    }

    /// Returns a period that begins at each firing.
    #[must_use]
    pub fn as_period(&self) -> &OnceSpec {
        &self.spec
    }

    /// Returns the zone in which it fires.
    #[must_use]
    pub fn zone(&self) -> &Zone {
        &self.zone
    }

    /// Returns the first firing after `time`.
    #[must_use]
    pub fn after(&self, time: u64) -> Option<u64> {
        as_micros(self.spec.period().next_start(timestamp(time), &self.zone))
    }

    /// Returns the firings after `time`, in order.
    pub fn all_after(&self, time: u64) -> impl Iterator<Item = u64> {
        std::iter::successors(self.after(time), |time| self.after(*time))
    }

    /// Returns the range from the latest firing at or before `time` to the next.
    pub(super) fn around(&self, time: u64) -> Range<u64> {
        let latest = self.spec.period().start(timestamp(time), &self.zone);
        as_micros(latest).unwrap_or(0)..self.after(time).unwrap_or(u64::MAX)
    }

    /// Formats a time as the schedule's zone shows it.
    #[must_use]
    pub fn format(&self, time: u64) -> String {
        format_in(&self.zone.rules, timestamp(time), "%Y-%m-%d %H:%M:%S")
    }

    /// Like [`format`](Self::format), with the zone's name.
    #[must_use]
    pub fn describe(&self, time: u64) -> String {
        format!("{} {}", self.format(time), self.zone)
    }
}

fn as_micros(time: Option<Timestamp>) -> Option<u64> {
    u64::try_from(time?.as_microsecond()).ok()
}

impl fmt::Display for Firings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.spec.period(), self.zone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next_three(firings: &Firings, from: &str) -> Vec<String> {
        let from = as_micros(from.parse().ok()).unwrap();
        let times: Vec<_> = firings.all_after(from).take(3).collect();
        for pair in times.windows(2) {
            assert_eq!(firings.around(pair[0]), pair[0]..pair[1]);
            assert_eq!(firings.around(pair[1] - 1000), pair[0]..pair[1]);
        }
        times.into_iter().map(|time| firings.format(time)).collect()
    }

    #[test]
    fn a_time_that_daylight_saving_skips_or_repeats_fires_once() {
        let nightly = Firings::of_crontab("30 2 * * *", &"Europe/Berlin".parse().unwrap()).unwrap();
        assert_eq!(
            next_three(&nightly, "2027-03-26T12:00:00Z"),
            ["2027-03-27 02:30:00", "2027-03-28 03:00:00", "2027-03-29 02:30:00"]
        );
        assert_eq!(
            next_three(&nightly, "2027-10-29T12:00:00Z"),
            ["2027-10-30 02:30:00", "2027-10-31 02:30:00", "2027-11-01 02:30:00"]
        );
    }

    #[test]
    fn each_dialect_has_its_own_days() {
        let utc = Zone::default();
        let first =
            |firings: Result<Firings, _>| next_three(&firings.unwrap(), "2027-01-01T12:00:00Z").remove(0);
        assert_eq!(first(Firings::of_crontab("@weekly", &utc)), "2027-01-03 00:00:00");
        assert_eq!(first(Firings::of_crontab("0 0 13 * 5", &utc)), "2027-01-08 00:00:00");
        assert_eq!(first(Firings::of_spring("0 0 0 13 * 5", &utc)), "2027-08-13 00:00:00");
    }

    #[test]
    fn another_crons_spelling_becomes_the_standard_one() {
        for (typed, standard) in [
            ("0/5 * * * *", "0-59/5 * * * *"),
            ("5/10,7 1/6 * * *", "5-59/10,7 1-23/6 * * *"),
            ("0 9 * January,may monday-Friday", "0 9 * Jan,may mon-Fri"),
            ("0 0/5 9 13 * +friday", "0 0/5 9 13 * +fri"),
            ("*/2 * * * * * *", "*/2 * * * * *"),
            ("@every 90m", "1h30m"),
        ] {
            let firings = Firings::of_crontab(typed, &Zone::default()).unwrap();
            assert_eq!(firings.as_period(), &standard.parse().unwrap(), "{typed}");
        }
    }

    #[test]
    fn every_is_aligned_to_the_epoch_in_any_zone() {
        let firings = Firings::of_crontab("@every 7h", &"Asia/Kolkata".parse().unwrap()).unwrap();
        assert_eq!(firings.after(0), Some(7 * 3_600_000_000));
    }

    #[test]
    fn a_day_may_count_from_the_last_of_its_month() {
        for (text, expected) in [
            ("0 0 9 L-1 * *", ["2028-01-30", "2028-02-28", "2028-03-30"]),
            ("0 0 9 L-28 2 *", ["2028-02-01", "2032-02-01", "2036-02-01"]),
            ("0 0 9 15,L-2 * ?", ["2028-01-15", "2028-01-29", "2028-02-15"]),
            ("0 0 9 L-1 * 5", ["2028-09-29", "2029-03-30", "2029-06-29"]),
        ] {
            let firings = Firings::of_spring(text, &"+05:30".parse().unwrap()).unwrap();
            assert_eq!(
                next_three(&firings, "2028-01-01T12:00:00Z"),
                expected.map(|day| format!("{day} 09:00:00")),
                "{text}"
            );
        }
    }

    #[test]
    fn every_spelling_of_each_hour_fires_in_a_repeated_hour() {
        for hour in ["*", "*/1", "0/1", "0-23"] {
            let text = format!("0 0 {hour} * * ?");
            let firings = Firings::of_spring(&text, &"Europe/Berlin".parse().unwrap()).unwrap();
            let expected = ["02", "02", "03"].map(|hour| format!("2027-10-31 {hour}:00:00"));
            assert_eq!(next_three(&firings, "2027-10-30T23:30:00Z"), expected, "{text}");
        }
    }

    #[test]
    fn an_invalid_schedule_names_its_fault() {
        for (text, expected) in [
            ("0 25 * * *", "25 is not a valid hour"),
            ("61 0 2 * * *", "61 is not a valid second"),
            ("5/0 * * * *", "is not a valid minute"),
            ("0 0 9 L-30 2 *", "it never fires"),
            ("@every 10", "invalid schedule"),
            (&format!("{} * * * *", ["59"; 70].join(",")), "it has 217 bytes, and the limit is 200"),
            ("0 0 30 2 *", "it never fires"),
            ("0 0 2 * * 1", "its weekday must be a name"),
            ("@reboot", "@reboot is not a schedule"),
            ("daily", "it has 1 field"),
        ] {
            let error = Firings::of_crontab(text, &Zone::default()).unwrap_err();
            assert!(error.message.contains(expected), "{text}: {}", error.message);
        }
    }
}
