//! Jobs: work that runs under a lock, is recorded, and may have a period, a pause and an overdue limit.
//!
//! 1. [`JobSettings`] resolves the explicit options and the configuration.
//! 2. An [`Attempt`] has every rule of one run. Its steps surround the acquire and release of any kind of lease.
//! 3. [`Job`](crate::Job) and [`Once`](crate::Once) run those steps for this library's leases. The command and the
//!    service run them for theirs.
//! 4. The [`list`] of jobs says which of them are overdue.
//!
//! The public items of this module are shared with the command and the service. They are not part of the stable API.

mod attempt;
mod begin;
pub(crate) mod job;
pub mod list;
pub(crate) mod once;
pub mod pauses;
pub mod replace;
pub(crate) mod run;
mod settings;

pub use self::attempt::record::Overdue;
pub use self::attempt::saved::SavedAttempt;
pub use self::attempt::{Attempt, Refusal, Remedy, Runner, Warning};
pub use self::run::Ending;
pub use self::settings::{
    InvalidSetting, JobOptions, JobSettings, OnceSettings, Recording, Rules, lock_mode,
};
pub use crate::lease::outer::{CHAIN_VARIABLE, SLOTS_VARIABLE, slots_for_command};

/// Returns a short stand-in for a name, which may be too long to be part of another. It is FNV-1a, and is stored.
fn digest(name: &str) -> String {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    format!("{:016x}", name.bytes().fold(0xcbf2_9ce4_8422_2325, step))
}
