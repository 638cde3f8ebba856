//! `--also`: one command under several locks. It acquires all or none, and losing one ends all.

use std::time::Duration;

use super::job_control::{foreground, stopped, wait_for};
use crate::test_env::{
    BINARY, PROMPTLY, Place, Running, code, named_the_holder, on_a_terminal, stderr, stdout, timed, until,
};
use crate::tools::has;

const BOTH: [&str; 4] = ["run", "demo", "--also", "other"];

#[test]
fn all_are_held_and_the_command_knows_each_token() {
    let place = Place::new();
    let script = "echo $LEASE_NAME; echo $LEASE_TOKEN; echo $LEASE_TOKENS; \"$LH\" check && \
                  LEASEHOLD_STORE=sqlite:/none/x \"$LH\" check other && echo all; \"$LH\" renew; echo $?";
    let words = ["run", "demo", "--also", "other", "--also", "a", "--also", "demo", "--", "sh", "-c", script];
    let output = place.leasehold(words).env("LH", BINARY).output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    let text = stdout(&output);
    let lines: Vec<_> = text.lines().collect();
    assert_eq!((lines[0], &lines[3..]), ("demo,a,other", &["all", "64"][..]), "{output:?}");
    let tokens: Vec<_> = lines[2].split(',').map(|one| one.split_once('=').unwrap()).collect();
    assert_eq!(tokens.iter().map(|(name, _)| *name).collect::<Vec<_>>(), ["demo", "a", "other"]);
    assert_eq!(tokens[0].1, lines[1]);
    assert!(
        stderr(&output).contains("cannot identify the lease: LEASE_NAME lists several locks"),
        "{output:?}"
    );
    assert!(place.is_free("demo") && place.is_free("a") && place.is_free("other"));
}

#[test]
fn one_that_is_busy_is_named_and_the_others_stay_free() {
    let place = Place::new();
    let _holder = place.start(&[], "sleep 60");
    let words = ["run", "a", "--also", "demo", "--busy", "fail", "--", "touch", "ran"];
    let output = named_the_holder(|| place.leasehold(words).output().unwrap());
    assert_eq!(code(output.status), 75, "{output:?}");
    let text = stderr(&output);
    assert!(
        text.starts_with("error[LH0011]: demo is held by ") && text.contains("leasehold status demo"),
        "{text}"
    );
    assert!(place.is_free("a"));
    let words = ["run", "a", "--also", "demo", "--wait", "300ms", "--", "touch", "ran"];
    assert_eq!(code(place.leasehold(words).output().unwrap().status), 75);
    assert!(place.is_free("a"));
    let output = place.leasehold(["pause", "other", "--for", "1h"]).output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    let output =
        place.leasehold(["run", "a", "--also", "other", "-v", "--", "touch", "ran"]).output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    assert!(stderr(&output).contains("skipped, other is paused"), "{output:?}");
    assert!(!place.path("ran").exists());
}

#[test]
fn those_who_want_the_same_in_another_order_do_not_wait_for_each_other() {
    let place = Place::new();
    let script = "mkdir inside || exit 99; sleep 0.02; rmdir inside";
    let run = |one: &str, other: &str| {
        Running::of(place.leasehold(["run", one, "--also", other, "-w30s", "--", "sh", "-c", script]))
    };
    let all: Vec<_> = (0..4).flat_map(|_| [run("demo", "other"), run("other", "demo")]).collect();
    for one in all {
        let output = one.output();
        assert_eq!(code(output.status), 0, "{output:?}");
    }
}

#[test]
fn one_that_is_lost_ends_the_command_and_the_others_are_given_back() {
    let place = Place::new();
    let flags = ["--also", "other", "--ttl", "3s"];
    let holder = place.start(&flags, "trap 'echo term > heard; exit 3' TERM; while :; do sleep 0.02; done");
    let token = place.status("other")["token"].to_string();
    let output = place.leasehold(["break", "other", "--yes", "--token", &token]).output().unwrap();
    assert_eq!(code(output.status), 0, "{output:?}");
    let output = holder.output();
    assert_eq!((code(output.status), place.read("heard").as_str()), (79, "term\n"), "{output:?}");
    until("the other one is free", || place.is_free("demo"));
}

#[test]
fn inside_a_run_that_holds_them_it_goes_on_and_else_it_is_refused() {
    let place = Place::new();
    for (outer, inner, exit) in [
        ("--also other", "other", 0),
        ("--also other", "other --also demo", 0),
        ("", "demo --also other", 75),
        ("", "other --also demo", 75),
    ] {
        let inner = format!("\"$LH\" run {inner} -w forever -- sh -c 'echo $LEASE_NAME $LEASE_TOKENS'");
        let script = format!("\"$LH\" run demo {outer} -- sh -c 'echo $LEASE_TOKENS; eval \"$INNER\"'");
        let (output, took) = timed(|| place.shell(&script).env("INNER", &inner).output().unwrap());
        assert_eq!(code(output.status), exit, "{inner}: {output:?}");
        assert!(took < PROMPTLY, "{took:?}");
        if exit == 75 {
            assert!(stderr(&output).starts_with("error[LH0042]: demo is held by an outer run: "));
            assert!(place.is_free("other"));
        }
    }
}

#[test]
fn ctrl_z_keeps_all_of_them() {
    if !has("script") || !has("bash") {
        return;
    }
    let place = Place::new();
    let (shell, _) = stopped(&place, "--also other --ttl 4s");
    let tokens = || ["demo", "other"].map(|name| place.status(name)["token"].clone());
    let before = tokens();
    wait_for(Duration::from_secs(6));
    assert_eq!(tokens(), before, "they are the same leases");
    place.write("done", "");
    assert_eq!(foreground(&place, shell), "code 0\n");
    assert!(place.is_free("demo") && place.is_free("other"));
}

#[test]
fn at_a_terminal_they_are_waited_for_as_one() {
    if !has("script") {
        return;
    }
    let place = Place::new();
    let holder = place.start(&[], "while [ ! -e done ]; do sleep 0.02; done");
    let line = format!("exec {BINARY} run a --also demo -w60s -- sh -c 'echo $LEASE_TOKENS > tokens'");
    let waiter = on_a_terminal(&place, &line);
    until("it waits", || place.read("typescript").contains("waiting for a,demo"));
    place.write("done", "");
    assert_eq!(code(holder.output().status), 0);
    assert_eq!(code(waiter.output().status), 0, "{}", place.read("typescript"));
    let tokens = place.read("tokens");
    assert!(tokens.starts_with("a=") && tokens.contains(",demo="), "{tokens}");
}

#[test]
fn what_cannot_be_held_as_one_is_refused() {
    let place = Place::new();
    let run = |flags: &str, exit: i32, part: &str| {
        let words = BOTH.into_iter().chain(flags.split_whitespace()).chain(["--", "touch", "ran"]);
        let output = place.leasehold(words).env_remove("LEASEHOLD_STORE").output().unwrap();
        assert_eq!(code(output.status), exit, "{flags}: {output:?}");
        assert!(stderr(&output).contains(part), "{flags}: {output:?}");
    };
    let file = |more: &str| {
        place.write(".config/leasehold/config.toml", &format!("store = '{}'\n{more}", place.url()));
    };
    file("");
    run("--shared", 64, "--also cannot be used with --shared");
    run("--also a*", 64, "not a lock name");
    file(&format!("[[lock]]\nmatch = 'other'\nstore = '{}'\n", place.store.other_url()));
    run("", 64, "--also: other is in the store ");
    file("[[lock]]\nmatch = 'demo'\nalso = ['b']\n");
    let output = place.leasehold(["run", "demo", "--", "sh", "-c", "echo $LEASE_NAME"]).output().unwrap();
    assert_eq!(stdout(&output), "demo,b\n", "{output:?}");
    let output = place.leasehold(["try", "demo"]).output().unwrap();
    assert_eq!(code(output.status), 78, "{output:?}");
    assert!(!place.path("ran").exists());
}
