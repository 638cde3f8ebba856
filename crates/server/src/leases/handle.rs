//! The secret with which a client renews and releases its lease: `v1.ID.TOKEN`, and `.JOB` for a job.
//!
//! A client can edit it, so only the id has any authority. The token is for metrics, and the job has the options that
//! the client asked for. An idempotent key can be marked after its lease has ended, which needs only the right to lock it.
//! The store then cannot tell that a handle was sent to the wrong lock by mistake, so `JOB` has a digest of its own lock's name.

use std::fmt;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use leasehold::bindings::detached::ClaimId;
use leasehold::jobs::SavedAttempt;
use leasehold::{Leasehold, LockName, Token};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::idempotent::Idempotent;
use crate::problem::{Problem, Result};

#[derive(Clone)]
pub(crate) struct Handle {
    pub(super) id: ClaimId,
    pub(crate) token: Token,
    pub(super) job: Option<Box<SavedAttempt>>,
    pub(super) idempotent: Option<Idempotent>,
    /// The [digest](lock_digest) of its lock. The handles of plain leases and of older versions have none.
    pub(super) lock: Option<String>,
}

/// The part `JOB`.
#[derive(Serialize, Deserialize)]
struct JobPart {
    #[serde(flatten)]
    job: Box<SavedAttempt>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    idempotent: Option<Idempotent>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lock: Option<String>,
}

/// Returns a short digest of a lock's name and namespace.
pub(super) fn lock_digest(client: &Leasehold, name: &LockName) -> String {
    let hash = digest(&SHA256, format!("{}\n{name}", client.namespace()).as_bytes());
    BASE64.encode(&hash.as_ref()[..9])
}

impl Handle {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        Self::decode(text.trim().trim_matches('"')).ok_or_else(|| {
            Problem::invalid("the header Lease is missing or invalid")
                .hint("send the `lease` of the acquire's response")
        })
    }

    fn decode(text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix("v1.")?.splitn(3, '.');
        let id = ClaimId::from_bytes(BASE64.decode(parts.next()?).ok()?.try_into().ok()?);
        let token = Token::new(parts.next()?.parse().ok()?)?;
        let Some(part) = parts.next() else {
            return Some(Self { id, token, job: None, idempotent: None, lock: None });
        };
        let JobPart { job, idempotent, lock } = serde_json::from_slice(&BASE64.decode(part).ok()?).ok()?;
        Some(Self { id, token, job: Some(job), idempotent, lock })
    }

    /// Returns whether it is known to belong to another lock than this.
    pub(super) fn is_for_other_lock(&self, client: &Leasehold, name: &LockName) -> bool {
        self.lock.as_ref().is_some_and(|own| *own != lock_digest(client, name))
    }

    /// Returns whether its release takes a result.
    pub(crate) fn is_idempotent(&self) -> bool {
        self.idempotent.is_some()
    }

    /// Returns whether it is the lease of a job or of an idempotent call.
    pub(crate) fn is_job(&self) -> bool {
        self.job.is_some()
    }

    /// Returns the job's time limit.
    pub(super) fn at_most(&self) -> Option<Duration> {
        self.job.as_ref()?.at_most()
    }

    pub(crate) fn encode(&self) -> String {
        let part = self.job.clone().map(|job| JobPart {
            job,
            idempotent: self.idempotent.clone(),
            lock: self.lock.clone(),
        });
        let job = part.and_then(|part| serde_json::to_vec(&part).ok());
        let job = job.map_or_else(String::new, |job| format!(".{}", BASE64.encode(job)));
        format!("v1.{}.{}{job}", BASE64.encode(self.id.to_bytes()), self.token)
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").field("token", &self.token).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Release 0.1.4 has issued this handle. Do not change it.
    #[test]
    fn the_handle_of_an_older_versions_call_needs_no_digest() {
        let text = "v1.nhKNquoxbOHrzIxUWNiazQ.1798866820090006.eyJvbmNlIjoiZG9uZSIsImlzX2tleSI6ZmFsc2UsInR6IjoiVVRDI\
            iwiYXQiOjE3OTg4NjY4MjAwNzMzNjIsImtlZXBfbXMiOjE3MjgwMDAwMCwiaWRlbXBvdGVudCI6eyJmaW5nZXJwcmludCI6I\
            mU0MmNjOWEyNjkxOTQ4OGQ3YzViN2JlZDM4YWVjZDljM2JhMzRiZjg4YmQ5ZThlMTAwYzhlZmIwNzQ5MGE5MGYifX0";
        let handle = Handle::decode(text).unwrap();
        assert!(handle.is_job() && handle.idempotent.is_some());
        assert!(!handle.is_for_other_lock(&Leasehold::memory(), &LockName::parse("charge:http").unwrap()));
    }
}
