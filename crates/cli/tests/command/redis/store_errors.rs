//! Check 14 on servers: a server that refuses, hangs or is not Redis is reported in time, with its own exit
//! code, and the command does not run.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::process::Output;

use leasehold_harness::faults::proxy::{Mode, Proxy};
use leasehold_harness::servers::redis::Redis;

use crate::any_store::store_errors::run;
use crate::test_env::{PROMPTLY, Place, code, stderr, timed};

/// Asserts the exit code and error message, and that the command did not run.
fn was_refused(place: &Place, output: &Output, exit: i32, parts: &[&str]) {
    let text = stderr(output);
    assert_eq!(code(output.status), exit, "{text}");
    assert!(text.starts_with("error[LH"), "{text}");
    for part in ["effect   the command was not run"].iter().chain(parts) {
        assert!(text.contains(part), "{part:?} is missing in {text}");
    }
    assert!(!text.contains("hunter"), "{text}");
    assert!(!place.path("ran").exists(), "it was run: {text}");
}

#[test]
fn check_14_a_server_that_refuses_is_told_of_by_its_own_words_within_the_timeout() {
    let Some(place) = Place::redis() else { return };
    let (output, took) = timed(|| run(&place, &place.store.absent_url(), &["--timeout", "1s"]));
    was_refused(&place, &output, 69, &["Connection refused", "--store-down skip|run"]);
    assert!(took < PROMPTLY, "{took:?}");
}

#[test]
fn check_14_a_network_that_swallows_all_is_told_within_the_timeout_and_asked_otherwise_goes_on() {
    let Some(place) = Place::redis() else { return };
    let network = Proxy::start(place.redis_store().server().address(), 1).unwrap();
    let url = format!("redis://{}", network.address());
    for mode in [Mode::Freeze, Mode::Refuse, Mode::EatReplies] {
        network.set(mode);
        let (output, took) = timed(|| run(&place, &url, &["--timeout", "1s"]));
        was_refused(&place, &output, 69, &["error[LH0101]: "]);
        assert!(took < PROMPTLY, "{mode:?}: {took:?}");
    }
    network.set(Mode::Freeze);
    let output = run(&place, &url, &["--timeout", "1s", "--store-down", "skip"]);
    assert_eq!((code(output.status), output.stderr.len()), (0, 0), "{output:?}");
    assert!(!place.path("ran").exists());
    let output = run(&place, &url, &["--timeout", "1s", "--store-down", "run"]);
    assert_eq!(code(output.status), 0, "{output:?}");
    assert!(stderr(&output).contains("WITHOUT A LOCK"), "{output:?}");
    assert!(place.path("ran").exists());
    // The delayed requests arrive now, and must leave no holder or waiter.
    network.set(Mode::Pass);
    assert!(place.is_free("demo"));
}

/// A client that is denied access must fail under every `--store-down` policy.
const OTHERWISE: [&[&str]; 3] = [&[], &["--store-down", "run"], &["--store-down", "skip"]];

#[test]
fn check_14_a_login_that_is_refused_is_not_a_store_that_is_down() {
    let Some(place) = Place::redis_with(Redis::default().line("requirepass hunter2")) else { return };
    let address = place.redis_store().server().address();
    for flags in OTHERWISE {
        let output = run(&place, &place.url(), flags);
        was_refused(&place, &output, 77, &["error[LH0103]: ", "requires a password", "password_file="]);
        for login in [":hunter3", "me:hunter2"] {
            let output = run(&place, &format!("redis://{login}@{address}"), flags);
            was_refused(&place, &output, 77, &["error[LH0103]: ", "password"]);
        }
    }
    let output = run(&place, &format!("redis://:hunter2@{address}"), &[]);
    assert_eq!((code(output.status), output.stderr.len()), (0, 0), "{output:?}");
    assert!(place.path("ran").exists());
}

#[test]
fn check_14_rights_that_are_missing_are_told() {
    let Some(place) =
        Place::redis_with(Redis::default().line("user poor on >hunter2 ~lock:* +@all -evalsha -eval"))
    else {
        return;
    };
    let url = format!("redis://poor:hunter2@{}", place.redis_store().server().address());
    for flags in OTHERWISE {
        was_refused(
            &place,
            &run(&place, &url, flags),
            77,
            &["lacks a required permission", "minimum permissions"],
        );
    }
}

#[test]
fn check_14_a_replica_is_told_from_its_master() {
    let Some(master) = Place::redis() else { return };
    let port = master.redis_store().server().address().port();
    let Some(place) = Place::redis_with(Redis::default().line(format!("replicaof 127.0.0.1 {port}"))) else {
        return;
    };
    let output = run(&place, &place.url(), &["--timeout", "1s"]);
    was_refused(
        &place,
        &output,
        69,
        &[&format!("a replica of 127.0.0.1:{port}"), "use the master's address in the URL"],
    );
}

#[test]
fn check_14_a_name_that_is_something_else_is_left_alone() {
    let Some(place) = Place::redis() else { return };
    for (kind, words) in
        [("a hash", &["HSET", "lock:demo", "a", "b"][..]), ("a list", &["RPUSH", "lock:demo", "a"])]
    {
        place.redis_store().ask(&["DEL", "lock:demo"]);
        place.redis_store().ask(words);
        for flags in OTHERWISE {
            was_refused(&place, &run(&place, &place.url(), flags), 76, &["the key lock:demo is ", kind]);
        }
        assert_eq!(place.redis_store().ask(&["EXISTS", "lock:demo"]), ":1\r\n");
    }
    // A third-party client's lock counts as held.
    place.redis_store().ask(&["DEL", "lock:demo"]);
    place.redis_store().ask(&["SET", "lock:demo", "somebody", "PX", "60000"]);
    let output = run(&place, &place.url(), &["--busy", "fail"]);
    assert_eq!(code(output.status), 75, "{output:?}");
    assert!(place.redis_store().ask(&["GET", "lock:demo"]).contains("somebody"));
    assert!(!place.path("ran").exists());
}

#[test]
fn check_14_a_server_that_is_full_takes_no_new_lease_and_keeps_those_that_are_held() {
    let Some(place) = Place::redis() else { return };
    let holder = place.start(&["--ttl", "6s"], "until [ -e done ]; do sleep 0.02; done; exit 8");
    place.redis_store().ask(&["CONFIG", "SET", "maxmemory", "1"]);
    let words = ["run", "other", "--", "touch", "ran"];
    was_refused(&place, &place.leasehold(words).output().unwrap(), 69, &["maxmemory"]);
    // Wait longer than the TTL.
    (0..4).for_each(|_| place.until_renewed("demo"));
    place.write("done", "");
    let output = holder.output();
    assert_eq!(code(output.status), 8, "{output:?}");
    assert!(place.is_free("demo"));
}

#[test]
fn check_14_what_is_no_redis_is_told_within_the_timeout() {
    let Some(place) = Place::redis() else { return };
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("redis://{}", listener.local_addr().unwrap());
    // The thread is not joined; it ends with the test process.
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let _ = stream.read(&mut [0; 1024]);
            let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n");
        }
    });
    let (output, took) = timed(|| run(&place, &url, &["--timeout", "1s"]));
    was_refused(&place, &output, 76, &["does not use the Redis protocol", "rediss://"]);
    assert!(took < PROMPTLY, "{took:?}");
}

#[test]
fn check_14_a_server_without_tls_is_told_to_who_wants_it() {
    let Some(place) = Place::redis() else { return };
    let url = format!("rediss://{}", place.redis_store().server().address());
    let (output, took) = timed(|| run(&place, &url, &["--timeout", "1s"]));
    was_refused(&place, &output, 69, &[]);
    assert!(took < PROMPTLY, "{took:?}");
}
