//! Reads lock state, markers and history from the store, and derives what the commands show.

pub(crate) mod advice;
pub(crate) mod breaks;
pub(crate) mod events;
pub(crate) mod history_entry;
pub(crate) mod ledger;
pub(crate) mod listing;
pub(crate) mod lock_status;
pub(crate) mod once;
pub(crate) mod pauses;
pub(crate) mod reservation;
pub(crate) mod runs;
pub(crate) mod summary;
pub(crate) mod view;
pub(crate) mod watcher;
