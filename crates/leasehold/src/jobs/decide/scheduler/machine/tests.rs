//! Each row has a machine, what happens to it, and what it does next.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, ConfigError, LockName, Marker, MarkerKind};

use super::*;
use crate::config::LockSettings;
use crate::config::period::Zone;
use crate::jobs::decide::scheduler::firings::Firings;
use crate::jobs::decide::scheduler::line::ScheduledJob;
use crate::jobs::facts::attempts::Count;
use crate::jobs::settings::{JobOptions, JobSettings};

const HOUR: u64 = 3600;
/// A firing of the hourly job, in seconds. All other times of these tests count from it.
const FIRING: u64 = 500_000 * HOUR;

fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn wall(seconds: u64) -> u64 {
    micros(secs(FIRING + seconds))
}

fn seconds_of(time: u64) -> u64 {
    time / 1_000_000 - FIRING
}

/// An hourly job whose schedulers stand by until the next firing.
fn hourly() -> ScheduledJob {
    standing_by_for(None)
}

fn standing_by_for(seconds: Option<u64>) -> ScheduledJob {
    let options =
        JobOptions { once: "hourly".parse().ok(), standby: seconds.map(secs), ..JobOptions::default() };
    ScheduledJob {
        name: LockName::parse("report").unwrap(),
        also: Vec::new(),
        settings: JobSettings::resolve(options, &LockSettings::default()).unwrap(),
        excludes_standby: false,
        ttl: secs(30),
        firings: Firings::of_crontab("0 * * * *", &Zone::default()).unwrap(),
        catch_up: Duration::ZERO,
        task: None,
        siblings: Arc::default(),
        overrun_advice: "",
        line: None,
    }
}

fn without_standby() -> ScheduledJob {
    ScheduledJob { excludes_standby: true, ..hourly() }
}

struct Machine {
    line: Line,
    calendar: Calendar,
    position: Position,
    state: State,
    now: Now,
    /// The actions since the last event that a test has passed.
    actions: Vec<String>,
}

impl Machine {
    /// A scheduler that starts this many seconds after the firing.
    fn new(job: ScheduledJob, late: u64) -> Self {
        Self {
            line: Line::new(job).unwrap(),
            calendar: Calendar::default(),
            position: Position::new(wall(late)),
            state: State::Idle,
            now: Now { wall: wall(late), boot: BootTime::from_nanos(0).after(secs(late)) },
            actions: Vec::new(),
        }
    }

    fn after(mut self, seconds: u64) -> Self {
        self.now =
            Now { wall: self.now.wall + micros(secs(seconds)), boot: self.now.boot.after(secs(seconds)) };
        self
    }

    /// Passes an event, and completes each action that needs neither time nor an answer of the store.
    fn on(mut self, mut event: Event) -> Self {
        self.actions.clear();
        loop {
            let mut context =
                Context { line: &self.line, calendar: &mut self.calendar, position: &mut self.position };
            let (state, action) = step(self.state, event, self.now, &mut context);
            self.state = state;
            self.actions.push(describe(&action));
            event = match action {
                Action::TakeUp { registers, .. } => Event::TakenUp { has_registered: registers },
                Action::BeginStandby(_)
                | Action::Report(_)
                | Action::Close(_)
                | Action::StoreResult { .. } => Event::Done,
                _ => return self,
            };
        }
    }

    fn sees(self, next: Next, newest_token: u64) -> Self {
        self.on(Event::Watched(Box::new(WatchResult { next: Ok(next), newest_token, has_read: true })))
    }

    fn sees_outage(self, has_read: bool) -> Self {
        self.on(Event::Watched(Box::new(WatchResult { next: Err(error()), newest_token: 0, has_read })))
    }

    fn sees_free_lock(self) -> Self {
        self.sees(Next::Claim(Count::FIRST), 0)
    }

    fn gives_up(self, why: GiveUp) -> Self {
        self.sees(Next::Skip(Refusal::GaveUp(why)), 0)
    }

    fn fails(self) -> Self {
        self.on(Event::TryEnded(TryResult::Exited { pid: 7, code: 2 }))
    }

    fn launches(self) -> Self {
        self.on(Event::Launching { can_take_over: true })
    }
}

fn describe(action: &Action) -> String {
    let word = |is_set: bool, text: &'static str| if is_set { text } else { "" };
    match action {
        Action::Nothing => "nothing".to_owned(),
        Action::Poll { registers, .. } => format!("poll{}", word(*registers, " and register")),
        Action::Sleep(time) => format!("sleep {time:?}"),
        Action::TakeUp { warning, registers } => {
            let warning = warning.as_ref().map(|it| format!(" {}", describe_warning(it))).unwrap_or_default();
            format!("take up{warning}{}", word(*registers, " and register"))
        }
        Action::BeginStandby(terms) => {
            let late = terms.late_start.map(|late| format!(" {:?} late", late.by)).unwrap_or_default();
            let flags = [word(terms.is_requested, " requested"), word(terms.has_failed, " failed")].concat();
            format!("begin {:?}{late}{flags}", terms.standby.unwrap_or_default())
        }
        Action::Watch { until } => format!("watch until {}", seconds_of(*until)),
        Action::Look => "look".to_owned(),
        Action::FindRequests { .. } => "find requests".to_owned(),
        Action::BackOff { backoff, record } => {
            let record = record.as_ref().and_then(|text| text.error.as_ref());
            let record = record.map(|error| format!("record {error} and ")).unwrap_or_default();
            format!("{record}back off {:?}", backoff.limit(backoff.delay))
        }
        Action::Report(report) => {
            let warning = report.warning.as_ref().map(describe_warning);
            let skip = report.skip.as_ref().map(|reason| format!("store {reason:?}"));
            let record = report.record.as_ref().and_then(|text| text.reason.as_ref());
            let parts = [warning, skip, record.map(|reason| format!("record {reason:?}"))];
            parts.into_iter().flatten().collect::<Vec<_>>().join(" and ")
        }
        Action::Offer { is_last, is_earlier } => {
            format!("offer{}{}", word(*is_last, " last"), word(*is_earlier, " earlier"))
        }
        Action::ClaimPlaceholder { ttl } => format!("claim {ttl:?}"),
        Action::Start => "start".to_owned(),
        Action::TrustProcess(pid) => format!("trust {pid}"),
        Action::Close(requests) => format!("close{}", word(!requests.is_empty(), " with requests")),
        Action::StoreResult { result, .. } => {
            format!("result {}", result.failure.as_deref().unwrap_or("done"))
        }
        Action::End => "end".to_owned(),
    }
}

fn describe_warning(warning: &Warning) -> String {
    match warning {
        Warning::Outage(_) => "warn outage".to_owned(),
        Warning::MayHaveMissed { .. } => "warn may have missed".to_owned(),
        Warning::Delayed { from, to } => format!("warn skips {} to {}", seconds_of(*from), seconds_of(*to)),
        Warning::Missed { .. } => "warn missed".to_owned(),
        Warning::NotInForce { .. } => "warn not in force".to_owned(),
        Warning::BlockerBroken { .. } => "warn broken".to_owned(),
        Warning::GaveUp(_) => "warn".to_owned(),
    }
}

fn error() -> Error {
    ConfigError::new("the store is down").into()
}

fn marker() -> Marker {
    Marker {
        kind: MarkerKind::Once,
        name: LockName::parse("report").unwrap(),
        key: String::new(),
        by: String::new(),
        text: String::new(),
        lasting: secs(HOUR),
        age: Duration::ZERO,
    }
}

fn done() -> Next {
    Next::Skip(Refusal::Done(marker()))
}

fn paused(is_done: bool) -> Next {
    Next::Skip(Refusal::Paused { name: marker().name, pause: marker(), is_done })
}

fn found(ids: &[&str]) -> Event {
    Event::Polled(Ok(ids.iter().map(|id| RequestId((*id).to_owned())).collect()))
}

/// A machine that has taken up the firing this many seconds late.
fn starting(job: ScheduledJob, late: u64) -> Machine {
    Machine::new(job, late).on(Event::Resume)
}

fn standing_by() -> Machine {
    starting(hourly(), 0)
}

/// A machine that stands by for a job with a standby of ten minutes.
fn briefly() -> Machine {
    starting(standing_by_for(Some(600)), 0)
}

fn trying() -> Machine {
    standing_by().sees_free_lock()
}

/// A machine that polls, after it has found its firing done.
fn idle() -> Machine {
    standing_by().sees(done(), 1)
}

/// The machine of a request for the firing, made this many seconds after it. The request expires after two hours.
fn triggered(job: ScheduledJob, late: u64) -> Machine {
    let trigger = Trigger { id: "id".to_owned(), is_rerun: false, is_earlier: false };
    Machine::new(job, late).on(Event::Triggered { trigger, window: wall(0)..wall(late + 2 * HOUR) })
}

#[track_caller]
fn check<const ROWS: usize>(rows: [(Machine, &str); ROWS]) {
    for (row, (machine, expected)) in rows.into_iter().enumerate() {
        assert_eq!(machine.actions.join(", "), expected, "row {row}");
    }
}

#[test]
fn a_firing_is_late_only_if_the_scheduler_was_not_up_for_it() {
    let asleep = || idle().on(found(&[]));
    check([
        (standing_by(), "take up and register, begin 3600s, watch until 3660"),
        (starting(hourly(), 600), "take up and register, begin 3000s 600s late, watch until 3660"),
        (briefly(), "take up and register, begin 600s, watch until 3660"),
        (starting(without_standby(), 0), "take up, begin 0ns, offer last"),
        (starting(without_standby(), 30), "take up, begin 0ns 30s late, watch until 3600"),
        (asleep().after(HOUR + 60).on(Event::Done), "take up and register, begin 3540s, watch until 7260"),
        (
            asleep().after(HOUR + 61).on(Event::Done),
            "take up and register, begin 3539s 61s late, watch until 7260",
        ),
        (
            trying().after(2 * HOUR + 600).on(Event::TryEnded(TryResult::Succeeded)),
            "close, take up warn skips 3600 to 7200 and register, begin 3000s, watch until 10860",
        ),
    ]);
}

#[test]
fn a_clock_that_is_set_back_repeats_no_firing() {
    let mut machine = idle().on(found(&[]));
    machine.now.wall -= micros(secs(600));
    check([(machine.on(Event::Done), "poll")]);
}

#[test]
fn an_idle_loop_polls_with_the_others_and_backs_off_in_an_outage() {
    let failed = |machine: Machine| machine.on(Event::Polled(Err(error())));
    check([
        (idle(), "close, poll"),
        (idle().after(10).on(found(&[])), "sleep 20s"),
        (starting(without_standby(), 0).on(Event::Resume), "close, poll and register"),
        (failed(idle()), "warn outage, back off 1s"),
        (failed(failed(idle()).on(Event::Done)), "warn outage, back off 2s"),
        (failed(idle().after(HOUR)), "warn outage, back off 1ms"),
        (idle().after(HOUR).on(Event::Overtaken), "take up and register, begin 3600s, watch until 7260"),
    ]);
}

#[test]
fn a_request_of_forget_makes_the_firing_due_once_more() {
    let reopened = || idle().after(600).on(found(&["a"]));
    check([
        (reopened(), "take up, begin 3000s 0ns late requested, watch until 3600"),
        (reopened().sees(done(), 2), "close with requests, poll"),
        (reopened().sees(done(), 2).on(found(&["a"])), "sleep 30s"),
        (reopened().sees_outage(true), "warn outage, back off 1s"),
    ]);
}

#[test]
fn a_skip_is_stored_only_if_the_attempts_do_not_show_its_reason() {
    let missed = || starting(hourly(), 600).sees(Next::Pass { why: Passed::Missed }, 0);
    check([
        (standing_by().sees(paused(false), 0), "store Paused and record Paused, close, poll"),
        (standing_by().sees(paused(true), 0), "close, poll"),
        (standing_by().sees(Next::Pass { why: Passed::Settled }, 0), "close, poll"),
        (
            standing_by().gives_up(GiveUp::BlockerBroken),
            "warn broken and store GaveUp and record GaveUp, close, poll",
        ),
        (standing_by().gives_up(GiveUp::Unverified), "warn and store GaveUp and record GaveUp, close, poll"),
        (standing_by().gives_up(GiveUp::NoRetryLeft { attempts: 1 }), "warn and record GaveUp, close, poll"),
        (standing_by().gives_up(GiveUp::OutOfTime), "warn and record GaveUp, close, poll"),
        (briefly().gives_up(GiveUp::OutOfTime), "warn and store GaveUp and record GaveUp, close, poll"),
        (briefly().after(600).sees_free_lock(), "offer last"),
        (briefly().after(600).sees_free_lock().on(Event::Resume), "store Busy, close, poll"),
        (missed(), "find requests"),
        (missed().on(found(&[])), "warn missed and record Missed, close, poll"),
        (missed().on(found(&["a"])), "close, poll"),
    ]);
}

#[test]
fn an_outage_uses_up_only_a_standby_that_has_begun() {
    let late = || starting(standing_by_for(Some(600)), 30).after(600);
    check([
        (briefly().sees_outage(true), "warn outage, back off 1s"),
        (briefly().after(600).sees_outage(true), "warn may have missed, close, poll"),
        (late().sees_outage(true), "warn may have missed, close, poll"),
        (late().sees_outage(false), "warn outage, back off 1s"),
        (late().sees_outage(false).on(Event::Done), "begin 600s 30s late, watch until 3660"),
        (starting(without_standby(), 60).sees_outage(false), "offer last"),
        (starting(without_standby(), 61).sees_outage(false), "warn outage, back off 1s"),
        (
            late().sees_outage(false).after(2970).on(Event::Done),
            "close, take up, begin 600s, watch until 7260",
        ),
    ]);
}

#[test]
fn a_try_that_stores_no_attempt_delays_the_next_and_is_recorded_if_it_fails_twice() {
    let again = |machine: Machine| machine.on(Event::Done).sees_free_lock();
    let once = || trying().fails().sees_free_lock();
    let twice = || again(once()).fails().sees_free_lock();
    check([
        (trying().after(600).fails(), "begin 3000s failed, watch until 3660"),
        (trying().fails().sees(Next::Claim(Count::FIRST), 1), "offer"),
        (once(), "back off 1s"),
        (again(once()), "offer"),
        (twice(), "record could not start: exit 2 and back off 2s"),
        (again(twice()).fails(), "nothing"),
        (again(twice()).fails().on(Event::Resume).sees_free_lock(), "back off 4s"),
        (trying().on(Event::Resume).sees_free_lock(), "back off 1s"),
        (trying().after(HOUR).fails(), "nothing"),
    ]);
}

/// The look before the try has found the lock free, and then the attempt of a run that had taken it meanwhile.
#[test]
fn standing_by_after_a_lost_race_counts_towards_the_delay_of_the_next_try() {
    let retries_after = |machine: Machine, seconds| {
        machine.on(Event::Resume).after(seconds).sees(Next::Claim(Count::FIRST), 1)
    };
    let lost = || standing_by().sees(Next::Claim(Count::FIRST), 1);
    check([
        (retries_after(lost(), 0), "back off 1s"),
        (retries_after(lost(), 1), "offer"),
        (retries_after(retries_after(lost(), 40), 1), "back off 2s"),
        (retries_after(lost(), 40).launches(), "start"),
        (retries_after(lost().fails(), 40), "back off 1s"),
    ]);
}

#[test]
fn work_that_has_succeeded_here_is_never_repeated() {
    check([
        (trying().on(Event::TryEnded(TryResult::Succeeded)), "close, poll"),
        (trying().on(Event::TryEnded(TryResult::Exited { pid: 7, code: 0 })), "trust 7"),
        (trying().on(Event::TryEnded(TryResult::Unknown)).on(Event::Resume), "watch until 3660"),
    ]);
}

#[test]
fn a_placeholder_leaves_the_others_time_for_the_firing() {
    let of = |job| starting(job, 0).sees_free_lock().launches();
    let lost = || trying().launches().on(Event::Claimed { is_busy: true });
    let mut almost_over = trying();
    almost_over.now.boot = almost_over.now.boot.after(secs(HOUR) - Duration::from_millis(600));
    check([
        (trying().launches(), "claim 10s"),
        (of(ScheduledJob { ttl: secs(2), ..hourly() }), "claim 2s"),
        (trying().after(HOUR - 6).launches(), "claim 2s"),
        (almost_over.launches(), "start"),
        (of(ScheduledJob { also: vec![marker().name], ..hourly() }), "start"),
        (starting(without_standby(), 0).launches(), "start"),
        (trying().on(Event::Launching { can_take_over: false }), "start"),
        (trying().fails().sees_free_lock().on(Event::Done).sees_free_lock().launches(), "start"),
        (trying().launches().on(Event::Claimed { is_busy: false }), "start"),
        (lost(), "nothing"),
        (lost().on(Event::Resume).sees_free_lock(), "offer"),
    ]);
}

#[test]
fn a_try_that_has_waited_for_its_turn_starts_only_if_it_is_still_worthwhile() {
    let delayed = || trying().on(Event::Delayed);
    check([
        (delayed(), "look"),
        (delayed().sees_free_lock(), "start"),
        (delayed().sees_outage(true), "start"),
        (delayed().sees(done(), 1), "nothing"),
        (delayed().sees(paused(false), 0).on(Event::Resume).sees_free_lock(), "offer"),
        (delayed().after(HOUR).sees(done(), 1), "start"),
        (starting(without_standby(), 0).on(Event::Delayed), "start"),
    ]);
}

#[test]
fn the_loop_of_a_trigger_ends_with_a_result_unless_another_scheduler_may_still_pursue_it() {
    let no_retry = GiveUp::NoRetryLeft { attempts: 1 };
    let left = || triggered(hourly(), 600).on(Event::Overtaken);
    check([
        (triggered(hourly(), 600), "begin 7200s requested, watch until 7860"),
        (triggered(hourly(), HOUR).sees_free_lock(), "offer earlier"),
        (triggered(hourly(), 600).gives_up(no_retry), "look"),
        (triggered(hourly(), 600).sees_free_lock().on(Event::TryEnded(TryResult::Succeeded)), "end"),
        (left().sees(done(), 1), "result done, end"),
        (left().gives_up(no_retry), "result attempt 1 failed, and no retry is left, end"),
        (left().sees_free_lock(), "result it could not start before its standby ended, end"),
        (left().sees(Next::Claim(Count::FIRST), 1), "end"),
        (left().sees_outage(true), "end"),
    ]);
    assert!(!left().position.has_finished_request("id"));
    assert!(left().sees(done(), 1).position.has_finished_request("id"));
    assert!(triggered(without_standby(), 600).position.has_finished_request("id"));
}

#[test]
fn a_firing_stays_due_after_an_abandoned_action_and_after_a_reload() {
    let reloaded = |machine: Machine| {
        Machine { state: State::Idle, calendar: Calendar::default(), ..machine }.on(Event::Resume)
    };
    check([
        (standing_by().on(Event::Resume), "watch until 3660"),
        (standing_by().sees_outage(true).on(Event::Resume), "watch until 3660"),
        (trying().launches().on(Event::Resume), "watch until 3660"),
        (reloaded(standing_by().after(600)), "take up and register, begin 3600s, watch until 3660"),
        (reloaded(trying().after(600).fails()), "take up and register, begin 3000s failed, watch until 3660"),
        (reloaded(idle()), "poll and register"),
    ]);
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "does not expect TryEnded")]
fn an_event_that_answers_no_action_is_a_bug() {
    standing_by().fails();
}
