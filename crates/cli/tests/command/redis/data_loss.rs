//! The server loses its data while a replaced command stops. Whoever waits for that still starts only afterwards.

use std::time::Duration;

use leasehold_testbed::wait;

use crate::fixture::{Fixture, Kind, Process};

/// Works until the file `stop` exists. With `--on-lost ignore`, it is a command that takes its time to stop.
const WORK: &str = "while [ -e up ] && [ ! -e stop ]; do sleep 0.05; done; echo stopped >> order";
const REPLACE: &str = "$LH run demo --busy replace -c 'echo entered >> order'";
const BREAK: &str = "$LH break demo --token $(cat token) --yes --wait && echo entered >> order";
/// More than a waiter needs to find a lock free and to start its command.
const REACTION: Duration = Duration::from_millis(1500);

/// Starts a holder, and returns once `breaker` has ended its lease.
fn start_stopping(env: &Fixture, breaker: &str) -> [Process; 2] {
    let holder = env.hold(&["--ttl", "10m", "--on-lost", "ignore"], WORK);
    env.write("token", &env.status("demo")["token"].to_string());
    let breaker = Process::spawn(&mut env.shell(breaker));
    wait::until("the break is recorded", || env.run(&["history", "demo"]).stdout.contains("broken"));
    [holder, breaker]
}

fn assert_nobody_enters_after_a_flush(env: &Fixture) {
    // Lets everybody see the cooldown.
    wait::within(REACTION, || false);
    env.redis(&["FLUSHDB"]);
    wait::within(REACTION, || env.path("order").exists());
    assert_eq!(env.read("order"), "");
}

#[test]
fn a_replacing_run_and_those_who_arrive_during_its_cooldown_are_held_back() {
    let Some(env) = Fixture::start(Kind::Redis) else { return };
    let _stopping = start_stopping(&env, &format!("exec {REPLACE}"));
    let _second = Process::spawn(&mut env.shell(&format!("exec {REPLACE} -vv 2> second")));
    let _waiter = env.spawn(&["run", "demo", "--wait", "50s", "-c", "echo waited >> order"]);
    env.wait_for_waiters("demo", 2);
    // The second replacing run is in no queue. It reads the record of the break between its first two looks.
    wait::until("the second run has seen the cooldown", || {
        env.read("second").matches("request to inspect demo: ok").count() >= 2
    });
    assert_nobody_enters_after_a_flush(&env);
}

#[test]
fn break_wait_returns_only_once_the_holder_has_stopped() {
    let Some(env) = Fixture::start(Kind::Redis) else { return };
    let [_holder, breaker] = start_stopping(&env, BREAK);
    assert_nobody_enters_after_a_flush(&env);
    env.write("stop", "");
    let output = breaker.wait();
    assert_eq!(output.code, Some(0), "{output:?}");
    assert_eq!(env.read("order"), "stopped\nentered\n");
}
