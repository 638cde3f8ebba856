//! Lets Cargo build one package with the features of the whole workspace.
//!
//! Cargo chooses the features of dependencies from the selected packages, so `cargo test -p NAME` compiles many of them
//! a second time. With `-p leasehold-features` added, it reuses the workspace's build. This package has no library and no
//! tests, so it adds nothing to compile. `cargo xtask lint structure` reports a feature that it lacks.

fn main() {}
