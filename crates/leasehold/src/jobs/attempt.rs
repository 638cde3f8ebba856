//! The rules of one run of a job, as steps around the acquire and release of its lease.
//!
//! | step | when |
//! |---|---|
//! | [`stand_by`](Attempt::stand_by), or only its [`check`](Attempt::check) | before the acquire |
//! | [`while_waiting`](Attempt::while_waiting) | around the acquire |
//! | [`busy_warning`](Attempt::busy_warning) | if the lock is busy |
//! | [`start`](Attempt::start) | under the lease, before the work |
//! | [`mark_done`](Attempt::mark_done) or [`mark_failed`](Attempt::mark_failed) | after the work |
//! | [`with_release`](Attempt::with_release) | around the release |
//! | [`record`](Attempt::record) | after the release, and after a skip |
//! | [`next_attempt`](Attempt::next_attempt) | after a run that did not succeed |

pub(super) mod busy;
mod counted;
pub(super) mod forecast;
mod marker;
mod past;
mod reads;
pub(super) mod record;
mod room;
pub(super) mod saved;
pub(super) mod standby;
pub(super) mod statement;

use std::fmt;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{join, join3};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Error, LockName, Marker, MarkerKind, Owner, Result, Token, fault};
use serde_json::json;

pub(super) use self::counted::START_ALLOWANCE;
use self::standby::Seen;
use self::statement::Statement;
use super::list::entry::{self, Entry};
use super::series::GiveUp;
use super::{JobSettings, Recording, pauses};
use crate::client::Leasehold;
use crate::config::OnceAfter;
use crate::history::{host_of, utc};
use crate::lease::outer::{self, OuterLease};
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
    /// Its work may not be done, but this run must not start it.
    GaveUp(GiveUp),
    /// Its next attempt is not due yet. Release the lease, and [stand by](Attempt::stand_by) again.
    Postponed,
}

/// Something that went wrong without changing the outcome of a run.
#[derive(Debug)]
pub enum Warning {
    /// The marker is stored, but its alias for older versions is not.
    WithoutAlias(Error),
    /// The marker is stored, but the result to remember did not fit.
    WithoutResult(Error),
    /// Another run's marker was there first.
    RanTwice(Box<Marker>),
    /// The marker may have outlived its withdrawal.
    MayStayDone(String),
    /// The ending of its attempt is not stored.
    EndNotStored(Error),
}

impl fmt::Display for Warning {
    /// Writes a sentence without its subject, which is the job's name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WithoutAlias(error) => {
                write!(f, "is marked as done, but an older version may run it: {error}")
            }
            Self::WithoutResult(error) => {
                write!(f, "is marked as done, but later callers will not get its result: {error}")
            }
            Self::RanTwice(other) => {
                write!(f, "ran twice: {} has marked the same slot as done", host_of(&other.by))
            }
            Self::MayStayDone(reason) => {
                write!(f, "may stay marked as done, which would skip later runs: {reason}")
            }
            Self::EndNotStored(error) => {
                write!(f, "could not store how this attempt ended, so a standby may take it over: {error}")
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
    /// A wait for the run in progress.
    Wait,
    /// A standby, or a longer one.
    Standby,
    /// A wait, or the lock as a further lock of the enclosing run.
    WaitOrAlso,
    /// A name that no other program uses.
    OtherName,
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LocalZone => "set the job's tz to local",
            Self::Tolerance => "give the job a tolerance",
            Self::Wait => "give the job a wait or a standby, or give each kind of work its own name",
            Self::Standby => "give the job a standby that is long enough to take over",
            Self::WaitOrAlso => "give the job a wait, or give the enclosing run this lock with --also",
            Self::OtherName => "give the job another name, unless that program runs the same job",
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
    /// Whether it tells other runs its slot. Work that has a lock of its own, as with `once(key)`, need not.
    states_work: bool,
    /// The lock that it takes in place of its own, inside an enclosing run. All jobs in that run have the same token.
    nested_name: Option<LockName>,
    /// What the enclosing run says about its work.
    outer: Option<Box<Statement>>,
    on_retry: RetryListener,
    state: Mutex<State>,
}

/// Is told of each failed request that is repeated.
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
    reads: reads::Reads,
    watch: standby::Watch,
    /// Its attempt, if the job stores them.
    own: Option<counted::Own>,
    /// The marker of its statement, from when the store may have it.
    statement: Option<statement::Withdraw>,
}

impl Attempt {
    /// Creates a run that was requested at this wall-clock time. `also` has its other locks.
    #[must_use]
    pub fn new(name: LockName, also: Vec<LockName>, settings: JobSettings, requested_at: u64) -> Self {
        let slot = settings.once.as_ref().map(|once| once.slot(requested_at));
        let log = |error: &Error| tracing::debug!(target: "leasehold::job", %error, "retrying");
        let attempt = Self {
            marker_name: name.clone(),
            name,
            also,
            listed_as: (settings.recording == Recording::List).then(|| Box::new(settings.clone())),
            requested_at,
            reads_pauses: settings.respects_pauses,
            states_work: slot.is_some() && settings.recording != Recording::Off,
            slot,
            settings,
            nested_name: None,
            outer: None,
            on_retry: RetryListener(Box::new(log)),
            state: Mutex::default(),
        };
        if attempt.settings.standby().is_none() { attempt.always_trying() } else { attempt }
    }

    /// Lets the run start even if the attempts before its request have used up the limits.
    pub(super) fn always_trying(self) -> Self {
        self.state().watch.always_try();
        self
    }

    /// Reports each failed request that is repeated to `listener`, instead of logging it.
    #[must_use]
    pub fn on_retry(self, listener: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        Self { on_retry: RetryListener(Box::new(listener)), ..self }
    }

    /// Leaves the check for pauses to the caller, which has a [cache](pauses::Cache).
    #[must_use]
    pub fn without_reading_pauses(self) -> Self {
        Self { reads_pauses: false, ..self }
    }

    /// Leaves pauses, records, standby and retries to an enclosing run. If that has the same period, in any zone, it alone
    /// decides whether the slot is done, and the job's marker goes under `own_name`.
    ///
    /// The job still joins the list, with its period unless the run has another.
    pub(super) fn within_outer_run(self, outer: &OuterLease, own_name: LockName) -> Self {
        let stated = outer.work.clone().and_then(|work| serde_json::from_value::<Statement>(work).ok());
        let shared_slot = self.slot.as_ref().and_then(|slot| match (&stated, &outer.slot) {
            (Some(stated), _) => slot.within(&stated.work),
            (None, key) => slot.is_within_key(key.as_ref()?).then(|| slot.clone()),
        });
        let has_same_key = shared_slot.as_ref().is_some_and(|slot| outer.slot.as_deref() == Some(slot.key()));
        let shared_slot = shared_slot.filter(|_| has_same_key || !fault!("nested_job_shares_markers"));
        let once = self.settings.once.clone().filter(|_| has_same_key || outer.slot.is_none());
        Self {
            listed_as: self
                .listed_as
                .map(|job| Box::new(JobSettings { once, respects_pauses: true, ..*job })),
            settings: JobSettings {
                recording: Recording::Off,
                at_least: Duration::ZERO,
                recovery: None,
                ..self.settings
            },
            marker_name: if shared_slot.is_some() { own_name.clone() } else { self.marker_name },
            slot: shared_slot.or(self.slot),
            reads_pauses: false,
            nested_name: Some(own_name),
            outer: stated.map(Box::new),
            ..self
        }
    }

    /// Returns the variables that tell the command of this run its period and attempt. `None` removes one.
    pub fn variables(&self, token: Option<Token>) -> [(&'static str, Option<String>); 4] {
        let slot = token.zip(self.slot()).map(|(token, slot)| (token, json!(slot.key())));
        let work = token.and_then(|token| Some((token, json!(self.statement(token)?))));
        let start = self.slot().and_then(PeriodSlot::start_micros).and_then(utc);
        [
            (outer::SLOTS_VARIABLE, outer::extended(outer::SLOTS_VARIABLE, slot)),
            (outer::WORK_VARIABLE, outer::extended(outer::WORK_VARIABLE, work)),
            // Empty rather than missing, so that a script may read it under `set -u`.
            ("LEASE_PERIOD_START", Some(start.unwrap_or_default())),
            ("LEASE_ATTEMPT", Some(self.number().to_string())),
        ]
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
        self.state.lock().ignore_poison()
    }

    /// Reads the pauses and the marker, and returns why the job must not start.
    pub async fn check(&self, client: &Leasehold) -> Result<Option<Refusal>> {
        Ok(self.check_for(client, None).await?.0)
    }

    /// Like [`check_for`](Self::check_for), and also reads the attempts of a job that stores them.
    async fn check_with_attempts(
        &self,
        client: &Leasehold,
        own: Option<Token>,
    ) -> Result<(Option<Refusal>, Option<Seen>)> {
        let (checked, seen) = join(self.check_for(client, own), Box::pin(self.read_attempts(client))).await;
        let (refusal, has_later_marker) = checked?;
        let mut seen = seen?;
        if let Some(seen) = &mut seen {
            seen.is_superseded |= has_later_marker;
        }
        Ok((refusal, seen))
    }

    /// Also returns whether a later slot is done. `own` is the token of the run's lease, if it has one.
    async fn check_for(&self, client: &Leasehold, own: Option<Token>) -> Result<(Option<Refusal>, bool)> {
        let (pauses, marked) = join(self.read_pauses(client), self.read_marker(client, own)).await;
        let pauses = pauses?;
        let reads::Marked { done, has_later } = marked?;
        let paused = self.names().find_map(|name| Some((name, pauses::longest(&pauses, name.as_str())?)));
        if let Some((name, pause)) = paused {
            let refusal =
                Refusal::Paused { name: name.clone(), pause: pause.clone(), is_done: done.is_some() };
            return Ok((Some(refusal), has_later));
        }
        self.state().is_done = done.is_some();
        Ok((done.map(Refusal::Done), has_later))
    }

    async fn read_pauses(&self, client: &Leasehold) -> Result<Vec<Marker>> {
        match (self.reads_pauses, &self.slot) {
            (false, _) => Ok(Vec::new()),
            (true, None) => pauses::read(client).await,
            // A slot needs the ledger, so its absence is the error to report.
            (true, Some(_)) => markers::list(client, MarkerKind::Pause, &pauses::name(client)?).await,
        }
    }

    /// Repeats the check under the lease, because the previous holder may just have completed the slot. Then writes the
    /// start marker or the attempt, if the job has one, and notes the start in the list of jobs. Fails if the store
    /// has no room for the marker.
    ///
    /// A failed write is retried while `is_held`. If the work does not start after all, or this is cancelled, call
    /// [`withdraw_marker`](Self::withdraw_marker).
    pub async fn start(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        is_held: impl Fn() -> bool,
    ) -> Result<Option<Refusal>> {
        let own = Some(runner.token).filter(|_| self.nested_name.is_none());
        // In this order, so that the statement cannot take the room that was found.
        let prepare = Box::pin(async {
            self.write_statement(client, runner).await?;
            self.make_room(client, runner).await
        });
        let (checked, listed, prepared) =
            join3(self.check_with_attempts(client, own), self.read_entry(client), prepare).await;
        let checked = checked?;
        if checked.0.is_none() {
            prepared?;
        }
        let refusal = match checked {
            (Some(refusal), _) => Some(refusal),
            (None, Some(seen)) => match Box::pin(self.start_counted(client, runner, seen, is_held)).await? {
                // Its scheduler stands by instead.
                Some(Refusal::Postponed) if self.is_scheduled() => Some(Refusal::GaveUp(GiveUp::OutOfTime)),
                refusal => refusal,
            },
            (None, None) if self.marks_after(OnceAfter::Start) => {
                Box::pin(self.mark_started(client, runner, own, is_held)).await?
            }
            (None, None) => None,
        };
        if refusal.is_some() {
            self.withdraw_statement(client).await;
            return Ok(refusal);
        }
        // The record repeats a refused registration, and reports its failure.
        if let Some((listed, settings)) = listed.zip(self.listed_as.as_deref())
            && let Ok(name) = entry::Names::new(client, &self.name)
        {
            let run = if self.nested_name.is_some() {
                self.outer.as_deref().cloned()
            } else {
                self.statement(runner.token)
            };
            let facts = listed.on_start(settings, &runner.owner.host, run);
            let is_listed = listed.is_listed_as(settings);
            let write =
                client.with_ledger(entry::Write { name, by: runner.owner.id(), known: listed, facts });
            // The work does not wait for the time of its start alone, which goes on in the background.
            drop(if is_listed { write.now_or_never() } else { Some(write.await) });
        }
        Ok(None)
    }

    /// Writes the marker of a job that must never start twice.
    async fn mark_started(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        own: Option<Token>,
        is_held: impl Fn() -> bool,
    ) -> Result<Option<Refusal>> {
        if self.settings.wait.is_some() && self.state().reads.has_gap {
            return Ok(Some(Refusal::GaveUp(GiveUp::Unverified)));
        }
        Ok(match self.write_marker(client, runner, None, is_held).await? {
            Some(Warning::RanTwice(other)) if !markers::is_start_of(&other, own) => {
                Some(Refusal::Done(*other))
            }
            _ => None,
        })
    }

    async fn read_entry(&self, client: &Leasehold) -> Option<Entry> {
        let name = self.name.within(client.namespace()).ok().filter(|_| self.listed_as.is_some())?;
        client.with_ledger(entry::Read(name)).await.ok()
    }

    /// Returns whether a run that gives up must warn, because nothing else reports that its work is missing. The list of
    /// jobs shows a failure until other work runs under the same name, and an operator who breaks a lease knows of it.
    pub fn warns_of(&self, why: GiveUp) -> bool {
        match why {
            _ if self.is_provisional() => false,
            GiveUp::NoRetryLeft { .. } => self.settings.recording != Recording::List || self.has_newer_run(),
            GiveUp::Broken => false,
            GiveUp::NoTakeoverLeft { .. } | GiveUp::Superseded | GiveUp::OutOfTime | GiveUp::Unverified => {
                true
            }
        }
    }

    /// Returns a warning if a skip because of this marker was probably not intended, and what prevents it.
    pub fn skip_warning(&self, marker: &Marker, now_micros: u64) -> Option<(String, Remedy)> {
        let slot = self.slot.as_ref()?;
        let by_zone = slot.offset_warning(marker, now_micros).map(|warning| (warning, Remedy::LocalZone));
        by_zone.or_else(|| slot.boundary_warning(marker).map(|warning| (warning, Remedy::Tolerance)))
    }
}
