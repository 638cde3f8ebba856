//! Stands for the `leasehold run` that a scheduler starts for one try, or that the system's cron starts.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use leasehold::history::{RecordText, SkipReason};
use leasehold::jobs::schedule::Firing;
use leasehold::jobs::{
    self, Begun, Cause, Claimant, Conditions, FollowUp, Grant, Halt, HeldLease, Phase, Requested, RunEnd,
    RunSpec, Runner, SavedAttempt, Terms, Warning, WorkResult,
};
use leasehold::{Error, Lease, Leasehold, Lock, LockName, Lost, Result};

use super::guard::KilledRun;
use super::{Exit, settings};
use crate::jobs::fleet::duration;
use crate::jobs::fleet::fault::Milestone;
use crate::jobs::fleet::link::Link;
use crate::jobs::fleet::work::{Started, Work};

pub(super) struct Child {
    pub(super) work: Rc<Work>,
    pub(super) link: Arc<Link>,
    /// What its guard knows, from the start of the work until the release.
    pub(super) for_guard: Rc<RefCell<Option<KilledRun>>>,
}

struct OwnLease(RefCell<Option<Lease>>);

/// Claims the lock as the command does: it takes over its scheduler's placeholder, if there is one.
struct ChildsClaim<'a> {
    client: &'a Leasehold,
    link: &'a Link,
    firing: Option<&'a Firing>,
    name: &'a LockName,
    lock: Lock,
}

/// The child has been told to stop.
struct Signal;

impl Claimant for ChildsClaim<'_> {
    type Lease = Lease;
    type Stop = Signal;

    async fn take_lease(&self, _terms: &Terms<'_>) -> Result<Lease, Halt<Signal>> {
        let acquire = async {
            if let Some(firing) = self.firing
                && let Some(lease) = firing.take_over(self.client, self.name, &self.lock).await?
            {
                return Ok(lease);
            }
            self.lock.attempt().await
        };
        self.supervise(Phase::Claim, Box::pin(acquire)).await
    }

    fn grant(&self, lease: &Lease) -> Grant {
        Grant { runner: Runner::of(self.client, lease.token(), lease.ttl()), held_for: None }
    }

    fn check(&self, lease: &Lease) -> Result<(), Lost> {
        lease.check().map(drop)
    }

    async fn hand_over(&self, _lease: &mut Lease) -> Result<()> {
        Ok(())
    }

    async fn give_back(&self, lease: Lease, _error: Option<&Error>) {
        drop(lease.unused().release().await);
    }

    fn abandon(&self, lease: Lease) -> Box<dyn Send> {
        Box::new(lease.unused())
    }

    fn warn(&self, _warning: Warning) {}

    async fn supervise<T>(
        &self,
        phase: Phase,
        requests: impl Future<Output = Result<T>>,
    ) -> Result<T, Halt<Signal>> {
        if phase == Phase::Withdraw {
            return Ok(requests.await?);
        }
        Ok(self.link.stopped.run_until_cancelled(requests).await.ok_or(Halt::Stop(Signal))??)
    }
}

impl Child {
    /// Makes the try for the JSON of a firing.
    pub(super) async fn run(&self, client: &Leasehold, firing: &str) -> Exit {
        self.link.reach(Milestone::Fired);
        let Some((firing, spec)) = self.read_firing(firing) else {
            self.link.fail("a child cannot read its firing");
            return Exit::Failed;
        };
        self.drive(client, Requested::new(spec), Some(&firing)).await
    }

    /// Makes the attempts of a run. One that has no `firing` has no scheduler, so it stands by and records its skip itself.
    pub(super) async fn drive(
        &self,
        client: &Leasehold,
        mut run: Requested,
        firing: Option<&Firing>,
    ) -> Exit {
        let name = run.spec().name().clone();
        let ttl = match firing {
            Some(firing) if !self.work.line.states_ttl => firing.default_ttl(),
            Some(_) | None => duration(self.work.line.ttl),
        };
        let lock = match self.work.line.overlap {
            0 => client.lock(&name),
            places => client.semaphore(&name, places),
        };
        let lock = run.spec().settings().apply_to(lock.ttl(ttl), client);
        let claim = ChildsClaim { client, link: &self.link, firing, name: &name, lock };
        loop {
            let conditions = Conditions::new(client.clock().now(), ttl);
            let (started, lease) = match run.begin(client, &claim, conditions).await {
                Begun::Started(started, lease) => (*started, lease),
                Begun::Skipped(skipped, cause) => {
                    let reason = match cause {
                        Cause::Refused(refusal) => refusal.reason(),
                        Cause::Busy(_) => SkipReason::Busy,
                        Cause::Stopped(Signal) => return Exit::Clean,
                        Cause::Failed(..) | Cause::TimedOut { .. } => return Exit::Failed,
                    };
                    if firing.is_none() {
                        drop(
                            skipped.record(client, client.owner(), RecordText::skipped(reason)).write().await,
                        );
                    }
                    return Exit::Clean;
                }
            };
            let end = Box::pin(self.work(client, firing, &started, &lease)).await;
            let finished = Box::pin(started.finish(client, &end, &OwnLease(RefCell::new(Some(lease))))).await;
            self.for_guard.take();
            drop(finished.record.write().await);
            if end.work == WorkResult::Succeeded && finished.lost.is_none() {
                return Exit::Clean;
            }
            match finished.follow_up {
                FollowUp::Retry { run: next, .. } => run = next,
                FollowUp::None | FollowUp::Final(_) => return Exit::Failed,
            }
        }
    }

    async fn work(
        &self,
        client: &Leasehold,
        firing: Option<&Firing>,
        run: &jobs::Started,
        lease: &Lease,
    ) -> RunEnd {
        let not_started =
            |work| RunEnd { took: None, lease: lease.check().map(drop), ..RunEnd::new(work, Duration::ZERO) };
        // A store that is down has no ticket for the guard, which then leaves the lease to expire.
        let ticket = lease.ticket().await.ok();
        if lease.check().is_err() {
            return not_started(WorkResult::StoppedForLoss);
        }
        if self.link.stopped.is_cancelled() {
            return not_started(WorkResult::Stopped);
        }
        let began = client.clock().now();
        let owner = client.owner().clone();
        let saved = serde_json::to_string(&(SavedAttempt::of(run), firing)).unwrap_or_default();
        self.for_guard.replace(Some(KilledRun { saved, owner, token: lease.token(), began, ticket }));
        let start = run.spec().slot().and_then(|slot| slot.start_micros());
        let period_start = start.map(|start| UNIX_EPOCH + Duration::from_micros(start));
        let run = Started { lease, attempt: run.number(), period_start, outer: None };
        let work = tokio::select! {
            biased;
            () = self.link.stopped.cancelled() => WorkResult::Stopped,
            _ = lease.lost() => WorkResult::StoppedForLoss,
            result = self.work.execute(&self.link, run) => {
                if result.is_ok() { WorkResult::Succeeded } else { WorkResult::Failed }
            }
        };
        let mut end = RunEnd::new(work, client.clock().now().since(began));
        end.lease = lease.check().map(drop);
        if work == WorkResult::Stopped && firing.is_some() {
            end.details.error = Some(RecordText::STOPPED.to_owned());
        }
        end
    }

    fn read_firing(&self, json: &str) -> Option<(Firing, RunSpec)> {
        let firing: Firing = serde_json::from_str(json).ok()?;
        let settings = settings::resolve(&self.work.line, Some(&firing)).ok()?;
        let spec = firing.spec(LockName::parse(&self.work.line.job()).ok()?, Vec::new(), settings);
        Some((firing, spec))
    }
}

impl HeldLease for OwnLease {
    async fn release_with(&self, cooldown: Option<(Duration, String)>) -> Result<()> {
        let Some(lease) = self.0.take() else { return Ok(()) };
        match cooldown {
            Some((cooldown, note)) => lease.unused().release_with_cooldown(cooldown, &note).await,
            None => lease.release().await,
        }
    }

    fn abandon(&self) {
        self.0.take();
    }
}
