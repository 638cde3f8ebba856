//! Integration tests of the MySQL store against real MariaDB and MySQL servers.
#![cfg_attr(xtask, tier(full))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

/// Runs each `async fn(Flavor)` as two tests, `mariadb::NAME` and `mysql::NAME`.
macro_rules! on_both_servers {
    ($($test:ident),+ $(,)?) => {
        on_both_servers!(mariadb: MariaDb, $($test),+);
        on_both_servers!(mysql: MySql, $($test),+);
    };
    ($module:ident: $flavor:ident, $($test:ident),+) => {
        mod $module {
            $(#[tokio::test]
            async fn $test() {
                super::$test(super::Flavor::$flavor).await;
            })+
        }
    };
}

mod deployments;
mod faults;
mod gate;
mod handoff;
mod hosts;
mod idle;
mod latency;
mod listing;
mod pipeline;
mod probes;
mod read_only;
mod shedlock;
mod tls;
mod transaction;
mod trimming;
