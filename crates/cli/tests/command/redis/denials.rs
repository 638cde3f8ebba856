//! A job ends while the server denies its requests. A refused login is retried, and a missing permission is not.

use leasehold_testbed::servers::redis::Redis;

use crate::test_env::{Running, TestEnv, code, stderr, stdout, wait_until};

/// Starts a job as a user with a password file. Its TTL is longer than any test may take.
fn start_job() -> Option<(TestEnv, Running)> {
    let env = TestEnv::redis_with(Redis::default().line("user locks on >old ~* &* +@all"))?;
    let file = env.write("password", "old\n");
    let address = env.redis_store().server().address();
    let url = format!("redis://locks@{address}?password_file={}", file.display());
    let flags = ["-s", &url, "--ttl", "1h", "--once-key", "k"];
    let job = env.start(&flags, "until [ -e done ]; do sleep 0.02; done");
    Some((env, job))
}

#[test]
fn marker_and_release_wait_for_a_rotated_password() {
    let Some((env, job)) = start_job() else { return };
    let redis = env.redis_store();
    redis.query(&["ACL", "SETUSER", "locks", "resetpass", ">new"]);
    redis.query(&["CLIENT", "KILL", "USER", "locks"]);
    env.write("done", "");
    // Longer than a job that gives up needs to exit.
    std::thread::sleep(std::time::Duration::from_secs(3));
    env.write("password", "new\n");
    let output = job.output();
    assert_eq!(code(output.status), 0, "{output:?}");
    assert!(env.is_free("demo"), "{output:?}");
    let again = env.leasehold(["run", "demo", "--once-key", "k", "--", "echo", "again"]).output().unwrap();
    assert_eq!(stdout(&again), "", "{output:?}");
}

#[test]
fn marker_does_not_wait_for_a_missing_permission() {
    let Some((env, mut job)) = start_job() else { return };
    env.redis_store().query(&["ACL", "SETUSER", "locks", "-hset"]);
    env.write("done", "");
    wait_until("the run has given up", || !job.is_running());
    let output = job.output();
    assert!(stderr(&output).contains("lacks a required permission"), "{output:?}");
}
