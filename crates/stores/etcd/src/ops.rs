//! The lock operations: acquire, renew, release, inspect and list.

pub(crate) mod acquire;
mod confirm;
mod cooldown;
pub(crate) mod inspect;
pub(crate) mod list;
pub(crate) mod persist;
pub(crate) mod release;
pub(crate) mod renew;
