//! Markers that are written or withdrawn while the store is unreachable.
#![cfg_attr(xtask, tier(full))]

use leasehold_testbed::faults::proxy::{Fault, Mode};
use leasehold_testbed::wait;

use super::{job, runs};
use crate::fixture::{Fixture, Kind, Process};

/// Starts a job, and ends it with this exit code during an outage. Returns once the run has failed to reach the store.
fn end_during_outage(store: &Fixture, flags: &[&str], code: u8) -> Process {
    let script = format!("echo >> ran; until [ -e end ]; do sleep 0.02; done; exit {code}");
    let mut command = store.leasehold(&[&["run", "j", "-v"], flags, &["--", "sh", "-c", &script]].concat());
    let mut run = Process::spawn(command.stderr(std::fs::File::create(store.path("stderr")).unwrap()));
    wait::until("the job runs", || runs(store) == 1);
    store.proxy().set(Mode::Refuse);
    store.write("end", "");
    wait::until("a request has failed", || {
        let log = store.read("stderr");
        log.contains("retrying: ") || log.contains("marked as done") || !run.is_running()
    });
    run
}

fn the_marker_is_written_after_an_outage_at_the_end_of_the_job(kind: Kind) {
    let Some(store) = Fixture::start(kind) else { return };
    let flags = ["--once", "k", "--ttl", "2m"];
    let run = end_during_outage(&store, &flags, 0);
    store.proxy().set(Mode::Pass);
    assert_eq!(run.wait().code, Some(0));
    assert!(!store.read("stderr").contains("may run again"), "{}", store.read("stderr"));
    assert_eq!(store.run(&["status", "j", "-q"]).code, Some(1), "the lock is free");
    assert_eq!((job(&store, "j", &flags).code, runs(&store)), (Some(0), 1));
}

#[test]
fn the_marker_is_written_after_an_outage_at_the_end_of_the_job_on_redis() {
    the_marker_is_written_after_an_outage_at_the_end_of_the_job(Kind::Redis);
}

#[test]
fn the_marker_is_written_after_an_outage_at_the_end_of_the_job_on_postgres() {
    the_marker_is_written_after_an_outage_at_the_end_of_the_job(Kind::Postgres);
}

#[test]
fn an_outage_longer_than_the_ttl_is_a_warning_and_not_a_lost_lease_on_redis() {
    let Some(store) = Fixture::start(Kind::Redis) else { return };
    let finished = end_during_outage(&store, &["--once", "k", "--ttl", "6s", "--timeout", "2s"], 0).wait();
    let log = store.read("stderr");
    assert_eq!(finished.code, Some(0), "{log}");
    assert!(log.contains("retrying: ") && log.contains("it may run again"), "{log}");
}

#[test]
fn a_signal_ends_the_retries_with_a_warning_on_redis() {
    let Some(store) = Fixture::start(Kind::Redis) else { return };
    let run = end_during_outage(&store, &["--once", "k", "--ttl", "10m", "--timeout", "2s"], 0);
    run.signal("TERM");
    run.wait();
    let log = store.read("stderr");
    assert!(log.contains("it may run again: interrupted by a signal"), "{log}");
}

#[test]
fn a_failed_job_withdraws_its_marker_after_an_outage_on_redis() {
    let Some(store) = Fixture::start(Kind::Redis) else { return };
    let flags = ["--once", "@yearly", "--once-after", "start", "--on-fail", "release", "--ttl", "2m"];
    let run = end_during_outage(&store, &flags, 3);
    store.proxy().set(Mode::Pass);
    assert_eq!(run.wait().code, Some(3));
    assert_eq!(super::periods::marker_keys(&store, "j"), [""; 0], "{}", store.read("stderr"));
    assert_eq!((job(&store, "j", &flags).code, runs(&store)), (Some(0), 2));
}

#[test]
fn after_a_lost_reply_the_marker_the_history_and_the_job_agree_on_redis() {
    let Some(store) = Fixture::start(Kind::Redis) else { return };
    let flags = ["--once", "k", "--once-after", "start"];
    job(&store, "warm-up", &flags);
    for request in 0..100 {
        let name = format!("j{request}");
        let before = runs(&store);
        store.proxy().fail_at_request(request, Fault::LostReply);
        let run = job(&store, &name, &flags);
        if run.code == Some(0) {
            assert_eq!(runs(&store), before + 1, "request {request}: {run:?}");
            let history = store.run(&["-s", &store.direct_url(), "history", &name, "--json"]).stdout;
            assert_eq!(history.matches(r#""outcome":"ok""#).count(), 1, "request {request}: {history}");
        } else {
            assert_eq!(super::periods::marker_keys(&store, &name), [""; 0], "request {request}: {run:?}");
        }
        if store.proxy().has_pending_fault() {
            return;
        }
    }
    panic!("a run makes more than 100 requests");
}

#[test]
fn a_command_that_was_told_to_stop_is_marked_for_one_ttl_and_not_for_its_standby_on_redis() {
    let Some(store) = Fixture::start(Kind::Redis) else { return };
    let flags =
        ["--once", "k", "--standby", "1h", "--ttl", "9s", "--timeout", "2s", "--on-interrupt", "accept"];
    let run = store.hold(&flags, "trap 'exit 0' TERM; while :; do sleep 0.05; done");
    store.proxy().set(Mode::Refuse);
    run.signal("TERM");
    let finished = run.wait();
    assert!(finished.exit_code() == 0 && finished.stderr.contains("it may run again"), "{finished:?}");
}
