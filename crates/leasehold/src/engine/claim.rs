//! The claim state machine: every rule of acquiring, without I/O or a clock.
//!
//! [`Machine::advance`] takes the result of the last step and the time, and returns the next step. Only the machine knows
//! whether the store may have the claim. `crates/leasehold/DESIGN.md` gives the reasons for its rules.
//!
//! The types are public only for the model in `testing/models`, which runs this machine.

mod allowance;
mod blocker;
mod grant;
mod id;
mod link;
mod machine;
pub(crate) mod policy;
mod step;

pub use self::blocker::{Blocker, is_unconfirmed};
pub use self::grant::is_full;
pub(crate) use self::grant::is_recent;
pub use self::id::Record;
pub use self::machine::Machine;
pub(crate) use self::machine::{OVERSLEPT, REFRESH};
pub use self::step::{Failure, Input, Step};

#[cfg(test)]
mod tests;
