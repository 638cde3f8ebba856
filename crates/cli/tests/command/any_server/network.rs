//! Checks 11, 12 and 14 over a network: the server dies, or traffic is dropped while connections stay open.

use leasehold_harness::faults::proxy::{Mode, Proxy};
use rustix::process::Signal;

use crate::any_store::lease_loss::{DEAF, TTL, right_after_a_renewal, was_dead_in_time};
use crate::test_env::{PROMPTLY, Place, code, stderr, timed, until};

/// Starts a proxy in front of each server. Returns the proxies and the URL that uses them.
fn proxies(place: &Place) -> (Vec<Proxy>, String) {
    let servers = place.store.servers().iter();
    let proxies: Vec<_> = servers.map(|server| Proxy::start(server.address(), 1).unwrap()).collect();
    let url = place.store.url_at(&proxies.iter().map(Proxy::address).collect::<Vec<_>>());
    (proxies, url)
}

fn freeze(proxies: &[Proxy]) {
    proxies.iter().for_each(|proxy| proxy.set(Mode::Freeze));
}

#[test]
fn check_11_a_server_that_is_killed_is_a_store_that_is_gone() {
    let Some(place) = Place::any_server() else { return };
    let holder = place.start(&TTL, DEAF);
    let kill = || place.store.servers().iter().for_each(|server| server.signal(Signal::KILL).unwrap());
    let ((), expires) = right_after_a_renewal(&place, kill);
    was_dead_in_time(&place, &holder.output(), expires);
}

#[test]
fn check_12_a_network_that_swallows_all_without_a_reset_is_as_a_store_that_is_gone() {
    let Some(place) = Place::any_server() else { return };
    let (network, url) = proxies(&place);
    let holder = place.start(&["-s", &url, "--ttl", "6s"], DEAF);
    let ((), expires) = right_after_a_renewal(&place, || freeze(&network));
    was_dead_in_time(&place, &holder.output(), expires);
    until("nobody renews it any more", || place.is_free("demo"));
}

#[test]
fn check_14_a_network_that_swallows_all_is_told_within_the_timeout() {
    let Some(place) = Place::any_server() else { return };
    let (network, url) = proxies(&place);
    freeze(&network);
    let words = ["-s", &url, "run", "demo", "--timeout", "1s", "--", "true"];
    let (output, took) = timed(|| place.leasehold(words).output().unwrap());
    assert_eq!(code(output.status), 69, "{output:?}");
    assert!(took < PROMPTLY, "{took:?}");
    assert!(stderr(&output).contains(place.traits.shown), "{output:?}");
}
