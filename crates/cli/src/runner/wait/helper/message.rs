//! The request that `run` sends to its helper. It is not passed as arguments, because the store URL may contain a
//! password.

use std::ffi::OsString;
use std::time::Duration;

use leasehold::Owner;
use serde::{Deserialize, Serialize};

use crate::context::global::Global;
use crate::runner::acquire::request::LockRequest;

/// The store to open, and the parameters of a [`LockRequest`].
#[derive(Serialize, Deserialize)]
pub(super) struct Message {
    pub(super) store: Option<String>,
    pub(super) namespace: Option<String>,
    pub(super) timeout: Option<Duration>,
    pub(super) config: Option<OsString>,
    /// The queue entry should name `run`, which is the process that users can signal.
    #[serde(with = "OwnerFields")]
    pub(super) owner: Owner,
    pub(super) name: String,
    pub(super) also: Vec<String>,
    /// The permits taken, and their limit.
    pub(super) mode: (u32, u32),
    pub(super) ttl: Duration,
    pub(super) grace: Duration,
    pub(super) fair: bool,
    pub(super) note: String,
    pub(super) at_least: Duration,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Owner")]
struct OwnerFields {
    host: String,
    user: String,
    pid: u32,
    program: String,
    tag: String,
}

impl Message {
    pub(super) fn new(owner: &Owner, request: &LockRequest<'_>, global: &Global) -> Self {
        let LockRequest { name, also, mode, ttl, grace, fair, note, at_least, has_fallback: _ } = *request;
        Self {
            store: global.store.clone(),
            namespace: global.namespace.clone(),
            timeout: global.timeout,
            config: global.config.clone().map(OsString::from),
            owner: owner.clone(),
            name: name.to_string(),
            also: also.iter().map(ToString::to_string).collect(),
            mode: (mode.take(), mode.of()),
            ttl,
            grace,
            fair,
            note: note.text().unwrap_or_default().to_owned(),
            at_least,
        }
    }
}
