//! Plans that are written out, so that no change of the draws loses their situations. Times are seconds after 02:00 on a Monday.

use super::{Incident, Plan, Rival, SUBJECT, Step, Timeline, Trouble, Victim, rival_versions, versions};
use crate::jobs::calendar::{self, EARLIEST_START, HOUR, MINUTE, SECOND, Schedule};
use crate::jobs::fleet::crontab::{Form, Line};
use crate::jobs::fleet::process::{Program, Stop};

const START: i64 = -100;
const DAY: i64 = calendar::DAY / SECOND;
const CLEANLY: Stop = Stop::Drain(0);
const EVERY_MINUTE: Line = Line::plain(SUBJECT, Schedule::Every(1));
const EVERY_FIVE_MINUTES: Line = Line::plain(SUBJECT, Schedule::Every(5));
/// It fires at 1200 and 1260.
const UNEVEN: Line = Line { overdue: 90 * SECOND, ..Line::plain(SUBJECT, Schedule::Uneven) };

fn at(seconds: i64) -> i64 {
    EARLIEST_START + 4 * calendar::DAY + 2 * HOUR + seconds * SECOND
}

impl Plan {
    /// Returns the plan with this name. The seed decides only the latencies and the kind of store.
    #[must_use]
    pub fn of_situation(name: &str, seed: u64) -> Option<Self> {
        let mut plan = match name {
            "overtaken-retries" => overtaken_retries(),
            "dead-nightly-fleet" => dead_nightly_fleet(),
            "weekly-hang" => weekly_hang(),
            "fixed-unnamed-line" => fixed_unnamed_line(),
            "fast-hosts" => wrong_clocks(29, -29),
            "slow-hosts" => wrong_clocks(-39, 0),
            "added-late-in-gap" => added_late_in_gap(),
            "added-in-outage" => added_in_outage(),
            "failure-in-outage" => failure_in_outage(),
            "loss-and-takeover" => loss_and_takeover(),
            "restart-in-cooldown" => restart_in_cooldown(),
            "deployment-in-uneven-cooldown" => deployment_in_uneven_cooldown(),
            "stop-before-cooldown" => stop_before_cooldown(),
            "restart-during-overrun" => restart_during_overrun(),
            "death-after-waiting" => death_after_waiting(),
            "withdrawn-canary" => withdrawn_canary(),
            "death-with-long-ttl" => death_with_long_ttl(),
            "death-before-outage" => death_before_outage(),
            "death-before-lost-retry" => death_before_lost_retry(),
            "lease-outlasts-attempt" => lease_outlasts_attempt(),
            "death-of-newer-sibling" => death_beside_sibling(Victim::Newest),
            "death-of-older-sibling" => death_beside_sibling(Victim::Oldest),
            "shared-name" => shared_name(),
            "dead-owner-beside-rival" => dead_owner_beside_rival(),
            _ => return None,
        };
        plan.seed = seed;
        plan.timeline.steps.sort_by_key(|(time, _)| *time);
        Some(plan)
    }

    /// Returns a plan in which `leasehold cron` runs on these hosts until the `end`, with exact clocks.
    fn written(subject: Line, incident: Incident, hosts: usize, end: i64) -> Self {
        let plan = Self {
            seed: 0,
            program: Program::Cron,
            skews: vec![0; hosts + 1],
            monitor_skew: 0,
            alert_after: 1,
            versions: versions(subject, incident),
            trouble: Trouble::None,
            incident,
            has_outage: false,
            rival: None,
            timeline: Timeline { time: at(START)..at(end), ..Timeline::default() },
        };
        (0..hosts).fold(plan, |plan, host| plan.start(START, host, 0))
    }

    fn step(mut self, time: i64, step: Step) -> Self {
        self.timeline.steps.push((at(time), step));
        self
    }

    fn start(self, time: i64, host: usize, version: usize) -> Self {
        self.step(time, Step::Start { host, version })
    }

    fn stop(self, time: i64, host: usize, how: Stop) -> Self {
        self.step(time, Step::Stop { host, how })
    }

    fn troubled(mut self, trouble: Trouble, from: i64, to: i64) -> Self {
        self.trouble = trouble;
        self.timeline.troubled = at(from)..at(to) + 1;
        self
    }

    fn lull(mut self, from: i64, to: i64) -> Self {
        self.timeline.lulls.push(at(from)..at(to));
        self
    }

    /// Stops the only host for this time, in which the monitor reads rarely.
    fn rest(self, from: i64, to: i64) -> Self {
        self.stop(from, 0, CLEANLY).lull(from + 60, to).start(to, 0, 0)
    }

    /// Starts a second crontab with the subject's name on the spare host.
    fn with_rival(mut self, time: i64, schedule: Schedule) -> Self {
        let rival = Rival { schedule, starts_together: time == START };
        self.versions.extend(rival_versions(self.subject(), rival, 1));
        self.rival = Some(rival);
        let host = self.skews.len() - 1;
        self.start(time, host, 1)
    }
}

fn overtaken_retries() -> Plan {
    let line = Line::plain(SUBJECT, Schedule::Seconds(10));
    let line = Line { retries: 3, retry_delay: 5 * SECOND, at_most: 2 * MINUTE, ..line };
    Plan::written(line, Incident::None, 1, 1100).troubled(Trouble::Overruns, 0, 720)
}

fn dead_nightly_fleet() -> Plan {
    let plan = Plan::written(Line::plain(SUBJECT, Schedule::NIGHTLY), Incident::DeadFleet, 1, DAY + 150);
    plan.stop(-20, 0, Stop::Kill).lull(800, DAY + START).start(DAY + START, 0, 0)
}

fn weekly_hang() -> Plan {
    let week = 7 * DAY;
    let plan = Plan::written(Line::plain(SUBJECT, Schedule::WEEKLY), Incident::None, 1, week + 4000);
    plan.rest(150, week + START).troubled(Trouble::Hangs { length: 64 * MINUTE, succeeds: true }, week, week)
}

fn fixed_unnamed_line() -> Plan {
    let plan = Plan::written(Line { form: Form::Unnamed, ..EVERY_FIVE_MINUTES }, Incident::Fix, 1, 800);
    plan.troubled(Trouble::Fails, 0, 600).step(100, Step::Reload { host: 0, version: 1 })
}

/// The clocks of the host and of the monitor are ahead by these seconds.
fn wrong_clocks(host: i64, monitor: i64) -> Plan {
    let plan = Plan::written(UNEVEN, Incident::None, 1, 5100).rest(1500, 4700);
    Plan { skews: vec![host * SECOND, 0], monitor_skew: monitor * SECOND, ..plan }
}

/// The job is first known 85 s before its first firing, and its limit of 90 s ends during that run.
fn added_late_in_gap() -> Plan {
    Plan::written(Line { work: 25 * SECOND, ..UNEVEN }, Incident::None, 0, 1500).start(1115, 0, 0)
}

/// A job without a standby is added, and loses its first firing, during an outage that is too short for an alert.
fn added_in_outage() -> Plan {
    let line = Line { form: Form::Unnamed, overlap: 2, ..Line::plain(SUBJECT, Schedule::NIGHTLY) };
    let plan = Plan::written(line, Incident::Outage, 0, DAY + 150).lull(1200, DAY + START);
    plan.step(-15, Step::Outage { length: 50 * SECOND, hangs: false }).start(-10, 0, 0)
}

/// The store never learns of the first failure, so that uses up no retry.
fn failure_in_outage() -> Plan {
    let line =
        Line { work: 4 * SECOND, retries: 1, retry_delay: MINUTE, ..Line::plain(SUBJECT, Schedule::NIGHTLY) };
    let plan = Plan::written(line, Incident::Outage, 2, DAY + 150).troubled(Trouble::Fails, 0, 0);
    plan.step(2, Step::Outage { length: 6 * MINUTE, hangs: false }).lull(1200, DAY + START)
}

fn loss_and_takeover() -> Plan {
    let line = Line { work: 2 * MINUTE, ..Line::plain(SUBJECT, Schedule::NIGHTLY) };
    Plan::written(line, Incident::Outage, 2, 900).step(10, Step::Outage { length: MINUTE, hangs: true })
}

fn restart_in_cooldown() -> Plan {
    let line = Line { at_least: 12 * MINUTE, ..EVERY_FIVE_MINUTES };
    let plan = Plan::written(line, Incident::ShortRestart, 1, 1600).stop(321, 0, CLEANLY).start(363, 0, 0);
    Plan { program: Program::Library, ..plan }
}

/// The second firing waits for the cooldown of the first, and both its schedulers are replaced meanwhile.
fn deployment_in_uneven_cooldown() -> Plan {
    let line = Line { at_least: 3 * MINUTE, overdue: 0, ..UNEVEN };
    let plan = Plan::written(line, Incident::Deployment, 2, 2000);
    let plan = plan.stop(1298, 0, CLEANLY).start(1309, 0, 0).stop(1320, 1, CLEANLY).start(1331, 1, 0);
    Plan { program: Program::BlockingLibrary, ..plan }
}

/// A restart stops the first firing's run, whose cooldown lasts until the second firing has superseded it.
fn stop_before_cooldown() -> Plan {
    let line = Line { at_least: 3 * MINUTE, work: 4 * SECOND, overdue: 0, ..UNEVEN };
    Plan::written(line, Incident::ShortRestart, 1, 2000).stop(1202, 0, CLEANLY).start(1248, 0, 0)
}

/// The firing at 300 waits for the run before it, which a restart stops 80 s before the next firing.
fn restart_during_overrun() -> Plan {
    let hangs = Trouble::Hangs { length: 10 * MINUTE, succeeds: true };
    let plan = Plan::written(EVERY_FIVE_MINUTES, Incident::ShortRestart, 1, 1300).troubled(hangs, 0, 0);
    plan.stop(520, 0, CLEANLY).start(525, 0, 0)
}

/// The run for 300 starts at 450, and is killed after the next firing has come.
fn death_after_waiting() -> Plan {
    let plan = Plan::written(Line { work: 450 * SECOND, ..EVERY_FIVE_MINUTES }, Incident::DeadFleet, 1, 2400);
    plan.stop(617, 0, Stop::Kill).start(1680, 0, 0)
}

fn withdrawn_canary() -> Plan {
    let plan = Plan::written(Line { form: Form::Unnamed, ..UNEVEN }, Incident::Canary, 1, 1500);
    plan.start(1113, 1, 1).stop(1198, 1, CLEANLY)
}

/// The lease of the dead run outlasts three firings.
fn death_with_long_ttl() -> Plan {
    let line = Line { work: 20 * SECOND, ttl: 4 * MINUTE, ..EVERY_MINUTE };
    Plan::written(line, Incident::HostDeath, 2, 900).step(10, Step::KillRunner(Victim::Newest))
}

/// The monitor finds the death while a takeover may still come. The next firing succeeds within a minute of an outage.
fn death_before_outage() -> Plan {
    let line = Line { work: 20 * SECOND, ttl: 3 * SECOND, ..Line::plain(SUBJECT, Schedule::Every(2)) };
    let plan = Plan::written(line, Incident::DeadFleet, 1, 900).stop(-10, 0, CLEANLY).start(30, 0, 0);
    let outage = Step::Outage { length: 10 * SECOND, hangs: false };
    plan.stop(45, 0, Stop::Kill).step(110, outage).start(121, 0, 0)
}

/// The run for 30 dies just before an outage. The next firing fails, the one after it supersedes the retry, and succeeds.
fn death_before_lost_retry() -> Plan {
    let line = Line::plain(SUBJECT, Schedule::Seconds(30));
    let line = Line { work: 4 * SECOND, ttl: 15 * SECOND, retries: 3, retry_delay: 5 * SECOND, ..line };
    let plan = Plan::written(line, Incident::HostDeath, 2, 900).troubled(Trouble::Fails, 30, 60);
    let outage = Step::Outage { length: 40 * SECOND, hangs: false };
    plan.step(31, Step::KillRunner(Victim::Newest)).step(32, outage)
}

/// Blocking work reaches its time limit, and keeps the lock until the store has forgotten its attempt. The next firing is quick.
fn lease_outlasts_attempt() -> Plan {
    let line = Line { work: 100, ttl: 4 * MINUTE, at_most: 20 * SECOND, overdue: 0, ..UNEVEN };
    let line = Line { retries: 3, retry_delay: MINUTE, ..line };
    let plan = Plan::written(line, Incident::None, 1, 2000).troubled(Trouble::Overruns, 1200, 1200);
    Plan { program: Program::BlockingLibrary, ..plan }
}

/// Host 0 has run the firing at 0 alone. The clock of host 1 is ahead, so it gets the next one.
fn death_beside_sibling(victim: Victim) -> Plan {
    let line = Line { work: 90 * SECOND, overlap: 10, ..EVERY_MINUTE };
    let plan =
        Plan::written(line, Incident::HostDeath, 1, 900).start(30, 1, 0).step(70, Step::KillRunner(victim));
    Plan { skews: vec![0, SECOND], ..plan }
}

fn shared_name() -> Plan {
    Plan::written(EVERY_MINUTE, Incident::None, 1, 600).with_rival(START, EVERY_MINUTE.schedule)
}

fn dead_owner_beside_rival() -> Plan {
    let plan =
        Plan::written(EVERY_FIVE_MINUTES, Incident::DeadFleet, 1, 1700).with_rival(-80, Schedule::Every(2));
    plan.stop(30, 0, Stop::Kill).start(1400, 0, 0).step(1400, Step::Reload { host: 1, version: 2 })
}
