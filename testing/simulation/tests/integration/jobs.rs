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

/// Replays a scenario. Its plan and events must have these words, or it no longer shows what it is kept for.
#[track_caller]
fn replay(args: &[&str], words: &[&str]) {
    let (output, text) = run(&[&["--jobs"], args].concat());
    assert!(output.status.success(), "{text}");
    for word in words {
        assert!(text.contains(word), "no {word:?} in {text}");
    }
}

#[track_caller]
fn replay_deployment(situation: &str, words: &[&str]) {
    replay(&["--operators", "--situation", situation, "--replay", "1"], words);
}

#[track_caller]
fn replay_alerts(situation: &str, words: &[&str]) {
    replay(&["--alerts", "--situation", situation, "--replay", "1"], words);
}

#[test]
fn slow_scheduler_with_an_edited_schedule_does_not_repeat_a_failed_firing() {
    replay(
        &["--operators", "--replay", "203"],
        &["skews [16771, -8179]", "Edit { host: 1", "1 failures, RunByHand"],
    );
}

#[test]
fn equal_requests_on_both_sides_of_a_read_are_one_run() {
    replay(&["--operators", "--replay", "50"], &["01:20:00Z: 0 failures, Trigger { again: true"]);
}

#[test]
fn a_host_that_has_failed_leaves_the_retry_to_another_after_a_pause() {
    replay(&["--operators", "--replay", "638"], &["RetryAfterPause: 1"]);
}

#[test]
fn a_single_read_at_the_end_of_a_stopped_run_shows_no_failure() {
    replay_deployment("reads-at-stop", &["task0 Stopped", "task0 Succeeded"]);
}

#[test]
fn a_version_that_stops_just_after_its_reload_is_still_replaced() {
    replay_deployment("stop-after-reload", &["01:01:10.036Z process 0 ends: Stopped", "logs: retired task1"]);
}

#[test]
fn a_killed_firing_stays_failed_while_a_later_one_is_stopped() {
    replay_deployment(
        "stop-after-killed-firing",
        &["task0 Killed", "task0 Stopped", r#"list: {"task0": "Failed"#],
    );
}

#[test]
fn a_line_that_returns_does_not_repeat_a_firing_from_before_its_edit() {
    replay_deployment("return-after-edit", &["task0 Succeeded", "logs: retired task0", "Start: 1,"]);
}

#[test]
fn an_edit_after_a_pause_does_not_miss_a_firing_that_was_skipped() {
    replay_deployment("edit-after-pause", &["a pause of task0 ends", "reloads with version 1"]);
}

#[test]
fn a_run_that_starts_as_its_line_retires_does_not_list_it_again() {
    let words = ["07:00:00.099Z process 0 starts", "07:00:00.109Z process 0 logs: retired app:task0-0"];
    replay(&["--operators", "--replay", "50816"], &words);
}

#[test]
fn a_firing_that_came_during_a_run_needs_no_catch_up() {
    let start = "process 2 starts attempt 1 of app:task1-0 for 2026-11-07T22:02:00Z";
    replay(&["--operators", "--replay", "54172"], &["catch_up 0", start]);
}

/// Runs one scenario of each incident. The part `alert-simulation` runs 500.
#[test]
#[cfg_attr(xtask, heavy)]
fn alerts_keep_their_rules() {
    let (output, text) = run(&["--jobs", "--alerts", "--scenarios", "19"]);
    assert!(output.status.success(), "{text}");
    println!("{text}");
}

#[test]
fn a_job_whose_retries_are_overtaken_by_its_next_firing_is_reported() {
    replay_alerts("overtaken-retries", &["report TimedOut", "sends Failed for report"]);
}

#[test]
fn a_failure_is_reported_although_its_attempt_has_expired_by_the_next_start() {
    replay_alerts("lease-outlasts-attempt", &["report TimedOut", "sends Failed for report"]);
}

#[test]
fn a_dead_fleet_with_only_nightly_jobs_is_reported() {
    replay_alerts("dead-nightly-fleet", &["sends Missed for report"]);
}

#[test]
fn a_weekly_run_that_hangs_is_reported() {
    replay_alerts("weekly-hang", &["HangWithoutLimit: 1", "sends Missed for report"]);
}

#[test]
fn fixing_a_failing_unnamed_line_closes_its_alert() {
    replay_alerts("fixed-unnamed-line", &["sends Retired for app:report-0"]);
}

#[test]
fn wrong_clocks_do_not_make_an_uneven_schedule_overdue() {
    for situation in ["fast-hosts", "slow-hosts"] {
        replay_alerts(situation, &["SilentWithWrongClocks: 1"]);
    }
}

#[test]
fn a_new_job_is_not_overdue_during_its_first_run() {
    replay_alerts("added-late-in-gap", &["report Succeeded", "SentOverdue: 0"]);
}

#[test]
fn a_first_firing_that_an_outage_loses_is_reported() {
    replay_alerts("added-in-outage", &["sends Missed for app:report-0"]);
}

#[test]
fn a_failure_that_an_outage_hides_uses_up_no_retry() {
    replay_alerts("failure-in-outage", &["starts attempt 3 of report", "sends Failed for report"]);
}

#[test]
fn a_run_that_loses_its_lease_in_an_outage_is_taken_over() {
    replay_alerts("loss-and-takeover", &["TakeoverAfterLoss: 1", "report Succeeded"]);
}

#[test]
fn a_restart_during_a_cooldown_misses_no_firing() {
    for situation in ["restart-in-cooldown", "deployment-in-uneven-cooldown"] {
        replay_alerts(situation, &["ends: Stopped", "SentMissed: 0"]);
    }
}

#[test]
fn a_restart_keeps_the_firing_that_waits_for_a_long_run() {
    let start = "process 1 starts attempt 1 of report for 2026-01-05T02:05:00Z";
    replay_alerts("restart-during-overrun", &["report Stopped", start, "SentMissed: 0"]);
}

#[test]
fn a_stopped_run_that_waits_for_its_cooldown_has_not_failed() {
    replay_alerts("stop-before-cooldown", &["report Stopped", "report Succeeded", "SentFailed: 0"]);
}

#[test]
fn a_run_that_dies_after_waiting_for_the_one_before_it_is_reported() {
    replay_alerts("death-after-waiting", &["02:05:00Z: report Killed", "sends Failed for report"]);
}

#[test]
fn a_withdrawn_canarys_line_is_not_overdue_before_it_retires() {
    replay_alerts("withdrawn-canary", &["SilentCanary: 1"]);
}

#[test]
fn a_death_is_reported_although_its_lease_outlasts_the_period() {
    replay_alerts("death-with-long-ttl", &["DeathOutlastsFiring: 1", "sends Failed for report"]);
}

#[test]
fn a_death_is_reported_although_an_outage_follows() {
    replay_alerts("death-before-outage", &["report Killed", "an outage ends", "sends Failed for report"]);
}

#[test]
fn a_death_is_reported_although_an_outage_excuses_the_next_failure() {
    let args = ["--alerts", "--situation", "death-before-lost-retry", "--replay", "2"];
    replay(&args, &["report Killed", "report Failed", "sends Failed for report"]);
}

#[test]
fn a_death_is_reported_although_an_overlapping_run_succeeds() {
    for situation in ["death-of-newer-sibling", "death-of-older-sibling"] {
        replay_alerts(situation, &["DeathBesideSibling: 1", "sends Failed for report"]);
    }
}

#[test]
fn of_two_crontabs_that_start_with_one_name_only_one_runs_it() {
    replay_alerts("shared-name", &["RefusedAtCommonStart: 1", "sends Failed for report:refused:"]);
}

#[test]
fn a_second_crontab_with_its_name_hides_no_dead_job() {
    let words = [
        "sends Missed for report",
        "sends Failed for report:refused:other",
        "sends Retired for report:refused:other",
    ];
    replay_alerts("dead-owner-beside-rival", &words);
}

#[test]
fn same_seed_gives_the_same_events() {
    let events = |seed| run(&["--jobs", "--replay", seed, "--periods", "8"]).1;
    let first = events("1");
    assert!(first.contains("starts attempt 1"), "{first}");
    assert_eq!(first, events("1"));
    assert_ne!(first, events("8"));
}
