//! Checks 11, 12 and 14 over a network: the server dies, or traffic is dropped while connections stay open.
#![cfg_attr(xtask, tier(full))]

use leasehold_testbed::faults::proxy::Mode;
use leasehold_testbed::wait;
use rustix::process::Signal;

use crate::any_store::lease_loss::{IGNORES_SIGTERM, TTL, assert_killed_before, inject_after_renewal};
use crate::fixture::{Fixture, GIVES_UP_WITHIN, timed};

fn freeze(env: &Fixture) {
    env.proxies.iter().for_each(|proxy| proxy.set(Mode::Freeze));
}

#[test]
fn check_11_killed_server_stops_the_command() {
    let Some(env) = Fixture::any_server() else { return };
    let holder = env.hold(&TTL, IGNORES_SIGTERM);
    let kill = || env.store.servers().iter().for_each(|server| server.signal(Signal::KILL).unwrap());
    let ((), expires) = inject_after_renewal(&env, kill);
    assert_killed_before(&env, &holder.wait(), expires);
}

#[test]
fn check_12_dropped_packets_stop_the_command() {
    let Some(env) = Fixture::any_server().map(Fixture::proxied) else { return };
    let holder = env.hold(&TTL, IGNORES_SIGTERM);
    let ((), expires) = inject_after_renewal(&env, || freeze(&env));
    assert_killed_before(&env, &holder.wait(), expires);
    wait::until("the lease expires", || env.is_free_or_expired("demo"));
}

#[test]
fn check_14_dropped_packets_fail_within_the_timeout() {
    let Some(env) = Fixture::any_server().map(Fixture::proxied) else { return };
    freeze(&env);
    let args = ["run", "demo", "--timeout", "1s", "--", "true"];
    let (output, took) = timed(|| env.run(&args));
    assert_eq!(output.exit_code(), 69, "{output:?}");
    assert!(took < GIVES_UP_WITHIN, "{took:?}");
    assert!(output.stderr.contains(env.capabilities.display_prefix), "{output:?}");
}
