//! The secret with which a client renews and releases its lease: `v1.ID.TOKEN`, and `.JOB` for a job.
//!
//! A client can edit it, so only the id has any authority. The token is for metrics, and the job has the options that
//! the client asked for.

use std::fmt;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use leasehold::Token;
use leasehold::bindings::detached::ClaimId;
use leasehold::jobs::SavedAttempt;

use crate::problem::{Problem, Result};

#[derive(Clone)]
pub(crate) struct Handle {
    pub(super) id: ClaimId,
    pub(crate) token: Token,
    pub(super) job: Option<Box<SavedAttempt>>,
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
        let job = match parts.next() {
            Some(job) => Some(serde_json::from_slice(&BASE64.decode(job).ok()?).ok()?),
            None => None,
        };
        Some(Self { id, token, job })
    }

    /// Returns the job's time limit.
    pub(super) fn at_most(&self) -> Option<Duration> {
        self.job.as_ref()?.at_most()
    }

    pub(crate) fn encode(&self) -> String {
        let job = self.job.as_ref().and_then(|job| serde_json::to_vec(job).ok());
        let job = job.map_or_else(String::new, |job| format!(".{}", BASE64.encode(job)));
        format!("v1.{}.{}{job}", BASE64.encode(self.id.to_bytes()), self.token)
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").field("token", &self.token).finish_non_exhaustive()
    }
}
