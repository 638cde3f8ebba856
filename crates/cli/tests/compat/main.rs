//! Pins the promises of each release: its stored data still counts, and its command line, configuration, crontabs, JSON
//! and HTTP service still work. [README.md](README.md) lists the other pins, and says how the data was recorded.
#![expect(clippy::unwrap_used, reason = "test helpers fail the test by panicking")]

mod commands;
mod crontab;
mod database;
mod documents;
mod dump;
mod facts;
mod http;
mod json;
mod markers;
mod notifications;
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
