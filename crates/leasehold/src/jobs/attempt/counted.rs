//! Stores the start and the ending of a run that counts as an attempt.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{OptionFuture, join};
use leasehold_core::{
    BootTime, Error, LockName, MAX_DURATION, Marker, MarkerOutcome, Owner, RecordKind, Result,
};

use super::standby::{Next, Seen};
use super::{Attempt, Refusal, Runner, Warning};
use crate::client::Leasehold;
use crate::history::{RecordText, host_of, micros, millis, utc};
use crate::jobs::series::{self, Count, End, Found, GiveUp, Stored};
use crate::markers::{Relation, Remove};

/// How long after its due time an attempt may take to start, before the failure that it follows raises an alert.
pub(in crate::jobs) const START_ALLOWANCE: Duration = Duration::from_secs(90);

/// A run's own attempt.
#[derive(Debug, Clone)]
pub(super) struct Own {
    pub(super) stored: Stored,
    pub(super) ended_at: Option<BootTime>,
    /// Whether a write of its ending has begun.
    is_end_sent: bool,
}

impl Attempt {
    /// Returns the number of this run among the attempts at its slot. It is 1 for a job that stores none.
    pub fn number(&self) -> u32 {
        self.count().map_or(1, |count| count.number)
    }

    /// Returns whether the store may have the start of this attempt, and no ending has been sent.
    pub(in crate::jobs) fn has_open_start(&self) -> bool {
        self.state().own.as_ref().is_some_and(|own| !own.is_end_sent)
    }

    pub(super) fn count(&self) -> Option<Count> {
        let own = self.state().own.as_ref().map(|own| own.stored.count);
        own.or(self.outer.as_ref().and_then(|outer| outer.count))
    }

    pub(super) fn series_name(&self, client: &Leasehold) -> Result<LockName> {
        series::name(client, &self.name, self.slot.as_ref().and_then(|slot| slot.constant_key()))
    }

    /// Builds a marker that outlives the slot's own, and every standby that begins before that expires.
    fn attempt_marker(&self, client: &Leasehold, stored: &Stored) -> Result<Marker> {
        let keep = self.marker_lifetime().unwrap_or_default();
        let period = self.slot.as_ref().filter(|slot| slot.constant_key().is_none());
        let keep = period.map_or(keep, |slot| slot.keep().max(keep));
        let lasting = keep.saturating_add(self.settings.standby().unwrap_or_default()).min(MAX_DURATION);
        Ok(stored.marker(self.series_name(client)?, stored.holder.clone(), lasting))
    }

    /// Makes this the attempt of `runner`, without storing it.
    pub(super) fn adopt(&self, runner: Runner<'_>, count: Count) -> Option<Stored> {
        let work = self.slot.as_ref()?.work();
        let stored = Stored { work, token: runner.token.get(), count, holder: runner.owner.id(), end: None };
        self.state().own = Some(Own { stored: stored.clone(), ended_at: None, is_end_sent: false });
        Some(stored)
    }

    /// Applies the limits under the lease, where an attempt without an ending has certainly vanished. Then stores the
    /// start.
    pub(super) async fn start_counted(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        seen: Seen,
        is_held: impl Fn() -> bool,
    ) -> Result<Option<Refusal>> {
        let latest = self.latest(&seen, client.clock().now());
        if let Some(repeated) = latest.as_ref().filter(|latest| latest.stored.token == runner.token.get()) {
            self.adopt(runner, repeated.stored.count);
            return Ok(None);
        }
        let count = match self.next_step(&seen, client.clock().now()) {
            Next::Start(count) => Ok(count),
            Next::GiveUpOnVanished(why) => Err(why),
            Next::NotBefore(_) => return Ok(Some(Refusal::Postponed)),
            Next::Refuse(refusal) => return Ok(Some(refusal)),
        };
        if let Some(vanished) = latest.filter(|latest| latest.stored.end.is_none())
            && !self.end_vanished(client, &vanished, runner.retry_for).await?
            && self.settings.standby().is_some()
        {
            return Ok(Some(Refusal::Postponed));
        }
        let count = match count {
            Ok(count) => count,
            Err(why) => return Ok(Some(Refusal::GaveUp(why))),
        };
        let Some(stored) = self.adopt(runner, count) else { return Ok(None) };
        self.put(client, self.attempt_marker(client, &stored)?, runner.retry_for, is_held).await?;
        let is_outdated = |found: &Found| matches!(found.relation, Relation::Same | Relation::Earlier);
        for Found { marker, .. } in seen.attempts.into_iter().filter(is_outdated) {
            // This goes on in the background. A marker that stays is harmless.
            drop(client.with_ledger(Remove(marker.name, marker.key)).now_or_never());
        }
        Ok(None)
    }

    /// Stores and records that an attempt has vanished. Returns `false` if its own ending has arrived first.
    async fn end_vanished(&self, client: &Leasehold, found: &Found, retry_for: Duration) -> Result<bool> {
        let stored = Stored { end: Some(End::Vanished), ..found.stored.clone() };
        let marker = self.attempt_marker(client, &stored)?;
        if let MarkerOutcome::Already(first) = self.put(client, marker.clone(), retry_for, || true).await?
            && first.text != marker.text
        {
            return Ok(false);
        }
        let text = RecordText {
            outcome: Some("vanished".to_owned()),
            token: Some(stored.token),
            started_at: utc(client.clock().wall_micros().saturating_sub(micros(found.marker.age))),
            ..RecordText::default()
        };
        let text = self.with_attempt(text, stored.count, stored.end);
        if let Err(error) = self.record_as(client, &owner_of(&stored.holder), RecordKind::Run, text).await {
            tracing::debug!(target: "leasehold::job", %error, "cannot record the run that has vanished");
        }
        Ok(true)
    }

    /// Notes how the work has ended, unless that is known. The step that follows the work stores it.
    pub fn note_end(&self, client: &Leasehold, end: End) {
        if let Some(own) = self.state().own.as_mut().filter(|own| own.stored.end.is_none()) {
            own.stored.end = Some(end);
            own.ended_at = Some(client.clock().now());
        }
    }

    /// Awaits `step`, and meanwhile stores the ending of the attempt, which is `end` unless another was noted.
    pub(super) async fn with_end<T>(
        &self,
        client: &Leasehold,
        end: End,
        retry_for: Duration,
        step: impl Future<Output = T>,
    ) -> (T, Option<Warning>) {
        self.note_end(client, end);
        let unsent = self.state().own.as_mut().filter(|own| !own.is_end_sent).map(|own| {
            own.is_end_sent = true;
            own.stored.clone()
        });
        let store = unsent.map(|stored| {
            Box::pin(async move {
                self.put(client, self.attempt_marker(client, &stored)?, retry_for, || true).await
            })
        });
        let (output, stored): (T, Option<Result<_, Error>>) = join(step, OptionFuture::from(store)).await;
        (output, stored.and_then(Result::err).map(Warning::EndNotStored))
    }

    /// Returns the delay until the attempt that may follow this run, if it has ended without success.
    pub fn retry_delay(&self) -> Option<Duration> {
        let stored = self.state().own.as_ref()?.stored.clone();
        self.delay_after(stored.count, stored.end)
    }

    /// Returns why no attempt follows this run, if it has ended without success and was the last. The run reports that,
    /// because standbys end in silence.
    pub fn why_it_is_final(&self) -> Option<GiveUp> {
        let stored = self.state().own.as_ref()?.stored.clone();
        stored.count.next_delay(stored.end?, self.settings.recovery.as_ref()?).err()
    }

    fn delay_after(&self, count: Count, end: Option<End>) -> Option<Duration> {
        count.next_delay(end.filter(|end| *end != End::Succeeded)?, self.settings.recovery.as_ref()?).ok()
    }

    /// Returns this run as a standby for the next attempt, if it has failed or lost its lease and an attempt is left.
    pub fn next_attempt(&self) -> Option<Self> {
        self.retry_delay().filter(|_| !self.is_scheduled())?;
        let own = self.state().own.clone().filter(|own| own.stored.end != Some(End::Stopped))?;
        let next = Self::new(self.name.clone(), self.also.clone(), self.settings.clone(), self.requested_at);
        next.state().watch.follow(own);
        Some(Self { reads_pauses: self.reads_pauses, ..next })
    }

    /// Adds an attempt's details to its record.
    pub(super) fn with_attempt(&self, text: RecordText, count: Count, end: Option<End>) -> RecordText {
        let is_awaited = |delay: &Duration| self.settings.standby().is_none_or(|standby| *delay <= standby);
        let delay = self.delay_after(count, end).filter(is_awaited);
        RecordText {
            attempt: Some(count.number),
            takeover: count.is_takeover.then_some(true),
            retry_within_ms: delay.map(|delay| millis(delay + START_ALLOWANCE)),
            ..text
        }
    }
}

/// Returns the owner that has the id `host/pid/tag`.
fn owner_of(id: &str) -> Owner {
    let mut parts = id.splitn(3, '/').skip(1);
    let pid = parts.next().and_then(|pid| pid.parse().ok()).unwrap_or_default();
    let tag = parts.next().unwrap_or_default().to_owned();
    Owner { host: host_of(id).to_owned(), pid, tag, ..Owner::default() }
}
