//! Answers for the jobs that a server lists, but that run in another namespace. Its rights do not extend to those.

use axum::http::StatusCode;
use leasehold::Code;
use leasehold::config::Pattern;
use leasehold::jobs::namespaces;
use leasehold_query::{format, patterns, pauses};

use super::call::Call;
use crate::problem::{Problem, Result};

/// Fails if the name is that of a job in another namespace.
pub(super) async fn refuse_foreign(call: &Call, name: &str) -> Result<()> {
    let Some(job) = namespaces::find(&call.app.client, name).await? else { return Ok(()) };
    let namespace = format::quoted(job.namespace.as_ref());
    let hint = format!("use a server or a command with --namespace {namespace}");
    Err(Problem::new(StatusCode::NOT_FOUND, Code::VALUE, job.to_string()).hint(hint))
}

/// Returns and logs the warnings about the jobs that a new pause matches, but does not stop.
pub(super) async fn pause_warnings(call: &Call, pattern: &Pattern) -> Vec<String> {
    if patterns::is_name(pattern) {
        return Vec::new();
    }
    // The pause is in effect even if this fails.
    let mut jobs = namespaces::matching(&call.app.client, pattern, &[]).await.unwrap_or_default();
    jobs.retain(|job| call.caller.may_read(job.shown.as_str()));
    let warnings = pauses::foreign_warnings(&jobs);
    for warning in &warnings {
        call.app.log.warn(warning);
    }
    warnings
}
