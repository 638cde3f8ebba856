//! The engine's operations. Only they call the store's methods that claim, wait, renew and release.

pub(crate) mod acquire;
pub(crate) mod breaks;
pub(crate) mod combined;
pub(crate) mod convert;
pub(super) mod deadlock;
pub(crate) mod deliver;
mod denial;
pub(crate) mod driver;
pub(super) mod first;
mod refusal;
pub(crate) mod release;
pub(crate) mod renew;
pub(crate) mod request;
pub(crate) mod sweep;
pub(crate) mod transfer;
pub(crate) mod trial;
mod unrecognized;
