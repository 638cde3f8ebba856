//! The stage before the claim: a run reads the facts, until it may try its lock or has a reason to end.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use leasehold_core::{BootTime, Error, Result};

use super::attempt::Attempt;
use crate::client::Leasehold;
use crate::engine::options::jitter;
use crate::jobs::decide::next::{self, Next};
use crate::jobs::decide::observations::{Observations, Standby};
use crate::jobs::facts::lock::LockState;
use crate::jobs::facts::read::{Facts, Scope};
use crate::jobs::facts::retry::may_pass;
use crate::jobs::outcome::{GiveUp, Refusal};
use crate::jobs::policy::Role;
use crate::lease::outer;

/// The first interval between two looks. It doubles up to a quarter of the TTL, so a short job keeps nobody for long.
const FIRST_INTERVAL: Duration = Duration::from_millis(250);
const MIN_INTERVAL: Duration = Duration::from_millis(25);
const MAX_INTERVAL: Duration = Duration::from_secs(45);
/// Limits the reads for a marker with a very short lifetime.
const MIN_REREAD_INTERVAL: Duration = Duration::from_millis(250);

/// What a standby would do instead of trying its lock.
#[derive(Debug, Clone, Copy)]
pub enum Forecast {
    /// It would wait for the lock, or for the time of the next attempt.
    StandBy,
    /// It would end without starting.
    GiveUp(GiveUp),
}

fn refusal_of(next: Next) -> Option<Refusal> {
    if let Next::Skip(refusal) = next { Some(refusal) } else { None }
}

impl Attempt {
    /// Reads the pauses and the marker, and returns why the job must not start.
    pub async fn check(&self, client: &Leasehold) -> Result<Option<Refusal>> {
        let facts = self.read(client, LockState::Unread).await?;
        Ok(refusal_of(self.decide(client, &facts)))
    }

    /// Like [`check`](Self::check). A standby or a retry also waits until it is worth trying its lock, which has this
    /// `ttl`, or until the standby that began at `since` ends. Repeat it if the run [stays](Self::stays_after) after
    /// that try, or is [postponed](Refusal::Postponed).
    pub async fn stand_by(
        &self,
        client: &Leasehold,
        ttl: Duration,
        since: BootTime,
    ) -> Result<Option<Refusal>> {
        if !next::watches(&self.state().observations, &self.settings) {
            return self.check(client).await;
        }
        self.begin_watching(client, ttl, since);
        if self.is_scheduled() {
            return Ok(None);
        }
        Box::pin(self.watch(client, ttl)).await.map(refusal_of)
    }

    /// Returns whether the run goes on standing by after this error of its acquire or start.
    pub fn stays_after(&self, client: &Leasehold, error: &Error) -> bool {
        let is_passing = match error {
            Error::Busy(busy) => !busy.holder.as_ref().is_some_and(|it| outer::has_started_this(it, client)),
            error => may_pass(error),
        };
        let is_outage = matches!(error, Error::Store(_));
        let observations = &mut self.state().observations;
        observations.is_in_outage |= is_outage;
        let until = next::stays_until(observations, &self.settings, is_outage);
        is_passing && until.is_some_and(|until| client.clock().now() < until)
    }

    /// Awaits the acquire of a run that may wait, and meanwhile reads the marker often enough to miss none.
    pub async fn while_waiting<T>(&self, client: &Leasehold, acquire: impl Future<Output = T>) -> T {
        if self.slot().is_none() || self.settings.wait.is_none() {
            return acquire.await;
        }
        let reread = Box::pin(async {
            while client.client.sleep(self.reread_interval()).await.is_ok() {
                // The acquire reports an outage.
                drop(self.read_in(client, LockState::Unread, Scope::default()).await);
            }
            std::future::pending::<Infallible>().await
        });
        match select(pin!(acquire), reread).await {
            Either::Left((acquired, _)) => acquired,
            Either::Right((never, _)) => match never {},
        }
    }

    /// Tells a dry run what a job with a standby would do now. Returns `None` if it would try its lock, or is paused or done.
    pub async fn forecast(self, client: &Leasehold, ttl: Duration) -> Result<Option<Forecast>> {
        if self.settings.standby().is_none() {
            return Ok(None);
        }
        self.begin_watching(client, ttl, client.clock().now());
        let lock = LockState::read(client, &self.target).await?;
        let mut facts = Box::pin(self.read(client, lock)).await?;
        loop {
            match self.decide(client, &facts) {
                Next::Close(mut attempt, end) => {
                    attempt.text.end = Some(end);
                    facts.attempts.push(*attempt);
                }
                Next::Wait(_) => return Ok(Some(Forecast::StandBy)),
                Next::Skip(Refusal::GaveUp(why)) => return Ok(Some(Forecast::GiveUp(why))),
                Next::Claim(_) | Next::Skip(_) | Next::Pass { .. } => return Ok(None),
            }
        }
    }

    /// Lets a scheduler add what it knows, or read what its standby has found.
    pub(crate) fn observations<T>(&self, access: impl FnOnce(&mut Observations) -> T) -> T {
        access(&mut self.state().observations)
    }

    /// Has each read also find out whether this schedule was in force at the firing.
    pub(crate) fn asking_about(mut self, schedule: String) -> Self {
        self.schedule = Some(schedule);
        self
    }

    pub(crate) fn begin_watching(&self, client: &Leasehold, ttl: Duration, since: BootTime) {
        let clock = client.clock();
        let since_request = Duration::from_micros(clock.wall_micros().saturating_sub(self.requested_at));
        let before_standby = since_request.saturating_sub(clock.now().since(since));
        let after_firing = if self.settings.has_scheduler() { before_standby } else { Duration::ZERO };
        self.state().observations.standby = Some(Standby { since, ttl, after_firing });
    }

    /// Looks until the decision is no longer to wait. A standby that has looked before first lets an interval pass.
    pub(crate) async fn watch(&self, client: &Leasehold, ttl: Duration) -> Result<Next> {
        let clock = client.clock();
        let has_looked = self
            .observations(|it| !std::mem::take(&mut it.was_interrupted) && (it.looks > 0 || it.is_in_outage));
        let mut wake_at = has_looked.then(|| self.next_look(clock.now(), ttl));
        let mut errors = 0;
        loop {
            if let Some(time) = wake_at {
                client.client.sleep_while_open(time.since(clock.now())).await?;
            }
            wake_at = Some(match Box::pin(self.look(client, ttl)).await {
                // A retry without a standby watches nobody.
                Ok(Next::Wait(time))
                    if self.settings.standby().is_none() && !self.settings.has_scheduler() =>
                {
                    time.max(clock.now().after(MIN_INTERVAL))
                }
                Ok(Next::Wait(time)) => time.min(self.next_look(clock.now(), ttl)),
                Ok(next) => return Ok(next),
                Err(error) if self.stays_after(client, &error) => {
                    (self.on_retry)(&error);
                    errors += 1;
                    self.look_after(errors, clock.now(), ttl)
                }
                Err(error) => return Err(error),
            });
        }
    }

    /// Reads the lock and the facts, and decides.
    pub(crate) async fn look(&self, client: &Leasehold, ttl: Duration) -> Result<Next> {
        let is_scheduler = self.settings.policy.role == Role::Scheduler;
        let _turn = if is_scheduler { client.client.schedulers.turn().await } else { None };
        let asked = client.clock().now();
        let lock = LockState::read(client, &self.target).await?;
        let now = client.clock().now();
        let interval = self.reread_interval();
        let known = self.observations(|observations| {
            observations.note_look(now.since(asked), ttl, now);
            let is_known = lock.holder().is_some_and(|it| observations.known_holder == Some(it.token.get()));
            let is_fresh = observations.marker.last_read.is_some_and(|last| now.since(last) < interval);
            (is_known && is_fresh && self.settings.standby().is_some()).then(|| {
                observations.blocked_at = Some(now);
                next::while_blocked(observations, &self.settings, now)
            })
        });
        match known {
            Some(next) => Ok(next),
            None => Ok(self.decide(client, &self.read(client, lock).await?)),
        }
    }

    /// Reads the facts. Once the lock is known, they include the other runs of a job that stores attempts.
    pub(super) async fn read(&self, client: &Leasehold, lock: LockState) -> Result<Facts> {
        let counts_attempts =
            self.settings.recovery.is_some() || self.settings.policy.role == Role::Scheduler;
        let scope = Scope {
            pauses: self.reads_pauses,
            other_runs: counts_attempts && !matches!(lock, LockState::Unread),
            firing: self.schedule.as_deref().map(|schedule| (schedule, self.requested_at)),
        };
        self.read_in(client, lock, scope).await
    }

    async fn read_in(&self, client: &Leasehold, lock: LockState, scope: Scope<'_>) -> Result<Facts> {
        let mut facts = Facts::read(client, &self.target, &self.settings, lock, scope).await?;
        facts.marker = self.weigh(facts.marker.take());
        self.state().observations.update(&facts, &self.settings, client.clock().now());
        Ok(facts)
    }

    pub(super) fn decide(&self, client: &Leasehold, facts: &Facts) -> Next {
        let mut state = self.state();
        let next = next::next(facts, &state.observations, &self.settings, client.clock().now());
        state.was_done = matches!(next, Next::Skip(Refusal::Done(_)));
        next
    }

    /// Returns how often a run must read the marker in order to miss none.
    fn reread_interval(&self) -> Duration {
        (self.state().observations.marker.lifetime / 3).max(MIN_REREAD_INTERVAL)
    }

    fn next_look(&self, now: BootTime, ttl: Duration) -> BootTime {
        self.look_after(0, now, ttl)
    }

    /// Returns the time of the next look, which is no later than the end of a standby that has yet to end.
    fn look_after(&self, errors: u32, now: BootTime, ttl: Duration) -> BootTime {
        let longest = (ttl / 4).min(self.reread_interval()).clamp(MIN_INTERVAL, MAX_INTERVAL);
        let observations = &self.state().observations;
        let doublings = observations.looks.saturating_add(errors).saturating_sub(1);
        let time =
            now.after(jitter(FIRST_INTERVAL.saturating_mul(2_u32.saturating_pow(doublings)).min(longest)));
        let ends = next::stays_until(observations, &self.settings, true).filter(|ends| now < *ends);
        ends.map_or(time, |ends| time.min(ends))
    }
}
