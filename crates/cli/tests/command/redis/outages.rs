//! Checks 6 and 11 to 13 over a network: the server rejects requests or restarts, and connections close or
//! hang and recover in time.

use std::time::Duration;

use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::redis::{LOGIN, Redis};

use crate::any_store::lease_loss::{IGNORES_SIGTERM, TTL, assert_killed_before, inject_after_renewal};
use crate::test_env::{MAX_DELAY, Running, TestEnv, code, stderr, timed, wait_until};

/// Starts a proxy in front of the test's Redis server. Returns the proxy and its URL.
fn network(env: &TestEnv) -> (Proxy, String) {
    let proxy = Proxy::start(env.redis_store().server().address(), 1).unwrap();
    let url = format!("redis://{LOGIN}{}", proxy.address());
    (proxy, url)
}

/// Runs until the file `done` exists, then exits with 8.
const UNTIL_DONE: &str = "until [ -e done ]; do sleep 0.02; done; exit 8";

/// The server stays responsive but rejects every renewal.
#[test]
fn check_11_rejected_renewals_stop_the_command() {
    for (args, reason) in [
        (&["REPLICAOF", "127.0.0.1", "1"][..], "replica"),
        (&["ACL", "SETUSER", "default", "-eval", "-evalsha"], "the user lacks a required permission"),
    ] {
        let Some(env) = TestEnv::redis() else { return };
        let holder = env.start(&TTL, IGNORES_SIGTERM);
        let (reply, expires) = inject_after_renewal(&env, || env.redis_store().query(args));
        assert_eq!(reply, "+OK\r\n", "{args:?}");
        let output = holder.output();
        assert_killed_before(&env, &output, expires);
        assert!(stderr(&output).contains(reason), "{output:?}");
    }
}

#[test]
fn script_flush_and_client_kill_are_harmless() {
    let Some(env) = TestEnv::redis() else { return };
    let holder = env.start(&["--ttl", "6s"], UNTIL_DONE);
    let waiter = Running::spawn(env.leasehold(["run", "demo", "-w60s", "--", "true"]));
    let is_queued = || env.waiters("demo") == 1;
    wait_until("the waiter is queued", is_queued);
    for args in [
        &["SCRIPT", "FLUSH"][..],
        &["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"],
        &["CLIENT", "KILL", "TYPE", "pubsub"],
    ] {
        env.redis_store().query(args);
        env.wait_for_renewal("demo");
        assert!(is_queued(), "{args:?}");
    }
    env.write("done", "");
    let output = holder.output();
    assert_eq!(code(output.status), 8, "{output:?}");
    let output = waiter.output();
    assert_eq!(code(output.status), 0, "{output:?}");
}

/// The engine cancels the renewal of 4 s at 7 s, before the store's own timeout. SIGTERM is due at 8.8 s.
#[test]
fn check_12_silent_connection_is_replaced() {
    survives_a_silent_connection("10s", "3s");
}

/// The renewal of 4 s times out at 6 s. SIGTERM is due at 7.8 s.
#[test]
fn silent_connection_is_replaced_after_one_timeout() {
    survives_a_silent_connection("2s", "4s");
}

/// Simulates a firewall that has lost its connection state. The lease has no time to wait for a second response.
fn survives_a_silent_connection(timeout: &str, grace: &str) {
    let Some(env) = TestEnv::redis() else { return };
    let (network, url) = network(&env);
    let url = format!("{url}?timeout={timeout}");
    let flags = ["-s", &url, "--ttl", "12s", "--grace", grace];
    let holder = env.start(&flags, UNTIL_DONE);
    env.wait_for_renewal("demo");
    network.set(Mode::FreezeOld);
    env.wait_for_renewal("demo");
    env.wait_for_renewal("demo");
    env.write("done", "");
    let output = holder.output();
    assert_eq!(code(output.status), 8, "{output:?}");
    assert!(env.is_free("demo"), "the release must use the new connection");
}

#[test]
fn short_network_outage_is_harmless() {
    let Some(env) = TestEnv::redis() else { return };
    let (network, url) = network(&env);
    let holder = env.start(&["-s", &url, "--ttl", "6s", "--grace", "500ms"], UNTIL_DONE);
    let ((), expires) = inject_after_renewal(&env, || network.set(Mode::Freeze));
    wait_until("half of the lease is gone", || env.remaining("demo") < Duration::from_secs(3));
    network.set(Mode::Pass);
    wait_until("the lease is renewed", || env.is_renewed(Some(expires), env.expires_at("demo")));
    // The client reconnects after the connection is cut.
    network.cut();
    env.wait_for_renewal("demo");
    env.write("done", "");
    let output = holder.output();
    assert_eq!(code(output.status), 8, "{output:?}");
}

#[test]
fn check_13_restart_without_data_stops_the_command() {
    let Some(mut env) = TestEnv::redis() else { return };
    let script = "trap 'echo term >> received' TERM; while :; do sleep 0.02; done";
    let holder = env.start(&["--ttl", "6s"], script);
    let token = env.status("demo")["token"].as_u64().unwrap();
    env.wait_for_renewal("demo");
    let ((), took) = timed(|| {
        env.restart_redis();
        wait_until("TERM arrives", || !env.read("received").is_empty());
    });
    assert!(took < MAX_DELAY, "{took:?}");
    let output = holder.output();
    assert_eq!(code(output.status), 79, "{output:?}");
    assert!(stderr(&output).contains("error[LH0031]: lost demo (token "), "{output:?}");
    let output = env.leasehold(["run", "demo", "--", "sh", "-c", "echo $LEASE_TOKEN"]).output().unwrap();
    let next: u64 = String::from_utf8_lossy(&output.stdout).trim().parse().unwrap();
    assert!(next > token, "{next} after {token}: tokens must rise after data loss");
}

#[test]
fn restart_with_data_is_harmless() {
    let Some(mut env) =
        TestEnv::redis_with(Redis::default().line("appendonly yes").line("appendfsync always"))
    else {
        return;
    };
    let holder = env.start(&["--ttl", "6s"], UNTIL_DONE);
    let token = env.status("demo")["token"].clone();
    env.wait_for_renewal("demo");
    env.restart_redis();
    env.wait_for_renewal("demo");
    assert_eq!(env.status("demo")["token"], token);
    env.write("done", "");
    let output = holder.output();
    assert_eq!(code(output.status), 8, "{output:?}");
}

#[test]
fn waiter_survives_connection_faults() {
    let Some(env) = TestEnv::redis_with(Redis::default().line("appendonly yes").line("appendfsync always"))
    else {
        return;
    };
    let (network, url) = network(&env);
    let holder = env.start(&["--ttl", "10s"], UNTIL_DONE);
    let waiter = Running::spawn(env.leasehold(["run", "demo", "-s", &url, "-w60s", "--", "true"]));
    let is_queued = || env.waiters("demo") == 1;
    wait_until("the waiter is queued", is_queued);
    network.cut();
    wait_until("the waiter is queued again", is_queued);
    // Drops any notification sent to the waiter.
    network.set(Mode::FreezeOld);
    env.write("done", "");
    assert_eq!(code(holder.output().status), 8);
    let output = waiter.output();
    assert_eq!(code(output.status), 0, "{output:?}");
    assert!(env.is_free("demo"));
}

#[test]
fn check_06_failed_release_does_not_hang() {
    let Some(env) = TestEnv::redis() else { return };
    let holder = env.start(&["--ttl", "9s"], "trap 'exit 4' TERM; while :; do sleep 0.02; done");
    let _blocked = env.store.block();
    let (output, took) = timed(|| {
        holder.signal("TERM");
        holder.output()
    });
    assert_eq!(code(output.status), 4, "expected the command's exit code: {output:?}");
    assert!(took < MAX_DELAY, "{took:?}");
}
