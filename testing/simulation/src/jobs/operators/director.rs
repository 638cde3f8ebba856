//! Makes the incident of each period happen, and reads the list of jobs and the history, as an operator would.

use std::cell::RefCell;
use std::error::Error;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::{join, join_all, try_join3};
use leasehold::history::RecordText;
use leasehold::jobs;
use leasehold::{JobRun, Ledger as _, LockName, RecordId, Token};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::plan::{Incident, LEAD, MAX_SKEW, NAME, PERIOD, Plan, Restart};
use crate::jobs::calendar::{DAY, SECOND, timestamp};
use crate::jobs::fleet::crontab::Version;
use crate::jobs::fleet::journal::{Ending, Journal, Record, Run};
use crate::jobs::fleet::operator::Operator;
use crate::jobs::fleet::process::{Call, Handle, Launch, Program, Stop};
use crate::jobs::fleet::stage::{self, Stage};
use crate::jobs::fleet::{Acted, duration, millis};

/// When a pause or a plain lock begins that comes before the firing on every host. Like the next four, it counts from
/// the firing.
const BEFORE_FIRING: i64 = -MAX_SKEW - 10 * SECOND;
const FORGET_AT: i64 = 150 * SECOND;
const TRIGGER_AT: i64 = 140 * SECOND;
const RUN_BY_HAND_AT: i64 = 230 * SECOND;
const LIST_AT: i64 = PERIOD + BEFORE_FIRING - 5 * SECOND;
const SHORT_PAUSE: i64 = 30 * SECOND;
/// A scheduler finishes a run in progress first.
const RETIRE: Stop = Stop::Drain(DAY);

struct Director {
    plan: Rc<Plan>,
    stage: Arc<Stage>,
    operator: Operator,
    /// The version that the next process of each host gets.
    versions: RefCell<Vec<usize>>,
    /// One for each process of the journal.
    processes: RefCell<Vec<Handle>>,
}

/// Runs the plan with these restarts, and returns what has happened. Work that has outlasted its lease counts as lost.
pub(super) fn play(plan: &Rc<Plan>, restarts: &[Restart]) -> Result<Journal, Box<dyn Error>> {
    let mut journal = stage::play(plan.seed, plan.periods[0].at - LEAD, async |stage| {
        let director = Rc::new(Director {
            plan: plan.clone(),
            stage: stage.clone(),
            operator: Operator::new(stage, "desk", 0)?,
            versions: RefCell::new(vec![0; plan.skews.len()]),
            processes: RefCell::default(),
        });
        if plan.is_scheduled() {
            for host in 0..plan.skews.len() {
                spawn_local(director.clone().keep_scheduler_up(host));
            }
        }
        let periods = join_all((0..plan.periods.len()).map(|period| director.direct(period)));
        join(periods, director.restart_idle(restarts)).await;
        director.read_history().await
    })?;
    for run in &mut journal.runs {
        if run.lost_at.is_some() && matches!(run.ending, Ending::Succeeded | Ending::Failed) {
            run.ending = Ending::Lost;
        }
    }
    Ok(journal)
}

impl Director {
    fn start(&self, host: usize, program: Program, firing: i64) -> Handle {
        let number = self.versions.borrow()[host];
        let version = Version::of(number, &[self.plan.line(number, firing)]);
        let skew = self.plan.skews[host];
        let launch = Launch { program, version, host, is_container: false, skew, fault: None };
        let process = launch.start(&self.stage, self.plan.clone());
        self.processes.borrow_mut().push(process.clone());
        process
    }

    async fn keep_scheduler_up(self: Rc<Self>, host: usize) {
        let program = if self.plan.has_children() {
            Program::Launcher
        } else if self.plan.ignores_cancellation {
            Program::BlockingLibrary
        } else {
            Program::Library
        };
        loop {
            self.start(host, program, self.stage.now()).exit().await;
        }
    }

    fn stop(&self, process: usize, how: Stop) {
        self.processes.borrow()[process].signal(how);
    }

    /// Returns the latest process of a host.
    fn process_on(&self, host: usize) -> usize {
        self.stage.journal().processes.iter().rposition(|process| process.host == host).unwrap_or_default()
    }

    /// Replaces the schedule in a host's file with the other one.
    fn edit_schedule(&self, host: usize) {
        self.versions.borrow_mut()[host] ^= 1;
    }

    async fn restart_idle(&self, restarts: &[Restart]) {
        for Restart { at, host } in restarts {
            self.stage.sleep_until(*at).await;
            let process = self.process_on(*host);
            let is_working = self.stage.journal().runs_of(process).any(|run| run.to >= *at);
            if !is_working {
                self.stop(process, RETIRE);
            }
        }
    }

    /// Plays one period.
    async fn direct(self: &Rc<Self>, period: usize) {
        let at = self.plan.periods[period].at;
        self.stage.sleep_until(at - LEAD).await;
        self.call_on_all_hosts(at, at);
        // An incident does not happen if its run never starts.
        let acted = timeout(duration(LEAD + LIST_AT), Box::pin(self.act(period))).await;
        self.note_error(acted.unwrap_or(Ok(())));
        self.stage.sleep_until(at + LIST_AT).await;
        self.note_error(self.operator.list_jobs().await);
    }

    fn note_error(&self, acted: Acted) {
        let describe = |error| format!("{}: an operator has failed: {error}", timestamp(self.stage.now()));
        self.stage.journal().errors.extend(acted.err().map(describe));
    }

    /// Lets each host call the job when its clock shows `time`, unless it has a scheduler.
    fn call_on_all_hosts(self: &Rc<Self>, firing: i64, time: i64) {
        if self.plan.is_scheduled() {
            return;
        }
        let call = if self.plan.ignores_cancellation { Call::Blocking } else { Call::Command };
        for (host, skew) in self.plan.skews.iter().copied().enumerate() {
            let director = self.clone();
            spawn_local(async move {
                director.stage.sleep_until(time - skew).await;
                director.start(host, Program::Call(call, firing), firing);
            });
        }
    }

    async fn act(self: &Rc<Self>, period: usize) -> Acted {
        let stage = &self.stage;
        let at = self.plan.periods[period].at;
        match self.plan.periods[period].incident {
            Incident::None | Incident::Overrun | Incident::LongRun => {}
            Incident::Kill => self.stop(self.during_first_run(at).await.process, Stop::Kill),
            Incident::Deployment { edits_schedule } => {
                self.during_first_run(at).await;
                for host in 0..self.plan.skews.len() {
                    if edits_schedule {
                        self.edit_schedule(host);
                    }
                    self.stop(self.process_on(host), Stop::Cancel);
                }
            }
            Incident::Edit { host, after } => {
                stage.sleep_until(at + after).await;
                self.edit_schedule(host);
                self.stop(self.process_on(host), RETIRE);
            }
            Incident::OutageAtSuccess { length, is_for_all, hangs } => {
                let run = stage.run_where(|run| run.firing == at && run.ending == Ending::Succeeded).await;
                self.cut_off(run.to - SECOND / 10, length, (!is_for_all).then_some(run.process), hangs).await;
            }
            Incident::OutageAtRetry { length, hangs } => {
                let run = self.during_first_run(at).await;
                self.cut_off(run.to + SECOND, length, None, hangs).await;
            }
            Incident::PauseAtFiring { until } => {
                stage.sleep_until(at + BEFORE_FIRING).await;
                self.pause(at + until, async { Ok(()) }).await?;
            }
            Incident::PauseAtRetry => {
                let run = self.during_first_run(at).await;
                self.pause(run.to + SHORT_PAUSE, async { Ok(()) }).await?;
            }
            Incident::Forget { is_paused } => {
                stage.sleep_until(at + FORGET_AT).await;
                let forget = Box::pin(self.forget(at));
                if is_paused { self.pause(stage.now() + SHORT_PAUSE, forget).await? } else { forget.await? }
            }
            Incident::Trigger { again, kills } => {
                stage.sleep_until(at + TRIGGER_AT).await;
                Box::pin(self.trigger(at, again, kills)).await?;
            }
            Incident::Break => self.break_lease(self.during_first_run(at).await.token).await?,
            Incident::Blocker { until, is_broken } => {
                stage.sleep_until(at + BEFORE_FIRING).await;
                Box::pin(self.block(at + until, is_broken)).await?;
            }
            Incident::RunByHand { period } => {
                stage.sleep_until(at + RUN_BY_HAND_AT).await;
                Box::pin(self.run_by_hand(period)).await?;
            }
        }
        Ok(())
    }

    async fn during_first_run(&self, firing: i64) -> Run {
        let run = self.stage.run_where(|run| run.firing == firing).await;
        self.stage.sleep_until(run.from + SECOND).await;
        run
    }

    async fn cut_off(&self, from: i64, length: i64, only: Option<usize>, hangs: bool) {
        self.stage.sleep_until(from).await;
        self.stage.cut_off(length, only, hangs);
    }

    /// Does what `leasehold pause` does, then `meanwhile`, and at the time `until` what `leasehold resume` does.
    async fn pause(&self, until: i64, meanwhile: impl Future<Output = Acted>) -> Acted {
        self.operator.pause(NAME).await?;
        meanwhile.await?;
        self.stage.sleep_until(until).await;
        self.operator.resume(NAME).await
    }

    /// Forgets the period. Without schedulers, the hosts then call the job again.
    async fn forget(self: &Rc<Self>, firing: i64) -> Acted {
        let line = self.plan.line(self.versions.borrow()[0], firing);
        self.operator.forget(&line).await?;
        self.call_on_all_hosts(firing, self.stage.now() + MAX_SKEW);
        Ok(())
    }

    /// Makes two equal requests, and checks their result. For a period that is done, only those with `again` may be taken.
    async fn trigger(&self, firing: i64, again: bool, kills: bool) -> Acted {
        let stage = &self.stage;
        let name = LockName::parse(NAME)?;
        let has_succeeded_since = |time: i64| {
            let is_success = |run: &Run| run.firing == firing && run.ending == Ending::Succeeded;
            stage.journal().runs.iter().any(|run| run.from >= time && is_success(run))
        };
        let ask = |again| Box::pin(jobs::trigger(&self.operator.client, &name, None, again));
        let is_done = has_succeeded_since(0);
        if is_done && ask(false).await?.map_err(|refusal| refusal.to_string())?.id.is_some() {
            return Err("a scheduler has taken a request for a firing that is done".into());
        }
        let began = stage.now();
        stage.journal().triggers.push(began);
        // A request may learn of its answer only after the run, so the kill does not wait for that.
        let kill = async {
            if kills {
                let run = stage.run_where(|run| run.from >= began).await;
                stage.sleep_until(run.from + SECOND).await;
                self.stop(run.process, Stop::Kill);
            }
            Ok(())
        };
        let (one, other, ()) = try_join3(ask(again || is_done), ask(again || is_done), kill).await?;
        let one = one.map_err(|refusal| refusal.to_string())?;
        if other.map_err(|refusal| refusal.to_string())?.id != one.id {
            return Err("two equal requests are not one".into());
        }
        let result =
            one.wait(&self.operator.client, &name, duration(LIST_AT - TRIGGER_AT - MAX_SKEW)).await?;
        let is_right = result.is_some_and(|result| result.failure.is_none() == has_succeeded_since(began));
        if is_right { Ok(()) } else { Err("a trigger has reported no result, or the wrong one".into()) }
    }

    async fn break_lease(&self, token: u64) -> Acted {
        let token = Token::new(token).ok_or("the token is invalid")?;
        let broken = self.operator.client.break_lease_now(NAME, token).await?;
        Ok(broken.map(drop).ok_or("there was no lease to break")?)
    }

    async fn block(&self, until: i64, is_broken: bool) -> Acted {
        let lease = self.operator.client.lock(NAME).acquire().await?;
        self.stage.journal().blocks.push(self.stage.now()..until);
        self.stage.sleep_until(until).await;
        if is_broken { self.break_lease(lease.token().get()).await } else { Ok(lease.release().await?) }
    }

    async fn run_by_hand(&self, period: Option<&str>) -> Acted {
        let job = period.into_iter().fold(self.operator.client.job(NAME), |job, period| job.period(period));
        let work = async |run: &JobRun| {
            let now = self.stage.now();
            self.stage.journal().runs_by_hand.push(run.token().get());
            self.stage.journal().blocks.push(now..now + SECOND);
            sleep(duration(SECOND)).await;
            Ok::<(), ()>(())
        };
        Ok(job.run(work).await.map(drop)?)
    }

    async fn read_history(&self) -> Acted {
        let name = LockName::parse(NAME)?.within(self.operator.client.namespace())?;
        let records = self.stage.store.records(Some(&name), RecordId::default(), usize::MAX).await?;
        let rows = records.iter().filter_map(|(_, record)| {
            let text = RecordText::of(record);
            Some(Record {
                at: self.stage.now() - millis(record.age),
                token: text.token,
                outcome: text.outcome.map(|it| it.to_string())?,
                reason: text.reason.map(|it| it.to_string()),
            })
        });
        self.stage.journal().history = rows.collect();
        Ok(())
    }
}
