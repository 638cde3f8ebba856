//! Snapshot tests of the CLI's output. They run real processes and compare the output with the files in
//! `shown/`. `SNAPSHOTS=overwrite` regenerates the files; review the diff before committing.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on must fail, and these have helpers")]

#[path = "../command/stage.rs"]
#[expect(dead_code, reason = "each test target uses a part of it")]
mod stage;
#[path = "../command/store/mod.rs"]
#[expect(dead_code, reason = "each test target uses a part of it")]
mod store;
#[expect(dead_code, reason = "shared with other test targets")]
#[path = "../command/tools.rs"]
mod tools;

mod colour;
mod hands;
mod looking;
mod page;
mod refused;
mod running;
mod setup;
mod table;
mod waiting;
