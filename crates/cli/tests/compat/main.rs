//! Pins the promises of commit 45515a8: its stored data still counts, and its command line, configuration and JSON
//! still work. `testing/compat` pins the Rust API. [README.md](README.md) says how the data was recorded.
#![expect(clippy::unwrap_used, reason = "test helpers fail the test by panicking")]

mod commands;
mod dump;
#[expect(dead_code, reason = "shared with other test targets")]
#[path = "../command/fixture.rs"]
mod fixture;
mod json;
mod stored;
#[expect(dead_code, reason = "shared with other test targets")]
#[path = "../command/tools.rs"]
mod tools;

/// The path of a file in the `data` directory.
fn data(name: &str) -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compat/data").join(name)
}
