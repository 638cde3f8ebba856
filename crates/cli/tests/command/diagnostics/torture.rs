//! `torture`: reports whether a store kept its guarantees, detects violations, and cleans up.

use std::io::Read as _;
use std::time::Duration;

use serde_json::Value;

use super::{keys, say, start, url};
use crate::test_env::{Place, Running, code, stderr, stdout, until};

#[test]
fn a_store_that_works_is_found_to_keep_its_promises_on_redis() {
    let Some(server) = start(&[]) else { return };
    let place = Place::bare_sqlite();
    let words = ["torture", "--for", "10s", "--ttl", "1s", "--seed", "7", "--json", "--store", &url(&server)];
    let output = place.leasehold(words).output().unwrap();
    let told: Value = serde_json::from_str(&stdout(&output)).unwrap();
    assert_eq!(code(output.status), 0, "{told}");
    assert!(told["good"] == true && told["killed"].as_u64() > Some(0), "{told}");
    assert!(stderr(&output).contains("16 processes contend for the lock leasehold-torture:"), "{output:?}");
    assert_eq!(keys(&server, "lock:*"), [""; 0]);
}

#[test]
fn a_lock_that_somebody_deletes_is_seen_to_be_held_by_two_on_redis() {
    let Some(server) = start(&[]) else { return };
    let place = Place::bare_sqlite();
    let words = ["torture", "--for", "10s", "--ttl", "1s", "--store", &url(&server)];
    let mut running = Running::of(place.leasehold(words));
    until("somebody has it", || !keys(&server, "lock:*").is_empty());
    while running.is_running() {
        say(&server, "FLUSHALL");
        std::thread::sleep(Duration::from_millis(3));
    }
    let output = running.output();
    let text = stdout(&output);
    assert_eq!(code(output.status), 1, "{output:?}");
    assert!(text.contains("FAIL  alone LH0212") && text.contains("two holders overlapped"), "{text}");
}

#[test]
fn ctrl_c_ends_all_who_fight_on_sqlite() {
    let place = Place::bare_sqlite();
    let store = format!("sqlite:{}", place.path("fight.db").display());
    let words = ["torture", "--for", "1h", "--processes", "4", "--store", &store];
    let mut running = Running::of(place.leasehold(words));
    let name = format!("leasehold-torture:{}", running.pid());
    let fighting = || -> bool {
        let processes = std::fs::read_dir("/proc").unwrap().flatten();
        let mut words =
            processes.filter_map(|process| std::fs::read_to_string(process.path().join("cmdline")).ok());
        words.any(|words| words.contains(&name))
    };
    until("they fight", fighting);
    running.signal("INT");
    until("it has ended", || !running.is_running());
    assert_eq!(code(running.output().status), 130);
    until("all who fought have ended", || !fighting());
}

#[test]
fn signals_are_handled_from_the_first_message_on_on_sqlite() {
    let place = Place::sqlite();
    for (command, signal, exit) in [("torture", "INT", 130), ("torture", "TERM", 143), ("bench", "HUP", 129)]
    {
        let (reader, writer) = std::io::pipe().unwrap();
        let mut leasehold = place.leasehold([command, "--for", "10m"]);
        leasehold.stderr(writer);
        let running = Running::of(leasehold);
        (&reader).read_exact(&mut [0]).unwrap();
        running.signal(signal);
        assert_eq!(code(running.output().status), exit, "{command}");
    }
}

#[test]
fn where_nobody_else_can_fight_it_says_so() {
    let place = Place::bare_sqlite();
    let output = place.leasehold(["torture", "--store", "memory:"]).output().unwrap();
    assert_eq!(code(output.status), 64, "{output:?}");
    for bad in [["--processes", "1"], ["--for", "1s"], ["--ttl", "0"]] {
        let output = place.leasehold(["torture"].into_iter().chain(bad)).output().unwrap();
        assert_eq!((code(output.status), output.stdout.len()), (64, 0), "{bad:?}: {output:?}");
    }
}
