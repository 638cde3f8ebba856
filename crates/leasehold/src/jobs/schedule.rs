//! Starts a job at each of its firings.
//!
//! A [`Scheduler`] decides when the job may start, and its caller makes one try for each [`Firing`] that it returns. The
//! libraries make that try in their own process, and `leasehold cron` in a child `run`.

mod catch_up;
mod firing;
mod firings;
pub(crate) mod local;
mod reporter;
mod scheduler;

pub use self::firing::Firing;
pub use self::firings::Firings;
pub use self::scheduler::{Progress, ScheduledJob, Scheduler};
