//! Acquiring, renewing and releasing a lease, and asking for leadership.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use leasehold::bindings::detached::Validity;
use leasehold::jobs::idempotent::stored::{Value, including_null};
use leasehold::{BootTime, Code, LockName, Token};
use leasehold_query::breaks;
use leasehold_query::format::millis;
use leasehold_query::json::{FencingToken, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::App;
use super::call::{Call, answer, parse_bool};
use super::long_error::ErrorText;
use super::result::BrokenBody;
use crate::access::Right;
use crate::leases::Acquired;
use crate::leases::handle::Handle;
use crate::leases::request::Request;
use crate::net::Phase;
use crate::problem::{Problem, Refusal, Result};
use crate::stats::UNKNOWN_END;

/// A lease that is held.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Held {
    /// The lock, without its namespace.
    name: String,
    token: FencingToken,
    /// How long the lease is valid, counted from when the client sent the request, plus `waited_ms`.
    left_ms: u64,
    /// The time from the request's arrival until the store was asked for the last time.
    waited_ms: u64,
}

impl Held {
    pub(super) fn new(name: &LockName, token: Token, validity: Validity, received: BootTime) -> Self {
        Self {
            name: name.to_string(),
            token: token.into(),
            left_ms: millis(validity.until().since(validity.sent)),
            waited_ms: millis(validity.sent.since(received)),
        }
    }
}

/// A new lease.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Granted {
    #[serde(flatten)]
    held: Held,
    /// The secret for the header `Lease`. It is opaque.
    lease: String,
    /// The period or key of a once lease.
    slot: Option<String>,
    /// When that period began. A takeover or a retry may start after it has ended.
    period_start: Option<Time>,
    /// The date on which that period began in its time zone, such as `2027-02-01`.
    period_date: Option<String>,
    /// The number of this run among the attempts at that period or key. It is always 1 without `standby` or `retries`.
    attempt: Option<u32>,
    /// A likely mistake in the request, such as a `once` that is a constant key.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

impl Granted {
    pub(super) fn new(request: &Request, acquired: &Acquired) -> Self {
        let Acquired { handle, validity, slot, period_start, period_date, attempt, lease: _, owner: _ } =
            acquired;
        let held = Held::new(&request.name, handle.token, *validity, request.received);
        Self {
            held,
            lease: handle.encode(),
            slot: slot.clone(),
            period_start: period_start.and_then(Time::from_micros),
            period_date: period_date.clone(),
            attempt: *attempt,
            warning: request.warning(),
        }
    }
}

/// A lease or a term, as of the request.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Valid {
    /// The lock, without its namespace.
    name: String,
    token: FencingToken,
    /// How long it is valid, counted from when the client sent the request.
    left_ms: u64,
}

/// The options of a release.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReleaseOptions {
    /// Whether the job succeeded. It records a run in the history, and is required after `period`, `once`, `once_key` or `overdue`.
    succeeded: Option<bool>,
    /// Why the work failed. It implies a failure, unless there is a result or `succeeded` is true. A job's history keeps
    /// its first line, up to 200 bytes.
    #[schemars(with = "Option<String>")]
    error: Option<ErrorText>,
    /// What the work returned, after an acquire with `idempotent`: any JSON, up to 64 KiB. It implies `succeeded`, unless
    /// it is null and the release reports a failure.
    #[serde(default, deserialize_with = "including_null")]
    #[schemars(with = "Option<serde_json::Value>")]
    result: Option<Box<RawValue>>,
}

/// What the body of a release says.
struct Outcome {
    succeeded: Option<bool>,
    error: Option<String>,
    result: Option<Value>,
}

impl Outcome {
    fn parse(call: &Call, is_idempotent: bool) -> Result<Self> {
        match call.json(r#"{"succeeded":true}"#) {
            Ok(ReleaseOptions { succeeded, error, result }) => Ok(Self {
                succeeded,
                error: error.map(|ErrorText(text)| text),
                result: result.map(|json| Value::Json(json.get().to_owned())),
            }),
            Err(problem) => {
                let broken = BrokenBody::read(call.text()).filter(|_| is_idempotent).ok_or(problem)?;
                if broken.is_failure() {
                    return Ok(Self { succeeded: Some(false), error: None, result: None });
                }
                let result = if call.is_cut { Value::TooLarge } else { Value::Unencodable };
                Ok(Self { succeeded: broken.succeeded, error: None, result: Some(result) })
            }
        }
    }

    fn with_query(self, in_query: Option<bool>) -> Result<Self> {
        match (self.succeeded, in_query) {
            (Some(one), Some(other)) if one != other => {
                Err(Problem::invalid("the body and the query disagree"))
            }
            (one, other) => Ok(Self { succeeded: one.or(other), ..self }),
        }
    }

    /// Reads the body as a client means it that sends every field of a struct: a null result may stand for none, and an
    /// error may be all that reports a failure.
    fn settled(self, handle: &Handle) -> Self {
        let Self { succeeded, error, result } = self;
        let is_null =
            result.as_ref().is_none_or(|value| matches!(value, Value::Json(json) if json == "null"));
        let has_error = error.as_ref().is_some_and(|error| !error.is_empty());
        // A plain lock's run is recorded only on request.
        let succeeded = succeeded.or((is_null && has_error && handle.is_job()).then_some(false));
        let may_be_null = handle.is_idempotent() && succeeded != Some(false);
        Self { succeeded, error, result: result.filter(|_| !is_null || may_be_null) }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NoOptions {}

/// Returns the lock of an acquire or a hold.
pub(super) fn name_to_acquire(call: &Call) -> Result<LockName> {
    #[derive(Deserialize)]
    struct Kind {
        idempotent: bool,
    }
    let is_idempotent = serde_json::from_slice(call.text()).is_ok_and(|kind: Kind| kind.idempotent);
    if is_idempotent { call.name_of_key() } else { call.name(Right::Lock) }
}

/// Parses an acquire or a hold.
pub(super) fn parse_request(call: &Call, name: &LockName) -> Result<Request> {
    call.query([])?;
    let options = call.json(r#"{"ttl":"30s","wait":"5s"}"#)?;
    let request = call.app.leases.request(name.clone(), options, call.owner())?;
    if !request.wait.is_zero() {
        call.peer.set_phase(Phase::Open);
    }
    Ok(request)
}

pub(super) async fn acquire(call: Call) -> Result<Response> {
    let name = name_to_acquire(&call)?;
    let request = parse_request(&call, &name).and_then(|mut request| {
        let key = call.header("idempotency-key")?;
        key.map(|key| call.app.leases.set_key(&mut request, key.as_bytes(), &call.segment, &call.caller))
            .transpose()?;
        Ok(request)
    });
    // A waiting request keeps only what it needs.
    let Call { app, caller, .. } = { call };
    let result = async {
        let request = request?;
        let acquired = acquire_within_limits(&app, request, || {
            app.access.refresh(&caller)?.require(Right::Lock, name.as_str())
        });
        Ok((StatusCode::CREATED, Json(acquired.await?)))
    };
    Ok(answer(&name, result.await))
}

async fn acquire_within_limits(
    app: &App,
    mut request: Request,
    check_rights: impl Fn() -> Result<()>,
) -> Result<Granted> {
    let place = request.may_wait().then(|| app.waiter_place()).transpose();
    if place.is_err() {
        // A free lock needs no place.
        request.forbid_waiting();
    }
    let result = tokio::select! {
        biased;
        result = app.leases.acquire(&request) => result,
        problem = until_refused(app, check_rights), if request.may_wait() => Err(problem),
    };
    match (result, place) {
        (Err(problem), Err(full)) if problem.0.reason.is_some_and(|reason| !reason.is_final()) => Err(full),
        (result, _) => {
            let acquired = result?;
            app.stats.promised(&request.name, acquired.handle.token, acquired.validity.until());
            Ok(Granted::new(&request, &acquired))
        }
    }
}

/// Completes when an open request must end, because the server is stopping or the caller has lost its rights.
pub(super) async fn until_refused(app: &App, check_rights: impl Fn() -> Result<()>) -> Problem {
    let mut reloads = app.access.reloads();
    loop {
        if let Err(problem) = check_rights() {
            return problem;
        }
        tokio::select! {
            () = app.stopping.cancelled() => return Problem::stopping(),
            _ = reloads.changed() => {}
        }
    }
}

fn handle(call: &Call) -> Result<Handle> {
    Handle::parse(call.header("lease")?.and_then(|value| value.to_str().ok()).unwrap_or_default())
}

pub(super) async fn renew(call: Call) -> Result<Response> {
    let name = call.name_of_lease()?;
    let result = async {
        let unchangeable =
            |problem: Problem| problem.hint("a renewal has no options: it gives the ttl of the acquire");
        call.query([]).map_err(unchangeable)?;
        call.json::<NoOptions>("{}").map_err(unchangeable)?;
        let (token, validity) = call.app.leases.renew(&name, &handle(&call)?).await?;
        call.app.stats.promised(&name, token, validity.until());
        let left_ms = millis(validity.until().since(validity.sent));
        Ok(Json(Valid { name: name.to_string(), token: token.into(), left_ms }))
    };
    Ok(answer(&name, result.await))
}

pub(super) async fn release(call: Call) -> Result<Response> {
    let name = call.name_of_lease()?;
    let result = async {
        let [in_query] = call.query(["succeeded"])?;
        let handle = handle(&call);
        let is_idempotent = handle.as_ref().is_ok_and(Handle::is_idempotent);
        let outcome = Outcome::parse(&call, is_idempotent)?;
        let outcome = outcome.with_query(parse_bool("succeeded", in_query.as_deref())?)?;
        let handle = handle?;
        let Outcome { succeeded, error, result } = outcome.settled(&handle);
        if is_idempotent {
            return Box::pin(super::result::release(&call, &name, handle, succeeded, result)).await;
        }
        if result.is_some() {
            return Err(Problem::invalid("a result needs an acquire with idempotent"));
        }
        let app = call.app.clone();
        let name = name.clone();
        let caller = call.owner();
        let release = async move {
            let released = app.leases.release(&name, &handle, &caller, succeeded, error).await;
            if released.as_ref().is_err_and(Problem::is_lost)
                && !app.stats.has_ended(&name, handle.token)
                && Box::pin(breaks::broken_by(&app.client, &name, handle.token)).await.is_some()
            {
                app.stats.lost(name, handle.token, UNKNOWN_END);
            }
            released
        };
        if succeeded.is_none() {
            return release.await.map(|()| StatusCode::NO_CONTENT.into_response());
        }
        // A finished job must be marked even if its client does not wait for the response.
        let released = tokio::spawn(release).await.map_err(|_| Problem::stopping())?;
        released.map(|()| StatusCode::NO_CONTENT.into_response())
    };
    Ok(answer(&name, result.await))
}

pub(super) async fn leader(call: Call) -> Result<Response> {
    let name = call.name(Right::Read)?;
    let result = match call.app.candidates.iter().find(|candidate| candidate.name == name) {
        None => Err(Problem::new(
            StatusCode::NOT_FOUND,
            Code::REQUEST,
            format!("this server is not a candidate for {name}"),
        )
        .hint("start it with --lead NAME")),
        Some(candidate) => match candidate.term(call.app.client.clock().now()) {
            Some((token, left)) => {
                Ok(Json(Valid { name: name.to_string(), token: token.into(), left_ms: millis(left) }))
            }
            None => Err(Problem::refused(Refusal::Held, false, format!("this server does not lead {name}"))),
        },
    };
    Ok(answer(&name, result))
}
