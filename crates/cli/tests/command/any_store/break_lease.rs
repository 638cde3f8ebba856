//! Checks 13 and 24: `break` ends another holder's lease only when given its token.

use std::time::Duration;

use crate::test_env::{
    BINARY, Running, TestEnv, code, signal, spawn_in_terminal, stderr, stdout, timed, wait_until,
};

fn token(env: &TestEnv) -> u64 {
    env.status("demo")["token"].as_u64().unwrap()
}

fn break_lease(env: &TestEnv, token: u64, flags: &[&str]) -> std::process::Output {
    let token = token.to_string();
    let args = ["break", "demo", "--token", &token, "--yes"];
    env.leasehold(args.iter().copied().chain(flags.iter().copied())).output().unwrap()
}

#[test]
fn check_24_stale_token_changes_nothing() {
    let env = TestEnv::new();
    let output = break_lease(&env, 4100, &[]);
    assert_eq!(code(output.status), 75, "{output:?}");
    let text = stderr(&output);
    assert!(
        text.starts_with("error[LH0061]: token 4100 no longer holds the lock (demo is not held); nothing")
    );

    let mut holder = env.start(&["--ttl", "6s"], "while [ ! -e done ]; do sleep 0.02; done");
    let current = token(&env);
    for old in [current - 1, current + 1, 1] {
        let output = break_lease(&env, old, &[]);
        assert_eq!((code(output.status), output.stdout.len()), (75, 0), "{output:?}");
        let text = stderr(&output);
        let start = format!("error[LH0061]: token {old} no longer holds the lock (now {current}, ");
        assert!(text.starts_with(&start), "{text}");
        assert!(text.contains("; nothing was done\n"), "{text}");
    }
    env.wait_for_renewal("demo");
    assert_eq!(token(&env), current);
    assert!(holder.is_running());
    env.write("done", "");
    assert_eq!(code(holder.output().status), 0);
}

#[test]
fn check_13_break_stops_the_command_at_its_next_renewal() {
    let env = TestEnv::new();
    let script = "trap 'touch received; exit 0' TERM; while :; do sleep 0.02; done";
    let holder = env.start(&["--ttl", "12s"], script);
    let broken = token(&env);
    let output = break_lease(&env, broken, &["--note", "hung on NFS"]);
    assert_eq!(code(output.status), 0, "{output:?}");
    let text = stdout(&output);
    let rest = text
        .strip_prefix(&format!("ended the lease on demo; the next token is {} or higher", broken + 1))
        .unwrap();
    assert!(output.stderr.is_empty(), "{output:?}");
    assert!(rest.starts_with("; recorded as broken by ") && rest.ends_with(" (\"hung on NFS\")\n"), "{text}");
    let ((), took) = timed(|| wait_until("TERM arrives", || env.path("received").exists()));
    // The next renewal is due within a third of the ttl. Another third allows for a loaded machine.
    assert!(took < Duration::from_secs(8), "{took:?}");
    let output = holder.output();
    assert_eq!(code(output.status), 79, "{output:?}");
    assert!(stderr(&output).contains("error[LH0031]: lost demo (token "), "{output:?}");

    let records = env.store.records("demo");
    let (_, text) = records.iter().find(|(kind, _)| kind == "event").unwrap();
    let text: serde_json::Value = serde_json::from_str(text).unwrap();
    assert_eq!(
        (&text["event"], &text["token"], &text["note"]),
        (&"broken".into(), &broken.into(), &"hung on NFS".into())
    );
    assert!(text["user"].is_string() && text["host"].is_string(), "{text}");
    let history = stdout(&env.leasehold(["history", "demo"]).output().unwrap());
    let by = format!("broken by {}@{}", text["user"].as_str().unwrap(), text["host"].as_str().unwrap());
    assert!(history.contains(&by), "{history}");
}

#[test]
fn breaks_a_script_lease() {
    let env = TestEnv::new();
    let output = env.leasehold(["acquire", "demo"]).output().unwrap();
    let taken = stdout(&output);
    assert_eq!(code(break_lease(&env, token(&env), &["--json"]).status), 0);
    let mut check = env.leasehold(["check"]);
    let output = check.env("LEASE_NAME", "demo").env("LEASE_TOKEN", taken.trim()).output().unwrap();
    assert_eq!(code(output.status), 79, "{output:?}");
    assert!(env.is_free("demo"));
}

#[test]
fn prompts_for_the_name_at_a_terminal() {
    if !crate::tools::has("script") {
        return;
    }
    let env = TestEnv::new();
    let mut holder = env.start(&["--ttl", "1m"], "while :; do sleep 0.02; done");
    let confirm = |typed: &str| {
        let mut running: Running = spawn_in_terminal(&env, &format!("exec {BINARY} break demo"));
        running.type_in(typed);
        running.output()
    };
    let output = confirm("demi\n");
    let text = stdout(&output);
    assert_eq!(code(output.status), 64, "{text}");
    for part in [
        &format!("pid {}, sh) for ", holder.pid()),
        &format!(", token {}", token(&env)),
        "the holder is ALIVE: renewed ",
        "Breaking lets a second job start within seconds.",
        "Type the lock name to confirm: ",
        "the name does not match; nothing was done",
    ] {
        assert!(text.contains(part), "{part} is missing in {text}");
    }
    signal(holder.pid(), "STOP");
    let text = stdout(&confirm("demi\n"));
    signal(holder.pid(), "CONT");
    assert!(text.contains(&format!("process {} is stopped; ", holder.pid())), "{text}");
    assert!(holder.is_running() && !env.is_free("demo"));
    let output = confirm("demo\n");
    assert_eq!(code(output.status), 0, "{}", stdout(&output));
    assert!(stdout(&output).contains("; the next token is "), "{}", stdout(&output));
    assert!(env.is_free("demo"));
}
