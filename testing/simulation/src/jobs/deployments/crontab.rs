//! The lines of a crontab, their firings and their jobs. It shares no code with the library.

use std::fmt;

use crate::jobs::calendar::MINUTE;

/// The value of `--name`.
pub(super) const CRONTAB_NAME: &str = "app";
/// The name of a second crontab, which is never deployed.
pub(super) const OTHER_CRONTAB_NAME: &str = "other";

/// Fires every `step` minutes, from the minute `first` of each hour. The step divides an hour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Schedule {
    pub(super) first: i64,
    pub(super) step: i64,
}

impl Schedule {
    pub(super) const fn every(step: i64) -> Self {
        Self { first: 0, step }
    }

    pub(super) fn fires_at(self, time: i64) -> bool {
        self.after(time - 1) == time
    }

    /// Returns the first firing after `time`.
    pub(super) fn after(self, time: i64) -> i64 {
        let interval = self.step * MINUTE;
        time - (time - self.first * MINUTE).rem_euclid(interval) + interval
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-59/{} * * * *", self.first, self.step)
    }
}

/// How a line is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// A plain line whose name follows from its command.
    Unnamed,
    /// A plain line with a name in a comment.
    Named,
    /// A line with `leasehold run`.
    Run,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Line {
    /// It is unique in the crontab, and no edit changes it.
    pub(super) program: usize,
    pub(super) form: Form,
    pub(super) schedule: Schedule,
    /// The release folder in its command.
    pub(super) release: usize,
    /// The rest of its command.
    pub(super) argument: usize,
    /// The time that its work takes, in milliseconds.
    pub(super) work: i64,
    /// Whether it has an overdue limit, which is longer than a scenario. No edit changes that.
    pub(super) has_limit: bool,
}

impl Line {
    pub(super) fn command(&self) -> String {
        format!("releases/{}/task{} {}", self.release, self.program, self.argument)
    }

    /// Returns the name of its job. An unnamed line's has the parts of the command that the real digest covers.
    pub(super) fn job(&self, is_crontab_named: bool) -> String {
        let Self { program, release, argument, .. } = self;
        match self.form {
            Form::Named | Form::Run => format!("task{program}"),
            Form::Unnamed if is_crontab_named => format!("{CRONTAB_NAME}:task{program}-{argument}"),
            Form::Unnamed => format!("task{program}-{argument}-{release}"),
        }
    }
}

/// Returns whether a job's name was generated for the named crontab.
pub(super) fn is_generated(job: &str) -> bool {
    job.starts_with(CRONTAB_NAME)
}
