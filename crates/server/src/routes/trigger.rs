//! Has a job's schedulers run one of its firings now. It needs `--allow trigger` and the trigger right, and is logged.

use axum::Json;
use axum::http::StatusCode;
use axum::response::Response;
use leasehold::LockName;
use leasehold::jobs::{self, FiringTime, NotTriggered};
use leasehold_query::json::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::call::{Call, answer};
use super::namespaces::refuse_foreign;
use crate::access::Right;
use crate::options::Action;
use crate::problem::{Problem, Result};

/// The firing to run.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct TriggerOptions {
    /// The date or time of an earlier firing, in the job's time zone. The default is the latest firing.
    #[schemars(example = &"2026-12-29")]
    r#for: Option<String>,
    /// Whether to run it even if it has succeeded.
    again: Option<bool>,
}

/// A scheduler's answer.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Triggered {
    name: String,
    /// The time of the firing.
    firing: Option<Time>,
    /// The id of the request, which equal requests share. Null if the firing was done, so that nothing runs.
    request: Option<String>,
}

pub(super) async fn trigger(call: Call) -> Result<Response> {
    let name = call.name(Right::Trigger)?;
    let result = async {
        call.check_allowed(Action::Trigger)?;
        let TriggerOptions { r#for, again } = call.json(r#"{"for":"2026-12-29","again":true}"#)?;
        let time = r#for.as_deref().map(str::parse::<FiringTime>).transpose();
        let time = time.map_err(|error| Problem::from(error).in_field("for"))?;
        let again = again.unwrap_or(false);
        let _place = call.app.waiter_place()?;
        let owner = call.owner();
        let firing = time.map_or_else(|| "its latest firing".to_owned(), |time| time.to_string());
        let verb = if again { "rerun" } else { "run" };
        // First, because a scheduler may take the request even if its sender has gone.
        call.app.log.notice(&format!("{}@{} asked to {verb} {name} for {firing}", owner.user, owner.host));
        let triggered = Box::pin(jobs::trigger(&call.app.client, &name, time, again)).await?;
        if matches!(triggered, Err(NotTriggered::Unscheduled)) {
            refuse_foreign(&call, name.as_str()).await?;
        }
        let jobs::Triggered { at, firing: _, id } = triggered.map_err(|refusal| refused(&name, &refusal))?;
        let status = if id.is_some() { StatusCode::ACCEPTED } else { StatusCode::OK };
        Ok((status, Json(Triggered { name: name.to_string(), firing: Time::from_micros(at), request: id })))
    };
    Ok(answer(&name, result.await))
}

fn refused(name: &LockName, refusal: &NotTriggered) -> Problem {
    let (status, hint) = match refusal {
        NotTriggered::Unscheduled => (StatusCode::NOT_FOUND, "only a scheduler can start a job"),
        NotTriggered::Paused { .. } => (StatusCode::CONFLICT, "end the pause first"),
        NotTriggered::NoFiring(_) => (StatusCode::CONFLICT, "give the date and time of one firing"),
        NotTriggered::MayHaveRun(_) | NotTriggered::Started(_) => {
            (StatusCode::CONFLICT, "ask to run it again, even if it has succeeded")
        }
        NotTriggered::NotTaken => (StatusCode::CONFLICT, "start a scheduler that has this job"),
    };
    Problem::new(status, refusal.code(), format!("the job {name} {refusal}")).hint(hint)
}
