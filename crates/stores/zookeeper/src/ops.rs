//! The lock operations: acquire, renew, release, inspect and list.

pub(crate) mod acquire;
pub(crate) mod confirm;
mod cooldown;
mod expire;
pub(crate) mod inspect;
pub(crate) mod list;
pub(crate) mod release;
pub(crate) mod renew;
mod short_grant;
