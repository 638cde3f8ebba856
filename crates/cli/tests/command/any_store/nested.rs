//! Check 17: a `run` nested in a `run` of the same lock reuses the outer lease. Other processes cannot.

use crate::test_env::{MAX_DELAY, TestEnv, code, stderr, stdout, timed, wait_until};

#[test]
fn check_17_inner_run_reuses_the_token() {
    let env = TestEnv::new();
    let inner = "\"$LH\" run demo -w forever -- sh -c 'echo $LEASE_NAME $LEASE_TOKEN; \"$LH\" check; exit 9'";
    let script = "\"$LH\" run demo -- sh -c 'echo $LEASE_TOKEN; eval \"$INNER\"'";
    let (output, took) = timed(|| env.shell(script).env("INNER", inner).output().unwrap());
    assert_eq!(code(output.status), 9, "the exit code must be passed on: {output:?}");
    assert!(took < MAX_DELAY, "{took:?}");
    let text = stdout(&output);
    let (outer, nested) = text.split_once('\n').unwrap();
    assert_eq!(nested, format!("demo {outer}\n"));
    assert!(output.stderr.is_empty(), "{output:?}");
    assert!(env.is_free("demo"));
}

#[test]
fn check_17_reuse_works_through_other_locks() {
    let env = TestEnv::new();
    let script = "
        \"$LH\" run demo -- sh -c 'echo $LEASE_TOKEN
            \"$LH\" run other -- sh -c \"\\\"\\$LH\\\" run demo -v -w forever -- sh -c \\\"echo \\\\\\$LEASE_TOKEN\\\"
                \\\"\\$LH\\\" check && echo \\$LEASE_NAME\"'";
    let output = env.shell(script).output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    let text = stdout(&output);
    let lines: Vec<_> = text.lines().collect();
    assert_eq!((lines[0], lines[2]), (lines[1], "other"), "{output:?}");
    assert!(stderr(&output).contains("demo is held by an outer run ("), "{output:?}");
}

#[test]
fn check_17_leaked_environment_grants_no_lease() {
    let env = TestEnv::new();
    let holder = env.start(&[], "env > env; touch written; while [ ! -e done ]; do sleep 0.02; done");
    wait_until("the environment is written", || env.path("written").exists());
    let leaked: Vec<(String, String)> = env
        .read("env")
        .lines()
        .filter_map(|line| line.split_once('='))
        .filter(|(name, _)| name.starts_with("LEASE_"))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    for name in ["LEASE_CHAIN", "LEASE_SOCK", "LEASE_TOKEN"] {
        assert!(leaked.iter().any(|(leaked, _)| leaked == name), "{name}: {leaked:?}");
    }
    let args = ["run", "demo", "--busy", "fail", "--", "touch", "ran"];
    let output = env.leasehold(args).envs(leaked.clone()).output().unwrap();
    assert_eq!(code(output.status), 75, "{output:?}");
    assert!(stderr(&output).starts_with("error[LH0011]: demo is held by "), "{output:?}");
    // A leaked environment does not prevent acquiring a free lock either.
    env.write("done", "");
    drop(holder.output());
    let mut command = env.leasehold(["run", "demo", "--", "sh", "-c", "echo $LEASE_TOKEN"]);
    let output = command.envs(leaked.clone()).output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    let old = &leaked.iter().find(|(name, _)| name == "LEASE_TOKEN").unwrap().1;
    let token = |text: &str| text.trim().parse::<u64>().unwrap();
    assert!(token(&stdout(&output)) > token(old), "expected a new lease: {output:?}");
    assert!(!env.path("ran").exists());
}

#[test]
fn unsupported_nesting_fails_without_waiting() {
    let env = TestEnv::new();
    for (inner, reason) in [
        ("run demo --nested fail -w forever -- touch ran", "--nested fail"),
        ("acquire demo --wait forever", "could outlive the outer lease"),
        ("try demo", "could outlive the outer lease"),
    ] {
        let script = format!("\"$LH\" run demo -- \"$LH\" {inner}");
        let (output, took) = timed(|| env.shell(&script).output().unwrap());
        assert_eq!((code(output.status), output.stdout.len()), (75, 0), "{inner}: {output:?}");
        let text = stderr(&output);
        assert!(text.starts_with("error[LH0042]: demo is held by an outer run: "), "{text}");
        assert!(text.contains(reason), "{text}");
        assert!(took < MAX_DELAY, "{took:?}");
    }
    assert!(!env.path("ran").exists());
}

#[test]
fn another_store_or_namespace_is_another_lock() {
    let env = TestEnv::new();
    let other = env.store.other_url();
    for flags in [format!("-s \"{other}\""), "--namespace other".to_owned()] {
        let script = format!(
            "\"$LH\" run demo -- sh -c 'echo $LEASE_TOKEN; \"$LH\" run demo -q {flags} -- sh -c \"echo \\$LEASE_TOKEN\"'"
        );
        let output = env.shell(&script).output().unwrap();
        assert_eq!(code(output.status), 0, "{output:?}");
        let text = stdout(&output);
        let (outer, inner) = text.trim_end().split_once('\n').unwrap();
        assert_ne!(outer, inner, "{flags}");
    }
    // A different URL for the same store is recognized as the same store.
    let same = env.store.same_url();
    let script = format!(
        "\"$LH\" run demo -- sh -c 'echo $LEASE_TOKEN; \"$LH\" run demo -s \"{same}\" -- sh -c \"echo \\$LEASE_TOKEN\"'"
    );
    let text = stdout(&env.shell(&script).output().unwrap());
    let (outer, inner) = text.trim_end().split_once('\n').unwrap();
    assert_eq!(outer, inner);
}

#[test]
fn missing_command_exits_127() {
    let env = TestEnv::new();
    let output = env.shell("\"$LH\" run demo -- \"$LH\" run demo -- ./nothing").output().unwrap();
    assert_eq!(code(output.status), 127, "{output:?}");
    assert!(stderr(&output).starts_with("error[LH0041]: ./nothing: command not found\n"), "{output:?}");
}
