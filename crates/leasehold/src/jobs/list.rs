//! The list of jobs. It lasts until a job is retired, whatever becomes of the history.
//!
//! A job joins it at its first run or skip, if it has a period or an overdue limit, or is a ShedLock job. A reader adds
//! the jobs that only the configuration shows, and the runs that only the history has.

mod blocked;
mod hung;
mod leaving;
mod parts;
mod reading;
mod retired;
pub mod schedulers;
pub(crate) mod status;
mod vanished;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::try_join;
use leasehold_core::{Error, LockName, Marker, Result, StoreUrl};

pub use self::hung::{HangLimit, HungRun};
pub use self::parts::{Blocker, Day, FailedFiring, JobState, LastAttempt, Miss, PassedOver, Storage};
use self::reading::{Reader, read_all, read_with_recheck};
pub use self::retired::{RetiredJob, retired, retirements};
pub use self::status::{DAYS, JobStatus};
pub use super::facts::entry::RetireReason;
use super::facts::entry::{self, Names};
use super::facts::listing::{self, BATCH_SIZE};
use super::facts::namespaces::ForeignPauses;
use super::facts::pauses::past::PastPauses;
pub use super::facts::search::{SEARCHED_RECORDS, Search, newest_records};
use super::facts::{pauses, schedules};
use crate::client::Leasehold;
use crate::config::Config;

/// How long the list's markers last.
pub const MARKER_LIFETIME: Duration = leasehold_core::MAX_DURATION;

/// The names of the known jobs of a client's namespace.
#[derive(Debug, Default)]
pub struct Index {
    indexed: BTreeSet<LockName>,
    configured: BTreeSet<LockName>,
    remembered: BTreeMap<LockName, JobStatus>,
    /// Whether the reader repeats its reads.
    repeats: bool,
}

impl Index {
    /// Reads the names in the list, and adds the jobs that rules name and put into `store`, which is the client's.
    pub async fn read(client: &Leasehold, config: &Config, store: Option<&StoreUrl>) -> Result<Self> {
        let indexed = match listing::read_index(client).await {
            Err(Error::Unsupported(_)) => return Ok(Self::default()),
            read => read?,
        };
        let default = config.store(None).ok().map(|choice| choice.url);
        let is_here = |name: &&str| {
            if config.has_store_rule(name) {
                config.store(Some(name)).is_ok_and(|choice| Some(&choice.url) == store)
            } else {
                default.as_ref() == store
            }
        };
        let configured = config.named_jobs().filter(is_here).filter_map(|name| LockName::parse(name).ok());
        Ok(Self { indexed, configured: configured.collect(), ..Self::default() })
    }

    /// Adds the jobs of an earlier read. One that the store has lost since, or never let the reader write, stays a job.
    #[must_use]
    pub fn remember(self, jobs: &[JobStatus]) -> Self {
        let remembered = jobs.iter().map(|job| (job.name.clone(), job.clone())).collect();
        Self { remembered, repeats: true, ..self }
    }

    /// Returns the names, in order.
    pub fn names(&self) -> impl Iterator<Item = &LockName> {
        let names = self.indexed.iter().chain(&self.configured).chain(self.remembered.keys());
        names.collect::<BTreeSet<_>>().into_iter()
    }

    /// Reads those of `names` that are jobs, in order. They may also come from a [`Search`].
    ///
    /// What it finds out is written to the list, if the store allows that.
    pub async fn jobs(
        &self,
        client: &Leasehold,
        config: &Config,
        names: &BTreeSet<LockName>,
    ) -> Result<Vec<JobStatus>> {
        let names: Vec<_> = names.iter().filter_map(|name| Names::new(client, name).ok()).collect();
        let (pauses, past_pauses) = read_pauses(client).await?;
        let mut foreign_pauses = ForeignPauses::default();
        let mut jobs = Vec::new();
        for batch in names.chunks(BATCH_SIZE) {
            let found = if self.repeats {
                read_all(client, batch).await
            } else {
                read_with_recheck(client, batch).await
            };
            let found = match found {
                Err(Error::Unsupported(_)) => break,
                read => read?,
            };
            let now = client.clock().wall_micros();
            let mut writes = Vec::new();
            for (name, found) in batch.iter().zip(found) {
                let file = config.lock(name.short.as_str());
                let known = found.entry.clone();
                let foreign = foreign_pauses.of(client, name, &known).await?;
                let reader = Reader {
                    file: &file,
                    is_configured: self.configured.contains(&name.short),
                    earlier: self.remembered.get(&name.short),
                    repeats: self.repeats,
                    past_pauses: foreign.as_ref().map_or(&past_pauses, |foreign| &foreign.past),
                    now,
                };
                let Some((job, facts)) = found.status(name, reader) else { continue };
                if !facts.is_empty() || !self.indexed.contains(&name.short) {
                    writes.push(entry::Write { name: name.clone(), by: client.owner().id(), known, facts });
                }
                jobs.push(job.with_pause(foreign.as_ref().map_or(&pauses, |foreign| &foreign.current)));
            }
            if !writes.is_empty()
                && let Err(error) = listing::write_all(client, writes).await
            {
                tracing::debug!(target: "leasehold::job", %error, "cannot update the list of jobs");
            }
        }
        blocked::find(client, &mut jobs).await?;
        Box::pin(leaving::postpone_deadlines(client, &mut jobs)).await;
        for job in &mut jobs {
            if let Some(earlier) = self.remembered.get(&job.name) {
                job.note_release(earlier);
            }
        }
        Ok(jobs)
    }
}

/// Reads one job. Returns `None` if it is not a job, or is retired. It writes nothing.
pub async fn read_one(client: &Leasehold, config: &Config, name: &LockName) -> Result<Option<JobStatus>> {
    let names = Names::new(client, name)?;
    let (mut found, (pauses, past_pauses)) =
        match try_join(read_with_recheck(client, std::slice::from_ref(&names)), read_pauses(client)).await {
            Err(Error::Unsupported(_)) => return Ok(None),
            read => read?,
        };
    let Some(found) = found.pop() else { return Ok(None) };
    let (pauses, past_pauses) = match ForeignPauses::default().of(client, &names, &found.entry).await? {
        Some(foreign) => (foreign.current, foreign.past),
        None => (pauses, past_pauses),
    };
    let file = config.lock(name.as_str());
    let reader = Reader {
        file: &file,
        is_configured: config.named_jobs().any(|other| other == name.as_str()),
        earlier: None,
        repeats: false,
        past_pauses: &past_pauses,
        now: client.clock().wall_micros(),
    };
    let job = found.status(&names, reader);
    let mut job = job.map(|(job, _)| job.with_pause(&pauses));
    blocked::find(client, job.as_mut_slice()).await?;
    Box::pin(leaving::postpone_deadlines(client, job.as_mut_slice())).await;
    Ok(job)
}

/// Returns the listed jobs that have an [other zone](JobStatus::other_zone): all of them, or the one with this name. It
/// writes nothing.
pub async fn in_two_zones(client: &Leasehold, config: &Config, only: Option<&str>) -> Result<Vec<JobStatus>> {
    let mut names = listing::read_index(client).await?;
    names.retain(|name| only.is_none_or(|only| name.as_str() == only));
    let names: Vec<_> = names.iter().filter_map(|name| Names::new(client, name).ok()).collect();
    let mut jobs = Vec::new();
    for batch in names.chunks(BATCH_SIZE) {
        for (name, entry) in batch.iter().zip(listing::read_entries(client, batch).await?) {
            if entry.definition.is_some_and(|definition| definition.other_tz.is_some()) {
                jobs.extend(
                    read_one(client, config, &name.short).await?.filter(|job| job.other_zone.is_some()),
                );
            }
        }
    }
    Ok(jobs)
}

/// Removes a job from the list until it runs again, and returns whether it was there. Its schedules end, and its history
/// stays.
pub async fn retire(client: &Leasehold, config: &Config, name: &LockName) -> Result<bool> {
    if read_one(client, config, name).await?.is_none() {
        return Ok(false);
    }
    let known = entry::read(client, name).await?;
    entry::retire(client, name, known, RetireReason::Operator).await?;
    schedules::end_all(client, name).await?;
    Ok(true)
}

/// Returns the current pauses and the past ones.
async fn read_pauses(client: &Leasehold) -> Result<(Vec<Marker>, PastPauses)> {
    let current = pauses::read(client).await?;
    Ok((current, PastPauses::read(client).await?))
}
