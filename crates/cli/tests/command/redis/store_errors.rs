//! Check 14 on servers: a server that refuses, hangs or is not Redis is reported in time, with its own exit
//! code, and the command does not run.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::process::Output;

use leasehold_testbed::faults::proxy::{Mode, Proxy};
use leasehold_testbed::servers::redis::{LOGIN, Redis};

use crate::any_store::store_errors::run;
use crate::test_env::{MAX_DELAY, TestEnv, code, stderr, timed};

/// Asserts the exit code and error message, and that the command did not run.
fn assert_refused(env: &TestEnv, output: &Output, exit: i32, parts: &[&str]) {
    let text = stderr(output);
    assert_eq!(code(output.status), exit, "{text}");
    assert!(text.starts_with("error[LH"), "{text}");
    for part in ["effect   the command was not run"].iter().chain(parts) {
        assert!(text.contains(part), "{part:?} is missing in {text}");
    }
    assert!(!text.contains("hunter"), "{text}");
    assert!(!env.path("ran").exists(), "the command ran: {text}");
}

#[test]
fn check_14_refused_connection_is_reported() {
    let Some(env) = TestEnv::redis() else { return };
    let (output, took) = timed(|| run(&env, &env.store.absent_url(), &["--timeout", "1s"]));
    assert_refused(&env, &output, 69, &["Connection refused", "--store-down skip|run"]);
    assert!(took < MAX_DELAY, "{took:?}");
}

#[test]
fn check_14_network_faults_follow_the_store_down_policy() {
    let Some(env) = TestEnv::redis() else { return };
    let network = Proxy::start(env.redis_store().server().address(), 1).unwrap();
    let url = format!("redis://{LOGIN}{}", network.address());
    for mode in [Mode::Freeze, Mode::Refuse, Mode::DropReplies] {
        network.set(mode);
        let (output, took) = timed(|| run(&env, &url, &["--timeout", "1s"]));
        assert_refused(&env, &output, 69, &["error[LH0101]: "]);
        assert!(took < MAX_DELAY, "{mode:?}: {took:?}");
    }
    network.set(Mode::Freeze);
    let output = run(&env, &url, &["--timeout", "1s", "--store-down", "skip"]);
    assert_eq!((code(output.status), output.stderr.len()), (0, 0), "{output:?}");
    assert!(!env.path("ran").exists());
    let output = run(&env, &url, &["--timeout", "1s", "--store-down", "run"]);
    assert_eq!(code(output.status), 0, "{output:?}");
    assert!(stderr(&output).contains("WITHOUT A LOCK"), "{output:?}");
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
    let Some(env) = TestEnv::redis_with(redis) else { return };
    let address = env.redis_store().server().address();
    for flags in STORE_DOWN_POLICIES {
        let output = run(&env, &env.url(), flags);
        assert_refused(&env, &output, 77, &["error[LH0103]: ", "requires a password", "password_file="]);
        for login in [":hunter3", "me:hunter2"] {
            let output = run(&env, &format!("redis://{login}@{address}"), flags);
            assert_refused(&env, &output, 77, &["error[LH0103]: ", "password"]);
        }
    }
    let output = run(&env, &format!("redis://:hunter2@{address}"), &[]);
    assert_eq!((code(output.status), output.stderr.len()), (0, 0), "{output:?}");
    assert!(env.path("ran").exists());
}

#[test]
fn check_14_missing_permissions_are_reported() {
    let Some(env) =
        TestEnv::redis_with(Redis::default().line("user poor on >hunter2 ~lock:* +@all -evalsha -eval"))
    else {
        return;
    };
    let url = format!("redis://poor:hunter2@{}", env.redis_store().server().address());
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
    let Some(master) = TestEnv::redis() else { return };
    let port = master.redis_store().server().address().port();
    let Some(env) = TestEnv::redis_with(Redis::default().line(format!("replicaof 127.0.0.1 {port}"))) else {
        return;
    };
    let output = run(&env, &env.url(), &["--timeout", "1s"]);
    assert_refused(
        &env,
        &output,
        69,
        &[&format!("a replica of 127.0.0.1:{port}"), "use the master's address in the URL"],
    );
}

#[test]
fn check_14_key_of_another_type_is_left_alone() {
    let Some(env) = TestEnv::redis() else { return };
    for (kind, args) in
        [("a hash", &["HSET", "lock:demo", "a", "b"][..]), ("a list", &["RPUSH", "lock:demo", "a"])]
    {
        env.redis_store().query(&["DEL", "lock:demo"]);
        env.redis_store().query(args);
        for flags in STORE_DOWN_POLICIES {
            assert_refused(&env, &run(&env, &env.url(), flags), 76, &["the key lock:demo is ", kind]);
        }
        assert_eq!(env.redis_store().query(&["EXISTS", "lock:demo"]), ":1\r\n");
        // With an expiry, it is another client's lock.
        env.redis_store().query(&["PEXPIRE", "lock:demo", "600000"]);
        let output = run(&env, &env.url(), &["--busy", "fail"]);
        assert_eq!(code(output.status), 75, "{output:?}");
    }
    // A third-party client's lock counts as held.
    env.redis_store().query(&["DEL", "lock:demo"]);
    env.redis_store().query(&["SET", "lock:demo", "somebody", "PX", "60000"]);
    let output = run(&env, &env.url(), &["--busy", "fail"]);
    assert_eq!(code(output.status), 75, "{output:?}");
    assert!(env.redis_store().query(&["GET", "lock:demo"]).contains("somebody"));
    assert!(!env.path("ran").exists());
}

#[test]
fn check_14_full_server_refuses_new_leases_but_renews() {
    let Some(env) = TestEnv::redis() else { return };
    let holder = env.start(&["--ttl", "6s"], "until [ -e done ]; do sleep 0.02; done; exit 8");
    env.redis_store().query(&["CONFIG", "SET", "maxmemory", "1"]);
    let args = ["run", "other", "--", "touch", "ran"];
    assert_refused(&env, &env.leasehold(args).output().unwrap(), 69, &["maxmemory"]);
    // Wait longer than the TTL.
    (0..4).for_each(|_| env.wait_for_renewal("demo"));
    env.write("done", "");
    let output = holder.output();
    assert_eq!(code(output.status), 8, "{output:?}");
    assert!(env.is_free("demo"));
}

#[test]
fn check_14_non_redis_server_is_reported() {
    let Some(env) = TestEnv::redis() else { return };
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
    let (output, took) = timed(|| run(&env, &url, &["--timeout", "1s"]));
    assert_refused(&env, &output, 76, &["does not use the Redis protocol", "rediss://"]);
    assert!(took < MAX_DELAY, "{took:?}");
}

#[test]
fn check_14_tls_to_a_plain_server_fails() {
    let Some(env) = TestEnv::redis() else { return };
    let url = format!("rediss://{}", env.redis_store().server().address());
    let (output, took) = timed(|| run(&env, &url, &["--timeout", "1s"]));
    assert_refused(&env, &output, 69, &[]);
    assert!(took < MAX_DELAY, "{took:?}");
}
