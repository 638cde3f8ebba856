//! What a scheduler's runs cost it, and what they inherit from it.

use std::fs::{Permissions, rename, set_permissions};
use std::os::unix::fs::PermissionsExt as _;

use leasehold_testbed::wait;

use super::{Scheduler, daily_at};
use crate::fixture::{Fixture, now};

#[test]
#[cfg_attr(xtask, tier(full))]
fn more_jobs_run_at_once_than_the_scheduler_has_descriptors() {
    const JOBS: usize = 48;
    let env = Fixture::any_store();
    let line =
        |job| format!("{} leasehold run j{job} -c 'echo >> started; exec sleep 600'\n", daily_at(now()));
    env.write("crontab", &(0..JOBS).map(line).collect::<String>());
    let command = env.shell(&format!("ulimit -n {JOBS}; exec $LH cron crontab --max-running {JOBS}"));
    let process = Scheduler::spawn(&env, command);
    wait::until("all jobs are running", || env.read("started").len() == JOBS);
    Scheduler { pid: process.pid(), process }.stop();
}

#[test]
fn the_run_of_another_version_gets_no_socket_that_it_would_pass_on() {
    let env = Fixture::any_store();
    env.write("crontab", "* * * * * ? leasehold run j -- true\n");
    let process = Scheduler::spawn(&env, env.shell("cp $LH leasehold; exec ./leasehold cron crontab"));
    env.write("older", "#!/bin/sh\necho \"socket: $LEASEHOLD_FIRING_NOTE\" >> inherited\n");
    set_permissions(env.path("older"), Permissions::from_mode(0o755)).unwrap();
    rename(env.path("older"), env.path("leasehold")).unwrap();
    wait::until("the other version has run", || !env.read("inherited").is_empty());
    Scheduler { pid: process.pid(), process }.stop();
    assert_eq!(env.read("inherited").lines().next(), Some("socket: "));
}
