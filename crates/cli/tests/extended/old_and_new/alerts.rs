//! The schedulers and servers of the release raise and close alerts together with the current ones.

use std::collections::BTreeSet;

use leasehold_testbed::wait;
use serde_json::Value;

use super::ORDERS;
use crate::runner::Case;
use crate::sandbox::{Running, Sandbox};
use crate::service::Service;
use crate::version::Version;
use crate::webhook::Webhook;

/// The job `report` fails until the file `repaired` exists.
const REPORT: &str = "# leasehold: report\n@every 4s echo $LEASE_PERIOD_START >>report; test -e repaired\n";
const REPORT_COMMENTED_OUT: &str = "# leasehold: report\n# @every 4s false\n";
const HEALTHY: &str = "@every 4s echo $LEASE_PERIOD_START >>healthy\n";

pub(super) fn cases() -> Vec<Case> {
    let label = |what: &str| format!("alerts, {what}");
    let mut cases = vec![Case::new(label("retirement"), retirement)];
    for (first, second) in ORDERS {
        let order = format!("{} then {}", first.name(), second.name());
        cases.push(Case::new(label(&format!("failure, {order}")), move |sandbox| {
            failure(sandbox, first, second);
        }));
        cases.push(Case::new(label(&format!("dead crontab, {order}")), move |sandbox| {
            dead_crontab(sandbox, first, second);
        }));
    }
    cases
}

/// The programs of one case. They have their own namespace, because a server reports on all the jobs that it sees.
struct Fleet<'a> {
    sandbox: &'a Sandbox,
    webhook: Webhook,
    /// The ids of the notifications so far. A server that takes over may repeat the last one.
    received: BTreeSet<String>,
}

impl<'a> Fleet<'a> {
    fn new(sandbox: &'a Sandbox) -> Self {
        Self { sandbox, webhook: Webhook::start(), received: BTreeSet::new() }
    }

    fn spawn(&self, version: Version, line: &str) -> Running<'a> {
        version.spawn(self.sandbox, &format!("--namespace NAME {line}"))
    }

    fn serve(&self, version: Version) -> Service {
        let flags = ["--namespace", &self.sandbox.name, "--notify-url", &self.webhook.url()];
        Service::start(self.sandbox.command(version.binary()), &flags)
    }

    fn schedule(&self, version: Version, crontab: &str, lines: &str) -> Running<'a> {
        let file = format!("{crontab}-{}", version.name());
        std::fs::write(self.sandbox.path(&file), lines).unwrap();
        let scheduler = self.spawn(version, &format!("cron --name {crontab} --drain 1m {file}"));
        wait::until("the scheduler has its table", || scheduler.stderr().contains("scheduling "));
        scheduler
    }

    /// Waits for two further firings of the line that writes this file, and asserts that none has started twice.
    #[track_caller]
    fn wait_for_firings(&self, file: &str) {
        let count = || self.sandbox.read(file).lines().count();
        let expected = count() + 2;
        wait::until(&format!("{file} has {expected} firings"), || count() >= expected);
        let firings = self.sandbox.read(file);
        assert_eq!(firings.lines().collect::<BTreeSet<_>>().len(), firings.lines().count(), "{firings}");
    }

    /// Returns the state of `report` in this version's list of jobs.
    fn state_of_report(&self, version: Version) -> Option<String> {
        let printed = self.spawn(version, "jobs report --json").wait().stdout;
        let job: Value = serde_json::from_str(printed.lines().next()?).unwrap();
        Some(job["state"].as_str().unwrap().to_owned())
    }

    /// Asserts that the next notification is this event of this job.
    #[track_caller]
    fn expect(&mut self, event: &str, job: &str) {
        let mut body = Value::Null;
        // A missed firing takes over a minute.
        while body["id"].as_str().is_none_or(|id| !self.received.insert(id.to_owned())) {
            body = self.webhook.accept_within(3 * wait::TIMEOUT);
        }
        let name = body["job"]["name"].as_str().unwrap().rsplit(':').next();
        assert_eq!((body["event"].as_str(), name), (Some(event), Some(job)), "{}", body["text"]);
    }

    /// Lets a new job fail, whose alert must be the next notification.
    #[track_caller]
    fn expect_silence(&mut self) {
        let job = format!("silence-{}", self.received.len());
        self.spawn(Version::Current, &format!("run {job} --overdue 1h -- false")).exits(1);
        self.expect("failed", &job);
    }
}

fn stop(scheduler: Running<'_>) {
    scheduler.process.signal("TERM");
    scheduler.exits(0);
}

/// The first version's server raises the alert, and the second's closes it.
fn failure(sandbox: &Sandbox, first: Version, second: Version) {
    let mut fleet = Fleet::new(sandbox);
    let server = fleet.serve(first);
    let first_scheduler = fleet.schedule(first, "app", REPORT);
    fleet.expect("failed", "report");

    // Each version adds a failure to the entry that the other has written.
    let second_scheduler = fleet.schedule(second, "app", REPORT);
    stop(first_scheduler);
    fleet.wait_for_firings("report");
    let first_scheduler = fleet.schedule(first, "app", REPORT);
    fleet.wait_for_firings("report");
    fleet.expect_silence();

    server.stop();
    let _server = fleet.serve(second);
    fleet.expect_silence();
    for version in [first, second] {
        assert_eq!(fleet.state_of_report(version).as_deref(), Some("failed"), "{}", version.name());
    }

    std::fs::write(sandbox.path("repaired"), "").unwrap();
    fleet.expect("recovered", "report");
    fleet.wait_for_firings("report");
    fleet.expect_silence();
    stop(first_scheduler);
    stop(second_scheduler);
}

/// The first version's server reports the crontab whose schedulers have died, and not the one that is deployed meanwhile.
fn dead_crontab(sandbox: &Sandbox, first: Version, second: Version) {
    let mut fleet = Fleet::new(sandbox);
    let _server = fleet.serve(first);
    let with_further_line = format!("{HEALTHY}@every 4s true\n");
    let replaced = fleet.schedule(first, "healthy", &with_further_line);
    fleet.wait_for_firings("healthy");
    let mut healthy = vec![fleet.schedule(second, "healthy", HEALTHY)];
    stop(replaced);
    healthy.push(fleet.schedule(first, "healthy", HEALTHY));

    std::fs::write(sandbox.path("repaired"), "").unwrap();
    let dying = [first, second].map(|version| fleet.schedule(version, "dead", REPORT));
    fleet.wait_for_firings("report");
    // This kills the schedulers, and leaves their runs.
    drop(dying);
    fleet.expect("missed", "report");

    let revived = fleet.schedule(second, "dead", REPORT);
    fleet.expect("recovered", "report");
    fleet.wait_for_firings("healthy");
    fleet.expect_silence();
    stop(revived);
    healthy.into_iter().for_each(stop);
}

/// A line that is commented out retires only once the release's scheduler has dropped it too.
fn retirement(sandbox: &Sandbox) {
    let mut fleet = Fleet::new(sandbox);
    let server = fleet.serve(Version::Released);
    let old = fleet.schedule(Version::Released, "app", &format!("{REPORT}{HEALTHY}"));
    fleet.expect("failed", "report");
    fleet.expect_silence();
    server.stop();

    let _server = fleet.serve(Version::Current);
    let new = fleet.schedule(Version::Current, "app", &format!("{REPORT_COMMENTED_OUT}{HEALTHY}"));
    // These firings take longer than a retirement would.
    for _ in 0..4 {
        fleet.wait_for_firings("report");
        fleet.expect_silence();
    }

    stop(old);
    fleet.expect("recovered", "report");
    for version in [Version::Released, Version::Current] {
        assert_eq!(fleet.state_of_report(version), None, "{}", version.name());
    }
    fleet.wait_for_firings("healthy");
    fleet.expect_silence();
    stop(new);
}
