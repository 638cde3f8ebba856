//! Tells the store about a schedule, and warns of a host whose zone or clock differs from the others'.

use std::time::Duration;

use leasehold_core::{BootTime, Result};

use super::reporter::Reporter;
use super::siblings::{own_schedules, siblings};
use crate::client::Leasehold;
use crate::config::exact;
use crate::jobs::decide::scheduler::edits;
use crate::jobs::decide::scheduler::line::{Line, ScheduledJob};
use crate::jobs::decide::scheduler::waits::{MAX_CLOCK_OFFSET, REGISTER_EVERY};
use crate::jobs::facts::definition::{Counts, Definition, ListedRun};
use crate::jobs::facts::entry::{self, Fact, Names, RetireReason};
use crate::jobs::facts::requests;
use crate::jobs::facts::retry::may_pass;
use crate::jobs::facts::schedules::{self, ClockOffset, EndReason, Schedules};
use crate::jobs::settings::Recording;
use crate::jobs::state::{Role, RunState};

/// Why a scheduler registers its schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    /// It has begun at this time. An outage may have kept it from registering since then.
    Load(BootTime),
    /// The store may have lost its data.
    Refresh,
    /// A schedule of its job was ended, by a client that could not know whether anybody still runs it.
    Ended,
}

impl Reason {
    fn is_load(self) -> bool {
        matches!(self, Self::Load(_))
    }
}

/// Stores the marker of the job's schedule. Also adds the job to the list, so that it is overdue even if it never runs.
pub(super) async fn register(
    client: &Leasehold,
    line: &Line,
    reporter: &Reporter,
    reason: Reason,
) -> Result<()> {
    let job = &line.job;
    let state = scheduler_state(client, line);
    let _turn = client.client.schedulers.turn().await;
    let has_other_schedule = Box::pin(store_schedule(client, line, reason)).await?;
    if reason == Reason::Ended && has_other_schedule {
        // This may be the old version in a rolling deployment, which must not list its period over the new one's.
        return Ok(());
    }
    match add_to_list(client, job, &state, reporter, reason).await {
        Err(error) if may_pass(&error) => return Err(error),
        // A refusal, as of a full store, must not stop the schedule. The job's next run lists it.
        Ok(()) | Err(_) => {}
    }
    if client.client.schedulers.claim_clock_check(client.clock().now(), REGISTER_EVERY) {
        check_clock(client, reporter).await;
    }
    Ok(())
}

/// Stores the marker of the schedule, and ends the schedules that it replaces. Returns whether the job had another one.
async fn store_schedule(client: &Leasehold, line: &Line, reason: Reason) -> Result<bool> {
    let job = &line.job;
    let stored = Schedules::read(client, &job.name).await?;
    let own = own_schedules(client, line);
    stored.register(&own.schedule, job.firings.as_period().period().keep()).await?;
    let is_edit = reason.is_load() && edits::replaces_others(job, stored.in_force_for(&own.schedule));
    if is_edit && stored.end(EndReason::Replaced, |schedule| !own.contains(schedule)).await? {
        requests::announce_ends(client, vec![job.name.as_str()]).await?;
    }
    Ok(stored.has_other_than(&own))
}

/// Returns the state with which a scheduler puts its job into the list.
fn scheduler_state(client: &Leasehold, line: &Line) -> RunState {
    RunState {
        role: Role::Scheduler,
        is_for_earlier_firing: false,
        siblings: siblings(client, line).iter().map(|(period, _)| period.to_string()).collect(),
        line: Some(Box::new(line.job.stated())),
    }
}

async fn add_to_list(
    client: &Leasehold,
    job: &ScheduledJob,
    state: &RunState,
    reporter: &Reporter,
    reason: Reason,
) -> Result<()> {
    if job.settings.recording != Recording::List {
        return Ok(());
    }
    let scheduler = ListedRun { settings: &job.settings, state };
    let known = entry::try_read(client, &job.name).await?;
    if known.zones().is_some_and(|listed| job.moved_to(&listed).is_some()) {
        // It has yet to move to the listed zone, and must not list its own.
        return Ok(());
    }
    let may_be_by_operator = matches!(known.retire_reason, RetireReason::Operator | RetireReason::Unknown);
    if reason == Reason::Ended
        && known.definition.is_none()
        && may_be_by_operator
        && !job.has_generated_name()
    {
        // An operator has retired it, and may be about to stop this scheduler.
        return Ok(());
    }
    let line = job.stated();
    // Retiring ends with a removal from the index, which may have come after this scheduler had listed the job again.
    let may_lack_index = reason == Reason::Ended && known.retired.is_some();
    let is_outdated = |listed: &Definition| {
        // A program may have the job too, and hosts may keep their file in different places. They must not take turns at
        // stating that.
        let has_moved = reason.is_load()
            && (listed.origin != line.origin
                || listed.crontab != line.crontab
                || listed.has_exact_firings != Some(line.has_exact_firings));
        // The crontab that the entry names may just have dropped the job, or may not own it.
        let is_inherited =
            listed.crontab != line.crontab && (reason == Reason::Ended || line.crontab.is_some());
        (listed.firings != line.firings || has_moved || is_inherited || may_lack_index)
            && known.counts(scheduler) == Counts::Fully
    };
    let listed = known.definition.clone().filter(is_outdated);
    let listed = listed.map(|listed| Definition { other_tz: None, ..listed }.with_line(&line));
    let Some(mut definition) = known.new_definition(scheduler).or(listed) else { return Ok(()) };
    let now = client.clock().wall_micros();
    if reason != Reason::Refresh && edits::counts_from_now(&known, &definition, now) {
        definition.edited_at_ms = Some(now / 1000);
    }
    let mut fact =
        Fact::Known(definition.clone()).dated(known.first_seen.unwrap_or_default()).written_at(now);
    if let Reason::Load(began) = reason {
        // The firings since then were due, so the list must expect them.
        fact = fact.in_force_for(client.clock().now().since(began));
    }
    let name = Names::new(client, &job.name)?;
    entry::Write { name, by: client.owner().id(), known, facts: vec![fact] }.send(client).await?;
    if let Some(warning) = definition.zone_warning() {
        reporter.warn(warning);
    }
    Ok(())
}

/// The scheduler runs its jobs anyway, because the store's clock may be the wrong one.
async fn check_clock(client: &Leasehold, reporter: &Reporter) {
    let (offset, direction) = match schedules::clock_offset(client).await {
        Some(ClockOffset::Ahead(offset)) => (offset, "ahead of"),
        Some(ClockOffset::Behind(offset)) => (offset, "behind"),
        None => return,
    };
    if offset > MAX_CLOCK_OFFSET {
        let offset = exact(Duration::from_secs(offset.as_secs()));
        reporter.warn(format_args!(
            "fires by this host's clock, which is {offset} {direction} the store's; hosts with different clocks \
             repeat or skip firings, so synchronize them with NTP"
        ));
    }
}
