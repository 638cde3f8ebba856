//! A run is skipped in silence only if its own work is done or is being done.

use std::process::Output;

use crate::test_env::{TestEnv, code, stderr};

fn shell(env: &TestEnv, line: &str) -> Output {
    env.shell(line).output().unwrap()
}

fn is_silent(output: &Output) -> bool {
    code(output.status) == 0 && output.stderr.is_empty()
}

#[test]
fn a_skip_for_other_work_warns() {
    for (held, other) in [("--once-key a", "--once-key b"), ("--once monthly", "--once weekly")] {
        let env = TestEnv::new();
        let _holder = env.start(&held.split(' ').collect::<Vec<_>>(), "exec sleep 600");
        let same = shell(&env, &format!("$LH run demo {held} -- false"));
        assert!(is_silent(&same), "{same:?}");
        let output = shell(&env, &format!("$LH run demo {other} -- false"));
        let text = stderr(&output);
        assert!(
            code(output.status) == 0 && text.contains("nobody is doing") && text.contains("--wait"),
            "{text}"
        );
        let chosen = shell(&env, &format!("$LH run demo {other} --busy skip -- false"));
        assert!(is_silent(&chosen), "{chosen:?}");
    }
}

#[test]
fn a_skip_for_a_further_lock_warns_a_job_with_a_period() {
    let env = TestEnv::new();
    let _holder = env.start(&[], "exec sleep 600");
    let output = shell(&env, "$LH run report --also demo --once daily -- false");
    assert!(code(output.status) == 0 && stderr(&output).contains("nobody is doing"), "{output:?}");
}

#[test]
fn a_skip_inside_a_run_with_a_period_warns() {
    let env = TestEnv::new();
    let _holder = env.start(&[], "exec sleep 600");
    let text = stderr(&shell(&env, "$LH run a --once daily -- $LH run demo -- false"));
    assert!(text.contains("--wait") && text.contains("--also"), "{text}");
    for line in
        ["$LH run b --once daily -- $LH run demo --busy skip -- false", "$LH run c -- $LH run demo -- false"]
    {
        let output = shell(&env, line);
        assert!(is_silent(&output), "{output:?}");
    }
}

#[test]
fn a_run_fails_if_it_cannot_reach_the_run_that_started_it() {
    let env = TestEnv::new();
    // Without the chain, as in a container; without any variable, as under sudo.
    for hide in ["env -u LEASE_CHAIN -u LEASE_SOCK", "env -i LEASEHOLD_STORE=\"$LEASEHOLD_STORE\""] {
        let output = shell(&env, &format!("$LH run demo -- {hide} $LH run demo -- /bin/true"));
        assert!(code(output.status) == 75 && stderr(&output).contains("LH0042"), "{output:?}");
    }
}

#[test]
fn a_key_with_a_placeholder_warns() {
    let env = TestEnv::new();
    for (key, warns) in
        [("{user}", true), ("day-$(date +%F)", true), ("{\"user\": 7}", false), ("{user7}:a", false)]
    {
        let output = env.leasehold(["run", "demo", "--once-key", key, "--", "true"]).output().unwrap();
        assert_eq!(stderr(&output).contains("is not a template"), warns, "{output:?}");
    }
}
