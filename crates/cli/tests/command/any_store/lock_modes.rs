//! Locks with several concurrent holders: `--shared` and `--slots`.

use crate::test_env::{PROMPTLY, Place, Running, code, stderr, stdout, timed, until};

/// Returns the exit code of a `run` that does not wait.
fn tried(place: &Place, flags: &[&str]) -> i32 {
    let words = ["run", "demo", "--busy", "fail"].into_iter().chain(flags.iter().copied());
    code(place.leasehold(words.chain(["--", "touch", "ran"])).output().unwrap().status)
}

const UNTIL_DONE: &str = "while [ ! -e done ]; do sleep 0.02; done";

#[test]
fn readers_run_beside_each_other_and_a_writer_alone() {
    let place = Place::new();
    let readers = [place.start(&["--shared"], UNTIL_DONE), place.start(&["--shared"], UNTIL_DONE)];
    assert_eq!(place.status("demo")["holders"].as_array().unwrap().len(), 2);
    assert_eq!(tried(&place, &[]), 75, "who writes waits for all who read");
    let writer =
        "[ -e done ] && echo alone > wrote; touch writes; while [ ! -e written ]; do sleep 0.02; done";
    let writer = Running::of(place.leasehold(["run", "demo", "--fair", "-w60s", "--", "sh", "-c", writer]));
    until("the writer stands in line", || place.status("demo")["waiters"].as_array().unwrap().len() == 1);
    assert_eq!(tried(&place, &["--shared"]), 75, "no reader passes a writer who waits");
    assert!(!place.path("writes").exists());
    place.write("done", "");
    for reader in readers {
        assert_eq!(code(reader.output().status), 0);
    }
    until("the writer has its turn", || place.path("writes").exists());
    assert_eq!(tried(&place, &["--shared"]), 75, "nobody reads while somebody writes");
    place.write("written", "");
    assert_eq!((code(writer.output().status), place.read("wrote").as_str()), (0, "alone\n"));
    assert!(!place.path("ran").exists());
}

#[test]
fn so_many_at_once_and_all_must_say_the_same_number() {
    let place = Place::new();
    let first = place.start(&["--slots", "2"], UNTIL_DONE);
    let _second = place.start(&["--slots", "2"], "sleep 60");
    assert_eq!(tried(&place, &["--slots", "2"]), 75);
    assert_eq!(tried(&place, &[]), 75, "who asks for all of it waits for all");
    let output = place.leasehold(["run", "demo", "--slots", "5", "--", "touch", "ran"]).output().unwrap();
    assert_eq!(code(output.status), 78, "{output:?}");
    assert!(stderr(&output).starts_with("error[LH0132]"), "{output:?}");
    assert!(!place.path("ran").exists());
    place.write("done", "");
    assert_eq!(code(first.output().status), 0);
    assert_eq!(tried(&place, &["--slots", "2"]), 0, "a slot is free again");
}

#[test]
fn the_file_says_it_for_all_hosts() {
    let place = Place::new();
    let config = ".config/leasehold/config.toml";
    place.write(config, "[run]\nat_least = '60s'\n[[lock]]\nmatch = 'demo'\nslots = 2\n");
    let _one = place.start(&[], "sleep 60");
    let two = place.start(&[], "true");
    assert_eq!(code(two.output().status), 0);
    assert_eq!(tried(&place, &[]), 0, "at_least is for who is alone: {}", place.status("demo"));
    let output = place.leasehold(["run", "demo", "--dry-run", "--", "true"]).output().unwrap();
    assert!(stdout(&output).contains("1 of 2") && stdout(&output).contains("would    run"), "{output:?}");
    for (text, part) in [
        ("slots = 2\nshared = true", "[[lock]] \"demo\" shared cannot be used with "),
        ("slots = 2\nonce = 'daily'", "[[lock]] \"demo\" once cannot be used with "),
        ("slots = 0", "nonzero"),
    ] {
        place.write(config, &format!("[[lock]]\nmatch = 'demo'\n{text}\n"));
        let output = place.leasehold(["run", "demo", "--", "true"]).output().unwrap();
        assert_eq!(code(output.status), 78, "{text}: {output:?}");
        assert!(stderr(&output).contains(part), "{text}: {output:?}");
    }
}

#[test]
fn what_contradicts_itself_is_refused() {
    let place = Place::new();
    for (flags, part) in [
        ("--shared --slots 2", "--shared cannot be used with --slots"),
        ("--slots 0", "--slots 0: expected a number of at least 1"),
        ("--slots many", "--slots many"),
        ("--slots 4294967295", "--slots 4294967295: "),
        ("--shared --once daily", "--once cannot be used with --shared"),
        ("--slots 2 --at-least 5s", "--at-least cannot be used with --slots"),
    ] {
        let words = ["run", "demo"].into_iter().chain(flags.split(' ')).chain(["--", "touch", "ran"]);
        let output = place.leasehold(words).output().unwrap();
        assert_eq!(code(output.status), 64, "{flags}: {output:?}");
        assert!(stderr(&output).contains(part), "{flags}: {output:?}");
    }
    assert!(!place.path("ran").exists());
}

#[test]
fn inside_a_run_the_same_share_goes_on_and_another_is_refused() {
    let place = Place::new();
    for (outer, inner, exit) in [
        ("--shared", "--shared", 0),
        ("--slots 2", "--slots 2", 0),
        ("", "--shared", 75),
        ("--shared", "", 75),
        ("--slots 2", "--slots 3", 75),
    ] {
        let script = format!(
            "\"$LH\" run demo {outer} -- sh -c 'echo $LEASE_TOKEN; \"$LH\" run demo {inner} -w forever -- sh -c \"echo \\$LEASE_TOKEN\"'"
        );
        let (output, took) = timed(|| place.shell(&script).output().unwrap());
        assert_eq!(code(output.status), exit, "{outer} around {inner}: {output:?}");
        assert!(took < PROMPTLY, "{took:?}");
        let text = stdout(&output);
        let tokens: Vec<_> = text.lines().collect();
        if exit == 0 {
            assert!(tokens.len() == 2 && tokens[0] == tokens[1], "{output:?}");
        } else {
            assert_eq!(tokens.len(), 1, "{output:?}");
            assert!(
                stderr(&output).starts_with("error[LH0042]: demo is held by an outer run: its lock mode")
            );
        }
    }
}
