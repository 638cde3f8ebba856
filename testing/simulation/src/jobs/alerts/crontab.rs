//! The lines of a crontab, and their firings in UTC. It shares no code with the library. Times are in milliseconds.

use jiff::tz::TimeZone;

use crate::jobs::calendar::{DAY, HOUR, MINUTE, timestamp};

pub(super) const SECOND: i64 = 1000;
/// The value of `--name`.
pub(super) const CRONTAB_NAME: &str = "app";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Schedule {
    Seconds(i64),
    Minutes(i64),
    /// At the minutes 20 and 21 of each hour.
    Uneven,
    Hourly,
    Nightly,
    Weekly,
    Monthly,
}

impl Schedule {
    pub(super) fn cron(self) -> String {
        match self {
            Self::Seconds(step) => format!("*/{step} * * * * *"),
            Self::Minutes(step) => format!("*/{step} * * * *"),
            Self::Uneven => "20,21 * * * *".to_owned(),
            Self::Hourly => "0 * * * *".to_owned(),
            Self::Nightly => "0 2 * * *".to_owned(),
            Self::Weekly => "0 2 * * THU".to_owned(),
            Self::Monthly => "0 2 1 * *".to_owned(),
        }
    }

    /// Returns the first firing after `time`.
    pub(super) fn after(self, time: i64) -> i64 {
        let next = |cycle: i64, offset: i64| time - (time - offset).rem_euclid(cycle) + cycle;
        match self {
            Self::Seconds(_) | Self::Minutes(_) | Self::Hourly => next(self.shortest_interval(), 0),
            Self::Uneven => next(HOUR, 20 * MINUTE).min(next(HOUR, 21 * MINUTE)),
            // The first day of 1970 was a Thursday.
            Self::Nightly | Self::Weekly => next(self.shortest_interval(), 2 * HOUR),
            Self::Monthly => {
                let mut night = next(DAY, 2 * HOUR);
                while TimeZone::UTC.to_datetime(timestamp(night)).day() != 1 {
                    night += DAY;
                }
                night
            }
        }
    }

    /// Returns the firings after `from`, up to and including `to`.
    pub(super) fn between(self, from: i64, to: i64) -> impl Iterator<Item = i64> {
        std::iter::successors(Some(self.after(from)), move |firing| Some(self.after(*firing)))
            .take_while(move |firing| *firing <= to)
    }

    pub(super) fn shortest_interval(self) -> i64 {
        match self {
            Self::Seconds(step) => step * SECOND,
            Self::Minutes(step) => step * MINUTE,
            Self::Uneven => MINUTE,
            Self::Hourly => HOUR,
            Self::Nightly => DAY,
            Self::Weekly => 7 * DAY,
            Self::Monthly => 28 * DAY,
        }
    }

    /// Returns whether it always fires again within minutes.
    pub(super) fn is_frequent(self) -> bool {
        matches!(self, Self::Seconds(_) | Self::Minutes(_))
    }
}

/// A line of a crontab, or a schedule in a program. A time of zero turns its option off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) program: &'static str,
    /// An edit of its command raises this.
    pub(super) revision: u32,
    pub(super) is_named: bool,
    pub(super) schedule: Schedule,
    /// The time that its work usually takes.
    pub(super) work: i64,
    pub(super) retries: u32,
    pub(super) retry_delay: i64,
    pub(super) at_least: i64,
    pub(super) at_most: i64,
    pub(super) overdue: i64,
}

impl Line {
    /// Returns a named line with short work and no options.
    pub(super) const fn plain(program: &'static str, schedule: Schedule) -> Self {
        Self {
            program,
            revision: 0,
            is_named: true,
            schedule,
            work: SECOND,
            retries: 0,
            retry_delay: 0,
            at_least: 0,
            at_most: 0,
            overdue: 0,
        }
    }

    pub(super) fn command(&self) -> String {
        format!("{}-{}", self.program, self.revision)
    }

    /// Returns the name of its job. That of an unnamed line follows from its command.
    pub(super) fn job(&self) -> String {
        if self.is_named { self.program.to_owned() } else { format!("{CRONTAB_NAME}:{}", self.command()) }
    }
}

/// A version of the crontab or of the program.
#[derive(Debug, Clone, Default)]
pub(super) struct Version {
    pub(super) lines: Vec<Line>,
    /// The names of the lines that are commented out.
    pub(super) commented_out: Vec<String>,
}

impl Version {
    pub(super) fn of(lines: &[Line]) -> Self {
        Self { lines: lines.to_vec(), commented_out: Vec::new() }
    }

    pub(super) fn has(&self, job: &str) -> bool {
        self.lines.iter().any(|line| line.job() == job)
    }
}
