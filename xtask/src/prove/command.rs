//! `prove points`: kills `run` and its guard on every store, at many more points than the regular tests.

use std::process::Command;

use super::Job;
use crate::Result;

/// The values of `LEASEHOLD_TEST_STORE`. Redlock is missing because these tests need a queue or markers.
const STORES: [&str; 7] = ["sqlite", "redis", "zookeeper", "etcd", "postgres", "mariadb", "mysql"];
/// Kills before 50 system calls of each victim, kills at 100 moments of each, and the largest clock skew.
const TESTS: [&str; 3] = [
    "any_store::points_injected::no_child_without_a_lease_at_whatever_call_run_and_guard_are_killed",
    "any_store::points_timed::no_child_without_a_lease_wherever_run_and_guard_are_killed",
    "any_store::clocks::check_19_five_hosts_that_fire_by_clocks_up_to_50_seconds_apart_run_it_once",
];

pub(super) fn points(job: &mut Job) -> Result<bool> {
    let mut passed = true;
    for (store, test) in STORES.into_iter().flat_map(|store| TESTS.map(|test| (store, test))) {
        let mut command = Command::new("cargo");
        command.args(["test", "--workspace", "--all-features", "--test", "command"]);
        // A passing test prints where its kills fell.
        command.args(["--", "--exact", test, "--nocapture"]);
        command.env("LEASEHOLD_TEST_STORE", store);
        command.env("LEASEHOLD_PROVE", "1").env("LEASEHOLD_SEED", job.seed.to_string());
        job.log(store)?;
        passed &= job.run(&mut command)?;
    }
    Ok(passed)
}
