//! Behaviour specific to a file store: creation, ownership by another user, single-host scope, and hanging
//! I/O.

use crate::any_store::guard::living;
use crate::any_store::lease_loss::{DEAF, TTL, was_dead_in_time};
use crate::any_store::store_errors::run;
use crate::test_env::{Place, Running, code, stderr, until};
use crate::tools::{has, tool};

#[test]
fn the_making_of_the_file_is_told_once() {
    let place = Place::bare_sqlite();
    let output = place.leasehold(["run", "demo", "--", "true"]).output().unwrap();
    let text = stderr(&output);
    assert_eq!(code(output.status), 0);
    assert!(text.starts_with("leasehold: created ") && text.contains("this machine only"), "{text}");
    assert_eq!(text.lines().count(), 1, "{text}");
    let output = place.leasehold(["run", "demo", "--", "true"]).output().unwrap();
    assert!(output.stderr.is_empty(), "{output:?}");
}

#[test]
fn a_file_that_is_not_ours_is_left_alone() {
    let place = Place::bare_sqlite();
    let path = place.write("foreign", &"this is somebody's diary\n".repeat(100));
    let before = std::fs::read(&path).unwrap();
    for flags in [&[][..], &["--store-down", "run"], &["--store-down", "skip"]] {
        let output = run(&place, &format!("sqlite:{}", path.display()), flags);
        assert_eq!(code(output.status), 76, "{output:?}");
        assert!(stderr(&output).starts_with("error[LH0120]: "), "{output:?}");
        assert!(stderr(&output).contains("effect   the command was not run"), "{output:?}");
    }
    assert_eq!(std::fs::read(&path).unwrap(), before);
    assert!(!place.path("ran").exists());
}

#[test]
fn a_store_that_locks_too_narrowly_is_refused_and_not_made() {
    let place = Place::bare_sqlite();
    let output = run(&place, &place.url(), &["--scope", "fleet"]);
    assert_eq!(code(output.status), 78, "{output:?}");
    let text = stderr(&output);
    assert!(text.starts_with("error[LH0130]: ") && text.contains("this machine only"), "{text}");
    assert!(!place.path("locks.db").exists());
    assert_eq!(code(run(&place, "memory:", &["--scope", "host"]).status), 78);
    assert!(!place.path("ran").exists());
}

/// Hanging I/O is a file's equivalent of dropped packets. Each system call on the store's files is delayed
/// for longer than the test runs, so it returns neither a result nor an error.
#[test]
fn check_12_a_store_that_swallows_calls_without_any_error_is_as_one_that_is_gone() {
    if !has("strace") {
        return;
    }
    let place = Place::sqlite();
    let holder = place.start(&TTL, DEAF);
    let mut strace = tool("strace");
    strace.args(["-f", "-p", &holder.pid().to_string(), "-o", place.path("trace").to_str().unwrap()]);
    for file in ["locks.db", "locks.db-wal", "locks.db-shm"] {
        strace.arg("-P").arg(place.path(file));
    }
    strace
        .args(["-e", "inject=all:delay_enter=60s"])
        .stderr(std::fs::File::create(place.path("said")).unwrap());
    let mut strace = Running::of(strace);
    until("strace has it, or may not", || place.read("said").contains("attached") || !strace.is_running());
    if !strace.is_running() {
        eprintln!(
            "skipped: strace may not attach here ({}); run as root, or set kernel.yama.ptrace_scope to 0",
            place.read("said").trim()
        );
        return;
    }
    let expires = place.ends("demo").unwrap();
    until("the run has ended", || living(&[holder.pid()]).is_empty());
    // While it delays a call, strace does not pass the traced process's exit on to its parent.
    drop(strace);
    was_dead_in_time(&place, &holder.output(), expires);
    assert!(!place.read("trace").is_empty(), "no call on the store was held up");
}
