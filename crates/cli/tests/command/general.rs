//! Tests in which the store plays no part: usage errors, logs, completions and traces.

mod bad_input;
mod checks;
mod complete_answers;
mod completions;
mod crontab;
mod guides;
mod init;
mod log;
mod narrow_terminal;
mod oversized;
mod own_file;
mod strict;
#[cfg(feature = "otel")]
mod traces;
mod unknown_names;
