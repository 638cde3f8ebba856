//! The database file and what lives beside it: opening, recovery, liveness FIFOs and notification sockets.

pub(crate) mod file;
pub(crate) mod liveness;
mod metadata;
mod recovery;
pub(crate) mod retry;
pub(crate) mod socket;
