//! Check 19 with clock skew: five hosts each start the job by their own clock, so the test takes as long as
//! the skew. Reports a skip if a process's clock cannot be faked.

use std::path::PathBuf;
use std::process::Command;

use leasehold::Clock;
use leasehold_testbed::wait;

use super::kill_points::is_extended;
use crate::fixture::{Finish as _, Fixture, Process};
use crate::tools::preload;

/// How many seconds each host's clock is ahead, in starting order. To save time, server stores divide the
/// offsets by `SERVER_DIVISOR` unless `LEASEHOLD_PROVE` is set.
const OFFSETS: [i64; 5] = [25, 8, 0, -3, -25];
const SERVER_DIVISOR: i64 = 10;
/// Seconds until the first host starts.
const FIRST_START: i64 = 1;
/// Cron's delay after the full minute, in microseconds.
const CRON_DELAY: i64 = 300_000;
const SECOND: i64 = 1_000_000;
const DAY: i64 = 86_400 * SECOND;

fn shift_clock(command: &mut Command, shim: &PathBuf, micros: i64) {
    command.env("LD_PRELOAD", shim).env("CLOCK_SHIM_MS", (micros / 1000).to_string());
}

#[test]
#[cfg_attr(xtask, tier(full))]
fn check_19_job_runs_once_with_50_seconds_of_skew() {
    let env = Fixture::selected().initialized();
    let Some(shim) = preload(&env.path(""), include_str!("../clock_shim.c")) else { return };
    let divisor = if env.capabilities.is_server && !is_extended() { SERVER_DIVISOR } else { 1 };
    let offsets = OFFSETS.map(|seconds| seconds * SECOND / divisor);
    let clock = Clock::system();
    let now = || i64::try_from(clock.wall_micros()).unwrap();
    // Each host starts at its own midnight, when both a minute and a day begin. Shift the reference time so
    // that the first host's midnight is `FIRST_START` seconds away.
    let midnight = (now() / DAY + 1) * DAY;
    let base = midnight - (now() + offsets[0] + FIRST_START * SECOND);
    let run = |args: &[&str], shift: i64, script: &str| {
        let mut run = env.leasehold(&[&["run"], args, &["--", "sh", "-c", script]].concat());
        shift_clock(&mut run, &shim, shift);
        run
    };
    let probe = run(&["probe", "--once", "daily", "--dry-run"], base - DAY, "true").finish();
    if probe.exit_code() == 99 {
        eprintln!("skipped: {}", probe.stderr.trim());
        return;
    }
    let yesterday = jiff::Timestamp::from_microsecond(now() + base - DAY).unwrap().strftime("%F");
    assert!(probe.stdout.contains(&format!("daily: {yesterday} ")), "the clock is not shifted: {probe:?}");

    let jobs = [["day", "--once", "daily"], ["minute", "--once", "1m"], ["short", "--at-least", "1m"]];
    for offset in offsets {
        let shift = base + offset;
        wait::until("the host's clock passes midnight", || now() + shift >= midnight + CRON_DELAY);
        let all = jobs.map(|job| {
            let script = format!("echo {offset} >> {}; sleep 1", job[0]);
            Process::spawn(&mut run(&job, shift, &script))
        });
        for running in all {
            let output = running.wait();
            assert_eq!((output.exit_code(), output.stderr.len()), (0, 0), "{offset}: {output:?}");
        }
    }
    for [name, ..] in jobs {
        assert_eq!(env.read(name), format!("{}\n", offsets[0]), "{name}: only the first host runs the job");
    }
    // The host's clock decides the period: a host that is still before midnight is in the previous day.
    let before = midnight - now() - 60 * SECOND;
    let output = run(&["day", "--once", "daily"], before, "echo before >> day").finish();
    assert_eq!(
        (output.exit_code(), env.read("day").as_str()),
        (0, format!("{}\nbefore\n", offsets[0]).as_str()),
        "{output:?}"
    );
}
