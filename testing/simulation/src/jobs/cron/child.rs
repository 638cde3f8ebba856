//! Stands for the `leasehold run` that a scheduler starts for one try.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use leasehold::config::LockSettings;
use leasehold::jobs::schedule::Firing;
use leasehold::jobs::{Attempt, HeldLease, JobSettings, Refusal, Rules, RunEnd, Runner, WorkResult};
use leasehold::{Error, Lease, Leasehold, Result};

use super::guard::KilledRun;
use super::{Command, Exit, Line, Started};
use crate::jobs::link::Link;
use crate::jobs::plan::Milestone;

pub(super) struct Child<C> {
    pub(super) line: Rc<Line<C>>,
    pub(super) link: Arc<Link>,
    /// What its guard knows, from the start of the work until the release.
    pub(super) for_guard: Rc<RefCell<Option<KilledRun>>>,
}

struct OwnLease(RefCell<Option<Lease>>);

impl<C: Command> Child<C> {
    /// Makes the try for the JSON of a firing.
    pub(super) async fn run(&self, client: &Leasehold, firing: &str) -> Exit {
        self.link.reach(Milestone::Fired);
        let Some((firing, attempt)) = self.line.read_firing(firing) else {
            self.link.fail("a child cannot read its firing");
            return Exit::Failed;
        };
        match Box::pin(self.begin(client, &firing, &attempt)).await {
            Ok(Some(lease)) => Box::pin(self.perform(client, firing, &attempt, lease)).await,
            Ok(None) | Err(Error::Busy(_)) => Exit::Clean,
            Err(_) => Exit::Failed,
        }
    }

    async fn begin(&self, client: &Leasehold, firing: &Firing, attempt: &Attempt) -> Result<Option<Lease>> {
        let Line { name, ttl, .. } = &*self.line;
        let lock = attempt.settings().apply_to(client.lock(name).ttl(*ttl), client);
        let requested = client.clock().now();
        let acquire = async || {
            if attempt.stand_by(client, *ttl, requested).await?.is_some() {
                return Ok(None);
            }
            match firing.take_over(client, name, &lock).await? {
                Some(lease) => Ok(Some(lease)),
                None => lock.attempt().await.map(Some),
            }
        };
        loop {
            let lease = match self.link.stopped.run_until_cancelled(Box::pin(acquire())).await {
                Some(Ok(Some(lease))) => lease,
                None | Some(Ok(None)) => return Ok(None),
                Some(Err(error)) if attempt.stays_after(client, &error) => continue,
                Some(Err(error)) => return Err(error),
            };
            let runner = Runner { owner: client.owner(), token: lease.token(), retry_for: *ttl };
            let started = attempt.start(client, runner, || lease.check().is_ok()).await;
            if matches!(started, Ok(None)) {
                return Ok(Some(lease));
            }
            if started.is_err() {
                attempt.withdraw(client, *ttl).await;
            }
            drop(lease.unused().release().await);
            if !matches!(started?, Some(Refusal::Postponed)) {
                return Ok(None);
            }
        }
    }

    async fn perform(&self, client: &Leasehold, firing: Firing, attempt: &Attempt, lease: Lease) -> Exit {
        let runner = Runner { owner: client.owner(), token: lease.token(), retry_for: self.line.ttl };
        let end = Box::pin(self.work(client, firing, attempt, &lease)).await;
        let finished = attempt.finish(client, runner, &end, &OwnLease(RefCell::new(Some(lease)))).await;
        self.for_guard.take();
        drop(finished.record.write().await);
        if end.work == WorkResult::Succeeded && finished.lost.is_none() { Exit::Clean } else { Exit::Failed }
    }

    async fn work(&self, client: &Leasehold, firing: Firing, attempt: &Attempt, lease: &Lease) -> RunEnd {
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
        let saved = serde_json::to_string(&(attempt.save(), firing)).unwrap_or_default();
        self.for_guard.replace(Some(KilledRun { saved, owner, token: lease.token(), began, ticket }));
        let start = attempt.slot().and_then(|slot| slot.start_micros());
        let period_start = start.map(|start| UNIX_EPOCH + Duration::from_micros(start));
        let run = Started { lease, attempt: attempt.number(), period_start };
        let work = tokio::select! {
            biased;
            () = self.link.stopped.cancelled() => WorkResult::Stopped,
            _ = lease.lost() => WorkResult::StoppedForLoss,
            has_succeeded = self.line.command.execute(&self.link, run) => {
                if has_succeeded { WorkResult::Succeeded } else { WorkResult::Failed }
            }
        };
        RunEnd { lease: lease.check().map(drop), ..RunEnd::new(work, client.clock().now().since(began)) }
    }
}

impl<C> Line<C> {
    fn read_firing(&self, json: &str) -> Option<(Firing, Attempt)> {
        let firing: Firing = serde_json::from_str(json).ok()?;
        let options = firing.apply_to(self.options.clone()).ok()?;
        let settings = JobSettings::resolve(options, &LockSettings::default(), Rules::Command).ok()?;
        let attempt = firing.attempt(self.name.clone(), Vec::new(), settings);
        Some((firing, attempt))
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
