//! Acquires a lease and runs a command under it. Shared by `run`, `lead` and the commands for scripts.

pub(crate) mod acquire;
pub(crate) mod args;
mod bookkeeping;
pub(crate) mod capture;
pub(crate) mod control;
pub(crate) mod cron_line;
pub(crate) mod failure_note;
pub(crate) mod nested;
mod overdue;
pub(crate) mod plan;
pub(crate) mod replace;
pub(crate) mod report;
pub(crate) mod run;
pub(crate) mod script_lease;
pub(crate) mod start_hint;
pub(crate) mod store_timeout;
pub(crate) mod systemd;
pub(crate) mod traces;
pub(crate) mod wait;
