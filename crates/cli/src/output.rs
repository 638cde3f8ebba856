//! Messages, logs, errors, exit codes and text formats.

pub(crate) mod checks;
pub(crate) mod error;
pub(crate) mod exit;
pub(crate) mod format;
pub(crate) mod log;
pub(crate) mod printer;
pub(crate) mod table;
