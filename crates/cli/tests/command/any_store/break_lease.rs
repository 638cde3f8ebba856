//! Checks 13 and 24: `break` ends another holder's lease only when given its token.

use std::time::Duration;

use crate::test_env::{BINARY, Place, Running, code, on_a_terminal, stderr, stdout, timed, until};

fn token(place: &Place) -> u64 {
    place.status("demo")["token"].as_u64().unwrap()
}

fn end(place: &Place, token: u64, more: &[&str]) -> std::process::Output {
    let token = token.to_string();
    let words = ["break", "demo", "--token", &token, "--yes"];
    place.leasehold(words.iter().copied().chain(more.iter().copied())).output().unwrap()
}

#[test]
fn check_24_with_an_old_token_nothing_happens() {
    let place = Place::new();
    let output = end(&place, 4100, &[]);
    assert_eq!(code(output.status), 75, "{output:?}");
    let text = stderr(&output);
    assert!(
        text.starts_with("error[LH0061]: token 4100 no longer holds the lock (nobody holds demo); nothing")
    );

    let mut holder = place.start(&["--ttl", "6s"], "while [ ! -e done ]; do sleep 0.02; done");
    let current = token(&place);
    for old in [current - 1, current + 1, 1] {
        let output = end(&place, old, &[]);
        assert_eq!((code(output.status), output.stdout.len()), (75, 0), "{output:?}");
        let text = stderr(&output);
        let start = format!("error[LH0061]: token {old} no longer holds the lock (now {current}, ");
        assert!(text.starts_with(&start), "{text}");
        assert!(text.contains("; nothing was done\n"), "{text}");
    }
    place.until_renewed("demo");
    assert_eq!(token(&place), current);
    assert!(holder.is_running());
    place.write("done", "");
    assert_eq!(code(holder.output().status), 0);
}

#[test]
fn check_13_break_stops_the_command_at_its_next_renewal() {
    let place = Place::new();
    let script = "trap 'touch heard; exit 0' TERM; while :; do sleep 0.02; done";
    let holder = place.start(&["--ttl", "12s"], script);
    let broken = token(&place);
    let output = end(&place, broken, &["--note", "hung on NFS"]);
    assert_eq!(code(output.status), 0, "{output:?}");
    let text = stdout(&output);
    let rest = text.strip_prefix(&format!("broken. next token is {} or higher", broken + 1)).unwrap();
    if place.traits.has_ledger {
        assert!(output.stderr.is_empty(), "{output:?}");
        assert!(
            rest.starts_with("; recorded as broken by ") && rest.ends_with(" (\"hung on NFS\")\n"),
            "{text}"
        );
    } else {
        assert!(rest == "\n" && stderr(&output).contains("cannot record that in the history"), "{output:?}");
    }
    let ((), took) = timed(|| until("TERM arrives", || place.path("heard").exists()));
    // The next renewal is due within a third of the ttl. Another third allows for a loaded machine.
    assert!(took < Duration::from_secs(8), "{took:?}");
    let output = holder.output();
    assert_eq!(code(output.status), 79, "{output:?}");
    assert!(stderr(&output).contains("error[LH0031]: lost demo (token "), "{output:?}");

    if !place.traits.has_ledger {
        return;
    }
    let records = place.store.records("demo");
    let (_, text) = records.iter().find(|(kind, _)| kind == "event").unwrap();
    let text: serde_json::Value = serde_json::from_str(text).unwrap();
    assert_eq!(
        (&text["event"], &text["token"], &text["note"]),
        (&"broken".into(), &broken.into(), &"hung on NFS".into())
    );
    assert!(text["user"].is_string() && text["host"].is_string(), "{text}");
    let past = stdout(&place.leasehold(["history", "demo"]).output().unwrap());
    let by = format!("broken by {}@{}", text["user"].as_str().unwrap(), text["host"].as_str().unwrap());
    assert!(past.contains(&by), "{past}");
}

#[test]
fn the_lease_of_a_script_is_broken_too_and_its_check_says_so() {
    let place = Place::new();
    let output = place.leasehold(["acquire", "demo"]).output().unwrap();
    let taken = stdout(&output);
    assert_eq!(code(end(&place, token(&place), &["--json"]).status), 0);
    let mut check = place.leasehold(["check"]);
    let output = check.env("LEASE_NAME", "demo").env("LEASE_TOKEN", taken.trim()).output().unwrap();
    assert_eq!(code(output.status), 79, "{output:?}");
    assert!(place.is_free("demo"));
}

#[test]
fn a_person_sees_the_holder_and_types_the_name() {
    if !crate::tools::has("script") {
        return;
    }
    let place = Place::new();
    let mut holder = place.start(&["--ttl", "1m"], "while :; do sleep 0.02; done");
    let ask = |typed: &str| {
        let mut running: Running = on_a_terminal(&place, &format!("exec {BINARY} break demo"));
        running.type_in(typed);
        running.output()
    };
    let output = ask("demi\n");
    let text = stdout(&output);
    assert_eq!(code(output.status), 64, "{text}");
    for part in [
        &format!("pid {}, sh) for ", holder.pid()),
        &format!(", token {}", token(&place)),
        "the holder is ALIVE: renewed ",
        "Breaking lets a second job start within seconds.",
        "Type the lock name to confirm: ",
        "the name does not match; nothing was done",
    ] {
        assert!(text.contains(part), "{part} is missing in {text}");
    }
    assert!(holder.is_running() && !place.is_free("demo"));
    let output = ask("demo\n");
    assert_eq!(code(output.status), 0, "{}", stdout(&output));
    assert!(stdout(&output).contains("broken. next token is "), "{}", stdout(&output));
    assert!(place.is_free("demo"));
}
