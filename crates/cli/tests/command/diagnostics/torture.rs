//! `torture`: reports whether a store kept its guarantees, detects violations, and cleans up.
#![cfg_attr(xtask, tier(full))]

use std::io::Read as _;
use std::time::Duration;

use leasehold_testbed::wait;
use serde_json::Value;

use super::{keys, redis_command, start, url};
use crate::fixture::{Finish as _, Fixture, Process};

#[test]
#[cfg_attr(xtask, alone)]
fn healthy_store_passes_on_redis() {
    let Some(server) = start(&[]) else { return };
    let env = Fixture::sqlite();
    let args = ["torture", "--for", "10s", "--ttl", "1s", "--seed", "7", "--json", "--store", &url(&server)];
    let output = env.run(&args);
    let report: Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(output.exit_code(), 0, "{report}");
    assert!(report["good"] == true && report["killed"].as_u64() > Some(0), "{report}");
    assert!(output.stdout.contains("every lease was valid when received"), "{report}");
    assert!(output.stdout.contains(" direct, "), "{report}");
    assert!(output.stderr.contains("16 processes contend for the lock leasehold-torture:"), "{output:?}");
    assert_eq!(keys(&server, "lock:*"), [""; 0]);
}

#[test]
fn deleted_lock_is_detected_as_an_overlap_on_redis() {
    let Some(server) = start(&[]) else { return };
    let env = Fixture::sqlite();
    let args = ["torture", "--for", "10s", "--ttl", "1s", "--store", &url(&server)];
    let mut running = env.spawn(&args);
    wait::until("the lock is held", || !keys(&server, "lock:*").is_empty());
    while running.is_running() {
        redis_command(&server, "FLUSHALL");
        std::thread::sleep(Duration::from_millis(3));
    }
    let output = running.wait();
    let text = &output.stdout;
    assert_eq!(output.exit_code(), 1, "{output:?}");
    assert!(text.contains("FAIL  exclusion LH0212") && text.contains("two holders overlapped"), "{text}");
}

#[test]
fn ctrl_c_stops_all_workers_on_sqlite() {
    let env = Fixture::sqlite();
    let store = format!("sqlite:{}", env.path("torture.db").display());
    let args = ["torture", "--for", "1h", "--processes", "4", "--store", &store];
    let mut running = env.spawn(&args);
    let name = format!("leasehold-torture:{}", running.pid());
    let has_workers = || -> bool {
        let processes = std::fs::read_dir("/proc").unwrap().flatten();
        let mut args =
            processes.filter_map(|process| std::fs::read_to_string(process.path().join("cmdline")).ok());
        args.any(|args| args.contains(&name))
    };
    wait::until("the workers have started", has_workers);
    running.signal("INT");
    wait::until("the process exits", || !running.is_running());
    assert_eq!(running.wait().exit_code(), 130);
    wait::until("the workers exit", || !has_workers());
}

#[test]
fn signals_are_handled_by_the_first_message_on_sqlite() {
    let env = Fixture::sqlite().initialized();
    for (command, signal, exit) in [("torture", "INT", 130), ("torture", "TERM", 143), ("bench", "HUP", 129)]
    {
        let (reader, writer) = std::io::pipe().unwrap();
        let mut leasehold = env.leasehold(&[command, "--for", "10m"]);
        leasehold.stderr(writer);
        let running = Process::spawn(&mut leasehold);
        (&reader).read_exact(&mut [0]).unwrap();
        running.signal(signal);
        assert_eq!(running.wait().exit_code(), exit, "{command}");
    }
}

#[test]
fn memory_store_and_bad_input_are_refused() {
    let env = Fixture::sqlite();
    let output = env.run(&["torture", "--store", "memory:"]);
    assert_eq!(output.exit_code(), 64, "{output:?}");
    for bad in [["--processes", "1"], ["--for", "1s"], ["--ttl", "0"]] {
        let output = env.leasehold(&["torture"]).args(bad).finish();
        assert_eq!((output.exit_code(), output.stdout.len()), (64, 0), "{bad:?}: {output:?}");
    }
}
