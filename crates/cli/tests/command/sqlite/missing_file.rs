//! Commands that take no lock create no file, which would belong to the wrong user.

use std::process::Stdio;

use crate::fixture::{Fixture, Process, wait_until};
use crate::test_env::{BINARY, TestEnv, code};

#[test]
fn read_only_commands_create_nothing() {
    let fixture = Fixture::sqlite();
    for store in [fixture.url(), "sqlite:".to_owned()] {
        for line in
            ["watch a --until free", "watch a --timeout 1ms", "doctor", "run a --dry-run -- true", "list"]
        {
            let args: Vec<_> = ["-s", &store].into_iter().chain(line.split(' ')).collect();
            let finished = fixture.run(&args);
            // The host's crontabs may fail a check.
            assert!(
                finished.code == Some(0) || (line == "doctor" && finished.code == Some(1)),
                "{finished:?}"
            );
            assert_eq!(std::fs::read_dir(fixture.path("")).unwrap().count(), 0, "{line}");
        }
    }
}

#[test]
fn watch_reports_the_run_that_creates_the_file() {
    let fixture = Fixture::sqlite();
    let _watch = Process::spawn(fixture.command("sh").args(["-c", "exec $LH -v watch '*' > events 2>&1"]));
    wait_until("the watch has started", || fixture.read("events").contains("does not exist yet"));
    let hold = "until grep -q job events; do sleep 0.05; done";
    assert_eq!(fixture.run(&["run", "job", "--", "sh", "-c", hold]).code, Some(0));
    wait_until("the release is reported", || fixture.read("events").contains("released"));
}

#[test]
fn top_opens_the_file_when_it_appears() {
    let env = TestEnv::uninitialized_sqlite();
    let mut script = crate::tools::tool("script");
    env.configure(&mut script);
    script.args(["-qefc", &format!("stty rows 24 cols 120; exec {BINARY} top"), "screen"]);
    let _top = Process::spawn(script.stdin(Stdio::piped()).stdout(Stdio::null()));
    wait_until("top has started", || env.read("screen").contains("quit"));
    assert!(!env.path("locks.db").exists());
    assert_eq!(code(env.leasehold(["acquire", "latecomer"]).output().unwrap().status), 0);
    wait_until("top shows the lock", || env.read("screen").contains("latecomer"));
}
