//! The pauses of a namespace: those in force, and those that have ended.

mod current;
pub(crate) mod past;

pub use self::current::{Cache, MAX_CACHE_AGE, longest, name, note, paused_by, read};
pub use self::past::remember;
