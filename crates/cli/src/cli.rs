//! The command line: parses the arguments and dispatches to a subcommand.
//!
//! `completions` and `man` are here because they are generated from the root parser.

pub(crate) mod args;
mod completions;
pub(crate) mod dispatch;
mod help_groups;
mod man;
pub(crate) mod missing_separator;
#[cfg(test)]
mod schema_tests;
pub(crate) mod usage;
