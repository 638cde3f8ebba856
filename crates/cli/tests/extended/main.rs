//! Sweeps of the real binary over every store. Run them with `cargo xtask extended`.
//!
//! Each test is one part on one store. It runs many cases concurrently and reports all that fail.
#![expect(clippy::unwrap_used, reason = "test helpers fail the test by panicking")]

/// Declares a test for each store, which runs the cases that the module's `cases` function returns.
macro_rules! sweep {
    ($concurrency:literal at once on $($test:ident: $store:ident),+) => {$(
        #[test]
        fn $test() {
            if let Some(backend) = crate::backend::Backend::start(crate::backend::Store::$store) {
                crate::runner::run(&backend, $concurrency, cases(&backend));
            }
        }
    )+};
    ($concurrency:literal at once $(, also on $test:ident: $store:ident)?) => {
        sweep!($concurrency at once on sqlite: Sqlite, redis: Redis, etcd: Etcd, zookeeper: Zookeeper,
            postgres: Postgres, mariadb: MariaDb, mysql: MySql $(, $test: $store)?);
    };
}

mod backend;
mod combinations;
mod crontab;
mod faults;
mod limits;
mod old_and_new;
mod runner;
mod sandbox;
#[path = "../compat/service.rs"]
mod service;
#[path = "../compat/version.rs"]
mod version;
#[expect(dead_code, reason = "shared with other test targets")]
#[path = "../compat/webhook.rs"]
mod webhook;

#[path = "../command"]
#[expect(dead_code, unused_imports, reason = "shared with other test targets")]
mod shared {
    pub(crate) mod fixture;
    pub(crate) mod store;
    pub(crate) mod tools;
}

use shared::{fixture, tools};
