//! `--busy replace`: the newer run stops the older one, and starts after it has exited.

use leasehold_testbed::wait;

use crate::fixture::{Finish as _, Fixture};

/// A command that takes a while to clean up after SIGTERM, and records when it has finished.
const SLOW: &str = "trap 'sleep 0.7; echo stopped >> order; exit 3' TERM; while :; do sleep 0.02; done";
const REPLACES: [&str; 7] = ["run", "demo", "--busy", "replace", "--", "sh", "-c"];

#[test]
fn stops_the_holder_first_and_records_it() {
    let env = Fixture::any_store();
    let holder = env.hold(&["--ttl", "9s"], SLOW);
    let token = env.status("demo")["token"].clone();
    let output = env.leasehold(&REPLACES).arg("echo started >> order").finish();
    assert_eq!((output.exit_code(), output.stderr.len()), (0, 0), "{output:?}");
    assert_eq!(env.read("order"), "stopped\nstarted\n");
    let output = holder.wait();
    assert_eq!(output.exit_code(), 79, "{output:?}");
    assert!(output.stderr.contains("error[LH0031]: lost demo (token "), "{output:?}");
    let records = env.store.records("demo");
    let (_, text) = records.iter().find(|(kind, _)| kind == "event").unwrap();
    let text: serde_json::Value = serde_json::from_str(text).unwrap();
    assert_eq!(
        (&text["event"], &text["token"], &text["note"]),
        (&"broken".into(), &token, &"--busy replace".into())
    );
}

#[test]
fn free_or_paused_lock_is_not_broken() {
    let env = Fixture::any_store();
    let output = env.leasehold(&REPLACES).arg("echo $LEASE_TOKEN").finish();
    assert_eq!(output.exit_code(), 0, "{output:?}");
    assert!(env.store.records("demo").iter().all(|(kind, _)| kind != "event"));
    let mut holder = env.hold(&["--ttl", "9s"], SLOW);
    assert_eq!(env.run(&["pause", "demo", "--for", "1h"]).exit_code(), 0);
    let output = env.leasehold(&REPLACES).arg("touch ran").finish();
    assert_eq!(output.exit_code(), 75, "{output:?}");
    assert!(holder.is_running() && !env.is_free("demo") && !env.path("ran").exists());
}

#[test]
#[cfg_attr(xtask, without(kubernetes))]
fn replaces_the_oldest_slot_holder() {
    let env = Fixture::any_store();
    let flags = ["--slots", "2", "--ttl", "9s"];
    let mut old = env.hold(&flags, "sleep 600");
    let mut newer = env.hold(&flags, "sleep 600");
    let args = ["run", "demo", "--slots", "2", "--busy", "replace", "--", "true"];
    let output = env.run(&args);
    assert_eq!(output.exit_code(), 0, "{output:?}");
    wait::until("the oldest holder exits", || !old.is_running());
    assert!(newer.is_running());
}

#[test]
#[cfg_attr(xtask, without(kubernetes))]
fn a_lower_limit_replaces_as_many_slot_holders_as_it_must() {
    let env = Fixture::any_store();
    let mut holders = [(); 3].map(|()| env.hold(&["--slots", "3", "--ttl", "9s"], "sleep 600"));
    let args = ["run", "demo", "--slots", "2", "--busy", "replace", "--wait", "50s", "--", "true"];
    let output = env.run(&args);
    assert_eq!(output.exit_code(), 0, "{output:?}");
    wait::until("the two oldest holders exit", || !holders[0].is_running() && !holders[1].is_running());
    assert!(holders[2].is_running());
}
