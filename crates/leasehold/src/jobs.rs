//! Jobs: work that runs under a lock, is recorded, and may have a period, a pause and an overdue limit.
//!
//! 1. [`JobSettings`] resolves the explicit options and the configuration.
//! 2. An [`Attempt`] has every rule of one run. Its steps surround the acquire and release of any kind of lease.
//! 3. [`Job`](crate::Job) and [`Once`](crate::Once) run those steps for this library's leases. The command and the
//!    service run them for theirs.
//! 4. A [`schedule`] starts a job at each of its firings.
//! 5. The [`list`] of jobs says which of them are overdue.
//!
//! The public items of this module are shared with the command and the service. They are not part of the stable API.

mod attempt;
mod begin;
mod forget;
pub mod idempotent;
pub(crate) mod job;
mod leases;
pub mod list;
pub mod nested;
pub(crate) mod once;
pub mod pauses;
pub mod replace;
pub(crate) mod run;
pub mod schedule;
mod series;
mod settings;

pub use self::attempt::busy::BusyWarning;
pub use self::attempt::forecast::Forecast;
pub use self::attempt::record::Overdue;
pub use self::attempt::saved::SavedAttempt;
pub use self::attempt::{Attempt, Refusal, Remedy, Runner, Warning};
pub use self::begin::bound_by_attempts;
pub use self::forget::{Forgotten, forget};
pub use self::run::Ending;
pub use self::series::{End, GiveUp};
pub use self::settings::{
    DEFAULT_RETRY_DELAY, InvalidSetting, JobOptions, JobSettings, OnceSettings, Recording, Recovery, Rules,
    lock_mode,
};
pub use crate::lease::outer::{CHAIN_VARIABLE, has_started_this, unreachable_run_error};
