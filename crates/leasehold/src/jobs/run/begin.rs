//! The one way in which a run begins, for the library, the command and the service: watch, claim, confirm, or withdraw.

use std::ops::ControlFlow;
use std::time::Duration;

use leasehold_core::{BootTime, Error, StoreErrorKind};

use super::busy::Inquiry;
use super::claimant::{AfterFailedWatch, Claimant, Conditions, Grant, Halt, Phase, Sharing, Terms};
use super::requested::Requested;
use super::skipped::{Cause, Skipped};
use super::standby::Standby;
use super::start::{self, Findings};
use super::started::Started;
use super::writes::Writes;
use crate::client::Leasehold;
use crate::config::Wait;
use crate::engine::shared::marker_check::{Finding, MarkerCheck};
use crate::jobs::facts::marker::Progress;
use crate::jobs::kind::RunKind;
use crate::jobs::outcome::Refusal;

/// The pauses before each look for the start marker of a run that has only just got its lease.
const START_PAUSES_MS: [u64; 5] = [50, 100, 200, 400, 800];

/// The result of [`Requested::begin`].
#[derive(Debug)]
#[must_use = "a run that has started must be finished, and a skip must be recorded"]
pub enum Begun<L, S> {
    /// The work must now run under this lease.
    Started(Box<Started>, L),
    /// The work must not run. The run holds no lease, and has withdrawn its start.
    Skipped(Skipped, Cause<S>),
}

impl Requested {
    /// Takes the run's locks and stores its start, or finds why it must be skipped. A job with a standby tries for as long
    /// as that lasts.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped under a lease, the attempt is withdrawn and the lease is released in the background.
    pub async fn begin<C: Claimant>(
        self,
        client: &Leasehold,
        claimant: &C,
        conditions: Conditions,
    ) -> Begun<C::Lease, C::Stop> {
        let mut driver = Driver {
            client,
            claimant,
            conditions,
            inquiry: Inquiry::new(self.spec().clone()),
            standby: self.0,
            waits_since: conditions.since,
            has_lost_lease: false,
        };
        match Box::pin(driver.run()).await {
            Ok((started, lease)) => Begun::Started(started, lease),
            Err(cause) => Begun::Skipped(Skipped::new(driver.standby, driver.inquiry), cause),
        }
    }
}

/// Where a run goes on.
enum Turn<L> {
    Watch,
    Claim,
    Confirm(L),
    /// The claim has confirmed that the slot is not done, and the run has nothing to store.
    HandOver(L),
    Work(Box<Started>, L),
}

/// Takes one run through its turns. Each returns the next, or the cause of the skip.
struct Driver<'a, C> {
    client: &'a Leasehold,
    claimant: &'a C,
    conditions: Conditions,
    standby: Box<Standby>,
    inquiry: Inquiry,
    /// When the last watch ended.
    waits_since: BootTime,
    /// Whether a lease has ended before its work could begin.
    has_lost_lease: bool,
}

#[expect(clippy::result_large_err, reason = "a run has one cause at most, and its callers match on it")]
impl<C: Claimant> Driver<'_, C> {
    async fn run(&mut self) -> Result<(Box<Started>, C::Lease), Cause<C::Stop>> {
        let mut turn = Box::pin(self.claim_at_once()).await?;
        loop {
            turn = match turn {
                Turn::Watch => Box::pin(self.watch()).await?,
                Turn::Claim => Box::pin(self.claim()).await?,
                Turn::Confirm(lease) => Box::pin(self.start(lease, true)).await?,
                Turn::HandOver(lease) => Box::pin(self.start(lease, false)).await?,
                Turn::Work(started, lease) => return Ok((started, lease)),
            };
        }
    }

    /// Watches, claims and confirms in one request, if the run needs only its marker and the store can do that.
    async fn claim_at_once(&mut self) -> Result<Turn<C::Lease>, Cause<C::Stop>> {
        let Self { client, claimant, .. } = *self;
        if !client.client.has_combined_requests() || !self.standby.spec.needs_only_its_marker() {
            return Ok(Turn::Watch);
        }
        let marker_check = self.standby.spec.marker_check(client);
        let terms = Terms { wait: None, marker_check, inquiry: &self.inquiry };
        let lease = claimant.claim_at_once(&terms).await.map_err(|halt| Cause::of(Phase::Claim, halt))?;
        let finding = terms.marker_check.as_deref().and_then(MarkerCheck::take);
        match (lease, finding) {
            (Some(lease), Some(Finding::Unmarked(token))) if token == claimant.grant(&lease).runner.token => {
                Ok(Turn::HandOver(lease))
            }
            // A repeated claim is granted without the check. Abandoning a shared one would leave it held.
            (Some(lease), _) if self.conditions.sharing != Sharing::Own => Ok(Turn::Confirm(lease)),
            (Some(lease), _) => {
                drop(claimant.abandon(lease));
                Ok(Turn::Watch)
            }
            (None, Some(Finding::Marked(marker))) => match self.standby.decide_on(client, &marker) {
                Some(refusal) => Err(Cause::Refused(refusal)),
                None => Ok(Turn::Watch),
            },
            (None, _) => Ok(Turn::Watch),
        }
    }

    /// Reads the facts until a claim is worthwhile.
    async fn watch(&mut self) -> Result<Turn<C::Lease>, Cause<C::Stop>> {
        let Self { client, claimant, conditions, .. } = *self;
        if conditions.sharing == Sharing::Granted {
            return Ok(Turn::Claim);
        }
        let reads = self.reads_before_claim();
        let standby = &mut self.standby;
        let requests = Box::pin(async {
            if !reads {
                Ok(None)
            } else if conditions.may_stay {
                standby.stand_by(client, conditions.ttl, conditions.since).await
            } else {
                standby.check(client).await
            }
        });
        let watched = claimant.supervise(Phase::Watch, requests).await;
        self.waits_since = client.clock().now();
        match watched {
            Ok(None) => Ok(Turn::Claim),
            Ok(Some(refusal)) => Err(Cause::Refused(refusal)),
            Err(Halt::Stop(stop)) => Err(Cause::Stopped(stop)),
            Err(Halt::Error(error)) => match claimant.after_failed_watch(&error).await {
                AfterFailedWatch::Fail => Err(Cause::Failed(Phase::Watch, error)),
                AfterFailedWatch::Repeat => Ok(Turn::Watch),
                AfterFailedWatch::Claim => Ok(Turn::Claim),
            },
        }
    }

    /// Without a wait or a slot, the one read under the lease is enough.
    fn reads_before_claim(&self) -> bool {
        let spec = &self.standby.spec;
        self.conditions.always_queues || spec.settings.wait.is_some() || spec.slot().is_some()
    }

    async fn claim(&mut self) -> Result<Turn<C::Lease>, Cause<C::Stop>> {
        let Self { client, claimant, .. } = *self;
        let mut marker_check = None;
        if self.wait_left().is_some() {
            marker_check = self.standby.spec.marker_check(client);
        }
        let error = loop {
            let terms = Terms { wait: self.wait_left(), marker_check, inquiry: &self.inquiry };
            let error = match self.standby.while_waiting(client, Box::pin(claimant.take_lease(&terms))).await
            {
                Ok(lease) => return Ok(Turn::Confirm(lease)),
                Err(Halt::Stop(stop)) => return Err(Cause::Stopped(stop)),
                Err(Halt::Error(error)) => error,
            };
            let finding = terms.marker_check.as_deref().and_then(MarkerCheck::take);
            let Some(Finding::Marked(marker)) = finding else { break error };
            if let Some(refusal) = self.standby.decide_on(client, &marker) {
                return Err(Cause::Refused(refusal));
            }
            // That marker does not count for this run, which therefore waits on without looking for it.
            marker_check = None;
        };
        if self.standby.stays_after(client, &error) {
            return Ok(Turn::Watch);
        }
        let cause = match error {
            Error::Busy(busy) => Cause::Busy(busy),
            Error::TimedOut { waited, busy, .. } => Cause::TimedOut { waited, busy },
            error => return Err(Cause::Failed(Phase::Claim, error)),
        };
        Err(Box::pin(self.recheck()).await.unwrap_or(cause))
    }

    fn wait_left(&self) -> Option<Wait> {
        let spec = &self.standby.spec;
        let options = spec.lookup_options();
        if options.is_probe {
            return None;
        }
        let earlier = options.waited.saturating_add(self.conditions.waited);
        let waited = earlier.saturating_add(self.client.clock().now().since(self.waits_since));
        match spec.settings.wait? {
            Wait::For(wait) => Some(Wait::For(wait.saturating_sub(waited))),
            Wait::Forever => Some(Wait::Forever),
        }
    }

    /// Looks for a cause that outranks a busy lock. Of the runs that have read before their claim, only a call does so,
    /// because the holder may only have been reading the result.
    async fn recheck(&mut self) -> Option<Cause<C::Stop>> {
        let Self { client, claimant, .. } = *self;
        let spec = &self.standby.spec;
        let rereads = spec.settings.kind == RunKind::Call && !spec.lookup_options().is_probe;
        let checked = if spec.settings.overlaps && spec.settings.wait.is_none() {
            // The run that has taken the last place may be for the same period.
            claimant.supervise(Phase::Recheck, await_other_start(client, &mut self.standby)).await
        } else if !self.reads_before_claim() || rereads {
            claimant.supervise(Phase::Recheck, self.standby.check(client)).await
        } else {
            return None;
        };
        match checked {
            Ok(refusal) => refusal.map(Cause::Refused),
            Err(Halt::Stop(stop)) => Some(Cause::Stopped(stop)),
            Err(Halt::Error(error)) if is_unreadable(&error) => Some(Cause::Failed(Phase::Recheck, error)),
            // The work does not run anyway.
            Err(Halt::Error(_)) => None,
        }
    }

    /// Takes a lease to its work. If the work must not begin after all, it withdraws the start and gives the lease back.
    async fn start(&mut self, lease: C::Lease, must_confirm: bool) -> Result<Turn<C::Lease>, Cause<C::Stop>> {
        let Self { client, claimant, conditions: Conditions { sharing, .. }, .. } = *self;
        let Grant { runner, held_for } = claimant.grant(&lease);
        if let Some(earlier) = held_for.and_then(|age| self.standby.spec.backdated(age)) {
            *self.standby = Standby::new(earlier);
        }
        let mut unconfirmed = Unconfirmed { client, claimant, sharing, held: None };
        let (lease, writes) =
            unconfirmed.held.insert((lease, Writes::new(self.standby.spec.clone(), runner)));
        let mut result = Ok(Findings::default());
        if must_confirm {
            result = Box::pin(self.confirm(lease, writes)).await;
        }
        if result.is_ok()
            && let Err(halt) = claimant.supervise(Phase::HandOver, Box::pin(claimant.hand_over(lease))).await
        {
            result = Err(Cause::of(Phase::HandOver, halt));
        }
        if result.is_err()
            && sharing == Sharing::Own
            && let Err(Halt::Stop(stop)) = Box::pin(self.withdraw(writes)).await
        {
            result = Err(Cause::Stopped(stop));
        }
        let Some((lease, writes)) = unconfirmed.held.take() else { unreachable!("it was inserted above") };
        match result {
            Ok(findings) => Ok(Turn::Work(Box::new(Started::new(writes, findings)), lease)),
            Err(cause) => Box::pin(self.give_back(lease, cause)).await,
        }
    }

    /// Decides again under the lease, and stores the start.
    async fn confirm(&mut self, lease: &C::Lease, writes: &mut Writes) -> Result<Findings, Cause<C::Stop>> {
        let Self { client, claimant, .. } = *self;
        let is_held = || claimant.check(lease).is_ok();
        let requests = Box::pin(start::start(client, &mut self.standby, writes, &is_held));
        let started = claimant.supervise(Phase::Confirm, requests).await;
        let is_unmarked = writes.marker.progress() == Progress::Failed;
        match started {
            Ok(ControlFlow::Continue(findings)) => Ok(findings),
            Ok(ControlFlow::Break(refusal)) => Err(Cause::Refused(refusal)),
            Err(Halt::Error(error)) if is_unmarked => {
                Err(Cause::Failed(Phase::Confirm, claimant.explain_unmarked_start(lease, error)))
            }
            Err(halt) => Err(Cause::of(Phase::Confirm, halt)),
        }
    }

    async fn withdraw(&self, writes: &Writes) -> Result<(), Halt<C::Stop>> {
        let requests = Box::pin(async {
            if let Some(warning) = writes.withdraw(self.client).await {
                self.claimant.warn(warning);
            }
            Ok(())
        });
        self.claimant.supervise(Phase::Withdraw, requests).await
    }

    /// Gives back a lease under which the work has not begun, and decides whether the run goes on.
    async fn give_back(
        &mut self,
        lease: C::Lease,
        cause: Cause<C::Stop>,
    ) -> Result<Turn<C::Lease>, Cause<C::Stop>> {
        let Self { client, claimant, .. } = *self;
        let may_stay = self.conditions.may_stay && self.conditions.sharing == Sharing::Own;
        match &cause {
            Cause::Refused(Refusal::Postponed) if may_stay => {
                claimant.give_back(lease, None).await;
                return Ok(Turn::Watch);
            }
            Cause::Failed(Phase::Confirm, error) if may_stay && self.standby.stays_after(client, error) => {
                drop(claimant.abandon(lease));
                return Ok(Turn::Watch);
            }
            Cause::Failed(Phase::HandOver, Error::Lost(_)) if self.may_claim_again() => {
                self.has_lost_lease = true;
                claimant.give_back(lease, None).await;
                return Ok(Turn::Claim);
            }
            Cause::Failed(_, error) => claimant.give_back(lease, Some(error)).await,
            Cause::Stopped(_) => drop(claimant.abandon(lease)),
            Cause::Refused(_) | Cause::Busy(_) | Cause::TimedOut { .. } => {
                claimant.give_back(lease, None).await
            }
        }
        Err(cause)
    }

    /// A second loss is no accident: `max_hold` may be too short, or renewals fail.
    fn may_claim_again(&self) -> bool {
        self.claimant.can_claim_again() && !self.has_lost_lease
    }
}

/// Reads the marker a few times, because a run that has only just got its lease has yet to write it.
async fn await_other_start(client: &Leasehold, standby: &mut Standby) -> Result<Option<Refusal>, Error> {
    for pause in START_PAUSES_MS.map(Duration::from_millis) {
        client.client.sleep(pause).await?;
        if let Ok(Some(refusal)) = standby.check(client).await {
            return Ok(Some(refusal));
        }
    }
    Ok(None)
}

fn is_unreadable(error: &Error) -> bool {
    matches!(error, Error::Store(error) if error.kind == StoreErrorKind::Protocol)
}

/// Keeps a lease whose work has not begun. If this is dropped with the lease in it, the attempt is withdrawn and the lease is
/// then released, both in the background.
struct Unconfirmed<'a, C: Claimant> {
    client: &'a Leasehold,
    claimant: &'a C,
    sharing: Sharing,
    held: Option<(C::Lease, Writes)>,
}

impl<C: Claimant> Drop for Unconfirmed<'_, C> {
    fn drop(&mut self) {
        let Some((lease, writes)) = self.held.take() else { return };
        let lease = self.claimant.abandon(lease);
        if self.sharing != Sharing::Own || !(writes.has_open_attempt() || writes.has_listed_start()) {
            return;
        }
        let client = self.client.clone();
        let withdraw = async move {
            writes.withdraw(&client).await;
            drop(lease);
        };
        // A closed client has released the lease.
        self.client.client.in_background(withdraw);
    }
}
