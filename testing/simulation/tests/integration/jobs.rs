//! Checks that scheduled jobs keep their guarantees on simulated hosts.

use crate::scenarios::run;

/// Runs one shortened scenario of each category. The program also fails if a situation that it checks never occurs.
#[test]
#[cfg_attr(xtask, heavy)]
fn jobs_keep_their_guarantees_under_random_faults() {
    let (output, text) = run(&["--jobs", "--scenarios", "8", "--periods", "40"]);
    assert!(output.status.success(), "{text}");
    println!("{text}");
}

#[test]
#[cfg_attr(xtask, heavy)]
fn schedulers_keep_their_guarantees_under_random_faults() {
    let (output, text) = run(&["--jobs", "--schedulers", "--scenarios", "8", "--periods", "16"]);
    assert!(output.status.success(), "{text}");
    println!("{text}");
}

#[test]
#[cfg_attr(xtask, heavy)]
fn jobs_keep_their_guarantees_under_operators() {
    let (output, text) = run(&["--jobs", "--operators", "--scenarios", "30"]);
    assert!(output.status.success(), "{text}");
    println!("{text}");
}

#[test]
fn slow_scheduler_with_an_edited_schedule_does_not_repeat_a_failed_firing() {
    let (output, text) = run(&["--jobs", "--operators", "--replay", "203"]);
    assert!(output.status.success(), "{text}");
}

#[test]
fn equal_requests_on_both_sides_of_a_read_are_one_run() {
    let (output, text) = run(&["--jobs", "--operators", "--replay", "50"]);
    assert!(output.status.success(), "{text}");
}

#[test]
fn a_single_read_at_the_end_of_a_stopped_run_shows_no_failure() {
    let (output, text) = run(&["--jobs", "--operators", "--replay", "13888"]);
    assert!(output.status.success(), "{text}");
}

#[test]
fn same_seed_gives_the_same_events() {
    let events = |seed| run(&["--jobs", "--replay", seed, "--periods", "8"]).1;
    let first = events("1");
    assert!(first.contains("starts attempt 1"), "{first}");
    assert_eq!(first, events("1"));
    assert_ne!(first, events("8"));
}
