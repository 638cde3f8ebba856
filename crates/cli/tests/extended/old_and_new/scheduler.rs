//! The release's `leasehold cron` runs beside the current one.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold_testbed::faults::proxy::Mode;
use leasehold_testbed::wait;
use serde_json::Value;

use super::ORDERS;
use crate::backend::Store;
use crate::fixture::{STALL, now, signal};
use crate::runner::Case;
use crate::sandbox::{Running, Sandbox};
use crate::service::Service;
use crate::version::Version;

const OFTEN: &str = "*/4 * * * * *";
/// Work that goes on until the test stops it.
const LONG_WORK: &str = "exec sh job $HOST";
/// A scheduler acts on `forget` within a minute.
const FORGET_LIMIT: Duration = Duration::from_secs(90);

pub(super) fn cases(store: Store) -> Vec<Case> {
    let mut cases = Vec::new();
    let mut add = |what: &str, body: fn(&Sandbox)| cases.push(Case::new(format!("scheduler, {what}"), body));
    add("forgotten success", |sandbox| forgotten(sandbox, "ok", true));
    add("forgotten failure", |sandbox| forgotten(sandbox, "failed", true));
    add("forgotten failure, alone", |sandbox| forgotten(sandbox, "failed", false));
    add("each firing", each_firing);
    add("rolling upgrade beside a second crontab", rolling_upgrade);
    add("competing retries", competing_retries);
    add("HTTP time limit", http_time_limit);
    add("upgrade in place", |sandbox| upgrade_in_place(sandbox, ""));
    add("upgrade in place, no standby", |sandbox| upgrade_in_place(sandbox, "--once-after start"));
    add("upgrade between attempts", upgrade_between_attempts);
    for (first, second) in ORDERS {
        let mut add = |what: &str, body: fn(&Sandbox, Version, Version)| {
            let label = format!("scheduler, {what}, {} then {}", first.name(), second.name());
            cases.push(Case::new(label, move |sandbox| body(sandbox, first, second)));
        };
        add("done firing", done_firing);
        add("retries in turn", retries_in_turn);
        add("stopped run", stopped_run);
        add("killed run", killed_run);
        add("skipped firing", skipped_firing);
        add("trigger", trigger);
        if store != Store::Sqlite {
            add("run that is cut off", cut_off_run);
        }
    }
    cases
}

/// A scheduled job, whose work logs each of its starts.
struct Job<'a> {
    sandbox: &'a Sandbox,
    schedule: String,
}

/// One start of the work.
struct Start {
    host: String,
    attempt: u32,
    period: String,
}

impl<'a> Job<'a> {
    fn new(sandbox: &'a Sandbox, schedule: &str, work: &str) -> Self {
        let script = format!("echo \"$HOST $LEASE_ATTEMPT $LEASE_PERIOD_START\" >>starts\n{work}\n");
        std::fs::write(sandbox.path("work"), script).unwrap();
        Self { sandbox, schedule: schedule.to_owned() }
    }

    /// Its firing is now. It has a fixed time, so the current version's markers have both `task` and `local`.
    fn daily(sandbox: &'a Sandbox, work: &str) -> Self {
        Self::new(sandbox, &now().strftime("%-S %-M %-H * * *").to_string(), work)
    }

    /// Starts a scheduler whose line has these flags.
    fn schedule(&self, version: Version, flags: &str) -> Running<'a> {
        self.schedule_with(self.sandbox.command(version.binary()), version, flags)
    }

    fn schedule_with(&self, mut command: std::process::Command, host: Version, flags: &str) -> Running<'a> {
        let Self { sandbox, schedule } = self;
        let file = sandbox.path(&format!("{}.crontab", host.name()));
        let table = format!("CRON_TZ=UTC\n{schedule} leasehold run {} {flags} -- sh work\n", sandbox.name);
        std::fs::write(&file, table).unwrap();
        command.args(["cron", "--name", &sandbox.name]).arg(file);
        let scheduler = sandbox.start(command.env("HOST", host.name()));
        wait::until("the scheduler has its table", || scheduler.stderr().contains("scheduling 1 job"));
        scheduler
    }

    fn starts(&self) -> Vec<Start> {
        let parse = |line: &str| {
            let fields: Vec<_> = line.split(' ').collect();
            let attempt = fields[1].parse().unwrap();
            Start { host: fields[0].to_owned(), attempt, period: fields[2].to_owned() }
        };
        self.sandbox.read("starts").lines().map(parse).collect()
    }

    fn wait_for_starts(&self, count: usize) {
        wait::until(&format!("the work has started {count} times"), || self.starts().len() >= count);
    }

    /// Waits until this many more runs have ended. A run that a stop interrupts would rightly start again on another host.
    fn wait_for_more_runs(&self, count: usize) {
        let runs = self.starts().len() + count;
        self.wait_for_starts(runs);
        wait::until(&format!("{runs} runs have succeeded"), || {
            let history = self.report(Version::Current, "history");
            history.iter().filter(|run| run["outcome"] == "ok").count() >= runs
        });
    }

    /// Returns all starts, once the schedulers have had the time for one too many.
    fn final_starts(&self) -> Vec<Start> {
        std::thread::sleep(2 * STALL);
        self.starts()
    }

    /// Asserts that these versions, and no others, have made the attempts in this order.
    #[track_caller]
    fn assert_attempts_by(&self, versions: &[Version]) {
        let found: Vec<_> = self.final_starts().into_iter().map(|it| (it.host, it.attempt)).collect();
        let expected: Vec<_> = versions.iter().map(|version| version.name().to_owned()).zip(1..).collect();
        assert_eq!(found, expected);
    }

    #[track_caller]
    fn assert_one_start_per_firing(&self) {
        let periods: Vec<_> = self.starts().into_iter().map(|start| start.period).collect();
        assert_eq!(BTreeSet::from_iter(&periods).len(), periods.len(), "{periods:?}");
    }

    /// Waits until `version` shows these outcomes, oldest first, and the state that follows from the last.
    fn wait_for_history(&self, version: Version, outcomes: &[&str]) {
        wait::until(&format!("{} has the history {outcomes:?}", version.name()), || {
            self.report(version, "history").iter().rev().map(|run| &run["outcome"]).eq(outcomes)
        });
        let state = outcomes[outcomes.len() - 1];
        wait::until(&format!("{} lists the job as {state}", version.name()), || {
            self.report(version, "jobs").iter().map(|job| &job["state"]).eq([state])
        });
    }

    /// Like [`wait_for_history`](Self::wait_for_history), for both versions. They must also list the schedule.
    fn assert_reported(&self, versions: [Version; 2], outcomes: &[&str]) {
        for version in versions {
            self.wait_for_history(version, outcomes);
            assert_eq!(self.report(version, "jobs")[0]["period"], self.schedule);
        }
    }

    /// It pauses first, so that polling leaves the CPU to other cases.
    fn report(&self, version: Version, subcommand: &str) -> Vec<Value> {
        std::thread::sleep(Duration::from_millis(250));
        let printed = version.spawn(self.sandbox, &format!("{subcommand} NAME --json")).wait().stdout;
        printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

fn stop<const N: usize>(schedulers: [Running<'_>; N]) {
    schedulers.iter().for_each(|scheduler| scheduler.process.signal("TERM"));
    for scheduler in schedulers {
        let stderr = scheduler.exits(0).stderr;
        assert!(!stderr.contains("ran twice") && !stderr.contains("has missed"), "a false warning");
    }
}

fn each_firing(sandbox: &Sandbox) {
    let job = Job::new(sandbox, OFTEN, "true");
    let schedulers = [Version::Released, Version::Current].map(|version| job.schedule(version, ""));
    job.wait_for_starts(job.starts().len() + 5);
    job.assert_one_start_per_firing();
    stop(schedulers);
}

/// The release has listed the job for its crontab. So the upgraded host keeps it, although another crontab asks first.
fn rolling_upgrade(sandbox: &Sandbox) {
    let job = Job::new(sandbox, OFTEN, "true");
    let [first, second] = [(); 2].map(|()| job.schedule(Version::Released, ""));
    job.wait_for_starts(2);

    let line = format!("CRON_TZ=UTC\n{OFTEN} leasehold run {} -- touch intruded\n", sandbox.name);
    std::fs::write(sandbox.path("other"), line).unwrap();
    let other = Version::Current.spawn(sandbox, "cron --name NAME-other other");
    wait::until("the second crontab is refused", || other.stderr().contains("is refused in the crontab"));

    job.wait_for_more_runs(1);
    stop([first]);
    let first = job.schedule(Version::Current, "");
    job.wait_for_more_runs(2);
    stop([second]);
    let second = job.schedule(Version::Current, "");
    job.wait_for_starts(job.starts().len() + 2);

    job.assert_one_start_per_firing();
    assert!(!sandbox.path("intruded").exists());
    // The release shows the refusal too.
    for version in [Version::Released, Version::Current] {
        let check = version.spawn(sandbox, "jobs NAME* --check=failed").exits(1);
        assert!(check.stdout.contains(":refused:"), "{}", check.stdout);
    }
    stop([first, second, other]);
}

fn done_firing(sandbox: &Sandbox, first: Version, second: Version) {
    let job = Job::daily(sandbox, "true");
    let runner = job.schedule(first, "");
    job.wait_for_history(first, &["ok"]);
    let other = job.schedule(second, "");
    job.assert_attempts_by(&[first]);
    job.assert_reported([first, second], &["ok"]);
    stop([runner, other]);
}

fn stopped_run(sandbox: &Sandbox, first: Version, second: Version) {
    let job = Job::daily(sandbox, LONG_WORK);
    let runner = job.schedule(first, "");
    sandbox.wait_for_start(first.name());
    let standby = job.schedule(second, "");
    stop([runner]);
    assert_taken_over(&job, first, second);
    job.assert_reported([first, second], &["failed", "ok"]);
    stop([standby]);
}

fn killed_run(sandbox: &Sandbox, first: Version, second: Version) {
    let job = Job::daily(sandbox, LONG_WORK);
    let runner = job.schedule(first, "");
    sandbox.wait_for_start(first.name());
    let standby = job.schedule(second, "");
    // This kills the scheduler, and leaves its run.
    drop(runner);
    signal(sandbox.inspect().holders[0].owner.pid, "KILL");
    assert_taken_over(&job, first, second);
    job.assert_reported([first, second], &["failed", "ok"]);
    stop([standby]);
}

/// The run leaves no ending, and its scheduler returns once the other has done the work.
fn cut_off_run(sandbox: &Sandbox, first: Version, second: Version) {
    const FLAGS: &str = "--ttl 12s";
    let job = Job::daily(sandbox, LONG_WORK);
    let runner = job.schedule(first, FLAGS);
    sandbox.wait_for_start(first.name());
    let mut direct = sandbox.command(second.binary());
    direct.env("LEASEHOLD_STORE", &sandbox.direct_url);
    let standby = job.schedule_with(direct, second, FLAGS);
    sandbox.set_links(Mode::Refuse);
    assert_taken_over(&job, first, second);
    sandbox.set_links(Mode::Pass);
    job.assert_attempts_by(&[first, second]);
    for version in [first, second] {
        let runs = job.report(version, "history");
        assert_eq!(runs.iter().filter(|run| run["outcome"] == "ok").count(), 1, "{runs:?}");
    }
    stop([runner, standby]);
}

fn assert_taken_over(job: &Job<'_>, first: Version, second: Version) {
    job.sandbox.wait_for_start(second.name());
    job.sandbox.stop("all");
    job.assert_attempts_by(&[first, second]);
    assert_eq!(job.sandbox.logged("overlap"), 0);
}

/// Each scheduler allows one more retry than the one before, which decides who makes it.
fn retries_in_turn(sandbox: &Sandbox, first: Version, second: Version) {
    let job = Job::daily(sandbox, "[ $LEASE_ATTEMPT = 3 ]");
    let outcomes = ["failed", "failed", "ok"];
    let versions = [first, second, first];
    let schedulers = [0, 1, 2].map(|retries| {
        let scheduler = job.schedule(versions[retries], &format!("--retries {retries} --retry-delay 1ms"));
        job.assert_reported([first, second], &outcomes[..=retries]);
        scheduler
    });
    job.assert_attempts_by(&versions);
    stop(schedulers);
}

fn competing_retries(sandbox: &Sandbox) {
    let job = Job::daily(sandbox, "until [ -e all.stop ]; do [ -e work ] || exit; sleep 0.1; done; false");
    let versions = [Version::Released, Version::Current];
    let schedulers = versions.map(|version| job.schedule(version, "--retries 2 --retry-delay 200ms"));
    sandbox.stop("all");
    job.assert_reported(versions, &["failed"; 3]);
    assert_eq!(job.final_starts().iter().map(|start| start.attempt).collect::<Vec<_>>(), [1, 2, 3]);
    stop(schedulers);
}

/// The second scheduler starts within a minute of the firing, so only the stored skip keeps it from running that.
fn skipped_firing(sandbox: &Sandbox, first: Version, second: Version) {
    first.spawn(sandbox, "pause NAME --for 1h").exits(0);
    let job = Job::daily(sandbox, "true");
    let skipping = job.schedule(first, "");
    wait::until("the scheduler has skipped the firing", || {
        job.report(second, "jobs").first().is_some_and(|job| job["last_skip"]["reason"] == "paused")
    });
    stop([skipping]);
    first.spawn(sandbox, "resume NAME").exits(0);
    let later = job.schedule(second, "");
    job.assert_attempts_by(&[]);
    stop([later]);
}

/// The second version asks for a rerun, and reads its result and its output.
fn trigger(sandbox: &Sandbox, first: Version, second: Version) {
    let job = Job::daily(sandbox, "[ ! -e fail ] || { echo kept; exit 3; }");
    let scheduler = job.schedule(first, "--keep-output 1KiB");
    job.wait_for_history(first, &["ok"]);
    std::fs::write(sandbox.path("fail"), "").unwrap();
    second.spawn(sandbox, "trigger NAME --again --wait 50s").exits(3);
    wait::until("the output is kept", || {
        second.spawn(sandbox, "history NAME --output").wait().stdout.contains("kept\n")
    });
    assert_eq!(job.starts().len(), 2);
    stop([scheduler]);
}

/// The release's run has this `outcome`, and the current `forget` then stores a request.
fn forgotten(sandbox: &Sandbox, outcome: &str, has_current_scheduler: bool) {
    let job = Job::daily(sandbox, if outcome == "ok" { "true" } else { "[ -e all.stop ]" });
    let released = job.schedule(Version::Released, "");
    job.wait_for_history(Version::Released, &[outcome]);
    let current = has_current_scheduler.then(|| job.schedule(Version::Current, ""));
    job.assert_attempts_by(&[Version::Released]);
    sandbox.stop("all");
    Version::Current.spawn(sandbox, "forget NAME").exits(0);
    assert!(wait::within(FORGET_LIMIT, || job.starts().len() > 1), "no scheduler has run the firing again");
    job.assert_reported([Version::Released, Version::Current], &[outcome, "ok"]);
    assert_eq!(job.final_starts().iter().map(|start| start.attempt).collect::<Vec<_>>(), [1, 1]);
    stop([released]);
    current.into_iter().for_each(|scheduler| stop([scheduler]));
}

/// The current server marks an attempt as lasting until its limit, and its client never returns.
fn http_time_limit(sandbox: &Sandbox) {
    let service = Service::start(sandbox.command(Version::Current.binary()), &[]);
    let body = r#"{"ttl": "10s", "at_most": "10s", "once_key": "k", "standby": "1m"}"#;
    assert_eq!(service.acquire(&sandbox.name, &[], body).json(201)["attempt"], 1);
    let job = Job::daily(sandbox, "true");
    let scheduler = job.schedule(Version::Released, "--once-key k --retries 1 --retry-delay 1ms");
    job.wait_for_starts(1);
    assert_eq!(job.final_starts().iter().map(|start| start.attempt).collect::<Vec<_>>(), [2]);
    assert_eq!(service.acquire(&sandbox.name, &[], body).json(409)["reason"], "done");
    stop([scheduler]);
}

/// Starts a scheduler from a copy of the release's executable. Another process writes that, because a file cannot be
/// executed while a thread's child has inherited it for writing.
fn schedule_from_copy<'a>(job: &Job<'a>, flags: &str) -> Running<'a> {
    let sandbox = job.sandbox;
    sandbox.start(sandbox.command("cp").arg(Version::Released.binary()).arg("leasehold")).exits(0);
    job.schedule_with(sandbox.command(sandbox.path("leasehold")), Version::Released, flags)
}

/// Replaces that copy with the current executable, whose runs log it as their host.
fn upgrade(sandbox: &Sandbox) {
    let script = r#"printf '#!/bin/sh\nHOST=current exec "$LH" "$@"\n' >new; chmod +x new; mv new leasehold"#;
    sandbox.start(sandbox.command("sh").args(["-ec", script])).exits(0);
}

fn upgrade_in_place(sandbox: &Sandbox, flags: &str) {
    let job = Job::new(sandbox, OFTEN, "true");
    let scheduler = schedule_from_copy(&job, flags);
    job.wait_for_starts(1);
    upgrade(sandbox);
    wait::until("the current executable has run three firings", || {
        job.starts().iter().filter(|start| start.host == Version::Current.name()).count() >= 3
    });
    job.assert_one_start_per_firing();
    stop([scheduler]);
}

fn upgrade_between_attempts(sandbox: &Sandbox) {
    let job = Job::daily(sandbox, "sh job $HOST; [ $LEASE_ATTEMPT = 3 ]");
    let scheduler = schedule_from_copy(&job, "--retries 2 --retry-delay 1ms");
    sandbox.wait_for_start(Version::Released.name());
    upgrade(sandbox);
    sandbox.stop("all");
    job.assert_reported([Version::Released, Version::Current], &["failed", "failed", "ok"]);
    job.assert_attempts_by(&[Version::Released, Version::Current, Version::Current]);
    stop([scheduler]);
}
