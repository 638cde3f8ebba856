//! The data that each release has stored still counts, and its crontabs keep their meaning. It also has a snapshot of the
//! HTTP service. [README.md](README.md) says what the dumps hold, and how they are recorded.
#![expect(clippy::unwrap_used, reason = "test helpers fail the test by panicking")]

mod crontab;
mod database;
mod documents;
mod dump;
mod http;
mod markers;
mod service;
mod stored;
mod version;
mod webhook;

#[path = "../command"]
#[expect(dead_code, unused_imports, reason = "shared with other test targets")]
mod shared {
    pub(crate) mod fixture;
    pub(crate) mod store;
    pub(crate) mod tools;
}

use shared::fixture;

/// The path of a file in the `data` directory.
fn data(name: &str) -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compat/data").join(name)
}
