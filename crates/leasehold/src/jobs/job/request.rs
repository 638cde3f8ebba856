//! Turns a [`Job`] and the configuration into the request of one run.

use std::ops::ControlFlow;

use leasehold_core::{Code, ConfigError, LockMode, LockName, Result};
use tokio_util::sync::CancellationToken;

use super::handle::{Enclosing, Job};
use crate::config::LockSettings;
use crate::config::period::{Zone, timestamp};
use crate::jobs::outcome::Skip;
use crate::jobs::run::job_run::JobRun;
use crate::jobs::run::library::begin;
use crate::jobs::run::requested::Requested;
use crate::jobs::run::spec::RunSpec;
use crate::jobs::run::started::{FollowUp, Started};
use crate::jobs::settings::{JobOptions, JobSettings, lock_mode};
use crate::lease::outer::{self, OuterLease};
use crate::mistakes::Mistake;
use crate::primitives::kept;
use crate::primitives::mutex::Lock;

impl Job {
    /// Resolves the settings, and fixes the period.
    pub(crate) fn spec(&self, file: &LockSettings) -> Result<RunSpec> {
        let (name, also, settings) = self.resolve(self.options.clone()?, file)?;
        Ok(RunSpec::new(name, also, settings, self.client.clock().wall_micros()))
    }

    /// Returns its name, its other locks and its settings.
    pub(crate) fn resolve(
        &self,
        options: JobOptions,
        file: &LockSettings,
    ) -> Result<(LockName, Vec<LockName>, JobSettings)> {
        let has_zone = options.tz.is_some();
        let mut settings = JobSettings::resolve(options, file)?;
        if !has_zone
            && let Some(once) = &mut settings.once
            && once.zone.follows_list()
            && let Some(zone) = self.client.variables.zone()?
        {
            once.zone = zone.unless_listed();
        }
        settings.check()?;
        if self.uses_db {
            settings.check_db()?;
        }
        let name = LockName::parse(&self.name)?;
        let mut also: Vec<LockName> = Vec::new();
        if settings.uses_job_keys
            && let Some(configured) = &file.also
        {
            also = configured.value.iter().map(|other| LockName::parse(other)).collect::<Result<_, _>>()?;
        }
        also.retain(|other| *other != name);
        Ok((name, also, settings))
    }

    /// Returns the job's zone if that is only its default, and its current period would end at another time in `zone`.
    pub(crate) fn default_zone_unlike(&self, zone: &Zone) -> Option<Zone> {
        let file = self.file();
        let spec = self.spec(&file).ok()?;
        let once = spec.settings().once.as_ref()?;
        let is_default = file.tz.is_none() && self.options.as_ref().is_ok_and(|options| options.tz.is_none());
        let now = timestamp(self.client.clock().wall_micros());
        let end = |zone| once.spec.period().next_start(now, zone);
        (is_default && end(zone) != end(&once.zone)).then(|| once.zone.clone())
    }

    /// Returns the job's own lock.
    pub(crate) fn primary_lock(&self, spec: &RunSpec, file: &LockSettings) -> Result<Lock> {
        let settings = spec.settings();
        let mut lock = self.lock.clone();
        if settings.uses_job_keys {
            let mode = lock_mode(file)?;
            let needs_exclusion =
                settings.once.is_some() || !settings.at_least.is_zero() || spec.names().count() > 1;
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
        self.check_outside_transaction()?;
        let file = self.file();
        self.begin_as(self.spec(&file)?, &file).await
    }

    /// Like [`begin`](Self::begin), for a run that was resolved with this `file`.
    pub(crate) async fn begin_as(
        &self,
        mut spec: RunSpec,
        file: &LockSettings,
    ) -> Result<ControlFlow<Skip, JobRun>> {
        let mut lock = self.primary_lock(&spec, file)?;
        self.check_key(&spec)?;
        let mut borrowed = None;
        if let Some(outer) = self.find_outer().await? {
            (spec, lock) = self.within(&outer, spec)?;
            borrowed = Some(Box::pin(outer.borrow(&self.client, &self.name)).await?);
        }
        let run = Requested::new(spec.with_questions(self.questions.as_ref()));
        begin(&self.client, run, &lock, borrowed, self.stopper()).await
    }

    /// Refuses a key that would make different work count as one, and warns of numbered weekdays.
    fn check_key(&self, spec: &RunSpec) -> Result<()> {
        let Some(once) = &spec.settings().once else { return Ok(()) };
        if let Some(advice) = once.spec.weekday_warning() {
            let warning =
                self.client.client.report_before_work(Mistake::NumberedWeekday, &[("advice", &advice)])?;
            tracing::warn!(target: "leasehold::job", name = %self.lock.full_name()?, "{warning}");
        }
        if self.is_verbatim {
            return Ok(());
        }
        if let Some(refusal) = &self.key_refusal {
            return Err(ConfigError::clone(refusal).into());
        }
        match once.spec.template_warning() {
            Some(advice) => Err(Mistake::MisreadPeriod.refusal(&[("advice", &advice)]).into()),
            None => Ok(()),
        }
    }

    /// Refuses work without `db` inside work with it, whose rollback would leave this done.
    pub(crate) fn check_outside_transaction(&self) -> Result<()> {
        if self.uses_db || self.lock.is_without_db || !kept::is_in_transaction() {
            return Ok(());
        }
        let advice = "for an effect outside the database, add without_db(); for a write, use run_in with the work's db";
        Err(Mistake::DoneBeforeCommit.refusal(&[("name", &self.name), ("advice", advice)]).into())
    }

    /// Stands by for the attempt that follows a run of this caller. Returns `None` if that run's outcome stands: no attempt
    /// is left, or this caller has neither got one nor seen another run succeed.
    pub(crate) async fn begin_after(&self, previous: &Started) -> Option<ControlFlow<Skip, JobRun>> {
        let FollowUp::Retry { run, delay: _ } = previous.follow_up() else { return None };
        let begun = async {
            let lock = self.primary_lock(previous.spec(), &self.file())?;
            begin(&self.client, run, &lock, None, self.stopper()).await
        };
        match begun.await {
            Ok(begun @ (ControlFlow::Continue(_) | ControlFlow::Break(Skip::Done { .. }))) => Some(begun),
            Ok(ControlFlow::Break(_)) => None,
            Err(error) => {
                tracing::warn!(target: "leasehold::job", name = %self.name, %error, "the job cannot be retried");
                None
            }
        }
    }

    /// Returns a token for one run, which the job's handle cancels too.
    fn stopper(&self) -> CancellationToken {
        self.stop.as_ref().map_or_else(CancellationToken::new, |handle| handle.0.child_token())
    }

    /// Returns the lease that an enclosing run has on the job's lock.
    async fn find_outer(&self) -> Result<Option<OuterLease>> {
        let Some(Enclosing { token, slot, work, group: _ }) = self.enclosing.as_deref() else {
            return outer::find(&self.client.client, self.lock.full_name()?).await;
        };
        let mut found = OuterLease::with_token(&self.client, &self.name, *token).await?;
        if let Some(outer) = &mut found {
            outer.slot.clone_from(slot);
            outer.work.clone_from(work);
        }
        Ok(found)
    }

    /// Adapts a run to an ancestor's lease. A lock of their own lets that run's jobs take turns.
    fn within(&self, outer: &OuterLease, spec: RunSpec) -> Result<(RunSpec, Lock)> {
        if let Some(other) = spec.names().nth(1) {
            return Err(
                outer.refuse(&format!("this job also needs {other}, and both must be acquired together"))
            );
        }
        let group = self.enclosing.as_ref().map_or("", |enclosing| &enclosing.group);
        let name = outer.turn_name(&self.name, group)?;
        let lock = Lock::new(self.client.client.clone(), name.within(self.client.namespace())).for_job();
        let lock = spec.settings().limit_hold(lock);
        // The run has read the same rules, but cannot know this option.
        if self.options.as_ref().is_ok_and(|options| options.at_least.is_some_and(|time| !time.is_zero())) {
            self.report_ignored_within(outer, "the job's at_least", "give that run --at-least instead")?;
        }
        let has_recovery = |options: &JobOptions| options.standby.is_some() || options.retries.is_some();
        if self.options.as_ref().is_ok_and(has_recovery) && !outer.stores_attempts() {
            let advice = "give that run --standby and --retries instead";
            self.report_ignored_within(outer, "the job's standby or retries", advice)?;
        }
        Ok((spec.within_outer_run(outer, name), lock))
    }

    fn report_ignored_within(&self, outer: &OuterLease, option: &str, advice: &str) -> Result<()> {
        let details = [("option", option), ("cause", &outer.describe()), ("advice", advice)];
        let warning = self.client.client.report_before_work(Mistake::IgnoredOption, &details)?;
        tracing::warn!(target: "leasehold::job", "{warning}");
        Ok(())
    }
}
