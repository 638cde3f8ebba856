//! Errors as `application/problem+json` (RFC 9457).

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use leasehold::bindings::shorten;
use leasehold::jobs::idempotent::stored::Replay;
use leasehold::{Busy, Code, ConfigError, Error, Holder, LockName, LostReason, NameError};
use leasehold_query::format::millis;
use leasehold_query::json::{ErrorCode, FencingToken};
use schemars::JsonSchema;
use serde::Serialize;

pub(crate) type Result<T, E = Problem> = std::result::Result<T, E>;

/// A request that failed.
#[derive(Debug, Clone)]
pub(crate) struct Problem(pub(crate) Box<ProblemDetails>);

/// Why a request failed.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub(crate) struct ProblemDetails {
    r#type: &'static str,
    title: &'static str,
    pub(crate) status: u16,
    /// A description for people.
    pub(crate) detail: String,
    code: ErrorCode,
    /// How to fix the problem.
    hint: Option<String>,
    /// A likely mistake in the request, apart from this problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
    /// Whether the same request may succeed later.
    retryable: bool,
    /// The lock, without its namespace.
    name: Option<String>,
    /// Why the lock was not granted.
    pub(crate) reason: Option<Refusal>,
    /// Present with a `reason`: whether the job is done, or a live holder is doing the same period or key. A refusal within
    /// the job's own `at_least` counts too, unless the job has a key. After any other refusal, its work is undone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) covered: Option<bool>,
    /// Who holds the lock, if that is known.
    holder: Option<HolderDetails>,
    /// The stored result, if an acquire with `idempotent` finds its key done. It may be `null`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<serde_json::Value>")]
    result: Option<Replay>,
    #[serde(skip)]
    is_store_failure: bool,
    /// Whether this is a 401 that no token can avoid.
    #[serde(skip)]
    needs_owner: bool,
}

/// The extension of a response that a failure of the store has caused. It has the error's text.
#[derive(Debug, Clone)]
pub(crate) struct StoreFailure(pub(crate) String);

/// Why a lock was not granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Refusal {
    /// Another client holds it, or is ahead in the queue.
    Held,
    /// It is in cooldown.
    Cooldown,
    /// It is paused.
    Paused,
    /// The job has already succeeded in this period.
    Done,
    /// The job's work may not be done, but this request must not start it, as when no attempt is left.
    GaveUp,
}

impl Refusal {
    /// Returns whether the same request would be refused again, however long it waited.
    pub(crate) fn is_final(self) -> bool {
        matches!(self, Self::Done | Self::GaveUp)
    }
}

/// The holder of a lock.
#[derive(Debug, Clone, Serialize, JsonSchema)]
struct HolderDetails {
    /// The holder, as `host/pid/tag`.
    id: String,
    host: String,
    user: String,
    note: Option<String>,
    token: FencingToken,
    /// How long it has held the lock.
    held_ms: u64,
    /// The time left on its lease.
    left_ms: u64,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, code: Code, detail: impl Into<String>) -> Self {
        Self(Box::new(ProblemDetails {
            r#type: "about:blank",
            title: status.canonical_reason().unwrap_or_default(),
            status: status.as_u16(),
            detail: detail.into(),
            code: code.into(),
            hint: None,
            warning: None,
            retryable: matches!(status.as_u16(), 408 | 429 | 503),
            name: None,
            reason: None,
            covered: None,
            holder: None,
            result: None,
            is_store_failure: false,
            needs_owner: false,
        }))
    }

    pub(crate) fn invalid(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, Code::REQUEST, detail)
    }

    pub(crate) fn forbidden(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, Code::FORBIDDEN, detail)
    }

    /// Refuses a caller of a server that has no auth file.
    pub(crate) fn not_owner(detail: impl Into<String>) -> Self {
        let mut problem = Self::new(StatusCode::UNAUTHORIZED, Code::FORBIDDEN, detail);
        problem.0.needs_owner = true;
        problem
    }

    pub(crate) fn unavailable(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, Code::LIMIT, detail)
    }

    pub(crate) fn stopping() -> Self {
        Self::unavailable("the server is stopping").hint("send the request again, or to another server")
    }

    pub(crate) fn lost(detail: impl Into<String>) -> Self {
        let hint = "another client may hold the lock now: stop, and acquire a new lease before continuing";
        Self::new(StatusCode::GONE, Code::LOST, detail).hint(hint)
    }

    /// Says that a lock was not granted, at once or within a wait.
    pub(crate) fn refused(reason: Refusal, has_waited: bool, detail: impl Into<String>) -> Self {
        let mut problem =
            Self::new(StatusCode::CONFLICT, if has_waited { Code::TIMED_OUT } else { Code::BUSY }, detail);
        problem.0.reason = Some(reason);
        problem.0.covered = Some(reason == Refusal::Done);
        problem.0.retryable = !reason.is_final();
        problem
    }

    pub(crate) fn busy(busy: &Busy, has_waited: bool) -> Self {
        let reason =
            if busy.holder.is_none() && busy.closed.is_some() { Refusal::Cooldown } else { Refusal::Held };
        // All requests of a server look like one client to the library.
        let mut busy = busy.clone();
        busy.holder.iter_mut().for_each(|holder| holder.is_you = false);
        let mut problem = Self::refused(reason, has_waited, busy.to_string());
        problem.0.holder =
            busy.holder.map(|Holder { id, host, user, note, token, held, left, .. }| HolderDetails {
                id,
                host,
                user,
                note: note.text().map(str::to_owned),
                token: token.into(),
                held_ms: millis(held),
                left_ms: millis(left),
            });
        problem
    }

    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.0.hint = Some(hint.into());
        self
    }

    /// Adds a warning, unless there is one.
    pub(crate) fn with_warning(mut self, warning: Option<String>) -> Self {
        self.0.warning = self.0.warning.take().or(warning);
        self
    }

    pub(crate) fn with_result(mut self, result: Replay) -> Self {
        self.0.result = Some(result);
        self
    }

    /// Takes the code and the texts of an error, and keeps the status and the reason.
    pub(crate) fn because(mut self, error: &Error) -> Self {
        self.0.code = error.code().into();
        self.0.detail = error.to_string();
        self.0.hint = error.help();
        self
    }

    pub(crate) fn about(mut self, name: &LockName) -> Self {
        self.0.name = Some(name.to_string());
        self
    }

    /// Names the field of the request that the problem concerns.
    pub(crate) fn in_field(mut self, field: &str) -> Self {
        self.0.detail = format!("{field}: {}", self.0.detail);
        self
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.0.status == StatusCode::GONE
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let status = match &error {
            Error::Busy(busy) => return Self::busy(busy, false),
            Error::TimedOut { busy, .. } => return Self::busy(busy, true),
            Error::Lost(lost) if lost.reason == LostReason::Broken => {
                return Self::lost("the lease was broken by another client");
            }
            Error::Lost(lost) if lost.reason == LostReason::HeldTooLong => {
                return Self::lost("the work has run for longer than at_most");
            }
            Error::Lost(_) => return Self::lost("the lease has expired, was released, or was broken"),
            _ if error.code() == Code::FINGERPRINT => StatusCode::UNPROCESSABLE_ENTITY,
            Error::Store(_) => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_REQUEST,
        };
        let mut problem = Self::new(status, error.code(), error.to_string());
        problem.0.hint = error.help();
        problem.0.retryable = error.is_retryable();
        problem.0.is_store_failure = status == StatusCode::SERVICE_UNAVAILABLE;
        problem
    }
}

impl From<ConfigError> for Problem {
    fn from(error: ConfigError) -> Self {
        Error::from(error).into()
    }
}

impl From<NameError> for Problem {
    fn from(error: NameError) -> Self {
        Self::new(StatusCode::BAD_REQUEST, error.code(), error.to_string()).hint(error.help())
    }
}

impl IntoResponse for Problem {
    fn into_response(mut self) -> Response {
        self.0.detail = shorten(self.0.detail);
        self.0.hint = self.0.hint.map(shorten);
        let status = StatusCode::from_u16(self.0.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = (status, Json(&self.0)).into_response();
        if self.0.is_store_failure {
            response.extensions_mut().insert(StoreFailure(self.0.detail));
        }
        let mut set = |name, value| response.headers_mut().insert(name, HeaderValue::from_static(value));
        set(header::CONTENT_TYPE, "application/problem+json");
        if matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
            set(header::RETRY_AFTER, "1");
        }
        if status == StatusCode::TOO_MANY_REQUESTS {
            // An idle connection would take a place that a renewal may need.
            set(header::CONNECTION, "close");
        }
        if status == StatusCode::UNAUTHORIZED {
            // The realm tells the dashboard not to ask for a token.
            set(
                header::WWW_AUTHENTICATE,
                if self.0.needs_owner { r#"Bearer realm="owner""# } else { "Bearer" },
            );
        }
        response
    }
}
