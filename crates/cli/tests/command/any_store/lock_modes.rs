//! Locks with several concurrent holders: `--shared` and `--slots`.
#![cfg_attr(xtask, without(kubernetes))]

use leasehold_testbed::wait;

use crate::fixture::{Finish as _, Fixture, MAX_DELAY, timed};

/// Returns the exit code of a `run` that does not wait.
fn try_run(env: &Fixture, flags: &[&str]) -> i32 {
    env.run(&[&["run", "demo", "--busy", "fail"], flags, &["--", "touch", "ran"]].concat()).exit_code()
}

const UNTIL_DONE: &str = "while [ ! -e done ]; do sleep 0.02; done";

#[test]
fn readers_share_and_a_writer_excludes() {
    let env = Fixture::any_store();
    let readers = [env.hold(&["--shared"], UNTIL_DONE), env.hold(&["--shared"], UNTIL_DONE)];
    assert_eq!(env.status("demo")["holders"].as_array().unwrap().len(), 2);
    assert_eq!(try_run(&env, &[]), 75, "readers block a writer");
    let writer =
        "[ -e done ] && echo alone > wrote; touch writes; while [ ! -e written ]; do sleep 0.02; done";
    let writer = env.spawn(&["run", "demo", "--fair", "-w60s", "--", "sh", "-c", writer]);
    wait::until("the writer is queued", || env.waiters("demo") == 1);
    assert_eq!(try_run(&env, &["--shared"]), 75, "a queued writer blocks new readers");
    assert!(!env.path("writes").exists());
    env.write("done", "");
    for reader in readers {
        assert_eq!(reader.wait().exit_code(), 0);
    }
    wait::until("the writer has started", || env.path("writes").exists());
    assert_eq!(try_run(&env, &["--shared"]), 75, "a writer blocks readers");
    env.write("written", "");
    assert_eq!((writer.wait().exit_code(), env.read("wrote").as_str()), (0, "alone\n"));
    assert!(!env.path("ran").exists());
}

#[test]
fn slots_limit_holders_to_the_lowest_number() {
    let env = Fixture::any_store();
    let first = env.hold(&["--slots", "2"], UNTIL_DONE);
    let _second = env.hold(&["--slots", "2"], "sleep 600");
    assert_eq!(try_run(&env, &["--slots", "2"]), 75);
    assert_eq!(try_run(&env, &[]), 75, "slot holders block an exclusive run");
    assert_eq!(try_run(&env, &["--slots", "5"]), 75, "the holders allow only two");
    assert!(!env.path("ran").exists());
    env.write("done", "");
    assert_eq!(first.wait().exit_code(), 0);
    assert_eq!(try_run(&env, &["--slots", "2"]), 0, "a slot is free again");
    assert_eq!(try_run(&env, &["--slots", "5"]), 0);
    assert_eq!(try_run(&env, &["--slots", "1"]), 75, "it would not be alone");
}

#[test]
fn status_shows_the_limit_in_force() {
    let env = Fixture::any_store();
    let limit_row = || {
        let text = env.run(&["status", "demo"]).stdout;
        let row = text.lines().find_map(|line| line.trim().strip_prefix("limit "));
        row.unwrap_or_else(|| panic!("{text}")).trim().to_owned()
    };
    let old = env.hold(&["--slots", "2"], UNTIL_DONE);
    let _new = env.hold(&["--slots", "8"], "sleep 600");
    assert_eq!(env.status("demo")["limit"], 2);
    let row = limit_row();
    assert!(row.starts_with("2 · 2 taken · set by ") && row.ends_with("others allow up to 8"), "{row}");
    env.write("done", "");
    assert_eq!(old.wait().exit_code(), 0);
    assert_eq!(env.status("demo")["limit"], 8);
    assert_eq!(limit_row(), "8 · 1 taken");
}

#[test]
fn config_sets_the_lock_mode() {
    let env = Fixture::any_store();
    let config = ".config/leasehold/config.toml";
    env.write(config, "[run]\nat_least = '60s'\n[[lock]]\nmatch = 'demo'\nslots = 2\n");
    let _one = env.hold(&[], "sleep 600");
    let two = env.hold(&[], "true");
    assert_eq!(two.wait().exit_code(), 0);
    assert_eq!(try_run(&env, &[]), 0, "at_least applies only to exclusive locks: {}", env.status("demo"));
    let output = env.run(&["run", "demo", "--dry-run", "--", "true"]);
    assert!(output.stdout.contains("1 of 2") && output.stdout.contains("action   run"), "{output:?}");
    for (text, part) in [
        ("slots = 2\nshared = true", "[[lock]] \"demo\" shared cannot be used with "),
        ("slots = 2\nonce = 'daily'", "[[lock]] \"demo\" once cannot be used with "),
        ("slots = 0", "nonzero"),
    ] {
        env.write(config, &format!("[[lock]]\nmatch = 'demo'\n{text}\n"));
        let output = env.run(&["run", "demo", "--", "true"]);
        assert_eq!(output.exit_code(), 78, "{text}: {output:?}");
        assert!(output.stderr.contains(part), "{text}: {output:?}");
    }
}

#[test]
#[cfg_attr(xtask, with(kubernetes))]
fn conflicting_flags_are_refused() {
    let env = Fixture::any_store();
    for (flags, part) in [
        ("--shared --slots 2", "--shared cannot be used with --slots"),
        ("--slots 0", "--slots 0: expected a number of at least 1"),
        ("--slots many", "--slots many"),
        ("--slots 4294967295", "--slots 4294967295: "),
        ("--shared --once daily", "--once cannot be used with --shared"),
        ("--slots 2 --at-least 5s", "--at-least cannot be used with --slots"),
    ] {
        let args = ["run", "demo"].into_iter().chain(flags.split(' ')).chain(["--", "touch", "ran"]);
        let output = env.run(&Vec::from_iter(args));
        assert_eq!(output.exit_code(), 64, "{flags}: {output:?}");
        assert!(output.stderr.contains(part), "{flags}: {output:?}");
    }
    assert!(!env.path("ran").exists());
}

#[test]
fn nested_run_needs_the_same_mode() {
    let env = Fixture::any_store();
    for (outer, inner, exit) in [
        ("--shared", "--shared", 0),
        ("--slots 2", "--slots 2", 0),
        ("", "--shared", 75),
        ("--shared", "", 75),
        ("--slots 2", "--slots 3", 0),
        ("--slots 3", "--slots 2", 75),
        ("--slots 2", "--shared", 75),
    ] {
        let script = format!(
            "\"$LH\" run demo {outer} -- sh -c 'echo $LEASE_TOKEN; \"$LH\" run demo {inner} -w forever -- sh -c \"echo \\$LEASE_TOKEN\"'"
        );
        let (output, took) = timed(|| env.shell(&script).finish());
        assert_eq!(output.exit_code(), exit, "{outer} around {inner}: {output:?}");
        assert!(took < MAX_DELAY, "{took:?}");
        let text = &output.stdout;
        let tokens: Vec<_> = text.lines().collect();
        if exit == 0 {
            assert!(tokens.len() == 2 && tokens[0] == tokens[1], "{output:?}");
        } else {
            assert_eq!(tokens.len(), 1, "{output:?}");
            assert!(output.stderr.starts_with("error[LH0042]: demo is held by an outer run: its lock mode"));
        }
    }
}
