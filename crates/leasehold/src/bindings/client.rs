//! Reads a client's settings, its counters and the names of its locks.

use std::time::Duration;

use leasehold_core::Result;

use crate::client::Leasehold;
use crate::engine::shared::paths::Paths;
use crate::namespace::strip_namespace;

/// Returns the client's timeout for one request.
#[must_use]
pub fn timeout_of(client: &Leasehold) -> Duration {
    client.client.shared.timeout
}

/// Returns the name of this process's user, which a client shows as its owner's.
#[must_use]
pub fn user_name() -> String {
    crate::sys::user_name()
}

/// Returns the option `prefix` of the client's URL, if it has one.
pub fn url_prefix(client: &Leasehold) -> Option<&str> {
    client.url_prefix.as_deref()
}

/// Returns how the client's leases have reached their callers.
pub fn paths(client: &Leasehold) -> Paths {
    client.client.paths()
}

/// Like [`Leasehold::list`], without the namespace in the names.
pub async fn list_short_names(client: &Leasehold, prefix: &str) -> Result<Vec<String>> {
    let short = |name: &str| strip_namespace(name, client.namespace()).unwrap_or(name).to_owned();
    Ok(client.list(prefix).await?.iter().map(|name| short(name.as_str())).collect())
}

/// Returns how much longer than the timeout a request may take just now, because the server is slow or waking up.
#[must_use]
pub fn extra_time(client: &Leasehold) -> Duration {
    client.client.store.extra_time()
}
