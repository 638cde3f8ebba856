//! `bench`: reports its measurements and the load it generates, and cleans up.

use leasehold_testbed::wait;
use serde_json::Value;

use super::{keys, redis_command, start, url};
use crate::fixture::{Finish as _, Fixture, MAX_DELAY, timed};

#[test]
fn compares_with_the_baseline_and_cleans_up_on_redis() {
    let Some(server) = start(&[]) else { return };
    let env = Fixture::sqlite();
    redis_command(&server, "SET lock:theirs x");
    let bench = ["bench", "--clients", "4", "--for", "500ms", "--store"];
    let output = env.run(&Vec::from_iter(bench.into_iter().chain([url(&server).as_str()])));
    assert_eq!(output.exit_code(), 0, "{output:?}");
    let text = &output.stdout;
    assert!(
        text.contains("\n4 clients ") && text.contains("baseline ") && text.contains("ratio 0."),
        "{text}"
    );
    assert!(output.stderr.contains("up to 4 clients"), "the load must be announced: {output:?}");
    assert_eq!(keys(&server, "lock:*"), ["lock:theirs"]);
    for key in keys(&server, "lh:*").iter().take(20) {
        assert!(!redis_command(&server, &format!("PTTL {key}")).starts_with(":-1"), "{key}");
    }
    let json = env.run(&Vec::from_iter(bench.into_iter().chain([url(&server).as_str(), "--json"])));
    let report: Value = serde_json::from_str(&json.stdout).unwrap();
    assert_eq!(report["rows"].as_array().unwrap().len(), 2);
    for row in report["rows"].as_array().unwrap() {
        assert!(row["pairs"].as_u64() > Some(0) && row["raw"]["pairs"].as_u64() > Some(0), "{report}");
        assert!(row["of_raw"].as_f64() > Some(0.0), "{report}");
    }
}

#[test]
fn ctrl_c_prints_partial_results_on_redis() {
    let Some(server) = start(&[]) else { return };
    let env = Fixture::sqlite();
    let args = ["bench", "--clients", "8", "--for", "10m", "--store", &url(&server)];
    let mut running = env.spawn(&args);
    // The first grant creates the token counter.
    wait::until("bench has acquired locks", || !keys(&server, "leasehold:tokens").is_empty());
    running.signal("INT");
    wait::until("the process exits", || !running.is_running());
    let output = running.wait();
    assert_eq!(output.exit_code(), 130);
    assert!(output.stdout.contains("interrupted"), "{output:?}");
    assert_eq!(keys(&server, "lock:*"), [""; 0]);
}

#[test]
fn baseline_is_optional_and_bad_input_is_refused() {
    let env = Fixture::sqlite();
    let output = env.run(&["bench", "--store", "memory:", "--for", "200ms", "--json"]);
    let report: Value = serde_json::from_str(&output.stdout).unwrap();
    assert!(report["rows"][1]["raw"].is_null() && report["rows"][1]["pairs"].as_u64() > Some(0), "{report}");
    for bad in [["--clients", "0"], ["--clients", "x"], ["--for", "0"], ["--for", "11m"]] {
        let output = env.leasehold(&["bench"]).args(bad).finish();
        assert_eq!((output.exit_code(), output.stdout.len()), (64, 0), "{bad:?}: {output:?}");
    }
    let args = ["bench", "--for", "1s", "--store", "redis://127.0.0.1:1"];
    let (output, took) = timed(|| env.run(&args));
    assert_eq!(output.exit_code(), 69, "{output:?}");
    assert!(took < MAX_DELAY, "{took:?}");
}
