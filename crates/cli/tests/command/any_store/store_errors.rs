//! Check 14: an unusable store is reported in time, with its own exit code, and the command does not run.

use crate::test_env::{MAX_DELAY, TestEnv, code, stderr, timed};

/// Runs `touch ran` under a lock in the store with this URL.
pub(crate) fn run(env: &TestEnv, store: &str, flags: &[&str]) -> std::process::Output {
    let args = ["run", "demo", "-s", store].into_iter().chain(flags.iter().copied());
    env.leasehold(args.chain(["--", "touch", "ran"])).output().unwrap()
}

#[test]
fn check_14_unreachable_store_follows_the_store_down_policy() {
    let env = TestEnv::uninitialized();
    let store = env.store.absent_url();
    let (output, took) = timed(|| run(&env, &store, &["--timeout", "2s"]));
    assert_eq!(code(output.status), 69, "{output:?}");
    assert!(took < MAX_DELAY, "{took:?}");
    let text = stderr(&output);
    for part in ["error[LH0101]: ", "effect   the command was not run", "--store-down skip|run"] {
        assert!(text.contains(part), "{part} is missing in {text}");
    }
    let output = run(&env, &store, &["--timeout", "1s", "--store-down", "skip"]);
    assert_eq!((code(output.status), output.stderr.len()), (0, 0), "{output:?}");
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
    let mut command = env.leasehold(args);
    command.env("LEASE_TOKEN", "of an outer run");
    let output = command.output().unwrap();
    assert_eq!(code(output.status), 9, "{output:?}");
    assert!(stderr(&output).contains("WITHOUT A LOCK"), "{output:?}");
    assert!(
        !String::from_utf8_lossy(&output.stdout).contains("LEASE_TOKEN"),
        "there is no lease: {output:?}"
    );
}

#[test]
fn check_14_silent_store_fails_within_the_timeout() {
    let env = TestEnv::new();
    let url = env.url();
    let _blocked = env.store.block();
    let (output, took) = timed(|| run(&env, &url, &["--timeout", "1s"]));
    assert_eq!(code(output.status), 69, "{output:?}");
    assert!(took < MAX_DELAY, "{took:?}");
    assert!(stderr(&output).starts_with("error[LH0101]: "), "{output:?}");
    assert!(!env.path("ran").exists());
}

#[test]
fn errors_are_available_as_json() {
    let env = TestEnv::uninitialized();
    let output = run(&env, &env.store.absent_url(), &["--timeout", "1s", "--json"]);
    let error: serde_json::Value = serde_json::from_slice(&output.stderr).unwrap();
    let keys: Vec<_> = error["error"].as_object().unwrap().keys().cloned().collect();
    assert_eq!(keys, ["code", "hint", "kind", "message", "retryable"]);
    assert_eq!(error["v"], 1);
    assert_eq!(error["error"]["kind"], "unavailable");
}
