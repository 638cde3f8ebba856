//! Begins a run of a [`Job`]: takes its locks, or finds why it must be skipped.

use std::ops::ControlFlow;
use std::sync::Arc;

use leasehold_core::{BootTime, Busy, Code, ConfigError, Error, LockMode, LockName, RecordKind, Result};

use super::job::{Job, Skip};
use super::leases::Unused;
use super::once::Remembered;
use super::run::{JobRun, Recorder, warn};
use super::schedule::Firing;
use super::{Attempt, GiveUp, JobSettings, Recording, Refusal, Rules, Runner, lock_mode, pauses};
use crate::config::period::{Zone, timestamp};
use crate::config::{LockSettings, Wait};
use crate::history::{RecordText, SeenRun, digest, millis};
use crate::lease::Lease;
use crate::lease::acquire::revalidate;
use crate::lease::outer::{self, OuterLease};
use crate::markers;
use crate::primitives::mutex::Lock;

/// Why a run did not start.
enum Stop {
    Refused(Refusal),
    Busy(Box<Busy>),
    TimedOut(Box<Busy>),
}

/// Makes a job with a standby obey the stored attempts even if it finds the lock free, as `leasehold run --standby` does.
pub fn bound_by_attempts(job: Job) -> Job {
    Job { is_bound: true, ..job }
}

impl Job {
    /// Resolves the settings, and fixes the period.
    pub(super) fn attempt(&self, file: &LockSettings) -> Result<Attempt> {
        self.attempt_for(file, None)
    }

    /// The period is that of the `firing`, or else the current one.
    fn attempt_for(&self, file: &LockSettings, firing: Option<&Firing>) -> Result<Attempt> {
        let options =
            firing.into_iter().try_fold(self.options.clone()?, |options, it| it.apply_to(options))?;
        let settings = JobSettings::resolve(options, file, self.rules)?;
        settings.check()?;
        let name = LockName::parse(&self.name)?;
        let also = file.also.iter().filter(|_| self.rules == Rules::All).flat_map(|also| &also.value);
        let mut also = also.map(|other| LockName::parse(other)).collect::<Result<Vec<_>, _>>()?;
        also.retain(|other| *other != name);
        if let Some(firing) = firing {
            return Ok(firing.attempt(name, also, settings));
        }
        let attempt = Attempt::new(name, also, settings, self.client.clock().wall_micros());
        // The caller of a direct run may be a task queue's own retry.
        Ok(if self.is_bound { attempt } else { attempt.always_trying() })
    }

    /// Returns the job's zone if that is only its default, and its current period would end at another time in `zone`.
    pub(crate) fn default_zone_unlike(&self, zone: &Zone) -> Option<Zone> {
        let file = self.file();
        let attempt = self.attempt(&file).ok()?;
        let once = attempt.settings().once.as_ref()?;
        let is_default = file.tz.is_none() && self.options.as_ref().is_ok_and(|options| options.tz.is_none());
        let now = timestamp(self.client.clock().wall_micros());
        let end = |zone| once.spec.period().next_start(now, zone);
        (is_default && end(zone) != end(&once.zone)).then(|| once.zone.clone())
    }

    /// Returns the job's own lock.
    pub(super) fn primary_lock(&self, attempt: &Attempt, file: &LockSettings) -> Result<Lock> {
        let settings = attempt.settings();
        let mut lock = self.lock.clone();
        if self.rules == Rules::All {
            let mode = lock_mode(file)?;
            let needs_exclusion =
                settings.once.is_some() || !settings.at_least.is_zero() || attempt.names().count() > 1;
            if mode.value != LockMode::EXCLUSIVE && needs_exclusion {
                let message =
                    format!("{} cannot be used with a period, a key, at_least or also", mode.origin);
                return Err(ConfigError::new(message)
                    .code(Code::VALUE)
                    .help("give the job its own lock")
                    .into());
            }
            // A stream of readers would starve a waiting writer.
            lock = if mode.value == LockMode::SHARED { lock.fair() } else { lock }.with_mode(Ok(mode.value));
        }
        Ok(settings.apply_to(lock, &self.client))
    }

    /// Takes the job's locks, or returns why it must not run.
    pub(crate) async fn begin(&self) -> Result<ControlFlow<Skip, JobRun>> {
        self.begin_for(None).await
    }

    /// Makes one try for a scheduler.
    pub(super) async fn begin_firing(&self, firing: &Firing) -> Result<ControlFlow<Skip, JobRun>> {
        self.begin_for(Some(firing)).await
    }

    async fn begin_for(&self, firing: Option<&Firing>) -> Result<ControlFlow<Skip, JobRun>> {
        let client = &self.client;
        let file = self.file();
        let mut attempt = self.attempt_for(&file, firing)?;
        let mut lock = self.primary_lock(&attempt, &file)?;
        let once = attempt.settings().once.as_ref();
        if let Some(warning) = once.and_then(|once| once.spec.lookalike_warning()) {
            tracing::warn!(target: "leasehold::once", name = %lock.full_name()?, "{warning}");
        }
        if let Some(warning) = once.and_then(|once| once.spec.template_warning()) {
            tracing::warn!(target: "leasehold::job", name = %lock.full_name()?, "{warning}");
        }
        let mut borrowed = None;
        if let Some(outer) = self.find_outer().await? {
            (attempt, lock) = self.within(&outer, attempt)?;
            borrowed = Some(outer.borrow(client).await?);
        }
        self.begin_attempt(attempt, &lock, borrowed).await
    }

    /// Stands by for the attempt that follows a run of this caller. Returns `None` if that run's outcome stands: no attempt
    /// is left, or this caller has neither got one nor seen another run succeed.
    pub(crate) async fn begin_after(&self, previous: &Attempt) -> Option<ControlFlow<Skip, JobRun>> {
        let attempt = previous.next_attempt()?;
        let begun =
            async { self.begin_attempt(attempt, &self.primary_lock(previous, &self.file())?, None).await };
        match begun.await {
            Ok(begun @ (ControlFlow::Continue(_) | ControlFlow::Break(Skip::Done { .. }))) => Some(begun),
            Ok(ControlFlow::Break(_)) => None,
            Err(error) => {
                tracing::warn!(target: "leasehold::job", name = %self.name, %error, "the job cannot be retried");
                None
            }
        }
    }

    async fn begin_attempt(
        &self,
        attempt: Attempt,
        lock: &Lock,
        borrowed: Option<Lease>,
    ) -> Result<ControlFlow<Skip, JobRun>> {
        let client = &self.client;
        let requested = client.clock().now();
        let attempt = Arc::new(attempt);
        let begun = Box::pin(self.outlast_others(&attempt, lock, borrowed.as_ref(), requested)).await?;
        let waited = client.clock().now().since(requested);
        let _run = client.client.runs.clone();
        let recorder = Recorder { client: client.clone(), attempt, rules: self.rules, waited, _run };
        Ok(match begun {
            ControlFlow::Continue(leases) => ControlFlow::Continue(JobRun::new(recorder, borrowed, leases)),
            ControlFlow::Break(stop) => ControlFlow::Break(Box::pin(skip(&recorder, stop)).await),
        })
    }

    /// Adapts a run to an ancestor's lease. A lock of their own lets that run's jobs take turns.
    fn within(&self, outer: &OuterLease, attempt: Attempt) -> Result<(Attempt, Lock)> {
        if let Some(other) = attempt.names().nth(1) {
            return Err(
                outer.refuse(&format!("this job also needs {other}, and both must be acquired together"))
            );
        }
        let name = LockName::parse(&format!("lh:nested:{}-{}", digest(&self.name), outer.token))?;
        let lock = Lock::new(self.client.client.clone(), name.within(self.client.namespace())).for_job();
        let lock = attempt.settings().at_most.into_iter().fold(lock, Lock::max_hold);
        // The run has read the same rules, but cannot know this option.
        if self.options.as_ref().is_ok_and(|options| options.at_least.is_some_and(|time| !time.is_zero())) {
            tracing::warn!(
                target: "leasehold::job",
                "{}, so the job's at_least has no effect; give that run --at-least instead",
                outer.describe()
            );
        }
        let has_recovery =
            |options: &super::JobOptions| options.standby.is_some() || options.retries.is_some();
        if self.options.as_ref().is_ok_and(has_recovery) && !outer.stores_attempts() {
            tracing::warn!(
                target: "leasehold::job",
                "{}, so the job's standby and retries have no effect; give that run --standby and --retries instead",
                outer.describe()
            );
        }
        Ok((attempt.within_outer_run(outer, name), lock))
    }

    /// Starts the run. A job with a standby tries for as long as that lasts.
    async fn outlast_others(
        &self,
        attempt: &Arc<Attempt>,
        lock: &Lock,
        borrowed: Option<&Lease>,
        requested: BootTime,
    ) -> Result<ControlFlow<Stop, Vec<Lease>>> {
        let client = &self.client;
        let ttl = lock.options(true)?.ttl;
        // Without a wait or a slot, one check under the lock is enough.
        let is_checked = attempt.settings().wait.is_some() || attempt.slot().is_some();
        loop {
            if is_checked && let Some(refusal) = attempt.stand_by(client, ttl, requested).await? {
                return Ok(ControlFlow::Break(Stop::Refused(refusal)));
            }
            let stop = match self.start(attempt, lock, borrowed).await {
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
        &self,
        attempt: &Arc<Attempt>,
        lock: &Lock,
        borrowed: Option<&Lease>,
    ) -> Result<ControlFlow<Stop, Vec<Lease>>> {
        let client = &self.client;
        let wait = attempt.settings().wait;
        let started = client.clock().now();
        let mut was_lost = false;
        loop {
            let left = wait.map(|wait| match wait {
                Wait::For(wait) => Wait::For(wait.saturating_sub(client.clock().now().since(started))),
                Wait::Forever => wait,
            });
            let leases = attempt.while_waiting(client, self.acquire(attempt, lock, left)).await?;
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
                Err(error) if attempt.has_failed_to_mark() => {
                    let lost = all.iter().find_map(|lease| lease.check().err());
                    Some(Err(super::run::marker_error(client, attempt, error, lost)))
                }
                Err(error) => Some(Err(error)),
            };
            warn(attempt, attempt.withdraw_marker(client, client.client.shared.timeout).await);
            if !matches!(result, Some(Err(_))) {
                unused.release().await;
            }
            if let Some(result) = result {
                return result;
            }
        }
    }
}

/// Records a skip, and describes it.
async fn skip(recorder: &Recorder, stop: Stop) -> Skip {
    let Recorder { attempt, waited, .. } = recorder;
    let now = recorder.client.clock().wall_micros();
    if let Stop::Busy(busy) | Stop::TimedOut(busy) = &stop
        && let Some(warning) = attempt.busy_warning(&recorder.client, busy).await
    {
        tracing::warn!(target: "leasehold::job", "skipped, {busy}: {warning}");
    }
    let blocked = |busy: Box<Busy>| {
        let holder = busy.holder.as_ref().filter(|_| attempt.names().count() == 1);
        let seen = holder.map(|holder| SeenRun::of(holder, now));
        let is_cooldown = busy.holder.is_none() && busy.closed.is_some();
        (if is_cooldown { Skip::Cooldown(busy) } else { Skip::Held(busy) }, seen)
    };
    let (outcome, reason, (skip, held_by)) = match stop {
        Stop::Busy(busy) => ("skipped", Some("busy"), blocked(busy)),
        Stop::TimedOut(busy) => ("timed_out", None, blocked(busy)),
        Stop::Refused(Refusal::Paused { pause, .. }) => {
            let by = pauses::paused_by(&pause);
            let note = pauses::note(&pause);
            ("skipped", Some("paused"), (Skip::Paused { by, note, left: pause.lasting }, None))
        }
        Stop::Refused(Refusal::Postponed) => {
            ("skipped", Some("gave_up"), (gave_up(attempt, GiveUp::OutOfTime), None))
        }
        Stop::Refused(Refusal::GaveUp(why)) => ("skipped", Some("gave_up"), (gave_up(attempt, why), None)),
        Stop::Refused(Refusal::Done(marker)) => {
            if let Some((warning, remedy)) = attempt.skip_warning(&marker, now) {
                tracing::warn!(target: "leasehold::job", name = %attempt.name(), "{warning}; {remedy}");
            }
            let remembered = markers::remembered(&marker).map(Remembered);
            ("skipped", Some("done"), (Skip::Done { by: marker.by, age: marker.age, remembered }, None))
        }
    };
    if attempt.settings().recording != Recording::Off {
        let text = RecordText {
            outcome: Some(outcome.to_owned()),
            reason: reason.map(str::to_owned),
            waited_ms: Some(millis(*waited)),
            held_by,
            ..RecordText::default()
        };
        recorder.record(RecordKind::Skip, text).await;
    }
    skip
}

fn gave_up(attempt: &Attempt, why: GiveUp) -> Skip {
    if attempt.warns_of(why) {
        let slot = attempt.slot().map_or("", |slot| slot.key());
        tracing::warn!(target: "leasehold::job", "skipped, {} is not done for {slot}: {why}", attempt.name());
    }
    Skip::GaveUp { why: why.to_string() }
}
