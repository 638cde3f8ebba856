//! `prove kill-points`: kills `run` and its guard on every store, at many more points than the regular tests.

use std::process::Command;

use crate::Result;
use crate::job::Job;

/// The values of `LEASEHOLD_TEST_STORE`. Redlock is missing because these tests need a queue or markers.
const STORES: [&str; 7] = ["sqlite", "redis", "zookeeper", "etcd", "postgres", "mariadb", "mysql"];
/// Kills before 50 system calls of each victim, kills at 100 moments of each, and the largest clock skew.
const TESTS: [&str; 3] = [
    "any_store::kill_at_syscall::command_never_outlives_its_lease",
    "any_store::kill_at_time::command_never_outlives_its_lease",
    "any_store::clock_skew::check_19_job_runs_once_with_50_seconds_of_skew",
];

pub(super) fn run(job: &mut Job) -> Result<bool> {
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
