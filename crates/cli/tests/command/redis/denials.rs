//! The server denies requests. A refused login is retried, and a missing permission is not.

use leasehold_testbed::servers::redis::Redis;
use leasehold_testbed::wait;

use crate::fixture::{Fixture, Process};

/// Starts a job as a user with a password file. Its TTL is longer than any test may take.
fn start_job() -> Option<(Fixture, Process)> {
    let env = super::start(Redis::default().line("user locks on >old ~* &* +@all"))?;
    let file = env.write("password", "old\n");
    let address = env.server().address();
    let url = format!("redis://locks@{address}?password_file={}", file.display());
    let flags = ["-s", &url, "--ttl", "1h", "--once-key", "k"];
    let job = env.hold(&flags, "until [ -e done ]; do sleep 0.02; done");
    Some((env, job))
}

#[test]
fn marker_and_release_wait_for_a_rotated_password() {
    let Some((env, job)) = start_job() else { return };
    env.redis(&["ACL", "SETUSER", "locks", "resetpass", ">new"]);
    env.redis(&["CLIENT", "KILL", "USER", "locks"]);
    env.write("done", "");
    // Longer than a job that gives up needs to exit.
    std::thread::sleep(std::time::Duration::from_secs(3));
    env.write("password", "new\n");
    let output = job.wait();
    assert_eq!(output.exit_code(), 0, "{output:?}");
    assert!(env.is_free("demo"), "{output:?}");
    let again = env.run(&["run", "demo", "--once-key", "k", "--", "echo", "again"]);
    assert_eq!(again.stdout, "", "{output:?}");
}

#[test]
fn marker_does_not_wait_for_a_missing_permission() {
    let Some((env, mut job)) = start_job() else { return };
    env.redis(&["ACL", "SETUSER", "locks", "-hset"]);
    env.write("done", "");
    wait::until("the run has given up", || !job.is_running());
    let output = job.wait();
    assert!(output.stderr.contains("lacks a required permission"), "{output:?}");
}

#[test]
fn a_user_who_may_only_read_gets_the_list_of_jobs() {
    let Some(env) = super::start(Redis::default().line("user reader on >word ~* &* +@all -@write")) else {
        return;
    };
    assert_eq!(env.run(&["run", "report", "--once", "daily", "--", "true"]).exit_code(), 0);
    let url = format!("redis://reader:word@{}", env.server().address());
    let jobs = env.run(&["-s", &url, "jobs"]);
    assert!(jobs.exit_code() == 0 && jobs.stdout.contains("report  ok"), "{jobs:?}");
}
