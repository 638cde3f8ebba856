//! Tests in which the store plays no part: usage errors, logs, completions and traces.

mod bad_input;
mod checks;
mod guides;
mod init;
mod log;
mod shells;
#[cfg(feature = "otel")]
mod traces;
