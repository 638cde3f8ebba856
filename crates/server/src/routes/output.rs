//! The kept output of a job. It may hold secrets, so it needs `--allow output` and a right of its own.

use axum::Json;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use leasehold::jobs::output;
use leasehold_query::kept_output::RunOutput;
use schemars::JsonSchema;
use serde::Serialize;

use super::call::{Call, answer};
use super::namespaces::refuse_foreign;
use crate::access::Right;
use crate::options::Action;
use crate::problem::Result;

/// The output that runs with `--keep-output` have stored.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Outputs {
    name: String,
    /// That of the last run, and then that of the last failure if that is another run.
    outputs: Vec<RunOutput>,
}

pub(super) async fn output(call: Call) -> Result<Response> {
    let name = call.name(Right::Output)?;
    let result = async {
        call.check_allowed(Action::Output)?;
        let kept = output::read(&call.app.client, &name).await?;
        if kept.is_empty() {
            refuse_foreign(&call, name.as_str()).await?;
        }
        let outputs = kept.into_iter().map(|output| RunOutput::new(&name, output)).collect();
        Ok(Json(Outputs { name: name.to_string(), outputs }))
    };
    let mut response = answer(&name, result.await);
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    Ok(response)
}
