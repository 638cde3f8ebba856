//! `--busy replace`: the newer run stops the older one, and starts after it has exited.

use crate::test_env::{Place, code, stderr, until};

/// A command that takes a while to clean up after SIGTERM, and records when it has finished.
const SLOW: &str = "trap 'sleep 0.7; echo stopped >> order; exit 3' TERM; while :; do sleep 0.02; done";
const REPLACES: [&str; 7] = ["run", "demo", "--busy", "replace", "--", "sh", "-c"];

#[test]
fn the_holder_is_stopped_before_the_next_one_starts_and_it_is_on_record() {
    let place = Place::new();
    let holder = place.start(&["--ttl", "9s"], SLOW);
    let token = place.status("demo")["token"].clone();
    let output = place.leasehold(REPLACES).arg("echo started >> order").output().unwrap();
    assert_eq!((code(output.status), output.stderr.len()), (0, 0), "{output:?}");
    assert_eq!(place.read("order"), "stopped\nstarted\n");
    let output = holder.output();
    assert_eq!(code(output.status), 79, "{output:?}");
    assert!(stderr(&output).contains("error[LH0031]: lost demo (token "), "{output:?}");
    let records = place.store.records("demo");
    let (_, text) = records.iter().find(|(kind, _)| kind == "event").unwrap();
    let text: serde_json::Value = serde_json::from_str(text).unwrap();
    assert_eq!(
        (&text["event"], &text["token"], &text["note"]),
        (&"broken".into(), &token, &"--busy replace".into())
    );
}

#[test]
fn nobody_is_stopped_for_a_lock_that_is_free_or_paused() {
    let place = Place::new();
    let output = place.leasehold(REPLACES).arg("echo $LEASE_TOKEN").output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    assert!(place.store.records("demo").iter().all(|(kind, _)| kind != "event"));
    let mut holder = place.start(&["--ttl", "9s"], SLOW);
    assert_eq!(code(place.leasehold(["pause", "demo", "--for", "1h"]).output().unwrap().status), 0);
    let output = place.leasehold(REPLACES).arg("touch ran").output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    assert!(holder.is_running() && !place.is_free("demo") && !place.path("ran").exists());
}

#[test]
fn of_several_slots_the_oldest_is_freed() {
    let place = Place::new();
    let flags = ["--slots", "2", "--ttl", "9s"];
    let mut old = place.start(&flags, "sleep 60");
    let mut young = place.start(&flags, "sleep 60");
    let words = ["run", "demo", "--slots", "2", "--busy", "replace", "--", "true"];
    let output = place.leasehold(words).output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    until("the older one has ended", || !old.is_running());
    assert!(young.is_running());
}
