//! A job ends during an outage. Its marker must reach the store before its lease ends, or a waiter repeats the job.
#![cfg_attr(xtask, alone, without(redlock))]

use std::time::Duration;

use leasehold_testbed::faults::proxy::Mode;
use leasehold_testbed::wait;

use crate::fixture::{Fixture, Process};

/// How long the store is back before the lease would end.
const HEAD_START: Duration = Duration::from_secs(1);

fn job_is_not_repeated(outage: Mode) {
    let Some(env) = Fixture::any_server().map(Fixture::proxied) else { return };
    let flags = ["--ttl", "9s", "--once-key", "k"];
    let holder = env.hold(&flags, "echo first >> runs; until [ -e done ]; do sleep 0.02; done");
    // The outage spares the waiter, which therefore takes the lock as soon as the lease ends.
    let args = ["run", "demo", "--once-key", "k", "--wait", "1m", "--", "sh", "-c", "echo second >> runs"];
    let waiter = Process::spawn(env.leasehold(&args).env("LEASEHOLD_STORE", env.direct_url()));
    wait::until("the second run waits", || env.waiters("demo") == 1);
    env.wait_for_renewal("demo");
    env.proxies.iter().for_each(|proxy| proxy.set(outage));
    env.write("done", "");
    // A store that does not report the time left may show a whole TTL, long after the renewal.
    std::thread::sleep(env.remaining("demo").min(Duration::from_millis(8500)).saturating_sub(HEAD_START));
    env.proxies.iter().for_each(|proxy| proxy.set(Mode::Pass));
    let outputs = [holder.wait(), waiter.wait()];
    assert_eq!(env.read("runs"), "first\n", "{outputs:?}");
    assert!(outputs.iter().all(|output| output.exit_code() == 0), "{outputs:?}");
}

#[test]
fn marker_precedes_the_waiter_after_refused_connections() {
    job_is_not_repeated(Mode::Refuse);
}

#[test]
#[cfg_attr(xtask, tier(full))]
fn marker_precedes_the_waiter_after_a_silence() {
    job_is_not_repeated(Mode::Freeze);
}
