//! Check 14: an unusable store is reported in time, with its own exit code, and the command does not run.
#![cfg_attr(xtask, with(redlock))]

use crate::fixture::{Finish as _, Finished, Fixture, GIVES_UP_WITHIN, timed};

/// Runs `touch ran` under a lock in the store with this URL.
pub(crate) fn run(env: &Fixture, store: &str, flags: &[&str]) -> Finished {
    env.run(&[&["run", "demo", "-s", store], flags, &["--", "touch", "ran"]].concat())
}

#[test]
fn check_14_unreachable_store_follows_the_store_down_policy() {
    let env = Fixture::selected();
    let store = env.store.absent_url();
    let (output, took) = timed(|| run(&env, &store, &["--timeout", "2s"]));
    assert_eq!(output.exit_code(), 69, "{output:?}");
    assert!(took < GIVES_UP_WITHIN, "{took:?}");
    let text = &output.stderr;
    for part in ["error[LH0101]: ", "effect   the command was not run", "--store-down skip|run"] {
        assert!(text.contains(part), "{part} is missing in {text}");
    }
    let output = run(&env, &store, &["--timeout", "1s", "--store-down", "skip"]);
    assert_eq!((output.exit_code(), output.stderr.len()), (0, 0), "{output:?}");
    assert!(!env.path("ran").exists());

    let args = [
        "run",
        "demo",
        "-s",
        &store,
        "--timeout",
        "1s",
        "--store-down",
        "run",
        "--",
        "sh",
        "-c",
        "env; exit 9",
    ];
    let mut command = env.leasehold(&args);
    command.env("LEASE_TOKEN", "of an outer run");
    let output = command.finish();
    assert_eq!(output.exit_code(), 9, "{output:?}");
    assert!(output.stderr.contains("WITHOUT A LOCK"), "{output:?}");
    assert!(!output.stdout.contains("LEASE_TOKEN"), "there is no lease: {output:?}");
}

#[test]
#[cfg_attr(xtask, core)]
fn check_14_silent_store_fails_within_the_timeout() {
    let env = Fixture::any_store();
    let url = env.url();
    let _blocked = env.store.block();
    let (output, took) = timed(|| run(&env, &url, &["--timeout", "1s"]));
    assert_eq!(output.exit_code(), 69, "{output:?}");
    assert!(took < GIVES_UP_WITHIN, "{took:?}");
    assert!(output.stderr.starts_with("error[LH0101]: "), "{output:?}");
    assert!(!env.path("ran").exists());
}

#[test]
fn errors_are_available_as_json() {
    let env = Fixture::selected();
    let output = run(&env, &env.store.absent_url(), &["--timeout", "1s", "--json"]);
    let error: serde_json::Value = serde_json::from_str(&output.stderr).unwrap();
    let keys: Vec<_> = error["error"].as_object().unwrap().keys().cloned().collect();
    assert_eq!(keys, ["code", "hint", "kind", "message", "retryable"]);
    assert_eq!(error["v"], 1);
    assert_eq!(error["error"]["kind"], "unavailable");
}
