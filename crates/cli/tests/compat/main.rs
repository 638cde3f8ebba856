//! Pins the promises of each release: its stored data still counts, and its command line, configuration, JSON and
//! HTTP service still work. [README.md](README.md) lists the other pins, and says how the data was recorded.
#![expect(clippy::unwrap_used, reason = "test helpers fail the test by panicking")]

mod commands;
mod documents;
mod dump;
mod facts;
#[path = "../command/fixture.rs"]
mod fixture;
mod http;
mod json;
mod notifications;
mod service;
mod stored;
#[expect(dead_code, reason = "shared with other test targets")]
#[path = "../command/tools.rs"]
mod tools;
mod version;
mod webhook;

/// The path of a file in the `data` directory.
fn data(name: &str) -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compat/data").join(name)
}
