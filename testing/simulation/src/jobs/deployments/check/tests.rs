//! Shows the checker written journals that break its rules. Times are seconds after a whole hour.

use std::collections::BTreeMap;

use super::verify;
use crate::jobs::calendar::{HOUR, SECOND, Schedule};
use crate::jobs::deployments::plan::{LIMIT, Plan};
use crate::jobs::fleet::crontab::{Form, Line};
use crate::jobs::fleet::journal::Ending::{self, Lost, Stopped, Succeeded};
use crate::jobs::fleet::journal::{Health, Journal, Listing, Load, LoadEnd, Log, Pause, Run, Status};

const START: i64 = -200;
const END: i64 = 500;
/// Its only firing in a case is at 0.
const OLD: Line = Line { form: Form::Unnamed, ..Line::plain("task0", Schedule::Every(30)) };
/// It has that firing too.
const EDITED: Line = Line { schedule: Schedule::Every(20), release: 1, ..OLD };
/// It has no firing in a case.
const MOVED: Line = Line { schedule: Schedule::Shifted { first: 15, step: 30 }, ..OLD };

fn at(seconds: i64) -> i64 {
    1_800_000_000_000 + seconds * SECOND
}

/// One host with a crontab.
struct Case {
    plan: Plan,
    journal: Journal,
    job: String,
}

impl Case {
    fn of(lines: &[Line]) -> Self {
        let plan = Plan {
            seed: 0,
            hosts: 1,
            catch_up: 0,
            start: at(START),
            versions: Vec::new(),
            commented_out: BTreeMap::new(),
            empty_file: None,
            other_crontab: None,
            rollouts: Vec::new(),
            canary: None,
            pause: None,
            self_restarts: 0,
            reader_remembers: false,
            single_reads: Vec::new(),
        };
        let journal = Journal { end: at(END), ..Journal::default() };
        Self { plan, journal, job: String::new() }.load(0, START, lines)
    }

    fn load(mut self, process: usize, time: i64, lines: &[Line]) -> Self {
        let is_reload = self.journal.loads.iter().any(|load| load.process == process);
        let version = self.plan.versions.len();
        self.plan.versions.push(lines.to_vec());
        self.journal.loads.push(Load {
            process,
            host: 0,
            version,
            is_reload,
            from: at(time),
            to: at(END),
            end: None,
        });
        if let Some(line) = lines.first() {
            self.job = line.job();
        }
        self
    }

    fn reload(mut self, time: i64, lines: &[Line]) -> Self {
        let process = self.journal.loads.last().unwrap().process;
        self.journal.end_load(process, LoadEnd::Reloaded, at(time));
        self.load(process, time, lines)
    }

    fn restart(mut self, stop: i64, start: i64, lines: &[Line]) -> Self {
        let process = self.journal.loads.last().unwrap().process;
        self.journal.end_load(process, LoadEnd::Stopped, at(stop));
        self.load(process + 1, start, lines)
    }

    /// Adds a run of one second for the firing at 0, under the last load.
    fn run(mut self, time: i64, ending: Ending) -> Self {
        let Load { process, version, .. } = *self.journal.loads.last().unwrap();
        let job = self.job.clone();
        self.journal.runs.push(Run {
            process,
            version,
            job,
            firing: at(0),
            from: at(time),
            to: at(time + 1),
            ending,
            ..Run::default()
        });
        self
    }

    fn ended(mut self, time: i64, end: LoadEnd) -> Self {
        let process = self.journal.loads.last().unwrap().process;
        self.journal.end_load(process, end, at(time));
        self
    }

    /// Has the last load show the job's line as a comment.
    fn commented_out(mut self) -> Self {
        self.plan.commented_out.insert(self.plan.versions.len() - 1, vec![self.job.clone()]);
        self
    }

    /// Has the last scheduler that still runs log a retirement.
    fn retired(mut self, time: i64, reason: &str) -> Self {
        let process = self.journal.loads.iter().rfind(|load| load.end.is_none()).unwrap().process;
        let text = format!("retired {}, because {reason}", self.job);
        self.journal.logs.push(Log { process, at: at(time), text });
        self
    }

    fn catching_up(mut self) -> Self {
        self.plan.catch_up = HOUR;
        self
    }

    fn paused(mut self, from: i64, to: i64) -> Self {
        self.plan.pause = Some(Pause { job: self.job.clone(), time: at(from)..at(to) });
        self
    }

    fn listed(mut self, time: i64, health: Option<Health>) -> Self {
        let jobs = health
            .into_iter()
            .map(|health| (self.job.clone(), Status { health, ..Status::default() }))
            .collect();
        self.journal.listings.push(Listing { at: at(time), jobs });
        self
    }

    #[track_caller]
    fn assert_passes(&self) {
        assert_eq!(verify(&self.plan, &self.journal).violations, [""; 0]);
    }

    #[track_caller]
    fn assert_breaks(&self, rule: &str) {
        let found = verify(&self.plan, &self.journal).violations.join("\n");
        assert!(found.contains(rule), "expected {rule:?}, found {found:?}");
    }
}

#[test]
fn a_firing_of_both_versions_must_complete() {
    let stopped = || Case::of(&[OLD]).run(0, Stopped).restart(1, 100, &[EDITED]);
    stopped().run(100, Succeeded).assert_passes();
    stopped().assert_breaks("never completed");
    stopped().run(200, Succeeded).assert_breaks("long after it was due");
    Case::of(&[OLD]).reload(0, &[EDITED]).assert_breaks("never completed");
    Case::of(&[OLD]).restart(-5, 5, &[EDITED]).assert_breaks("never completed");
    Case::of(&[OLD]).run(0, Lost).run(2, Succeeded).assert_breaks("lost its lease");
}

#[test]
fn a_firing_of_one_version_need_not_complete() {
    Case::of(&[OLD]).run(0, Stopped).restart(1, 2, &[MOVED]).assert_passes();
    Case::of(&[MOVED]).restart(-5, 5, &[OLD]).assert_passes();
}

#[test]
fn no_firing_completes_twice() {
    let done = || Case::of(&[OLD]).run(0, Succeeded);
    done().reload(5, &[EDITED]).run(5, Succeeded).assert_breaks("again after it had completed");
    done().reload(5, &[]).reload(9, &[OLD]).run(9, Succeeded).assert_breaks("again after it had completed");
}

#[test]
fn a_long_downtime_is_caught_up_only_on_request() {
    let late = || Case::of(&[OLD]).restart(-5, 100, &[EDITED]);
    late().assert_passes();
    late().run(100, Succeeded).assert_breaks("too late");
    late().catching_up().assert_breaks("never completed");
    late().catching_up().run(100, Succeeded).assert_passes();
}

#[test]
fn a_firing_from_before_its_line_must_not_run() {
    let with_run = Line { form: Form::Run, ..OLD };
    for case in [
        Case::of(&[]).reload(5, &[OLD]),
        Case::of(&[]).reload(5, &[with_run]),
        Case::of(&[MOVED]).restart(4, 5, &[OLD]),
        Case::of(&[OLD]).restart(-50, -49, &[]).restart(4, 5, &[OLD]),
    ] {
        case.catching_up().run(5, Succeeded).assert_breaks("was not there");
    }
    Case::of(&[]).restart(4, 5, &[with_run]).run(5, Succeeded).assert_passes();
    Case::of(&[OLD]).reload(1, &[MOVED]).run(1, Succeeded).assert_breaks("does not have it");
}

#[test]
fn a_pause_outlasts_a_deployment() {
    let skipped = || Case::of(&[OLD]).paused(-9, 9).restart(20, 21, &[EDITED]);
    skipped().assert_passes();
    skipped().run(21, Succeeded).assert_breaks("a pause had skipped it");
    Case::of(&[OLD])
        .paused(-9, 9)
        .restart(-5, 5, &[EDITED])
        .run(5, Succeeded)
        .assert_breaks("during a pause");
}

#[test]
fn stops_must_back_off_and_raise_an_alert() {
    let stopped = |count: usize| {
        let mut case = Case::of(&[OLD]);
        for time in [0, 2, 4, 6, 8, 10, 21, 42, 83, 164].into_iter().take(count) {
            case = case.run(time, Stopped).restart(time + 1, time + 2, &[OLD]);
        }
        case
    };
    stopped(5).run(19, Succeeded).assert_breaks("long after it was due");
    stopped(6).run(12, Succeeded).assert_breaks("before it was due");
    stopped(10).assert_breaks("never completed");
    stopped(10).run(325, Succeeded).listed(200, Some(Health::Failed)).assert_passes();
    stopped(10).run(325, Succeeded).listed(200, Some(Health::Fine)).assert_breaks("hides the tenth stop");
}

#[test]
fn a_removed_name_must_leave_the_list_quietly() {
    let removed = || Case::of(&[OLD]).run(0, Stopped).restart(1, 1, &[]);
    removed().listed(2, Some(Health::Fine)).retired(3, "it is gone").listed(30, None).assert_passes();
    removed().listed(30, Some(Health::Fine)).assert_breaks("still listed");
    removed().listed(2, Some(Health::Missed)).assert_breaks("after its removal");
    removed().listed(2, Some(Health::Failed)).assert_breaks("after its removal");
}

#[test]
fn a_failure_from_before_the_removal_stands() {
    let removed_at = |time| Case::of(&[OLD]).run(0, Stopped).restart(1, 2, &[MOVED]).restart(time, time, &[]);
    removed_at(100).listed(101, Some(Health::Failed)).assert_passes();
    removed_at(100).listed(101, Some(Health::Missed)).assert_breaks("after its removal");
    removed_at(55).listed(62, Some(Health::Failed)).assert_breaks("after its removal");
}

#[test]
fn a_name_passes_to_another_crontab_within_a_heartbeat() {
    let named = Line { form: Form::Named, ..OLD };
    let removed = |is_moved: bool| {
        let mut case = Case::of(&[named]).load(1, START, &[named]).run(0, Succeeded).reload(10, &[]);
        case.plan.other_crontab = Some(0);
        if is_moved {
            let text = format!("{} now belongs to this crontab, so its line runs", case.job);
            case.journal.logs.push(Log { process: 0, at: at(29), text });
        }
        case.retired(21, "it is gone")
    };
    removed(true).listed(25, None).assert_passes();
    removed(true).listed(35, None).assert_breaks("is missing");
    removed(false).assert_breaks("had to stay");
}

#[test]
fn a_scheduled_job_must_stay_listed_without_an_alert() {
    let done = || Case::of(&[OLD]).run(0, Succeeded);
    done().load(1, 10, &[]).listed(30, Some(Health::Fine)).assert_passes();
    done().load(1, 10, &[]).listed(30, None).assert_breaks("is missing");
    done().reload(10, &[EDITED]).listed(11, None).assert_breaks("is missing");
    done().reload(10, &[EDITED]).listed(30, Some(Health::Missed)).assert_breaks("no work is missing");
}

#[test]
fn a_named_line_has_missed_its_firing_if_the_grace_ends_before_its_review() {
    let named = Line { form: Form::Named, ..OLD };
    let removed_at = |line, time| Case::of(&[line]).restart(-1, time, &[]).listed(61, Some(Health::Missed));
    removed_at(named, 55).assert_passes();
    removed_at(named, 45).assert_breaks("after its removal");
    removed_at(OLD, 55).assert_breaks("after its removal");
}

#[test]
fn a_rollback_after_the_grace_has_missed_the_firing() {
    let rolled_back_at = |time| Case::of(&[OLD]).restart(-5, 5, &[MOVED]).restart(time - 5, time, &[OLD]);
    rolled_back_at(70).listed(80, Some(Health::Missed)).assert_passes();
    rolled_back_at(30).listed(80, Some(Health::Missed)).assert_breaks("no work is missing");
}

#[test]
fn a_named_line_retires_unless_its_limit_guards_it() {
    let named = Line { form: Form::Named, ..OLD };
    let limited = Line { overdue: LIMIT, ..named };
    let removed = |line| Case::of(&[line]).run(0, Succeeded).reload(10, &[]);
    removed(named).listed(90, None).assert_passes();
    removed(named).listed(90, Some(Health::Fine)).assert_breaks("still listed");
    removed(limited).listed(90, Some(Health::Fine)).assert_passes();
    removed(limited).listed(90, None).assert_breaks("is missing");
    removed(limited).commented_out().listed(90, Some(Health::Fine)).assert_breaks("still listed");
}

#[test]
fn an_empty_file_retires_nothing() {
    let mut case = Case::of(&[OLD]).run(0, Succeeded).reload(10, &[]);
    case.plan.empty_file = Some(1);
    case.listed(90, None).assert_breaks("is missing");
}

#[test]
fn only_a_canary_that_has_stopped_retires() {
    let frequent = Line { schedule: Schedule::Every(1), ..OLD };
    let canary = |end| Case::of(&[]).load(1, 10, &[frequent]).ended(20, end);
    canary(LoadEnd::Stopped).listed(90, None).assert_passes();
    canary(LoadEnd::Stopped).listed(30, None).assert_breaks("is missing");
    canary(LoadEnd::Stopped).listed(90, Some(Health::Fine)).assert_breaks("still listed");
    canary(LoadEnd::Killed).listed(300, Some(Health::Missed)).assert_passes();
    canary(LoadEnd::Killed).listed(300, Some(Health::Fine)).assert_breaks("has no alert");
    canary(LoadEnd::Killed).listed(300, None).assert_breaks("is missing");
}

#[test]
fn a_retirement_is_logged_once_with_its_reason() {
    let removed = || Case::of(&[OLD]).run(0, Succeeded).reload(10, &[]).listed(11, Some(Health::Fine));
    removed().listed(30, None).assert_breaks("without a message");
    removed().retired(12, "it is gone").retired(13, "it is gone").assert_breaks("logged twice");
    removed().retired(5, "it is gone").assert_breaks("had to stay");
    removed().commented_out().retired(12, "it is gone").assert_breaks("wrong reason");
    removed().commented_out().retired(12, "its line is commented out").assert_passes();
}
