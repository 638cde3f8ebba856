//! The rules of one run of a job, as steps around the acquire and release of its lease.
//!
//! | step | when |
//! |---|---|
//! | [`check`](Attempt::check) | before the acquire |
//! | [`start`](Attempt::start) | under the lease, before the work |
//! | [`mark_done`](Attempt::mark_done) or [`mark_failed`](Attempt::mark_failed) | after the work |
//! | [`with_release`](Attempt::with_release) | around the release |
//! | [`record`](Attempt::record) | after the release, and after a skip |

mod marker;
mod past;
pub(super) mod record;
pub(super) mod saved;

use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join;
use leasehold_core::{Error, LockName, Marker, MarkerKind, Owner, Result, Token, fault};

use super::list::entry::{self, Entry};
use super::{JobSettings, Recording, pauses};
use crate::client::Leasehold;
use crate::config::OnceAfter;
use crate::history::host_of;
use crate::markers::{self, PeriodSlot, SlotMarker};

/// Why a job must not start, although its lock may be free.
#[derive(Debug, Clone)]
pub enum Refusal {
    /// One of its locks is paused.
    Paused {
        /// That lock, without its namespace.
        name: LockName,
        /// The pause that ends last.
        pause: Marker,
        /// Whether the slot is done anyway.
        is_done: bool,
    },
    /// Its slot is done, as this marker shows.
    Done(Marker),
}

/// Something that went wrong without changing the outcome of a run.
#[derive(Debug)]
pub enum Warning {
    /// The marker is stored, but its alias for older versions is not.
    WithoutAlias(Error),
    /// Another run's marker was there first.
    RanTwice(Box<Marker>),
    /// The marker may have outlived its withdrawal.
    MayStayDone(String),
}

impl fmt::Display for Warning {
    /// Writes a sentence without its subject, which is the job's name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WithoutAlias(error) => {
                write!(f, "is marked as done, but an older version may run it: {error}")
            }
            Self::RanTwice(other) => {
                write!(f, "ran twice: {} has marked the same slot as done", host_of(&other.by))
            }
            Self::MayStayDone(reason) => {
                write!(f, "may stay marked as done, which would skip later runs: {reason}")
            }
        }
    }
}

/// The option that prevents an accidental skip.
#[derive(Debug, Clone, Copy)]
pub enum Remedy {
    /// The host's time zone.
    LocalZone,
    /// A tolerance for early starts.
    Tolerance,
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LocalZone => "set the job's tz to local",
            Self::Tolerance => "give the job a tolerance",
        })
    }
}

/// The holder of a run's lease.
#[derive(Debug, Clone, Copy)]
pub struct Runner<'a> {
    /// Who runs the job.
    pub owner: &'a Owner,
    /// The lease's fencing token.
    pub token: Token,
    /// For how long a failed write of the marker is retried. It is normally the TTL.
    pub retry_for: Duration,
}

/// One run of a job, from its request to its record.
#[derive(Debug)]
pub struct Attempt {
    /// Without the namespace, as are the other names.
    name: LockName,
    also: Vec<LockName>,
    /// The name under which the marker is kept.
    marker_name: LockName,
    settings: JobSettings,
    /// The settings with which it joins the list of jobs at its start, if it does.
    listed_as: Option<Box<JobSettings>>,
    /// When it was requested, in wall-clock microseconds.
    requested_at: u64,
    /// Fixed at the request, so that a long wait cannot move the run into the next slot.
    slot: Option<PeriodSlot>,
    reads_pauses: bool,
    /// Whether other runs may have the same token, as those under one enclosing run do.
    shares_token: bool,
    on_retry: RetryListener,
    state: Mutex<State>,
}

/// Is told of each failed request to change the marker.
struct RetryListener(Box<dyn Fn(&Error) + Send + Sync>);

impl fmt::Debug for RetryListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RetryListener")
    }
}

#[derive(Debug, Default)]
struct State {
    /// This run's marker, from when the store may have it until it is withdrawn.
    marker: Option<SlotMarker>,
    /// Whether a write of the marker has begun and not returned. It goes on if its future is dropped.
    is_writing: bool,
    /// Whether the slot is known to be done.
    is_done: bool,
    has_failed_to_mark: bool,
    /// The read that was started for the record.
    past: Option<past::Pending>,
}

impl Attempt {
    /// Creates a run that was requested at this wall-clock time. `also` has its other locks.
    #[must_use]
    pub fn new(name: LockName, also: Vec<LockName>, settings: JobSettings, requested_at: u64) -> Self {
        let slot = settings.once.as_ref().map(|once| once.slot(requested_at));
        let (marker_name, reads_pauses, state) = (name.clone(), settings.respects_pauses, Mutex::default());
        let log = |error: &Error| tracing::debug!(target: "leasehold::job", %error, "retrying the marker");
        let on_retry = RetryListener(Box::new(log));
        let listed_as = (settings.recording == Recording::List).then(|| Box::new(settings.clone()));
        Self {
            name,
            also,
            marker_name,
            settings,
            listed_as,
            requested_at,
            slot,
            reads_pauses,
            shares_token: false,
            on_retry,
            state,
        }
    }

    /// Reports each failed request to change the marker to `listener`, instead of logging it.
    #[must_use]
    pub fn on_retry(self, listener: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        Self { on_retry: RetryListener(Box::new(listener)), ..self }
    }

    /// Leaves the check for pauses to the caller, which has a [cache](pauses::Cache).
    #[must_use]
    pub fn without_reading_pauses(self) -> Self {
        Self { reads_pauses: false, ..self }
    }

    /// Leaves pauses and records to an enclosing run. If that has the same slot, the marker goes under `own_name`.
    ///
    /// The job still joins the list, with its period unless the run has another.
    pub(super) fn within_outer_run(mut self, outer_slot: Option<&str>, own_name: LockName) -> Self {
        let has_same_slot = self.slot().is_some_and(|slot| Some(slot.key()) == outer_slot);
        let once = self.settings.once.clone().filter(|_| has_same_slot || outer_slot.is_none());
        self.listed_as =
            self.listed_as.map(|job| Box::new(JobSettings { once, respects_pauses: true, ..*job }));
        let settings = JobSettings { recording: Recording::Off, at_least: Duration::ZERO, ..self.settings };
        let marker_name = if has_same_slot { own_name } else { self.marker_name };
        Self { settings, marker_name, reads_pauses: false, shares_token: true, ..self }
    }

    /// Returns the job's name, without its namespace.
    pub fn name(&self) -> &LockName {
        &self.name
    }

    /// Returns all its locks, without their namespace.
    pub fn names(&self) -> impl Iterator<Item = &LockName> {
        std::iter::once(&self.name).chain(&self.also)
    }

    /// Returns the job's settings.
    pub fn settings(&self) -> &JobSettings {
        &self.settings
    }

    /// Returns the slot, if the job has a period or key.
    pub fn slot(&self) -> Option<&PeriodSlot> {
        self.slot.as_ref()
    }

    /// Returns whether the slot is known to be done.
    pub fn is_done(&self) -> bool {
        self.state().is_done
    }

    /// Returns whether the store may have this run's marker.
    pub fn has_marker(&self) -> bool {
        self.state().marker.is_some()
    }

    /// Returns whether the last write of the marker failed.
    pub fn has_failed_to_mark(&self) -> bool {
        self.state().has_failed_to_mark
    }

    /// Returns whether the marker is written at this point.
    pub fn marks_after(&self, after: OnceAfter) -> bool {
        self.settings.once.as_ref().is_some_and(|once| once.after == after)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the pauses and the marker, and returns why the job must not start.
    pub async fn check(&self, client: &Leasehold) -> Result<Option<Refusal>> {
        self.check_for(client, None).await
    }

    /// The start marker of the lease with the token `own` does not count: its request is being repeated.
    async fn check_for(&self, client: &Leasehold, own: Option<Token>) -> Result<Option<Refusal>> {
        let (pauses, done) = join(self.read_pauses(client), self.read_marker(client)).await;
        let (pauses, done) = (pauses?, done?);
        let done = done.filter(|marker| !markers::is_start_of(marker, own));
        let paused = self.names().find_map(|name| Some((name, pauses::longest(&pauses, name.as_str())?)));
        if let Some((name, pause)) = paused {
            return Ok(Some(Refusal::Paused {
                name: name.clone(),
                pause: pause.clone(),
                is_done: done.is_some(),
            }));
        }
        self.state().is_done = done.is_some();
        Ok(done.map(Refusal::Done))
    }

    async fn read_pauses(&self, client: &Leasehold) -> Result<Vec<Marker>> {
        match (self.reads_pauses, &self.slot) {
            (false, _) => Ok(Vec::new()),
            (true, None) => pauses::read(client).await,
            // A slot needs the ledger, so its absence is the error to report.
            (true, Some(_)) => markers::list(client, MarkerKind::Pause, &pauses::name(client)?).await,
        }
    }

    async fn read_marker(&self, client: &Leasehold) -> Result<Option<Marker>> {
        let Some(slot) = &self.slot else { return Ok(None) };
        let markers =
            markers::list(client, MarkerKind::Once, &self.marker_name.within(client.namespace())?).await?;
        Ok(slot.find(&markers, client.clock().wall_micros()).filter(|_| !fault!("once_looks_away")).cloned())
    }

    /// Repeats the check under the lease, because the previous holder may just have completed the slot. Then writes the
    /// start marker, if the job has one, and notes the start in the list of jobs.
    ///
    /// A failed write is retried while `is_held`. If the work does not start after all, or this is cancelled, call
    /// [`withdraw_marker`](Self::withdraw_marker).
    pub async fn start(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        is_held: impl Fn() -> bool,
    ) -> Result<Option<Refusal>> {
        let own = Some(runner.token).filter(|_| !self.shares_token);
        let (refusal, listed) = join(self.check_for(client, own), self.read_entry(client)).await;
        if let Some(refusal) = refusal? {
            return Ok(Some(refusal));
        }
        if self.marks_after(OnceAfter::Start)
            && let Some(Warning::RanTwice(other)) = self.write_marker(client, runner, None, is_held).await?
            && !markers::is_start_of(&other, own)
        {
            return Ok(Some(Refusal::Done(*other)));
        }
        // The record repeats a refused registration, and reports its failure.
        if let Some((listed, settings)) = listed.zip(self.listed_as.as_deref())
            && let Ok(name) = entry::Names::new(client, &self.name)
        {
            let (facts, by) = (listed.on_start(settings, &runner.owner.host), runner.owner.id());
            let is_listed = listed.is_listed_as(settings);
            let write = client.with_ledger(entry::Write { name, by, known: listed, facts });
            // The work does not wait for the time of its start alone, which goes on in the background.
            drop(if is_listed { write.now_or_never() } else { Some(write.await) });
        }
        Ok(None)
    }

    async fn read_entry(&self, client: &Leasehold) -> Option<Entry> {
        let name = self.name.within(client.namespace()).ok().filter(|_| self.listed_as.is_some())?;
        client.with_ledger(entry::Read(name)).await.ok()
    }

    /// Returns a warning if a skip because of this marker was probably not intended, and what prevents it.
    pub fn skip_warning(&self, marker: &Marker, now_micros: u64) -> Option<(String, Remedy)> {
        let slot = self.slot.as_ref()?;
        let by_zone = slot.offset_warning(marker, now_micros).map(|warning| (warning, Remedy::LocalZone));
        by_zone.or_else(|| slot.boundary_warning(marker).map(|warning| (warning, Remedy::Tolerance)))
    }
}
