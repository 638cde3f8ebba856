//! The parts of a store's identity: a text that is equal for the URLs that name the same locks.
//!
//! An identity ignores credentials and connection options. Processes of different versions compare theirs, so its format
//! must not change.

use crate::StoreUrl;

/// Returns the URL's hosts with their ports, sorted because their order is irrelevant.
#[must_use]
pub fn hosts(url: &StoreUrl, default_port: u16) -> String {
    let mut hosts: Vec<_> =
        url.hosts.iter().map(|at| format!("{}:{}", at.host, at.port.unwrap_or(default_port))).collect();
    hosts.sort_unstable();
    hosts.join(",")
}

/// Returns `KIND:HOSTS/PATH`.
#[must_use]
pub fn hosts_and_path(kind: &str, url: &StoreUrl, default_port: u16, default_path: &str) -> String {
    let path = url.path.trim_matches('/');
    let path = if path.is_empty() { default_path } else { path };
    format!("{kind}:{}/{path}", hosts(url, default_port))
}
