//! Shell completions and man pages: `completions` and `man`.

use std::os::unix::fs::symlink;

use leasehold_testbed::wait;

use crate::fixture::{Finish as _, Fixture, MAX_DELAY, binary, timed};
use crate::tools::has;

/// Returns bash's completions with the cursor at the end of `line`.
fn completions(env: &Fixture, line: &str) -> Vec<String> {
    let script = r#"
        source <(leasehold completions bash)
        COMP_LINE=$1 COMP_POINT=${#1}
        read -ra COMP_WORDS <<< "$1"
        [[ $1 == *" " ]] && COMP_WORDS+=("")
        COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
        _leasehold_or_names leasehold "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD - 1]}"
        printf '%s\n' "${COMPREPLY[@]}"
    "#;
    let mut bash = env.command("bash");
    bash.args(["-c", script, "bash", line]);
    let path = format!("{}:{}", env.path("bin").display(), crate::tools::path().display());
    let output = bash.env("PATH", path).finish();
    assert!(output.code == Some(0) && output.stderr.is_empty(), "{output:?}");
    output.stdout.lines().map(str::to_owned).collect()
}

#[test]
fn bash_completes_flags_and_lock_names() {
    if !has("bash") {
        return;
    }
    let env = Fixture::sqlite().initialized();
    std::fs::create_dir(env.path("bin")).unwrap();
    symlink(binary(), env.path("bin/leasehold")).unwrap();
    for name in ["report:daily", "report:weekly", "stock"] {
        assert_eq!(env.run(&["run", name, "--", "true"]).exit_code(), 0);
    }
    assert_eq!(completions(&env, "leasehold hist"), ["history"]);
    assert_eq!(completions(&env, "leasehold run demo --at-l"), ["--at-least"]);
    // Readline treats a colon as a word break.
    for (word, expected) in [
        ("st", &["stock"][..]),
        ("re", &["report:daily", "report:weekly"]),
        ("report:", &["daily", "weekly"]),
    ] {
        // Names are left out if the store is slow to answer.
        let line = format!("leasehold status {word}");
        let mut names = Vec::new();
        wait::until("the store answers in time", || {
            names = completions(&env, &line);
            names.iter().any(|name| !name.is_empty())
        });
        assert_eq!(names, expected);
    }
}

#[test]
fn completion_never_creates_or_waits_for_a_store() {
    let env = Fixture::sqlite();
    let args = ["lock-names", "--", "leasehold", "status", ""];
    let output = env.run(&args);
    assert_eq!((output.exit_code(), output.stdout.len(), output.stderr.len()), (0, 0, 0), "{output:?}");
    assert!(!env.path("locks.db").exists());
    // A server that accepts connections and never responds.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("redis://{}", silent.local_addr().unwrap());
    let (output, took) =
        timed(|| env.leasehold(&args).env("LEASEHOLD_STORE", url).env("LEASEHOLD_TIMEOUT", "60s").finish());
    assert_eq!((output.exit_code(), output.stdout.len(), output.stderr.len()), (0, 0, 0), "{output:?}");
    assert!(took < MAX_DELAY, "{took:?}: completion must not wait for the store timeout");
}

#[test]
fn every_command_has_a_man_page() {
    let env = Fixture::sqlite();
    std::fs::create_dir(env.path("man1")).unwrap();
    let output = env.run(&["man", "--dir", "man1"]);
    assert_eq!((output.exit_code(), output.stderr.len()), (0, 0), "{output:?}");
    let run = env.read("man1/leasehold-run.1");
    let usage = r"leasehold run [OPTIONS] <NAME> \-\- <COMMAND>";
    for part in [".TH leasehold-run 1", usage, r"\-\-at\-most", ".SH MORE\n.nf\n", "leasehold run deploy "] {
        assert!(run.contains(part), "{part}: {run}");
    }
    assert!(!run.contains("\\fR\n\n"), "a flag has no text: {run}");
    assert!(!env.read("man1/leasehold-config-show.1").is_empty());
    assert!(!env.path("man1/leasehold-keeper.1").exists(), "hidden commands have no man page");
    assert_eq!(env.run(&["man"]).stdout, env.read("man1/leasehold.1"));
    assert_eq!(env.run(&["man", "--dir", "none"]).exit_code(), 64);
}
