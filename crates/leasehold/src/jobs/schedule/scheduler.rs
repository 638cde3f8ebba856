//! The scheduling loop of one job: waits for a firing, and stands by until its work is done or the next one comes.

use std::fmt;
use std::ops::Range;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::{Either, select};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Code, ConfigError, LockName, MAX_DURATION, RecordKind, Result};

use super::catch_up::{self, Verdict};
use super::reporter::Reporter;
use super::{Firing, Firings};
use crate::client::Leasehold;
use crate::config::OnceAfter;
use crate::engine::options::jitter;
use crate::history::{RecordText, micros};
use crate::jobs::attempt::standby::{Role, Standing};
use crate::jobs::{Attempt, DEFAULT_RETRY_DELAY, JobSettings, OnceSettings, Recovery, Refusal};

/// A firing that is less late than this always counts.
const GRACE: Duration = Duration::from_secs(60);
/// How often the wall clock is read, because it may be set.
const MAX_SLEEP: Duration = Duration::from_secs(60);
/// The first delay after an error, or after a try that has stored no attempt. It doubles up to [`MAX_SLEEP`].
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
/// A store that has lost its data learns the schedule again within this time.
const REGISTER_EVERY: Duration = Duration::from_secs(3600);
/// How often a firing without an attempt left is read.
const FORGET_INTERVAL: Duration = Duration::from_secs(30);
/// One failed start may be an accident, such as a refused connection.
const FAILED_STARTS_TO_RECORD: u32 = 2;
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

impl ScheduledJob {
    /// Returns whether another scheduler may stand by to take over a firing.
    pub fn allows_standby(&self) -> bool {
        let needs_success = self.settings.once.as_ref().is_some_and(|once| once.after == OnceAfter::Success);
        needs_success && !self.excludes_standby
    }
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
        self.0.lock().ignore_poison()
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
    /// The number of errors, and of tries that have stored no attempt.
    setbacks: u32,
    /// Why the last try has failed, if it has.
    failure: Option<String>,
    /// The number of tries that have failed without storing an attempt.
    failed_starts: u32,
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
    /// When the schedule was last registered.
    registered_at: Option<u64>,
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
        let reporter = Reporter::new(job.name.clone(), warn);
        Ok(Self { client, job, once, progress, reporter, window: 0..0, registered_at: None, due: None })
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

    /// Notes why the last try has failed. That is recorded if tries keep failing before they can record it themselves.
    pub fn note_failure(&mut self, reason: String) {
        if let Some(due) = &mut self.due {
            due.failure = Some(reason);
        }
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
            let next_at = self.window.end;
            let needs_registering =
                self.registered_at.is_none_or(|at| now.abs_diff(at) >= micros(REGISTER_EVERY));
            if self.take_up_if_on_time() {
                // A job that is always due is never idle. The standby reports a failure.
                if needs_registering
                    && self.standby().is_some()
                    && Box::pin(catch_up::register(&self.client, &self.job)).await.is_ok()
                {
                    self.registered_at = Some(now);
                }
                return Ok(self.due_now());
            }
            // A store that hangs must not delay the next firing of a job that runs without it.
            let settled =
                match select(pin!(self.settle(needs_registering)), pin!(self.await_time(next_at))).await {
                    Either::Left((settled, _)) => Some(settled),
                    Either::Right((reached, _)) => reached.map(|()| None)?,
                };
            match settled {
                None => continue,
                Some(Ok(Verdict::Pursue)) => return Ok(self.due_now()),
                Some(Ok(Verdict::Ignore | Verdict::Missed)) => {
                    if needs_registering {
                        self.registered_at = Some(now);
                    }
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
                firings.describe(missed),
                firings.describe(at)
            ));
        }
        true
    }

    /// Does what needs the store while the job is idle: judges a late firing, and registers the schedule.
    async fn settle(&self, needs_registering: bool) -> Result<Verdict> {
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
            let time = self.job.firings.describe(at);
            self.reporter
                .warn(format_args!("has missed its firing at {time}; a longer catch-up would run it"));
        }
        if verdict != Verdict::Pursue && needs_registering {
            Box::pin(catch_up::register(&self.client, &self.job)).await?;
        }
        Ok(verdict)
    }

    /// Returns how long a firing is pursued unless the next comes first, or `None` if the job cannot have a standby.
    fn standby(&self) -> Option<Duration> {
        self.job.allows_standby().then(|| self.job.settings.standby().unwrap_or(MAX_DURATION))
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
        self.reporter.reset();
        Box::new(Due {
            firing: Firing::new(self.window.start, &self.once, standby.unwrap_or_default()),
            next_at: self.window.end,
            watcher: self.watcher(standby),
            since,
            ends: since.after(standby.unwrap_or_default()),
            has_tried: false,
            tried_after: None,
            setbacks: 0,
            failure: None,
            failed_starts: 0,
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
            let look = self.look(due).await?;
            let Some(due) = self.due.as_deref_mut() else { return Ok(None) };
            // A try that fails before it stores its attempt, as for a wrong option, would fail again at once.
            let is_fruitless = due.tried_after.take() == Some(due.watcher.newest_token());
            let failure = due.failure.take();
            match look {
                Look::Over => return Ok(None),
                Look::Forgotten => {
                    self.due = Some(self.due_now());
                    continue;
                }
                Look::Ready if !is_fruitless => {}
                Look::Ready | Look::Failed => {
                    Box::pin(self.back_off(failure.filter(|_| look == Look::Ready))).await?;
                    continue;
                }
            }
            due.has_tried = true;
            due.tried_after = Some(due.watcher.newest_token());
            due.firing.is_last |= clock.now() >= due.ends;
            return Ok(Some(due.firing.clone()));
        }
    }

    /// Delays the next look. `failure` is that of a try that has stored no attempt.
    async fn back_off(&mut self, failure: Option<String>) -> Result<()> {
        let Some(due) = self.due.as_deref_mut() else { return Ok(()) };
        let delay = backoff(due.setbacks).min(due.ends.since(self.client.clock().now()));
        due.setbacks += 1;
        due.failed_starts += u32::from(failure.is_some());
        if failure.is_some() && due.failed_starts == FAILED_STARTS_TO_RECORD {
            let text =
                RecordText { outcome: Some("failed".to_owned()), error: failure, ..RecordText::default() };
            self.reporter.record(&self.client, &due.watcher, RecordKind::Run, text).await;
        }
        self.sleep(delay).await
    }

    /// Watches a firing that has no attempt left, because `leasehold forget` makes it due again.
    async fn await_forget(&self, due: &Due) -> Result<Look> {
        let clock = self.client.clock();
        let mut was_exhausted = false;
        while clock.now() < due.ends && self.now() < due.next_at {
            match self.watcher(self.standby()).standing(&self.client).await {
                Ok(Standing::Exhausted) => was_exhausted = true,
                Ok(Standing::Attempted | Standing::Untouched) if was_exhausted => return Ok(Look::Forgotten),
                Ok(Standing::Attempted | Standing::Untouched | Standing::Settled) => break,
                // The next look may succeed.
                Err(_) => {}
            }
            self.sleep(jitter(FORGET_INTERVAL).min(due.ends.since(clock.now()))).await?;
        }
        Ok(Look::Over)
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
                if matches!(refusal, Refusal::GaveUp(_)) {
                    Box::pin(self.await_forget(due)).await
                } else {
                    Ok(Look::Over)
                }
            }
            Err(error) => {
                // The error of a closed client is not reported: the sleep returns it.
                self.sleep(Duration::ZERO).await?;
                if self.client.clock().now() < due.ends {
                    self.reporter.error(&error);
                    return Ok(Look::Failed);
                }
                let time = self.job.firings.describe(due.firing.at());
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
        self.reporter.record(&self.client, watcher, RecordKind::Skip, text).await;
    }
}

/// The result of standing by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Look {
    Ready,
    Failed,
    /// An operator has cleared the attempts.
    Forgotten,
    Over,
}

pub(super) fn no_period() -> ConfigError {
    ConfigError::new("a scheduled job needs a period")
        .code(Code::VALUE)
        .help("give it a period such as daily, 15m or the cron expression 0 2 * * *")
}
