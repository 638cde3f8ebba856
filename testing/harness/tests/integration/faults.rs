//! One chaos test per fault of each store, three seconds a round. `cargo xtask prove` runs them for longer.

use std::time::Duration;

use leasehold_harness::chaos::runner::{ChaosError, Fault, run_chaos_test};
use leasehold_harness::servers::StartError;

const ROUND: Duration = Duration::from_secs(3);

fn run(name: &str) {
    match run_chaos_test(Fault::named(name).unwrap(), ROUND, 1) {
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
        stopped, restarted, forgotten, forgotten_delayed, flushed, evicted, scripts_flushed, clients_killed,
        replies_eaten, requests_eaten, frozen, frozen_for_good, delayed, cut, refused, trickled, duplicated,
        mishaps, denied, full, paused, busy, demoted, clock_forward, clock_back, clock_trembles;
    redis_sentinel(""):
        failover, failover_behind, sentinel_split, sentinel_split_all;
    redis_cluster(""):
        moved, handed_over, master_stopped, master_killed, replica_lags, cluster_split, cluster_split_all;
    redlock(""):
        quorum, quorum_split;
    etcd("etcd_"):
        leader_killed, leader_stopped, member_killed, member_stopped, all_stopped, replies_eaten, frozen,
        split, revoked, compacted;
    zookeeper("zookeeper_"):
        leader_killed, leader_stopped, member_killed, member_stopped, all_stopped, replies_eaten, frozen,
        split;
    postgres("postgres_"):
        ended, pooler, restarted, stopped, killed, replies_eaten, frozen, clock_back, clock_forward,
        taken_over;
    mariadb("mariadb_"):
        ended, hasty, restarted, stopped, killed, replies_eaten, frozen, clock_back, clock_forward,
        taken_over;
    kubernetes("kubernetes_"):
        restarted, stopped, etcd_stopped, replies_eaten, frozen;
    mongodb("mongodb_"):
        primary_killed, primary_stopped, stepped_down, replies_eaten, frozen;
    mysql("mysql_"):
        ended, hasty, restarted, stopped, killed, replies_eaten, frozen, clock_back, clock_forward,
        taken_over;
}

/// SQLite has no server, so its faults are those of the processes that share the file.
mod sqlite {
    use std::time::Duration;

    #[tokio::test]
    async fn clients_killed_and_stopped() {
        crate::contention::on_sqlite(12, Duration::from_secs(2)).await;
    }
}
