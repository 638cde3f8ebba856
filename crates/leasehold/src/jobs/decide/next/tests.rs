//! Each row has what a run finds, and what it does next.

use leasehold_core::{ClaimId, Entry, Holder, LockMode, LockName, MarkerKind, Note, Owner, Token};

use super::*;
use crate::config::{LockSettings, Wait};
use crate::engine::options::JITTER;
use crate::jobs::decide::observations::{PreviousAttempt, Watching};
use crate::jobs::outcome::AttemptEnd::{Failed, Lost, Stopped, Succeeded};
use crate::jobs::settings::JobOptions;
use crate::markers::Work;

const LIBRARY: FirstTry = FirstTry::Always;
const COMMAND: FirstTry = FirstTry::WithoutStandby;
const SERVICE: FirstTry = FirstTry::Never;
const TTL: Duration = Duration::from_secs(30);
const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;

fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// A daily job with one retry after 60 s. Its lock is free, and the store has nothing about it.
#[derive(Clone)]
struct Case {
    facts: Facts,
    observations: Observations,
    settings: JobSettings,
    role: Role,
    now: BootTime,
}

/// A `leasehold run` that has just begun to stand by for an hour.
fn standby() -> Case {
    case(COMMAND, HOUR)
}

fn scheduler() -> Case {
    standby().with(|case| case.role = Role::Scheduler)
}

/// A scheduler that starts this long after a firing of a known schedule, and may catch up six hours.
fn starting(late: u64) -> Case {
    late_with(Grace::Always, late, 6 * HOUR)
}

fn late_with(grace: Grace, late: u64, catch_up: u64) -> Case {
    scheduler().with(|case| {
        case.observations.late_start = Some(LateStart { by: secs(late), catch_up: secs(catch_up), grace });
        case.facts.was_scheduled = true;
    })
}

fn case(first_try: FirstTry, standby: u64) -> Case {
    let options = JobOptions {
        once: "daily".parse().ok(),
        standby: Some(secs(standby)),
        retries: Some(1),
        first_try,
        ..JobOptions::default()
    };
    let settings = JobSettings::resolve(options, &LockSettings::default()).unwrap();
    let now = BootTime::from_nanos(0).after(secs(10 * DAY));
    let mut observations = Observations::default();
    observations.marker.lifetime = secs(2 * DAY);
    if watches(&observations, &settings) {
        observations.standby = Some(Watching { since: now, ttl: TTL, after_firing: Duration::ZERO });
    }
    Case {
        facts: Facts { lock: LockState::Free, ..Facts::default() },
        observations,
        settings,
        role: Role::Caller,
        now,
    }
}

fn marker(age: u64) -> Marker {
    Marker {
        kind: MarkerKind::Once,
        name: LockName::parse("a").unwrap(),
        key: String::new(),
        by: String::new(),
        text: String::new(),
        lasting: secs(DAY),
        age: secs(age),
    }
}

impl Case {
    fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    fn work(&self) -> Work {
        self.settings.once.as_ref().unwrap().slot(0).work()
    }

    fn text(&self, number: u32, end: Option<AttemptEnd>) -> AttemptText {
        let is_death = matches!(end, None | Some(Lost));
        let (failures, losses) = if is_death { (0, number - 1) } else { (number - 1, 0) };
        let count = Count { number, failures, losses, is_takeover: false };
        let holder = "web-1/7/a".to_owned();
        AttemptText { work: self.work(), token: number.into(), count, holder, end, reaches_limit: false }
    }

    /// Adds the attempt with this number and token, which has ended `ago`. Those before it have ended in the same way.
    fn attempt(self, number: u32, end: Option<AttemptEnd>, ago: u64) -> Self {
        let text = self.text(number, end);
        self.with(|case| {
            case.facts.attempts.push(StoredAttempt { text, marker: marker(ago), relation: Relation::Same })
        })
    }

    /// Adds a marker of the previous firing's attempt, which was stored `ago`.
    fn earlier_attempt(self, end: Option<AttemptEnd>, ago: u64) -> Self {
        let attempt =
            StoredAttempt { text: self.text(1, end), marker: marker(ago), relation: Relation::Earlier };
        self.with(|case| case.facts.attempts.push(attempt))
    }

    /// The caller's own first attempt has failed `ago`, which the store has missed.
    fn own_failure(self, ago: u64) -> Self {
        let previous =
            PreviousAttempt { text: self.text(1, Some(Failed)), ended_at: self.now.before(secs(ago)) };
        self.attempt(1, None, ago + 1).with(|case| {
            case.observations.standby =
                Some(Watching { since: previous.ended_at, ttl: TTL, after_firing: secs(0) });
            case.observations.previous = Some(previous);
        })
    }

    fn held(self, token: u64, work: Option<Relation>) -> Self {
        let entry = Entry {
            id: ClaimId::from_bytes([0; 16]),
            owner: Owner::default(),
            lock_mode: LockMode::EXCLUSIVE,
            upgrade_to: None,
            mode_sequence: 0,
            note: Note::NONE,
            token: Token::new(token),
            tenure: 1,
            age: secs(10),
            renewed: Duration::ZERO,
            renewals: 0,
            left: TTL,
            ttl: TTL,
        };
        let holder = Holder::of(&entry, &Owner::default()).unwrap();
        self.lock(LockState::Held(Box::new(holder))).with(|case| case.facts.holders_work = work)
    }

    fn lock(self, lock: LockState) -> Self {
        self.with(|case| case.facts.lock = lock)
    }

    fn done(self) -> Self {
        self.with(|case| case.facts.marker = Some(marker(1)))
    }

    fn paused(self) -> Self {
        self.with(|case| case.facts.pause = Some((LockName::parse("a").unwrap(), marker(1))))
    }

    fn broken(self, token: u64) -> Self {
        self.with(|case| case.facts.broken.push(token))
    }

    fn superseded(self) -> Self {
        self.with(|case| case.facts.is_superseded = true)
    }

    fn requested(self) -> Self {
        self.with(|case| case.observations.is_requested = true)
    }

    fn skipped(self, skipped: SkipReason, after_token: u64, after_end: bool) -> Self {
        let skip = SkippedFiring { work: self.work(), skipped, after_token, after_end };
        self.with(|case| case.facts.skips.push(skip))
    }

    /// Looks once, and lets this time pass. The lock is then free.
    fn after(mut self, time: u64) -> Self {
        self.next();
        self.now = self.now.after(secs(time));
        self.facts.attempts.iter_mut().for_each(|attempt| attempt.marker.age += secs(time));
        self.lock(LockState::Free).with(|case| case.facts.holders_work = None)
    }

    fn in_outage(self) -> Self {
        self.with(|case| case.observations.is_in_outage = true)
    }

    fn next(&mut self) -> String {
        let Self { facts, observations, settings, role, now } = self;
        observations.note_look(Duration::ZERO, TTL, *now);
        observations.update(facts, settings, *now);
        match next(facts, observations, settings, *role, *now) {
            Next::Claim(count) => format!("claim {}", count.number),
            Next::Close(attempt, end) => format!("close {} as {end:?}", attempt.text.token),
            Next::Wait(until) if until.since(*now) > secs(DAY) => "wait".to_owned(),
            Next::Wait(until) => format!("wait {}", until.since(*now).as_secs()),
            Next::Skip(Refusal::GaveUp(why)) => format!("{why:?}").split(' ').take(1).collect(),
            Next::Skip(refusal) => refusal.reason().to_string(),
            Next::Pass { why: Passed::Settled } => "pass".to_owned(),
            Next::Pass { why: Passed::Missed } => "missed".to_owned(),
            Next::Pass { why: Passed::NotInForce } => "not in force".to_owned(),
        }
    }
}

#[track_caller]
fn check<const N: usize>(rows: [(&str, Case, &str); N]) {
    for (situation, mut case, expected) in rows {
        assert_eq!(case.next(), expected, "{situation}");
    }
}

#[test]
fn a_standby_follows_the_last_attempt() {
    let same = Some(Relation::Same);
    check([
        ("nothing has run", standby(), "claim 1"),
        ("it is done", standby().done().held(1, same), "done"),
        ("it is running", standby().attempt(1, None, 5).held(1, same), "wait 3600"),
        ("it outlasts the standby", standby().after(HOUR).held(1, same), "claim 1"),
        ("other work holds the lock", standby().held(1, Some(Relation::Other)), "wait 3600"),
        ("it was stopped", standby().attempt(1, Some(Stopped), 0), "claim 2"),
        ("it has lost its lease", standby().attempt(2, Some(Lost), 0), "claim 3"),
        ("it has died three times", standby().attempt(3, Some(Lost), 0), "NoTakeoverLeft"),
        ("it has left no ending", standby().attempt(1, None, 50), "close 1 as Vanished"),
        ("its retry is not due", standby().attempt(1, Some(Failed), 20), "wait 40"),
        ("its retry is due", standby().attempt(1, Some(Failed), 60), "claim 2"),
        ("its retry is too late", case(COMMAND, 30).attempt(1, Some(Failed), 0), "OutOfTime"),
        ("its retry has failed", standby().attempt(2, Some(Failed), 0), "NoRetryLeft"),
        ("it was broken", standby().attempt(1, None, 5).broken(1), "Broken"),
        ("its marker is missing", standby().after(9).attempt(1, Some(Succeeded), 5), "done"),
        ("its marker has expired", standby().attempt(1, Some(Succeeded), HOUR), "claim 1"),
        ("a later period has run", standby().superseded(), "Superseded"),
        ("its request is repeated", standby().attempt(2, None, 1).lock(LockState::Own(2)), "claim 2"),
        ("even in a pause", standby().attempt(2, None, 1).lock(LockState::Own(2)).paused(), "claim 2"),
        ("an enclosing run holds it", standby().paused().lock(LockState::Enclosing), "claim 1"),
    ]);
}

#[test]
fn a_run_without_an_ending_is_given_time_and_is_judged_by_its_limit() {
    let exited = |process: &str| {
        scheduler().attempt(1, None, 50).with(|case| case.observations.exited_well = Some(process.to_owned()))
    };
    let at_limit = |case: &mut Case| case.facts.attempts[1].text.reaches_limit = true;
    check([
        ("an outage has just ended", standby().attempt(1, None, 50).in_outage(), "wait 30"),
        (
            "a TTL has passed since",
            standby().attempt(1, None, 50).in_outage().after(30),
            "close 1 as Vanished",
        ),
        ("it was the scheduler's own success", exited("web-1/7/"), "pass"),
        ("another try has exited", exited("web-1/8/"), "close 1 as Vanished"),
        ("the ending is known", standby().attempt(1, Some(Stopped), 0).in_outage(), "claim 2"),
        ("the holder stored no attempt", standby().held(5, None).after(1).in_outage(), "wait 30"),
        ("that holder was broken", standby().held(5, None).after(1).broken(5), "BlockerBroken"),
        ("other work was broken", standby().held(5, Some(Relation::Other)).after(1).broken(5), "claim 1"),
        (
            "it had reached its limit",
            standby().attempt(1, None, 9).attempt(1, None, 3).with(at_limit),
            "close 1 as Failed",
        ),
    ]);
}

#[test]
fn a_caller_that_has_failed_leaves_the_retry_to_others_for_a_while() {
    let on_host = |host: &str| {
        let http = case(SERVICE, HOUR).attempt(1, Some(Failed), 60);
        http.with(|case| case.observations.host = Some(host.to_owned()))
    };
    let cooldown = LockState::Cooldown(secs(5));
    check([
        ("the retry is due", standby().own_failure(60), "wait 15"),
        ("nobody has made it", standby().own_failure(75), "claim 2"),
        ("a cooldown has delayed it", standby().own_failure(90).lock(cooldown.clone()).after(7), "wait 13"),
        ("that cooldown was ended early", standby().own_failure(90).lock(cooldown).after(2), "wait 15"),
        ("the standby is nearly over", case(COMMAND, 70).own_failure(60), "wait 5"),
        ("it has no standby", case(COMMAND, 0).own_failure(60), "claim 2"),
        ("it has the lease", standby().own_failure(60).lock(LockState::Own(9)), "claim 2"),
        ("the same host asks again", on_host("web-1"), "wait 15"),
        ("another host asks", on_host("web-2"), "claim 2"),
    ]);
}

#[test]
fn the_others_look_after_a_pause_before_a_caller_that_has_failed_takes_the_retry() {
    for ttl in [1, 30, 120, 180, HOUR].map(secs) {
        let paused = |case: Case| {
            case.paused().with(|case| case.observations.standby.as_mut().unwrap().ttl = ttl).after(0)
        };
        let slowest = |case: &Case| look_interval(&case.observations, ttl).mul_f64(1.0 + JITTER);
        let other = paused(scheduler().attempt(1, Some(Failed), 60));
        let mut failed = paused(scheduler().own_failure(60));
        // The pause ends just before the next look of the failed caller, and just after a look of the other.
        failed.now = failed.now.after(slowest(&failed));
        failed.facts.pause = None;
        failed.next();
        let decision = next(&failed.facts, &failed.observations, &failed.settings, failed.role, failed.now);
        let Next::Wait(until) = decision else { panic!("{ttl:?}: {decision:?}") };
        assert!(until.since(failed.now) > slowest(&other), "{ttl:?}");
        assert!(until.since(failed.now) < START_ALLOWANCE, "{ttl:?}");
        assert_eq!(slowest(&failed), slowest(&other), "{ttl:?}");
    }
}

#[test]
fn a_triggered_firing_is_not_superseded_and_outlasts_a_pause() {
    let triggered = || scheduler().requested().with(|case| case.observations.is_triggered = true);
    check([
        ("a later firing has run", triggered().superseded(), "claim 1"),
        ("its retry is due after that", triggered().superseded().attempt(1, Some(Failed), 60), "claim 2"),
        ("it has no retry left", triggered().attempt(2, Some(Failed), 600), "NoRetryLeft"),
        ("a pause has begun", triggered().paused(), "wait"),
        ("it is done", triggered().done(), "done"),
    ]);
}

#[test]
fn a_retry_without_a_standby_waits_only_for_what_its_failure_has_left() {
    let retry = || case(COMMAND, 0).own_failure(60).with(|case| case.settings.at_least = secs(80));
    check([
        ("its delay", case(COMMAND, 0).own_failure(20), "wait 40"),
        ("its cooldown", retry().lock(LockState::Cooldown(secs(20))), "wait 20"),
        ("another's cooldown", retry().lock(LockState::Cooldown(secs(HOUR))), "claim 1"),
        ("its unreleased lease", retry().held(1, Some(Relation::Same)), "wait 1"),
        ("another's lease", retry().held(2, None), "claim 1"),
    ]);
    let Case { observations, settings, now, .. } = retry();
    assert_eq!(
        stays_until(&observations, &settings, Role::Caller, true),
        Some(now.after(secs(20) + START_ALLOWANCE))
    );
    assert_eq!(stays_until(&observations, &settings, Role::Caller, false), None);
}

#[test]
fn earlier_attempts_bind_a_first_try_as_each_front_end_was_released() {
    let spent = |rules, standby| case(rules, standby).attempt(2, Some(Failed), 0).lock(LockState::Own(9));
    check([
        ("a library", spent(LIBRARY, HOUR), "claim 3"),
        (
            "a library that has watched it",
            case(LIBRARY, HOUR).after(1).attempt(2, Some(Failed), 0),
            "NoRetryLeft",
        ),
        ("a library in a later period", case(LIBRARY, HOUR).superseded(), "claim 1"),
        ("that has waited out an outage", case(LIBRARY, HOUR).superseded().in_outage(), "Superseded"),
        ("the command", spent(COMMAND, 0), "claim 3"),
        ("the command with a standby", spent(COMMAND, HOUR), "NoRetryLeft"),
        ("the service", spent(SERVICE, 0), "NoRetryLeft"),
        ("the service before a retry", case(SERVICE, 0).attempt(1, Some(Failed), 0), "wait 60"),
    ]);
}

#[test]
fn a_pause_ends_a_standby_but_only_delays_a_schedulers_retry() {
    check([
        ("a standby", standby().attempt(1, Some(Failed), 60).paused(), "paused"),
        ("nothing has begun", scheduler().paused(), "paused"),
        ("other work holds the lock", scheduler().held(1, None).paused(), "paused"),
        (
            "it is running",
            scheduler().attempt(1, None, 5).held(1, Some(Relation::Same)).paused(),
            "wait 3600",
        ),
        ("a retry is due", scheduler().attempt(1, Some(Failed), 60).paused(), "wait 3600"),
        ("the standby is over", scheduler().attempt(1, Some(Failed), 60).after(HOUR).paused(), "paused"),
        ("it is done", scheduler().done().paused(), "done"),
        ("an operator has asked for it", starting(0).requested().paused(), "wait"),
    ]);
}

#[test]
fn a_starting_scheduler_does_what_a_running_one_would() {
    let is_new = |case: &mut Case| case.facts.was_scheduled = false;
    let marks_at_start = |case: &mut Case| case.settings.recovery = None;
    let short_marker = |case: &mut Case| case.observations.marker.lifetime = secs(600);
    let ran_out = |case: Case, after_end| case.skipped(SkipReason::Busy, 1, after_end);
    check([
        ("within the grace", starting(59).with(is_new), "claim 1"),
        ("the job is new", starting(61).with(is_new), "pass"),
        ("within the catch-up", starting(6 * HOUR), "claim 1"),
        ("too late", starting(7 * HOUR), "missed"),
        ("too late and paused", starting(7 * HOUR).paused(), "pass"),
        ("too late, but begun", starting(7 * HOUR).attempt(1, Some(Stopped), 9), "claim 2"),
        ("too late, but asked for", starting(7 * HOUR).requested(), "claim 1"),
        ("a later period has run", starting(61).superseded(), "pass"),
        ("a fast clock has run it", starting(HOUR).attempt(1, Some(Succeeded), 2), "pass"),
        ("its marker may have expired", starting(HOUR).with(marks_at_start).with(short_marker), "pass"),
        ("a pause has skipped it", starting(HOUR).skipped(SkipReason::Paused, 0, false), "pass"),
        ("a running one agrees", scheduler().skipped(SkipReason::Paused, 0, false), "pass"),
        ("unless asked for", starting(0).skipped(SkipReason::Paused, 0, false).requested(), "claim 1"),
        ("its blocker was broken", starting(HOUR).skipped(SkipReason::GaveUp, 0, false), "pass"),
        ("a running one keeps its standby", scheduler().skipped(SkipReason::Busy, 0, false), "claim 1"),
        ("the standby ran out", ran_out(starting(HOUR).attempt(1, None, 99), false), "pass"),
        ("before its retry", ran_out(starting(HOUR).attempt(1, Some(Failed), 99), true), "pass"),
        ("before its failure", ran_out(starting(HOUR).attempt(1, Some(Failed), 99), false), "claim 2"),
        ("before a deployment", ran_out(starting(HOUR).attempt(1, Some(Stopped), 99), false), "claim 2"),
    ]);
}

#[test]
fn a_firing_that_has_waited_for_the_previous_run_is_not_too_late() {
    let after_firing = |case: &mut Case| case.observations.standby.as_mut().unwrap().after_firing = secs(600);
    let late = || late_with(Grace::IfInForce, 600, 0).with(after_firing).earlier_attempt(None, HOUR);
    let running = || late().held(1, Some(Relation::Earlier));
    let stopped = || late().earlier_attempt(Some(Stopped), 5);
    let cooldown = |time| late().with(|case| case.settings.at_least = secs(time));
    check([
        ("that run was stopped", stopped(), "claim 1"),
        ("it has ended after the firing", late().earlier_attempt(Some(Succeeded), 599), "claim 1"),
        ("it had ended before", late().earlier_attempt(Some(Succeeded), 601), "missed"),
        ("it goes on", running(), "wait 3600"),
        ("it has died meanwhile", running().after(700), "claim 1"),
        ("another holder has the lock", late().held(2, Some(Relation::Other)), "missed"),
        ("its cooldown has outlasted the firing", cooldown(HOUR - 599), "claim 1"),
        ("its cooldown was over", cooldown(HOUR - 601), "missed"),
        ("the job has no standby", stopped().with(|case| case.settings.recovery = None), "missed"),
        ("the schedule is new", stopped().with(|case| case.facts.was_scheduled = false), "pass"),
        ("the standby has run out", stopped().skipped(SkipReason::Busy, 0, false), "pass"),
    ]);
}

#[test]
fn a_marker_that_may_have_come_and_gone_stops_a_run() {
    let is_over = |case: &mut Case| case.facts.is_slot_over = true;
    let waits_to_start = |case: &mut Case| {
        case.settings.recovery = None;
        case.settings.wait = Some(Wait::Forever);
        case.settings.once.as_mut().unwrap().after = OnceAfter::Start;
    };
    let waiter = || case(COMMAND, 0).with(waits_to_start).with(is_over);
    let forgotten = |case: &mut Case| case.facts.marker = None;
    check([
        ("reads were close enough", waiter().after(DAY).lock(LockState::Own(1)), "claim 1"),
        ("reads were too far apart", waiter().after(3 * DAY).lock(LockState::Own(1)), "Unverified"),
        ("it has expired since", waiter().done().after(DAY).with(forgotten), "done"),
        ("it was removed early", waiter().done().after(1).with(forgotten), "claim 1"),
    ]);
}

#[test]
fn a_line_runs_no_firing_from_before_it_was_there() {
    let is_new = |case: &mut Case| case.facts.was_scheduled = false;
    let plain = |late| late_with(Grace::IfInForce, late, HOUR);
    let reloaded = |catch_up| late_with(Grace::Never, 5, catch_up);
    let started_before_edit = |looks| {
        starting(4 * HOUR).with(|case| {
            case.facts.has_started_before_edit = true;
            case.observations.looks = looks;
        })
    };
    let removed = || scheduler().with(|case| case.observations.is_leaving = true);
    check([
        ("a known plain line", late_with(Grace::IfInForce, 5, 0), "claim 1"),
        ("a new one", plain(5).with(is_new), "not in force"),
        ("a new one within its catch-up", plain(600).with(is_new), "not in force"),
        ("a new one long after", plain(2 * HOUR).with(is_new), "pass"),
        ("a reload has added it", reloaded(0), "pass"),
        ("the same with a catch-up", reloaded(HOUR).with(is_new), "pass"),
        ("another scheduler had it then", reloaded(HOUR), "claim 1"),
        ("its work was stopped", reloaded(0).with(is_new).attempt(1, Some(Stopped), 1), "claim 2"),
        ("an earlier schedule may have just started it", started_before_edit(0), "wait 0"),
        ("that run's markers have expired", started_before_edit(1), "pass"),
        ("a removed line was due", removed(), "claim 1"),
        ("its work has begun", removed().attempt(1, Some(Stopped), 1), "pass"),
    ]);
}
