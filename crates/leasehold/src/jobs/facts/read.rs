//! Reads, in one round trip, all that decides whether a run may start.

use std::pin::pin;

use futures_util::future::{join3, try_join4};
use leasehold_core::{LockName, Marker, MarkerKind, Result, Token};

use super::attempts::{Series, SkippedFiring, StoredAttempt};
use super::lock::LockState;
use super::schedules::{InForce, OwnSchedules, Schedules};
use super::statement::RunningWork;
use super::target::Target;
use super::{marker, pauses};
use crate::client::Leasehold;
use crate::engine::context::admission::Urgency;
use crate::jobs::settings::JobSettings;
use crate::lease::break_marker;
use crate::markers::{self, PeriodSlot, Relation};

/// What the store has about one slot of a job.
#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Facts {
    pub(crate) lock: LockState,
    /// One of its locks that is paused, and the pause that ends last.
    pub(crate) pause: Option<(LockName, Marker)>,
    /// The marker that says that the slot is done.
    pub(crate) marker: Option<Marker>,
    /// Whether the next slot has begun, by this host's clock.
    pub(crate) is_slot_over: bool,
    /// Whether a later slot has begun to run.
    pub(crate) is_superseded: bool,
    /// The attempts at this slot and at others.
    pub(crate) attempts: Vec<StoredAttempt>,
    pub(crate) skips: Vec<SkippedFiring>,
    /// The tokens of the leases that operators have broken.
    pub(crate) broken: Vec<u64>,
    /// What the holder of the lock is doing, if it has said so.
    pub(crate) holders_work: Option<Relation>,
    /// The token of the newest run that has said what it does, or 0.
    pub(crate) newest_run: u64,
    /// Whether the firing that was asked about was on the job's schedule when it came.
    pub(crate) was_scheduled: bool,
    /// Whether the job's last start was for that firing, under another version of its schedule.
    pub(crate) has_started_before_edit: bool,
    /// Whether that firing is yet to come in the zone that the job had then.
    pub(crate) is_due_in_former_zone: bool,
    /// Whether a marker or an attempt has the job's period in another zone.
    pub(crate) has_other_zone: bool,
}

/// What to read besides the marker.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Scope<'a> {
    pub(crate) pauses: bool,
    /// The attempts, the breaks and what other runs have said.
    pub(crate) other_runs: bool,
    /// A schedule, and the wall-clock time of one of its firings.
    pub(crate) firing: Option<(&'a OwnSchedules, u64)>,
}

impl Facts {
    /// The `lock` was read first. If it was free, these reads see the ending of its last holder.
    pub(crate) async fn read(
        client: &Leasehold,
        target: &Target,
        settings: &JobSettings,
        lock: LockState,
        scope: Scope<'_>,
    ) -> Result<Self> {
        let is_held = matches!(lock, LockState::Own(_));
        let client = &client.with_urgency(if is_held { Urgency::Ordinary } else { Urgency::NewWork });
        let markers = async {
            let Some(slot) = &target.slot else { return Ok(Vec::new()) };
            marker::read(client, &target.marker_name, slot).await
        };
        let other_runs = async {
            let Some(slot) = target.slot.as_ref().filter(|_| scope.other_runs) else {
                return Ok(Self::default());
            };
            Box::pin(Self::of_other_runs(client, target, slot, &lock, scope)).await
        };
        let reads = join3(read_pauses(client, target, scope), markers, other_runs);
        let (pauses, markers, facts) = client.client.together(pin!(reads)).await;
        let pauses = pauses?;
        let markers = markers?;
        let mut facts = facts?;
        facts.pause = target
            .names()
            .find_map(|name| Some((name.clone(), pauses::longest(&pauses, name.as_str())?.clone())));
        if let Some((slot, once)) = target.slot.as_ref().zip(settings.once.as_ref()) {
            let now = client.clock().wall_micros();
            // The start marker of the run's own lease does not count: its request is being repeated.
            let own = if let LockState::Own(token) = lock { Token::new(token) } else { None };
            let own = own.filter(|_| target.nested_lock.is_none());
            facts.marker =
                slot.find_with_rows(&markers, now).filter(|it| !markers::is_start_of(it, own)).cloned();
            facts.has_other_zone =
                once.zone.follows_list() && has_other_zone(slot, &markers, &facts.attempts);
            facts.is_slot_over = once.slot(now).key() != slot.key();
            facts.is_superseded |= scope.other_runs && slot.has_later_marker(&markers, now);
        }
        Ok(Self { lock, ..facts })
    }

    async fn of_other_runs(
        client: &Leasehold,
        target: &Target,
        slot: &PeriodSlot,
        lock: &LockState,
        scope: Scope<'_>,
    ) -> Result<Self> {
        let in_force = async {
            let Some((own, at)) = scope.firing else { return Ok(InForce::None) };
            Ok(Schedules::read(client, &target.name).await?.in_force_at(at, own))
        };
        let ((attempts, skips), breaks, running, in_force) = try_join4(
            Series::of(client, target, slot)?.read(),
            markers::list(client, MarkerKind::Once, &break_marker::name(client, &target.name)?),
            RunningWork::read(client, &target.full_lock(client)?),
            in_force,
        )
        .await?;
        let now = client.clock().wall_micros();
        let mut others = attempts.iter().map(|it| &it.text.work).chain(running.iter().map(|it| &it.work));
        let was_scheduled = match in_force {
            InForce::Own | InForce::InOtherZone { .. } => true,
            // Its run would have a marker of another period, which this slot may not recognise. Its skip may have expired.
            InForce::Earlier => {
                let at_ms = slot.work().at_ms;
                others.clone().all(|work| work.at_ms < at_ms)
                    && skips.iter().all(|skip| skip.work.at_ms <= at_ms || skip.is_for(slot))
            }
            InForce::None => false,
        };
        let is_edited_firing = |run: &RunningWork| {
            run.work.period != slot.work().period && slot.relation_to(&run.work) == Relation::Same
        };
        let holders_work = lock.holder().and_then(|holder| {
            let attempt = attempts.iter().find(|attempt| attempt.text.token == holder.token.get());
            let stated = RunningWork::of_holder(&running, holder).map(|run| slot.relation_to(&run.work));
            attempt.map(|attempt| attempt.relation).or(stated)
        });
        Ok(Self {
            is_superseded: others.any(|work| slot.is_superseded_by(work, now)),
            broken: breaks.iter().filter_map(|marker| marker.key.parse().ok()).collect(),
            newest_run: running.iter().map(|run| run.token).max().unwrap_or(0),
            holders_work,
            attempts,
            skips: skips.into_iter().filter(|skip| skip.is_for(slot)).collect(),
            was_scheduled,
            is_due_in_former_zone: matches!(in_force, InForce::InOtherZone { at } if at >= now),
            has_started_before_edit: scope.firing.is_some() && running.iter().any(is_edited_firing),
            ..Self::default()
        })
    }
}

fn has_other_zone(slot: &PeriodSlot, markers: &[Marker], attempts: &[StoredAttempt]) -> bool {
    let zone = slot.zone().to_string();
    markers.iter().any(|marker| slot.has_marker_from_other_zone(marker))
        || attempts.iter().any(|attempt| attempt.text.work.tz != zone)
}

async fn read_pauses(client: &Leasehold, target: &Target, scope: Scope<'_>) -> Result<Vec<Marker>> {
    match (scope.pauses, &target.slot) {
        (false, _) => Ok(Vec::new()),
        (true, None) => pauses::read(client).await,
        // A slot needs the ledger, so its absence is the error to report.
        (true, Some(_)) => markers::list(client, MarkerKind::Pause, &pauses::name(client)?).await,
    }
}
