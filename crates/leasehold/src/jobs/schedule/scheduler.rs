//! The scheduling loop of one job: waits for a firing, and stands by until its work is done or the next one comes.

use std::fmt;
use std::ops::Range;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::{Either, select};
use leasehold_core::{BootTime, Code, ConfigError, Error, LockName, MAX_DURATION, RecordKind, Result};

use super::catch_up::{self, Verdict};
use super::{Firing, Firings};
use crate::client::Leasehold;
use crate::config::OnceAfter;
use crate::engine::options::jitter;
use crate::history::{RecordText, micros};
use crate::jobs::attempt::standby::Role;
use crate::jobs::{Attempt, DEFAULT_RETRY_DELAY, JobSettings, OnceSettings, Recovery, Refusal};

/// A firing that is less late than this always counts.
const GRACE: Duration = Duration::from_secs(60);
/// How often the wall clock is read, because it may be set.
const MAX_SLEEP: Duration = Duration::from_secs(60);
/// The first delay after an error, or after a try that has stored no attempt. It doubles up to [`MAX_SLEEP`].
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MIN_WAIT: Duration = Duration::from_millis(1);

/// A job and its schedule.
#[derive(Debug, Clone)]
pub struct ScheduledJob {
    /// Its name, without the namespace.
    pub name: LockName,
    /// Its other locks.
    pub also: Vec<LockName>,
    /// Its settings, which need a period or a key.
    pub settings: JobSettings,
    /// Whether an option of the front end rules out a standby.
    pub excludes_standby: bool,
    /// The TTL of its lock.
    pub ttl: Duration,
    /// When it fires.
    pub firings: Firings,
    /// How late the latest firing may start after a downtime.
    pub catch_up: Duration,
}

/// How far a scheduler has got. One that is created with a clone carries on from there, as after a reload.
#[derive(Debug, Clone)]
pub struct Progress(Arc<Mutex<Position>>);

/// All times are wall-clock microseconds.
#[derive(Debug)]
struct Position {
    /// The scheduler was up for the firings from this time on.
    counts_from: u64,
    /// The last firing that was taken up or dismissed.
    last: Option<u64>,
    /// Whether that firing is still due.
    is_open: bool,
}

impl Progress {
    /// Starts at this wall-clock time.
    #[must_use]
    pub fn new(now: u64) -> Self {
        let position =
            Position { counts_from: now.saturating_sub(micros(GRACE)), last: None, is_open: false };
        Self(Arc::new(Mutex::new(position)))
    }

    fn position(&self) -> MutexGuard<'_, Position> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The firing that is due.
#[derive(Debug)]
struct Due {
    firing: Firing,
    next_at: u64,
    /// The standby that watches the other runs.
    watcher: Attempt,
    since: BootTime,
    ends: BootTime,
    has_tried: bool,
    /// The token of the newest attempt before the last try.
    tried_after: Option<u64>,
    /// The errors and fruitless tries since the last progress.
    setbacks: u32,
}

/// Reports what needs attention. It reports one failure of the store per firing.
#[derive(Clone)]
struct Reporter {
    name: LockName,
    warn: Arc<dyn Fn(&str) + Send + Sync>,
    has_reported_error: Arc<AtomicBool>,
}

impl Reporter {
    fn warn(&self, text: impl fmt::Display) {
        (self.warn)(&format!("{} {text}", self.name));
    }

    fn error(&self, error: &Error) {
        if !self.has_reported_error.swap(true, Ordering::Relaxed) {
            self.warn(format_args!("cannot use the store, and keeps trying: {error}"));
        }
    }
}

/// The loop of one job.
pub struct Scheduler {
    client: Leasehold,
    job: ScheduledJob,
    once: OnceSettings,
    progress: Progress,
    reporter: Reporter,
    /// From the latest firing to the next, as last computed.
    window: Range<u64>,
    /// The generation of the schedule's marker that is known to be stored.
    registered: Option<u64>,
    due: Option<Box<Due>>,
}

impl fmt::Debug for Scheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scheduler").field("job", &self.job).finish_non_exhaustive()
    }
}

fn backoff(setbacks: u32) -> Duration {
    jitter(FIRST_BACKOFF.saturating_mul(2_u32.saturating_pow(setbacks)).min(MAX_SLEEP))
}

impl Scheduler {
    /// Creates the loop. `warn` gets each message that needs attention. Fails if the job has no period or key.
    pub fn new(
        client: Leasehold,
        job: ScheduledJob,
        progress: Progress,
        warn: impl Fn(&str) + Send + Sync + 'static,
    ) -> Result<Self> {
        let once = job.settings.once.clone().ok_or_else(no_period)?;
        let reporter =
            Reporter { name: job.name.clone(), warn: Arc::new(warn), has_reported_error: Arc::default() };
        Ok(Self { client, job, once, progress, reporter, window: 0..0, registered: None, due: None })
    }

    /// Waits until the job can start. Make one try with the result, and then call this again.
    ///
    /// # Errors
    ///
    /// Fails only if the client is closed.
    ///
    /// # Cancel safety
    ///
    /// A firing that is due stays due.
    pub async fn next_firing(&mut self) -> Result<Firing> {
        loop {
            if self.due.is_none() {
                self.due = Some(Box::pin(self.await_due()).await?);
            }
            if let Some(firing) = Box::pin(self.stand_by()).await? {
                return Ok(firing);
            }
            self.due = None;
            self.progress.position().is_open = false;
        }
    }

    /// Returns whether the last firing that was returned is still worth a try, after the caller has had to wait.
    pub async fn is_still_due(&mut self) -> bool {
        let Some(due) = self.due.as_mut().filter(|due| !due.firing.is_last) else { return true };
        // Once the standby is over, only the try can report what is in the way.
        let is_due = Box::pin(due.watcher.may_start_now(&self.client, self.job.ttl)).await
            || self.client.clock().now() >= due.ends;
        if !is_due {
            due.tried_after = None;
        }
        is_due
    }

    fn now(&self) -> u64 {
        self.client.clock().wall_micros()
    }

    async fn sleep(&self, time: Duration) -> Result<()> {
        self.client.client.sleep_while_open(time).await
    }

    /// Sleeps until the wall clock shows `time`, but at most for `limit`.
    async fn sleep_towards(&self, time: u64, limit: Duration) -> Result<()> {
        self.sleep(Duration::from_micros(time.saturating_sub(self.now())).min(limit).max(MIN_WAIT)).await
    }

    /// Waits for a firing that counts.
    async fn await_due(&mut self) -> Result<Box<Due>> {
        let mut setbacks = 0;
        loop {
            let now = self.now();
            if !self.window.contains(&now) {
                self.window = self.job.firings.around(now);
            }
            if self.take_up_if_on_time() {
                return Ok(self.due_now());
            }
            let next_at = self.window.end;
            let generation = catch_up::generation(&self.job, now);
            // A store that hangs must not delay the next firing of a job that runs without it.
            let settled = match select(pin!(self.settle(generation)), pin!(self.await_time(next_at))).await {
                Either::Left((settled, _)) => Some(settled),
                Either::Right((reached, _)) => reached.map(|()| None)?,
            };
            match settled {
                None => continue,
                Some(Ok(Verdict::Pursue)) => return Ok(self.due_now()),
                Some(Ok(Verdict::Ignore | Verdict::Missed)) => {
                    self.registered = Some(generation);
                    self.sleep_towards(next_at, MAX_SLEEP).await?;
                }
                Some(Err(error)) => {
                    // The error of a closed client is not reported: the sleep returns it.
                    self.sleep(Duration::ZERO).await?;
                    self.reporter.error(&error);
                    self.sleep_towards(next_at, backoff(setbacks)).await?;
                    setbacks += 1;
                }
            }
            if self.now() >= next_at {
                // The machine may have been suspended, or its clock set.
                self.progress.position().counts_from = self.now().saturating_sub(micros(GRACE));
            }
        }
    }

    async fn await_time(&self, time: u64) -> Result<()> {
        while self.now() < time {
            self.sleep_towards(time, MAX_SLEEP).await?;
        }
        Ok(())
    }

    /// Takes up the latest firing if it is unfinished, and the scheduler was up for it.
    fn take_up_if_on_time(&self) -> bool {
        let at = self.window.start;
        let mut position = self.progress.position();
        if position.last == Some(at) {
            return position.is_open;
        }
        if at < position.counts_from {
            return false;
        }
        let previous = position.last.replace(at).map(|last| last.max(position.counts_from));
        position.is_open = true;
        // A clock that is set back must not repeat older firings.
        position.counts_from = at;
        drop(position);
        if let Some(missed) = previous.and_then(|time| self.job.firings.after(time)).filter(|time| *time < at)
        {
            let firings = &self.job.firings;
            self.reporter.warn(format_args!(
                "was delayed past its next firing, so this scheduler skips from {} to {}",
                firings.format(missed),
                firings.format(at)
            ));
        }
        true
    }

    /// Does what needs the store while the job is idle: judges a late firing, and registers the schedule.
    async fn settle(&self, generation: u64) -> Result<Verdict> {
        let at = self.window.start;
        let is_judged = self.progress.position().last.is_some_and(|last| last >= at);
        let mut verdict = Verdict::Ignore;
        if !is_judged {
            let seen_at = self.progress.position().counts_from.saturating_add(micros(GRACE));
            let late = Duration::from_micros(seen_at.saturating_sub(at));
            let watcher = self.watcher(self.standby().map(|_| MAX_DURATION));
            verdict = Box::pin(catch_up::judge(&self.client, &self.job, &watcher, late)).await?;
            let mut position = self.progress.position();
            position.last = Some(at);
            position.is_open = verdict == Verdict::Pursue;
        }
        if verdict == Verdict::Missed {
            let time = self.job.firings.format(at);
            self.reporter
                .warn(format_args!("has missed its firing at {time}; a longer catch-up would run it"));
        }
        if verdict != Verdict::Pursue && self.registered != Some(generation) {
            Box::pin(catch_up::register(&self.client, &self.job, generation)).await?;
        }
        Ok(verdict)
    }

    /// Returns how long a firing is pursued unless the next comes first, or `None` if the job cannot have a standby.
    fn standby(&self) -> Option<Duration> {
        let is_allowed = !self.job.excludes_standby && self.once.after == OnceAfter::Success;
        is_allowed.then(|| self.job.settings.standby().unwrap_or(MAX_DURATION))
    }

    /// Creates the standby for the latest firing.
    fn watcher(&self, standby: Option<Duration>) -> Attempt {
        let ScheduledJob { name, also, settings, .. } = self.job.clone();
        let no_retries = Recovery { standby: Duration::ZERO, retries: 0, retry_delay: DEFAULT_RETRY_DELAY };
        let recovery = standby.map(|standby| Recovery { standby, ..settings.recovery.unwrap_or(no_retries) });
        let settings = JobSettings { wait: None, recovery, ..settings };
        let reporter = self.reporter.clone();
        Attempt::new(name, also, settings, self.window.start)
            .in_role(Role::Scheduler)
            .on_retry(move |error| reporter.error(error))
    }

    fn due_now(&self) -> Box<Due> {
        let since = self.client.clock().now();
        let until_next = Duration::from_micros(self.window.end.saturating_sub(self.now()));
        let standby = self.standby().map(|limit| limit.min(until_next).max(MIN_WAIT));
        self.reporter.has_reported_error.store(false, Ordering::Relaxed);
        Box::new(Due {
            firing: Firing::new(self.window.start, &self.once, standby.unwrap_or_default()),
            next_at: self.window.end,
            watcher: self.watcher(standby),
            since,
            ends: since.after(standby.unwrap_or_default()),
            has_tried: false,
            tried_after: None,
            setbacks: 0,
        })
    }

    /// Waits until a try is worthwhile. Returns `None` once the firing is no longer due.
    async fn stand_by(&mut self) -> Result<Option<Firing>> {
        let clock = self.client.clock().clone();
        loop {
            let Some(due) = self.due.as_deref() else { return Ok(None) };
            if due.has_tried && (due.firing.is_last || clock.now() >= due.ends) {
                return Ok(None);
            }
            let is_fruitless = match self.look(due).await? {
                Look::Over => return Ok(None),
                Look::Failed => true,
                // A try that fails before it stores its attempt, as for a wrong option, would fail again at once.
                Look::Ready => due.tried_after == Some(due.watcher.newest_token()),
            };
            if is_fruitless {
                self.sleep(backoff(due.setbacks).min(due.ends.since(clock.now()))).await?;
            }
            let Some(due) = self.due.as_deref_mut() else { return Ok(None) };
            if is_fruitless {
                due.setbacks += 1;
                due.tried_after = None;
                continue;
            }
            due.has_tried = true;
            due.tried_after = Some(due.watcher.newest_token());
            due.firing.is_last |= clock.now() >= due.ends;
            return Ok(Some(due.firing.clone()));
        }
    }

    async fn look(&self, due: &Due) -> Result<Look> {
        if !due.firing.has_standby() {
            return Ok(Look::Ready);
        }
        let standby = Box::pin(due.watcher.stand_by(&self.client, self.job.ttl, due.since));
        // The standby is timed by the boot clock, so it would not notice a wall clock that is set forward.
        let overtaken = Box::pin(self.await_time(due.next_at.saturating_add(micros(GRACE))));
        let result = match select(standby, overtaken).await {
            Either::Left((result, _)) => result,
            Either::Right((reached, _)) => return reached.map(|()| Look::Over),
        };
        match result {
            Ok(None) => Ok(Look::Ready),
            Ok(Some(refusal)) => {
                Box::pin(self.report(due, &refusal)).await;
                Ok(Look::Over)
            }
            Err(error) => {
                // The error of a closed client is not reported: the sleep returns it.
                self.sleep(Duration::ZERO).await?;
                if self.client.clock().now() < due.ends {
                    self.reporter.error(&error);
                    return Ok(Look::Failed);
                }
                let time = self.job.firings.format(due.firing.at());
                self.reporter.warn(format_args!("may have missed its firing at {time}: {error}"));
                Ok(Look::Over)
            }
        }
    }

    /// Records a skip that leaves the work undone, and warns of it unless something else does.
    async fn report(&self, due: &Due, refusal: &Refusal) {
        let watcher = &due.watcher;
        let reason = match refusal {
            Refusal::Done(_) | Refusal::Paused { is_done: true, .. } | Refusal::Postponed => return,
            Refusal::Paused { is_done: false, .. } => "paused",
            Refusal::GaveUp(why) => {
                if watcher.warns_of(*why) {
                    let slot = watcher.slot().map_or("", |slot| slot.key());
                    self.reporter.warn(format_args!("is not done for {slot}: {why}"));
                }
                "gave_up"
            }
        };
        let text = RecordText {
            outcome: Some("skipped".to_owned()),
            reason: Some(reason.to_owned()),
            ..RecordText::default()
        };
        match watcher.record(&self.client, self.client.owner(), RecordKind::Skip, text).await {
            Ok(None) | Err(Error::Unsupported(_)) => {}
            Ok(Some(overdue)) => self.reporter.warn(overdue),
            Err(error) => {
                self.reporter.warn(format_args!("may have a skip missing from its history: {error}"))
            }
        }
    }
}

/// The result of standing by.
enum Look {
    Ready,
    Failed,
    Over,
}

pub(super) fn no_period() -> ConfigError {
    ConfigError::new("a scheduled job needs a period")
        .code(Code::VALUE)
        .help("give it a period such as daily, 15m or the cron expression 0 2 * * *")
}
