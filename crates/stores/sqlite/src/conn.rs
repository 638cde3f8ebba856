//! The database file and what lives beside it: opening, recovery, liveness files and notification sockets.

pub(crate) mod file;
pub(crate) mod liveness;
mod metadata;
mod recovery;
pub(crate) mod retry;
pub(crate) mod run_dir;
pub(crate) mod second_path;
pub(crate) mod socket;
