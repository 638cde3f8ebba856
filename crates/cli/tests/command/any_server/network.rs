//! Checks 11, 12 and 14 over a network: the server dies, or traffic is dropped while connections stay open.

use leasehold_testbed::faults::proxy::{Mode, Proxy};
use rustix::process::Signal;

use crate::any_store::lease_loss::{IGNORES_SIGTERM, TTL, assert_killed_before, inject_after_renewal};
use crate::test_env::{MAX_DELAY, TestEnv, code, stderr, timed, wait_until};

/// Starts a proxy in front of each server. Returns the proxies and the URL that uses them.
pub(super) fn proxies(env: &TestEnv) -> (Vec<Proxy>, String) {
    let servers = env.store.servers().iter();
    let proxies: Vec<_> = servers.map(|server| Proxy::start(server.address(), 1).unwrap()).collect();
    let url = env.store.url_at(&proxies.iter().map(Proxy::address).collect::<Vec<_>>());
    (proxies, url)
}

fn freeze(proxies: &[Proxy]) {
    proxies.iter().for_each(|proxy| proxy.set(Mode::Freeze));
}

#[test]
fn check_11_killed_server_stops_the_command() {
    let Some(env) = TestEnv::any_server() else { return };
    let holder = env.start(&TTL, IGNORES_SIGTERM);
    let kill = || env.store.servers().iter().for_each(|server| server.signal(Signal::KILL).unwrap());
    let ((), expires) = inject_after_renewal(&env, kill);
    assert_killed_before(&env, &holder.output(), expires);
}

#[test]
fn check_12_dropped_packets_stop_the_command() {
    let Some(env) = TestEnv::any_server() else { return };
    let (network, url) = proxies(&env);
    let holder = env.start(&["-s", &url, "--ttl", "6s"], IGNORES_SIGTERM);
    let ((), expires) = inject_after_renewal(&env, || freeze(&network));
    assert_killed_before(&env, &holder.output(), expires);
    wait_until("the lease expires", || env.is_free_or_expired("demo"));
}

#[test]
fn check_14_dropped_packets_fail_within_the_timeout() {
    let Some(env) = TestEnv::any_server() else { return };
    let (network, url) = proxies(&env);
    freeze(&network);
    let args = ["-s", &url, "run", "demo", "--timeout", "1s", "--", "true"];
    let (output, took) = timed(|| env.leasehold(args).output().unwrap());
    assert_eq!(code(output.status), 69, "{output:?}");
    assert!(took < MAX_DELAY, "{took:?}");
    assert!(stderr(&output).contains(env.capabilities.display_prefix), "{output:?}");
}
