//! Begins a run under this library's leases: takes its locks, or finds why it must be skipped.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Busy, Error, LockName, Reach, Result};
use tokio_util::sync::CancellationToken;

use super::attempt::{Attempt, Runner};
use super::job_run::JobRun;
use super::keyed;
use super::leases::{self, Unused};
use super::running::{Running, marker_error, warn, write_record};
use crate::client::Leasehold;
use crate::config::Wait;
use crate::engine::shared::marker_check::Finding;
use crate::history::{Outcome, RecordText, SeenRun, SkipReason, millis};
use crate::jobs::facts::marker::Progress;
use crate::jobs::facts::pauses;
use crate::jobs::facts::retry::may_pass;
use crate::jobs::outcome::{GiveUp, Refusal, Remembered, Skip};
use crate::lease::acquire::revalidate;
use crate::lease::{Lease, outer};
use crate::markers;
use crate::primitives::mutex::Lock;

/// Why a run did not start.
enum Stop {
    Refused(Refusal),
    Busy(Box<Busy>),
    TimedOut(Box<Busy>),
}

/// Watches, claims and confirms. `borrowed` is the lease of an enclosing run, and `stop` limits the writes of the ending.
pub(crate) async fn begin(
    client: &Leasehold,
    attempt: Attempt,
    (lock, borrowed): (&Lock, Option<Lease>),
    stop: CancellationToken,
) -> Result<ControlFlow<Skip, JobRun>> {
    let clock = client.clock();
    let requested = clock.now();
    if attempt.settings().standby().is_some() && !attempt.is_scheduled() {
        warn_of_own_file(client, attempt.name());
    }
    let attempt = Arc::new(attempt);
    let begun = Box::pin(outlast_others(client, &attempt, lock, borrowed.as_ref(), requested)).await?;
    let waited = clock.now().since(requested);
    let _run = client.client.runs.clone();
    Ok(match begun {
        ControlFlow::Break(stop) => ControlFlow::Break(Box::pin(skip(client, &attempt, stop, waited)).await),
        ControlFlow::Continue(leases) => {
            let leases: Vec<_> = borrowed.into_iter().chain(leases).collect();
            let token = leases[0].token();
            let started = (clock.now(), clock.wall_micros());
            let running = Running { client: client.clone(), attempt, token, waited, started, stop, _run };
            ControlFlow::Continue(JobRun::new(running, leases))
        }
    })
}

/// Warns if a job that is meant for several hosts uses this host's own file, because no store is configured.
pub(crate) fn warn_of_own_file(client: &Leasehold, job: &LockName) {
    let Some(config) = client.config.as_ref().filter(|_| client.capabilities().reach == Reach::Host) else {
        return;
    };
    if let Some(warning) =
        config.store(Some(job.as_str())).ok().and_then(|store| config.own_file_warning(&store))
    {
        tracing::warn!(target: "leasehold::job", "{job}: {warning}");
    }
}

/// Starts the run. A job with a standby tries for as long as that lasts.
async fn outlast_others(
    client: &Leasehold,
    attempt: &Arc<Attempt>,
    lock: &Lock,
    borrowed: Option<&Lease>,
    requested: BootTime,
) -> Result<ControlFlow<Stop, Vec<Lease>>> {
    let ttl = lock.options(true)?.ttl;
    if let Some(begun) = Box::pin(attempt.begin_at_once(client, lock)).await? {
        return Ok(begun.map_break(Stop::Refused).map_continue(|lease| vec![lease]));
    }
    // Without a wait or a slot, one check under the lock is enough.
    let is_checked = attempt.settings().wait.is_some() || attempt.slot().is_some();
    loop {
        if is_checked && let Some(refusal) = attempt.stand_by(client, ttl, requested).await? {
            return Ok(ControlFlow::Break(Stop::Refused(refusal)));
        }
        let stop = match start(client, attempt, lock, borrowed).await {
            Ok(ControlFlow::Continue(leases)) => return Ok(ControlFlow::Continue(leases)),
            Ok(ControlFlow::Break(Stop::Refused(Refusal::Postponed))) => continue,
            Ok(ControlFlow::Break(stop)) => stop,
            Err(error) if attempt.stays_after(client, &error) => continue,
            Err(Error::Busy(busy)) => {
                let refusal = if is_checked { None } else { attempt.check(client).await.ok().flatten() };
                refusal.map_or(Stop::Busy(busy), Stop::Refused)
            }
            Err(Error::TimedOut { busy, .. }) => Stop::TimedOut(busy),
            Err(error) => return Err(error),
        };
        if let Stop::Busy(busy) | Stop::TimedOut(busy) = &stop
            && let Some(holder) = busy.holder.as_ref().filter(|it| outer::has_started_this(it, client))
        {
            return Err(outer::unreachable_run_error(&busy.name, holder));
        }
        return Ok(ControlFlow::Break(stop));
    }
}

async fn start(
    client: &Leasehold,
    attempt: &Arc<Attempt>,
    lock: &Lock,
    borrowed: Option<&Lease>,
) -> Result<ControlFlow<Stop, Vec<Lease>>> {
    let approach = attempt.approach();
    let wait = if approach.is_probe { None } else { attempt.settings().wait };
    let started = client.clock().now();
    let mut was_lost = false;
    let mut checking = wait.and_then(|_| attempt.checking_lock(client, lock));
    loop {
        let left = wait.map(|wait| match wait {
            Wait::For(wait) => {
                let waited = approach.waited.saturating_add(client.clock().now().since(started));
                Wait::For(wait.saturating_sub(waited))
            }
            Wait::Forever => wait,
        });
        let acquire = leases::acquire(client, attempt, checking.as_ref().unwrap_or(lock), left);
        let leases = attempt.while_waiting(client, acquire).await;
        if let (Err(_), Some(Finding::Marked(marker))) = (&leases, checking.as_ref().and_then(keyed::finding))
        {
            if let Some(refusal) = attempt.decide_on(client, Some(&marker)) {
                return Ok(ControlFlow::Break(Stop::Refused(refusal)));
            }
            checking = None;
            continue;
        }
        let leases = match leases {
            // The wait that follows a probe outlasts a short outage.
            Err(error @ Error::Store(_)) if approach.is_probe && may_pass(&error) => {
                return Err(Error::Busy(Box::new(Busy::unknown(lock.full_name()?.clone(), None))));
            }
            leases => leases?,
        };
        let mut unused = Unused { leases, attempt, client };
        let all: Vec<_> = borrowed.into_iter().chain(&unused.leases).collect();
        let runner = Runner { owner: client.owner(), token: all[0].token(), retry_for: all[0].ttl() };
        let is_held = || all.iter().all(|lease| lease.check().is_ok());
        let result = match attempt.start(client, runner, is_held).await {
            Ok(None) => match revalidate(&all).await {
                Ok(()) => return Ok(ControlFlow::Continue(std::mem::take(&mut unused.leases))),
                // A second loss is no accident: `max_hold` may be too short, or renewals fail.
                Err(lost) => std::mem::replace(&mut was_lost, true).then(|| Err(lost.into())),
            },
            Ok(Some(refusal)) => Some(Ok(ControlFlow::Break(Stop::Refused(refusal)))),
            Err(error) if attempt.marker.progress() == Progress::Failed => {
                let lost = all.iter().find_map(|lease| lease.check().err());
                Some(Err(marker_error(client, attempt, error, lost)))
            }
            Err(error) => Some(Err(error)),
        };
        warn(attempt.name(), attempt.withdraw(client, client.client.shared.timeout).await);
        if !matches!(result, Some(Err(_))) {
            unused.release().await;
        }
        if let Some(result) = result {
            return result;
        }
    }
}

/// Records a skip, and describes it.
async fn skip(client: &Leasehold, attempt: &Attempt, stop: Stop, waited: Duration) -> Skip {
    let now = client.clock().wall_micros();
    if let Stop::Busy(busy) | Stop::TimedOut(busy) = &stop
        && !attempt.approach().is_probe
        && let Some(warning) = attempt.busy_warning(client, busy).await
    {
        tracing::warn!(target: "leasehold::job", "skipped, {busy}: {warning}");
    }
    let blocked = |busy: Box<Busy>, text: RecordText| {
        let holder = busy.holder.as_ref().filter(|_| attempt.names().count() == 1);
        let held_by = holder.map(|holder| SeenRun::of(holder, now));
        let is_cooldown = busy.holder.is_none() && busy.closed.is_some();
        (if is_cooldown { Skip::Cooldown(busy) } else { Skip::Held(busy) }, RecordText { held_by, ..text })
    };
    let (skip, text) = match stop {
        Stop::Busy(busy) => blocked(busy, RecordText::skipped(SkipReason::Busy)),
        Stop::TimedOut(busy) => blocked(busy, RecordText::ended(Outcome::TimedOut)),
        Stop::Refused(refusal) => {
            let text = RecordText::skipped(refusal.reason());
            (describe(attempt, refusal, now), text)
        }
    };
    let text = RecordText { waited_ms: Some(millis(waited)), ..text };
    write_record(attempt.name(), attempt.record(client, client.owner(), text)).await;
    skip
}

/// Describes a refusal, and warns if it leaves the work undone or was probably not intended.
fn describe(attempt: &Attempt, refusal: Refusal, now: u64) -> Skip {
    let gave_up = |why: GiveUp| {
        if attempt.warns_of(why) {
            let slot = attempt.slot().map_or("", |slot| slot.key());
            tracing::warn!(target: "leasehold::job", "skipped, {} is not done for {slot}: {why}", attempt.name());
        }
        Skip::GaveUp { why: why.to_string() }
    };
    match refusal {
        Refusal::Paused { pause, .. } => {
            Skip::Paused { by: pauses::paused_by(&pause), note: pauses::note(&pause), left: pause.lasting }
        }
        Refusal::Postponed => gave_up(GiveUp::OutOfTime),
        Refusal::GaveUp(why) => gave_up(why),
        Refusal::Done(marker) => {
            if let Some((warning, remedy)) = attempt.skip_warning(&marker, now) {
                tracing::warn!(target: "leasehold::job", name = %attempt.name(), "{warning}; {remedy}");
            }
            let remembered = markers::remembered(&marker).map(Remembered);
            Skip::Done { by: marker.by, age: marker.age, remembered }
        }
    }
}
