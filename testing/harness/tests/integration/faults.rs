//! One chaos test per fault of each store, three seconds a round. `cargo xtask prove` runs them for longer.

use std::time::Duration;

use leasehold_harness::chaos::runner::{ChaosError, Deadlines, Fault, run_chaos_test};
use leasehold_harness::servers::StartError;

const ROUND: Duration = Duration::from_secs(3);

fn run(name: &str) {
    // The lenient deadline would outlast a lease that this clock step has extended.
    let deadlines = if name == "clock_back" { Deadlines::Strict } else { Deadlines::Lenient };
    match run_chaos_test(Fault::named(name).unwrap(), ROUND, 1, deadlines) {
        Ok(rounds) => rounds.iter().for_each(|round| println!("{round}")),
        Err(ChaosError::Missing(tool)) => leasehold_harness::servers::skip(StartError::Missing(tool)),
        Err(ChaosError::Broken(failure)) => panic!("{failure}"),
    }
}

/// Defines the test `STORE::NAME` for the fault whose name is the store's prefix followed by `NAME`.
macro_rules! chaos_tests {
    ($($store:ident($prefix:literal): $($name:ident),+;)+) => {
        $(mod $store {
            $(#[test]
            fn $name() {
                super::run(concat!($prefix, stringify!($name)));
            })+
        })+

        #[test]
        fn every_fault_has_a_test() {
            let mut tested = vec![$($(concat!($prefix, stringify!($name)),)+)+];
            let mut table: Vec<_> = Fault::all().map(|fault| fault.name).collect();
            tested.sort_unstable();
            table.sort_unstable();
            assert_eq!(table, tested);
        }
    };
}

chaos_tests! {
    redis(""):
        stopped, restarted, data_lost, data_lost_with_restart_delay, flushed, evicted, scripts_flushed,
        clients_killed, replies_dropped, requests_dropped, frozen, old_connections_frozen, delayed, cut,
        refused, trickled, duplicated, flaky_network, denied, full, paused, busy, demoted, clock_forward,
        clock_back, clock_jitter;
    redis_sentinel(""):
        failover, failover_behind, sentinel_split, sentinel_split_all;
    redis_cluster(""):
        moved, manual_failover, master_stopped, master_killed, replica_lags, cluster_split, cluster_split_all;
    redlock(""):
        quorum, quorum_split;
    etcd("etcd_"):
        leader_killed, leader_stopped, member_killed, member_stopped, all_stopped, replies_dropped, frozen,
        split, revoked, compacted;
    zookeeper("zookeeper_"):
        leader_killed, leader_stopped, member_killed, member_stopped, all_stopped, replies_dropped, frozen,
        split;
    postgres("postgres_"):
        sessions_killed, pooler, restarted, stopped, killed, replies_dropped, frozen, clock_back,
        clock_forward, failover;
    mariadb("mariadb_"):
        sessions_killed, idle_timeout, restarted, stopped, killed, replies_dropped, frozen, clock_back,
        clock_forward, failover;
    kubernetes("kubernetes_"):
        restarted, stopped, etcd_stopped, replies_dropped, frozen;
    mongodb("mongodb_"):
        primary_killed, primary_stopped, stepped_down, replies_dropped, frozen;
    mysql("mysql_"):
        sessions_killed, idle_timeout, restarted, stopped, killed, replies_dropped, frozen, clock_back,
        clock_forward, failover;
}

/// SQLite has no server, so its faults are those of the processes that share the file.
mod sqlite {
    use std::time::Duration;

    #[tokio::test]
    async fn clients_killed_and_stopped() {
        crate::contention::on_sqlite(12, Duration::from_secs(2)).await;
    }
}
