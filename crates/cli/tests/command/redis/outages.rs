//! Checks 6 and 11 to 13 over a network: the server rejects requests or restarts, and connections close or
//! hang and recover in time.
#![cfg_attr(xtask, tier(full))]

use std::time::Duration;

use leasehold_testbed::faults::proxy::Mode;
use leasehold_testbed::servers::redis::Redis;
use leasehold_testbed::wait;

use crate::any_store::lease_loss::{IGNORES_SIGTERM, TTL, assert_killed_before, inject_after_renewal};
use crate::fixture::{Fixture, Kind, MAX_DELAY, timed};

/// Runs until the file `done` exists, then exits with 8.
const UNTIL_DONE: &str = "until [ -e done ]; do sleep 0.02; done; exit 8";

/// The server stays responsive but rejects every renewal.
#[test]
fn check_11_rejected_renewals_stop_the_command() {
    for (args, reason) in [
        (&["REPLICAOF", "127.0.0.1", "1"][..], "replica"),
        (&["ACL", "SETUSER", "default", "-eval", "-evalsha"], "the user lacks a required permission"),
    ] {
        let Some(env) = Fixture::start(Kind::Redis) else { return };
        let holder = env.hold(&TTL, IGNORES_SIGTERM);
        let (reply, expires) = inject_after_renewal(&env, || env.redis(args));
        assert_eq!(reply, "+OK\r\n", "{args:?}");
        let output = holder.wait();
        assert_killed_before(&env, &output, expires);
        assert!(output.stderr.contains(reason), "{output:?}");
    }
}

#[test]
fn script_flush_and_client_kill_are_harmless() {
    let Some(env) = Fixture::start(Kind::Redis) else { return };
    let holder = env.hold(&["--ttl", "9s"], UNTIL_DONE);
    let waiter = env.spawn(&["run", "demo", "-w60s", "--", "true"]);
    let is_queued = || env.waiters("demo") == 1;
    wait::until("the waiter is queued", is_queued);
    for args in [
        &["SCRIPT", "FLUSH"][..],
        &["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"],
        &["CLIENT", "KILL", "TYPE", "pubsub"],
    ] {
        env.redis(args);
        env.wait_for_renewal("demo");
        assert!(is_queued(), "{args:?}");
    }
    env.write("done", "");
    let output = holder.wait();
    assert_eq!(output.exit_code(), 8, "{output:?}");
    let output = waiter.wait();
    assert_eq!(output.exit_code(), 0, "{output:?}");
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
    let Some(env) = Fixture::start(Kind::Redis) else { return };
    let network = env.proxy();
    let url = format!("{}?timeout={timeout}", env.url());
    let flags = ["-s", &url, "--ttl", "12s", "--grace", grace];
    let holder = env.hold(&flags, UNTIL_DONE);
    env.wait_for_renewal("demo");
    network.set(Mode::FreezeOld);
    env.wait_for_renewal("demo");
    env.wait_for_renewal("demo");
    env.write("done", "");
    let output = holder.wait();
    assert_eq!(output.exit_code(), 8, "{output:?}");
    assert!(env.is_free("demo"), "the release must use the new connection");
}

#[test]
fn short_network_outage_is_harmless() {
    let Some(env) = Fixture::start(Kind::Redis) else { return };
    let network = env.proxy();
    let holder = env.hold(&["--ttl", "9s", "--grace", "500ms"], UNTIL_DONE);
    let ((), expires) = inject_after_renewal(&env, || network.set(Mode::Freeze));
    wait::until("half of the lease is gone", || env.remaining("demo") < Duration::from_millis(4500));
    network.set(Mode::Pass);
    wait::until("the lease is renewed", || env.is_renewed(Some(expires), env.expires_at("demo")));
    // The client reconnects after the connection is cut.
    network.cut();
    env.wait_for_renewal("demo");
    env.write("done", "");
    let output = holder.wait();
    assert_eq!(output.exit_code(), 8, "{output:?}");
}

#[test]
fn check_13_restart_without_data_stops_the_command() {
    let Some(mut env) = Fixture::start(Kind::Redis) else { return };
    let script = "trap 'echo term >> received' TERM; while :; do sleep 0.02; done";
    let holder = env.hold(&["--ttl", "9s"], script);
    let token = env.status("demo")["token"].as_u64().unwrap();
    env.wait_for_renewal("demo");
    env.restart_redis();
    wait::until("TERM arrives", || !env.read("received").is_empty());
    let output = holder.wait();
    assert_eq!(output.exit_code(), 79, "{output:?}");
    assert!(output.stderr.contains("error[LH0031]: lost demo (token "), "{output:?}");
    let output = env.run(&["run", "demo", "--", "sh", "-c", "echo $LEASE_TOKEN"]);
    let next: u64 = output.stdout.trim().parse().unwrap();
    assert!(next > token, "{next} after {token}: tokens must rise after data loss");
}

#[test]
fn restart_with_data_is_harmless() {
    let Some(mut env) = super::start(Redis::default().line("appendonly yes").line("appendfsync always"))
    else {
        return;
    };
    let holder = env.hold(&["--ttl", "9s"], UNTIL_DONE);
    let token = env.status("demo")["token"].clone();
    env.wait_for_renewal("demo");
    env.restart_redis();
    env.wait_for_renewal("demo");
    assert_eq!(env.status("demo")["token"], token);
    env.write("done", "");
    let output = holder.wait();
    assert_eq!(output.exit_code(), 8, "{output:?}");
}

#[test]
fn waiter_survives_connection_faults() {
    let Some(env) = super::start(Redis::default().line("appendonly yes").line("appendfsync always")) else {
        return;
    };
    let network = env.proxy();
    let holder = env.hold(&["-s", &env.direct_url()], UNTIL_DONE);
    let waiter = env.spawn(&["run", "demo", "-w60s", "--", "true"]);
    let is_queued = || env.waiters("demo") == 1;
    wait::until("the waiter is queued", is_queued);
    network.cut();
    wait::until("the waiter is queued again", is_queued);
    // Drops any notification sent to the waiter.
    network.set(Mode::FreezeOld);
    env.write("done", "");
    assert_eq!(holder.wait().exit_code(), 8);
    let output = waiter.wait();
    assert_eq!(output.exit_code(), 0, "{output:?}");
    assert!(env.is_free("demo"));
}

#[test]
fn check_06_failed_release_does_not_hang() {
    let Some(env) = Fixture::start(Kind::Redis) else { return };
    let holder = env.hold(&["--ttl", "9s"], "trap 'exit 4' TERM; while :; do sleep 0.02; done");
    let _blocked = env.store.block();
    let (output, took) = timed(|| {
        holder.signal("TERM");
        holder.wait()
    });
    assert_eq!(output.exit_code(), 4, "expected the command's exit code: {output:?}");
    assert!(took < MAX_DELAY, "{took:?}");
}
