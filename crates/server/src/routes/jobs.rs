//! The list of jobs, with the JSON of `leasehold jobs`. It comes from the shared sampler, so it adds no load to the store.

use std::time::Duration;

use axum::Json;
use axum::http::header;
use axum::response::{IntoResponse as _, Response};
use leasehold::config::Pattern;
use leasehold_query::jobs::JobOutput;
use leasehold_query::json::Time;
use schemars::JsonSchema;
use serde::Serialize;

use super::call::Call;
use crate::monitor::jobs::LatestJobs;
use crate::problem::{Problem, Result};

/// How long a request waits if the list has not been read yet.
const FIRST_READ_WAIT: Duration = Duration::from_secs(15);

/// The jobs that the caller may read.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Jobs {
    /// When the server began to read them.
    at: Option<Time>,
    /// In name order.
    jobs: Vec<JobOutput>,
}

pub(super) async fn list(call: Call) -> Result<Response> {
    let [pattern] = call.query(["match"])?;
    let pattern = Pattern::parse(pattern.as_deref().unwrap_or("*"))?;
    let LatestJobs { list, failure } = call.app.monitor.latest_jobs(FIRST_READ_WAIT).await;
    // An old list would show a dead job as healthy.
    if let Some(problem) = failure {
        return Err(problem);
    }
    let list = list.ok_or_else(|| Problem::unavailable("the list of jobs has not been read yet"))?;
    let is_wanted = |name: &str| pattern.matches(name) && call.caller.may_read(name);
    let jobs = list.jobs.iter().filter(|job| is_wanted(job.name.as_str()));
    let jobs = jobs.map(|job| JobOutput::new(job, call.app.client.store())).collect();
    let jobs = Jobs { at: Time::from_micros(list.at), jobs };
    Ok(([(header::CACHE_CONTROL, "no-store")], Json(jobs)).into_response())
}
