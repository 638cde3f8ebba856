//! The second part of check 2, and messages at a terminal. Reports a skip if `script` is not installed.

use crate::test_env::{
    BINARY, TestEnv, assert_prints_duration, code, spawn_in_terminal, stdout, timed, wait_until,
};
use crate::tools::has;

/// Builds a `run` line. `exec` makes leasehold the session leader, and so a process group leader like a
/// shell's job.
fn run(flags: &str, script: &str) -> String {
    format!("exec {BINARY} run demo {flags} -- sh -c '{script}'")
}

#[test]
fn shows_progress_and_hints() {
    if !has("script") {
        return;
    }
    let env = TestEnv::new();
    let (output, took) =
        timed(|| spawn_in_terminal(&env, &run("", "test -t 0 && test -t 1 && test -t 2; exit $?")).output());
    let text = stdout(&output);
    assert_eq!(code(output.status), 0, "{text}");
    assert!(
        text.contains("leasehold: demo held (token ") && text.contains(env.capabilities.display_prefix),
        "{text}"
    );
    assert_prints_duration(&text, "leasehold: demo released after ", took);

    let _holder = env.start(&["--note", "hotfix"], "sleep 60");
    let output = spawn_in_terminal(&env, &run("", "touch ran")).output();
    let text = stdout(&output);
    assert_eq!(code(output.status), 0, "{text}");
    assert!(text.contains("leasehold: skipped, demo is held by "), "{text}");
    for part in [
        "  ends     within ",
        "  wait     leasehold run demo --wait 10m -- sh -c ",
        "  status   leasehold status demo",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(!env.path("ran").exists());

    let output = spawn_in_terminal(&env, &run("--wait 1500ms", "touch ran")).output();
    let text = stdout(&output);
    assert_eq!(code(output.status), 75, "{text}");
    assert!(text.contains("waiting for demo  0:0") && text.contains("hotfix"), "{text}");
    assert!(text.contains("error[LH0012]"), "{text}");
}

#[test]
fn check_02_command_reads_the_terminal() {
    if !has("script") {
        return;
    }
    let env = TestEnv::new();
    let mut running = spawn_in_terminal(&env, &run("-q", "echo up > up; read line; echo $line > received"));
    wait_until("the command reads", || env.read("up") == "up\n");
    running.type_in("typed here\n");
    let output = running.output();
    assert_eq!(code(output.status), 0, "{output:?}");
    assert_eq!(env.read("received"), "typed here\n");
}

#[test]
fn check_02_ctrl_c_reaches_the_command_once() {
    if !has("script") {
        return;
    }
    let env = TestEnv::new();
    let trap = "trap \"echo int >> received; sleep 0.3; echo cleaned >> received; exit 5\" INT";
    let script = format!("{trap}; echo up > up; while :; do sleep 0.05; done");
    let mut running = spawn_in_terminal(&env, &run("-q", &script));
    wait_until("the command has started", || env.read("up") == "up\n");
    running.type_in("\u{3}");
    let output = running.output();
    assert_eq!(code(output.status), 5, "{output:?}");
    assert_eq!(env.read("received"), "int\ncleaned\n");
    assert!(env.is_free("demo"));
}

// These commands wait without forking. If Ctrl-Z arrives during a vfork, the child stops, its parent shell
// cannot, and any shell above it would hang.

#[test]
fn ctrl_z_returns_the_prompt_and_fg_resumes() {
    if !has("script") || !has("bash") {
        return;
    }
    let env = TestEnv::new();
    let mut shell = spawn_in_terminal(&env, "exec bash --norc --noprofile -i");
    shell.type_in(&format!(
        "{BINARY} run demo -q -- sh -c 'echo up > up; until [ -e done ]; do :; done; echo end > end'\n"
    ));
    wait_until("the command has started", || env.read("up") == "up\n");
    shell.type_in("\u{1a}");
    shell.type_until("echo prompt > prompt\n", "the shell has its prompt", || {
        env.read("prompt") == "prompt\n"
    });
    assert!(!env.is_free("demo"));
    env.write("done", "");
    shell.type_in("fg\n");
    wait_until("the command keeps running", || env.read("end") == "end\n");
    shell.type_in("echo code $? > code\nexit\n");
    drop(shell.output());
    assert_eq!(env.read("code"), "code 0\n");
}

#[cfg(feature = "top")]
#[test]
fn top_shows_locks_and_restores_the_terminal() {
    if !has("script") {
        return;
    }
    let env = TestEnv::new();
    let output = env.leasehold(["top"]).output().unwrap();
    assert_eq!((code(output.status), output.stdout.len()), (64, 0), "top needs a terminal: {output:?}");
    let _holder = env.start(&["--note", "hotfix"], "sleep 60");
    let line = format!("stty cols 80 rows 24; {BINARY} top; echo $? > code; stty -a > after");
    let mut top = spawn_in_terminal(&env, &line);
    wait_until("top shows the lock", || {
        let shown = std::fs::read(env.path("typescript")).unwrap_or_default();
        let shown = String::from_utf8_lossy(&shown);
        // Match single words, because the display skips existing spaces with cursor movements.
        ["demo", "held", "hotfix", "quit"].iter().all(|part| shown.contains(part))
    });
    top.type_in("q");
    drop(top.output());
    assert_eq!(env.read("code"), "0\n");
    assert!(env.read("after").contains(" icanon"), "{}", env.read("after"));
}
