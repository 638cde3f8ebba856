//! End-to-end tests of the `leasehold` binary. Each test has its own store and home directory.
//!
//! | module | store |
//! |---|---|
//! | `any_store` | the one that `LEASEHOLD_TEST_STORE` names; SQLite by default |
//! | `any_server` | the server that `LEASEHOLD_TEST_STORE` names; otherwise Redis |
//! | `sqlite`, `redis`, `redlock` | always that store |
//! | `diagnostics`, `scale`, `store_specific` | the one in the test's name |
//! | `once`, `process`, `run`, `scripts`, `slow_links` | the one that the test starts |
//! | `general` | the store plays no part |
#![expect(clippy::unwrap_used, reason = "test helpers fail the test by panicking")]

mod fixture;
mod store;
mod tools;

mod any_server;
mod any_store;
mod diagnostics;
mod general;
mod once;
mod process;
mod redis;
mod redlock;
mod run;
mod scale;
mod scripts;
mod slow_links;
mod sqlite;
mod store_specific;
