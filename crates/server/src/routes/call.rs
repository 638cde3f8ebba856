//! An authenticated request, and the parsers of its path, query and body.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest, FromRequestParts as _, RawPathParams, Request};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt as _;
use leasehold::jobs::idempotent::lock_name;
use leasehold::jobs::idempotent::stored::MAX_RESULT_BYTES;
use leasehold::{Code, LockName, Owner};
use leasehold_query::view;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, percent_decode_str, utf8_percent_encode};
use serde::de::DeserializeOwned;

use super::App;
use super::long_error::ErrorCutter;
use crate::access::{Caller, Right};
use crate::leases::handle::Handle;
use crate::net::{Peer, Phase};
use crate::problem::{Problem, Result};

const MAX_BODY_BYTES: usize = 16 << 10;
const MAX_RESULT_BODY_BYTES: usize = MAX_BODY_BYTES + MAX_RESULT_BYTES;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
const LOCK_NAME: HeaderName = HeaderName::from_static("lock-name");
/// A path segment that leaves the name to that header, where no proxy or browser changes it.
const NAME_IN_HEADER: &str = "-";
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b':');

#[derive(Debug)]
pub(super) struct Call {
    pub(super) app: Arc<App>,
    pub(super) caller: Caller,
    pub(super) peer: Arc<Peer>,
    /// The decoded variable segment of the path.
    pub(super) segment: String,
    head: Box<Parts>,
    body: Bytes,
    /// Whether the body was too large, and only its start was kept.
    pub(super) is_cut: bool,
}

impl FromRequest<Arc<App>> for Call {
    type Rejection = Problem;

    async fn from_request(request: Request, app: &Arc<App>) -> Result<Self> {
        let (mut head, body) = request.into_parts();
        let peer: Arc<Peer> = head.extensions.remove().unwrap_or_default();
        let caller = app.access.caller(&head.headers, &peer)?;
        let params = RawPathParams::from_request_parts(&mut head, app).await;
        let not_text = || Problem::new(StatusCode::BAD_REQUEST, Code::NAME, "the name is not UTF-8");
        let params = params.map_err(|_| not_text())?;
        let segment = params.iter().next().map(|(_, value)| value.to_owned()).unwrap_or_default();
        let segment = match head.headers.get(LOCK_NAME).filter(|_| segment == NAME_IN_HEADER) {
            Some(name) => percent_decode(name.as_bytes()).decode_utf8().map_err(|_| not_text())?.into_owned(),
            None => segment,
        };
        peer.set_phase(Phase::Open);
        let mut bytes = Vec::new();
        let read = read_body(body, lease_of(&head).filter(|_| head.method == Method::DELETE), &mut bytes);
        let read = tokio::time::timeout(BODY_TIMEOUT.min(app.options.header_timeout), read).await;
        let is_cut = bytes.len() > MAX_RESULT_BODY_BYTES;
        if !is_cut {
            read.map_err(|_| {
                Problem::new(StatusCode::REQUEST_TIMEOUT, Code::LIMIT, "the body did not arrive in time")
            })??;
        }
        peer.set_phase(Phase::Working);
        Ok(Self { app: app.clone(), caller, peer, segment, head: Box::new(head), body: bytes.into(), is_cut })
    }
}

fn lease_of(head: &Parts) -> Option<Handle> {
    Handle::parse(head.headers.get("lease")?.to_str().ok()?).ok()
}

/// Reads the body into `bytes`. That of a release loses the end of a long error. One that may have a result is never too
/// large, because its work is done and must be marked. What exceeds the limit is read and dropped, so that its sender gets
/// to read the response.
async fn read_body(body: Body, released: Option<Handle>, bytes: &mut Vec<u8>) -> Result<()> {
    let too_large =
        || Problem::new(StatusCode::PAYLOAD_TOO_LARGE, Code::LIMIT, "the body is larger than 16 KiB");
    let has_result = released.as_ref().is_some_and(Handle::is_idempotent);
    let mut cutter = released.map(|_| ErrorCutter::default());
    if cutter.is_none() && hyper::body::Body::size_hint(&body).lower() > MAX_BODY_BYTES as u64 {
        return Err(too_large());
    }
    let mut chunks = body.into_data_stream();
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|_| Problem::invalid("the body is incomplete"))?;
        match &mut cutter {
            _ if bytes.len() > MAX_RESULT_BODY_BYTES => {}
            Some(cutter) => cutter.copy(&chunk, bytes),
            None => bytes.extend_from_slice(&chunk),
        }
        if !has_result && bytes.len() > MAX_BODY_BYTES {
            return Err(too_large());
        }
        bytes.truncate(MAX_RESULT_BODY_BYTES + 1);
    }
    Ok(())
}

impl Call {
    /// Returns the lock in the path, if the caller has this right on it. Only plain names can be locked, as in the CLI.
    pub(super) fn name(&self, right: Right) -> Result<LockName> {
        let text = &self.segment;
        let is_internal = text.starts_with("lh:") || view::is_hidden(text);
        let is_raw = (right != Right::Lock || self.app.options.raw_names) && !is_internal;
        let name = if is_raw { LockName::parse(text)? } else { LockName::parse_plain(text)? };
        self.permitted(right, name)
    }

    /// Returns the lock of the idempotency key in the path, which may be any text, if the caller may acquire it.
    pub(super) fn name_of_key(&self) -> Result<LockName> {
        self.permitted(Right::Lock, lock_name(&self.segment)?)
    }

    /// Returns the lock of a renewal or a release. The path of an idempotent lease may have its name or its key.
    pub(super) fn name_of_lease(&self) -> Result<LockName> {
        let is_key = LockName::parse_plain(&self.segment).is_err()
            && lease_of(&self.head).is_some_and(|lease| lease.is_idempotent());
        if is_key { self.name_of_key() } else { self.name(Right::Lock) }
    }

    fn permitted(&self, right: Right, name: LockName) -> Result<LockName> {
        let text = name.as_str();
        let checked = self.caller.require(right, text).and_then(|()| self.app.leases.check_store(text));
        checked.map_err(|problem| problem.about(&name)).map(|()| name)
    }

    /// Returns a header that occurs at most once.
    pub(super) fn header(&self, name: &'static str) -> Result<Option<&HeaderValue>> {
        let mut values = self.head.headers.get_all(name).iter();
        match (values.next(), values.next()) {
            (_, Some(_)) => Err(Problem::invalid(format!("the header {name} occurs twice"))),
            (value, None) => Ok(value),
        }
    }

    /// Returns the values of these query parameters. Any other is an error, so that no option is silently ignored.
    pub(super) fn query<const N: usize>(&self, names: [&str; N]) -> Result<[Option<Cow<'_, str>>; N]> {
        let mut values = [const { None }; N];
        for pair in self.head.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let free =
                names.iter().zip(&mut values).find(|(known, value)| **known == name && value.is_none());
            let Some((_, slot)) = free else {
                let expected = if N == 0 {
                    "options go in a JSON body".to_owned()
                } else {
                    format!("expected {}", names.join(", "))
                };
                return Err(Problem::invalid("the query has an unknown or repeated parameter").hint(expected));
            };
            *slot = Some(percent_decode_str(value).decode_utf8_lossy());
        }
        Ok(values)
    }

    /// Returns the body without a byte order mark and surrounding white space.
    pub(super) fn text(&self) -> &[u8] {
        self.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.body).trim_ascii()
    }

    /// Parses the body as a JSON object, whatever its content type. An empty body counts as an empty object.
    pub(super) fn json<T: DeserializeOwned>(&self, example: &str) -> Result<T> {
        let text = self.text();
        let parsed = match text.first() {
            None => serde_json::from_slice(b"{}").map_err(|error| error.to_string()),
            Some(b'{') => serde_json::from_slice(text).map_err(|error| error.to_string()),
            Some(_) => Err("expected a JSON object".to_owned()),
        };
        parsed.map_err(|problem| {
            let hint = if problem.starts_with("unknown field `max_hold`") {
                "the time limit of an acquire is at_most".to_owned()
            } else {
                format!("write it like {example}")
            };
            Problem::invalid(format!("invalid body: {problem}")).hint(hint)
        })
    }

    /// Returns the identity under which the caller appears in the store.
    pub(super) fn owner(&self) -> Owner {
        let server = self.app.client.owner();
        let remote = self.peer.address.filter(|address| !address.is_loopback());
        Owner {
            host: remote.map_or_else(|| server.host.clone(), |address| address.to_string()),
            user: self.caller.user().unwrap_or("anonymous").to_owned(),
            // The client's process is unknown.
            pid: 0,
            program: "http".to_owned(),
            tag: server.tag.clone(),
        }
    }
}

pub(super) fn parse_bool(name: &str, text: Option<&str>) -> Result<Option<bool>> {
    let parse = |text: &str| text.to_ascii_lowercase().parse();
    text.map(parse).transpose().map_err(|_| Problem::invalid(format!("{name}: expected true or false")))
}

/// Builds the response about a lock. It repeats the name, which a proxy may have changed.
pub(super) fn answer(name: &LockName, result: Result<impl IntoResponse>) -> Response {
    let mut response = result.map_err(|problem| problem.about(name)).into_response();
    let encoded = HeaderValue::try_from(utf8_percent_encode(name.as_str(), ENCODED).to_string());
    response.headers_mut().extend(encoded.ok().map(|encoded| (LOCK_NAME, encoded)));
    response.headers_mut().entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}
