//! Check 14 on servers: a server that refuses, hangs or is not Redis is reported in time, with its own exit
//! code, and the command does not run.
#![cfg_attr(xtask, tier(full))]

use std::io::{Read as _, Write as _};
use std::net::TcpListener;

use leasehold_testbed::faults::proxy::Mode;
use leasehold_testbed::servers::redis::Redis;

use crate::any_store::store_errors::run;
use crate::fixture::{Finished, Fixture, GIVES_UP_WITHIN, Kind, timed};

/// Asserts the exit code and error message, and that the command did not run.
fn assert_refused(env: &Fixture, output: &Finished, exit: i32, parts: &[&str]) {
    let text = &output.stderr;
    assert_eq!(output.exit_code(), exit, "{text}");
    assert!(text.starts_with("error[LH"), "{text}");
    for part in ["effect   the command was not run"].iter().chain(parts) {
        assert!(text.contains(part), "{part:?} is missing in {text}");
    }
    assert!(!text.contains("hunter"), "{text}");
    assert!(!env.path("ran").exists(), "the command ran: {text}");
}

#[test]
fn check_14_refused_connection_is_reported() {
    let env = Fixture::sqlite();
    let (output, took) = timed(|| run(&env, "redis://127.0.0.1:1", &["--timeout", "1s"]));
    assert_refused(&env, &output, 69, &["Connection refused", "--store-down skip|run"]);
    assert!(took < GIVES_UP_WITHIN, "{took:?}");
}

#[test]
fn check_14_network_faults_follow_the_store_down_policy() {
    let Some(env) = Fixture::start(Kind::Redis) else { return };
    let network = env.proxy();
    let url = env.url();
    for mode in [Mode::Freeze, Mode::Refuse, Mode::DropReplies] {
        network.set(mode);
        let (output, took) = timed(|| run(&env, &url, &["--timeout", "1s"]));
        assert_refused(&env, &output, 69, &["error[LH0101]: "]);
        assert!(took < GIVES_UP_WITHIN, "{mode:?}: {took:?}");
    }
    network.set(Mode::Freeze);
    let output = run(&env, &url, &["--timeout", "1s", "--store-down", "skip"]);
    assert_eq!((output.exit_code(), output.stderr.len()), (0, 0), "{output:?}");
    assert!(!env.path("ran").exists());
    let output = run(&env, &url, &["--timeout", "1s", "--store-down", "run"]);
    assert_eq!(output.exit_code(), 0, "{output:?}");
    assert!(output.stderr.contains("WITHOUT A LOCK"), "{output:?}");
    assert!(env.path("ran").exists());
    // The delayed requests arrive now, and must leave no holder or waiter.
    network.set(Mode::Pass);
    assert!(env.is_free("demo"));
}

/// A client that is denied access must fail under every `--store-down` policy.
const STORE_DOWN_POLICIES: [&[&str]; 3] = [&[], &["--store-down", "run"], &["--store-down", "skip"]];

#[test]
fn check_14_refused_login_is_not_an_outage() {
    let redis = Redis::default().without_login().line("requirepass hunter2");
    let Some(env) = super::start(redis) else { return };
    let address = env.server().address();
    for flags in STORE_DOWN_POLICIES {
        let output = run(&env, &env.url(), flags);
        assert_refused(&env, &output, 77, &["error[LH0103]: ", "requires a password", "password_file="]);
        for login in [":hunter3", "me:hunter2"] {
            let output = run(&env, &format!("redis://{login}@{address}"), flags);
            assert_refused(&env, &output, 77, &["error[LH0103]: ", "password"]);
        }
    }
    let output = run(&env, &format!("redis://:hunter2@{address}"), &[]);
    assert_eq!((output.exit_code(), output.stderr.len()), (0, 0), "{output:?}");
    assert!(env.path("ran").exists());
}

#[test]
fn check_14_missing_permissions_are_reported() {
    let Some(env) = super::start(Redis::default().line("user poor on >hunter2 ~lock:* +@all -evalsha -eval"))
    else {
        return;
    };
    let url = format!("redis://poor:hunter2@{}", env.server().address());
    for flags in STORE_DOWN_POLICIES {
        assert_refused(
            &env,
            &run(&env, &url, flags),
            77,
            &["lacks a required permission", "minimum permissions"],
        );
    }
}

#[test]
fn check_14_replica_is_refused() {
    let Some(master) = Fixture::start(Kind::Redis) else { return };
    let port = master.server().address().port();
    let Some(env) = super::start(Redis::default().line(format!("replicaof 127.0.0.1 {port}"))) else {
        return;
    };
    let output = run(&env, &env.url(), &[]);
    assert_refused(
        &env,
        &output,
        69,
        &[&format!("a replica of 127.0.0.1:{port}"), "use the master's address in the URL"],
    );
}

#[test]
fn check_14_key_of_another_type_is_left_alone() {
    let Some(env) = Fixture::start(Kind::Redis) else { return };
    for (kind, args) in
        [("a hash", &["HSET", "lock:demo", "a", "b"][..]), ("a list", &["RPUSH", "lock:demo", "a"])]
    {
        env.redis(&["DEL", "lock:demo"]);
        env.redis(args);
        for flags in STORE_DOWN_POLICIES {
            assert_refused(&env, &run(&env, &env.url(), flags), 76, &["the key lock:demo is ", kind]);
        }
        assert_eq!(env.redis(&["EXISTS", "lock:demo"]), ":1\r\n");
        // With an expiry, it is another client's lock.
        env.redis(&["PEXPIRE", "lock:demo", "600000"]);
        let output = run(&env, &env.url(), &["--busy", "fail"]);
        assert_eq!(output.exit_code(), 75, "{output:?}");
    }
    // A third-party client's lock counts as held.
    env.redis(&["DEL", "lock:demo"]);
    env.redis(&["SET", "lock:demo", "somebody", "PX", "60000"]);
    let output = run(&env, &env.url(), &["--busy", "fail"]);
    assert_eq!(output.exit_code(), 75, "{output:?}");
    assert!(env.redis(&["GET", "lock:demo"]).contains("somebody"));
    assert!(!env.path("ran").exists());
}

#[test]
fn check_14_full_server_refuses_new_leases_but_renews() {
    let Some(env) = Fixture::start(Kind::Redis) else { return };
    let holder =
        env.hold(&["--ttl", "6s", "--grace", "500ms"], "until [ -e done ]; do sleep 0.02; done; exit 8");
    env.redis(&["CONFIG", "SET", "maxmemory", "1"]);
    let args = ["run", "other", "--", "touch", "ran"];
    assert_refused(&env, &env.run(&args), 69, &["maxmemory"]);
    env.assert_outlasts_its_ttl("demo");
    env.write("done", "");
    let output = holder.wait();
    assert_eq!(output.exit_code(), 8, "{output:?}");
    assert!(env.is_free("demo"));
}

#[test]
fn check_14_non_redis_server_is_reported() {
    let env = Fixture::sqlite();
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
    let (output, took) = timed(|| run(&env, &url, &[]));
    assert_refused(&env, &output, 76, &["does not use the Redis protocol", "rediss://"]);
    assert!(took < GIVES_UP_WITHIN, "{took:?}");
}

#[test]
fn check_14_tls_to_a_plain_server_fails() {
    let Some(env) = Fixture::start(Kind::Redis) else { return };
    let url = format!("rediss://{}", env.server().address());
    let (output, took) = timed(|| run(&env, &url, &["--timeout", "1s"]));
    assert_refused(&env, &output, 69, &[]);
    assert!(took < GIVES_UP_WITHIN, "{took:?}");
}
