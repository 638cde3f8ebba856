//! The jobs of a crontab that has been read.

use leasehold::LockName;
use leasehold::jobs::schedule::ScheduledJob;

use super::line::{self, LineCommand};
use super::reboot::RebootLine;
use super::stores::Target;

/// What a file has.
#[derive(Debug)]
pub(super) struct Crontab {
    pub(super) entries: Vec<Entry>,
    pub(super) reboot_lines: Vec<RebootLine>,
    /// The named jobs that have only commented-out lines.
    pub(super) commented_out: Vec<CommentedJob>,
}

/// A named line that is commented out.
#[derive(Debug)]
pub(super) struct CommentedJob {
    pub(super) name: LockName,
    pub(super) target: Target,
    /// Whether the line itself says where its job is. A scheduler connects to no store that only a remark names.
    pub(super) has_own_target: bool,
}

/// A line that runs a job.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) line: usize,
    pub(super) job: ScheduledJob,
    pub(super) command: LineCommand,
    /// The program and the arguments that its `run` starts.
    pub(super) argv: Vec<String>,
    pub(super) target: Target,
    /// Whether it has `--store-down run`.
    pub(super) runs_without_store: bool,
    /// Whether the scheduler may claim the lock for its `run`.
    pub(super) may_take_over: bool,
}

impl Entry {
    /// Returns the script that it gives to a shell, unless it starts another program.
    pub(super) fn script(&self) -> Option<&str> {
        match &self.argv[..] {
            [shell, flag, script]
                if flag == "-c" && (self.command.is_plain || line::is_posix_shell(shell)) =>
            {
                Some(script)
            }
            _ => None,
        }
    }

    /// Returns its command and its input, which are the same for `./backup` as a plain line, after `-c` and after `--`.
    pub(super) fn work(&self) -> String {
        let command = self.script().map_or_else(|| self.argv.join(" "), |script| script.trim().to_owned());
        format!("{command}\n{}", self.command.input.as_deref().unwrap_or_default())
    }
}
