//! The layer's error responses.

use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Response, StatusCode};
use leasehold_core::Token;

use super::headers::BadHeaders;

/// The reason for rejecting a request.
#[derive(Debug)]
pub(super) enum Rejection {
    /// The token is stale.
    Stale {
        token: Token,
        highest: Token,
    },
    /// A write request has no lease headers.
    NoLease,
    BadHeaders(BadHeaders),
    /// The keeper failed, so the token could not be checked.
    KeeperFailed,
}

impl Rejection {
    pub(super) fn response<B: From<String>>(&self) -> Response<B> {
        let (status, title, detail) = match self {
            Self::Stale { token, highest } => (
                StatusCode::PRECONDITION_FAILED,
                "stale fencing token",
                format!(
                    "Token {token} is stale, because token {highest} has been seen. The lease has ended: \
                     stop writing."
                ),
            ),
            Self::NoLease => (
                StatusCode::PRECONDITION_REQUIRED,
                "a lease is required",
                "Send the lock name as Lease-Name and the fencing token as Lease-Token.".to_owned(),
            ),
            Self::BadHeaders(error) => {
                (StatusCode::BAD_REQUEST, "invalid lease headers", format!("{error}."))
            }
            Self::KeeperFailed => (
                StatusCode::SERVICE_UNAVAILABLE,
                "cannot check the fencing token",
                "The request was not executed. Try again.".to_owned(),
            ),
        };
        // No JSON escaping is needed, because none of this text comes from the request.
        let code = status.as_u16();
        let body = format!(r#"{{"title":"{title}","status":{code},"detail":"{detail}"}}"#);
        let mut response = Response::new(B::from(body));
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        response
    }
}
