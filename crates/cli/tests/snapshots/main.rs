//! Snapshot tests of the CLI's output. They run real processes and compare the output with the files in
//! `shown/`. `SNAPSHOTS=overwrite` regenerates the files; review the diff before committing.
#![expect(clippy::unwrap_used, reason = "test helpers fail the test by panicking")]

#[path = "../command"]
#[expect(dead_code, unused_imports, reason = "shared with other test targets")]
mod shared {
    pub(crate) mod fixture;
    pub(crate) mod store;
    pub(crate) mod tools;
}

mod colour;
mod errors;
mod inspect;
mod manual;
mod reference;
mod run;
mod setup;
mod table;
mod transcript;
mod wait;

use shared::{fixture, tools};
