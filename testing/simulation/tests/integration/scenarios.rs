//! Checks that the guarantees hold under simulated host, network and server faults.

use std::process::{Command, Output};

fn run(args: &[&str]) -> (Output, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_leasehold-simulation")).args(args).output().unwrap();
    let text =
        String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    (output, text)
}

/// Runs a few of the scenarios of `cargo xtask test`.
#[test]
fn guarantees_hold_under_random_faults() {
    let (output, text) = run(&["--stories", "30"]);
    assert!(output.status.success(), "{text}");
    println!("{text}");
}

#[test]
fn same_seed_gives_the_same_result() {
    let (first, second) = (run(&["--json", "--story", "7"]), run(&["--json", "--story", "7"]));
    assert!(first.0.status.success(), "{}", first.1);
    assert_eq!(first.1, second.1);
    assert_ne!(first.1, run(&["--json", "--story", "8"]).1);
}
