//! Finds out whether a run that is skipped for a busy lock leaves its work undone.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Busy, Entry, Holder, Result};

use super::record;
use super::spec::RunSpec;
use super::standby::Standby;
use crate::client::Leasehold;
use crate::jobs::facts::lock;
use crate::jobs::facts::record::PendingPast;
use crate::jobs::facts::statement::RunningWork;
use crate::jobs::outcome::Remedy;
use crate::jobs::settings::Recording;
use crate::markers::Relation;
use crate::sys;

/// The pauses before each further look for the statement of a holder that has only just got its lease.
const PAUSES_MS: [u64; 6] = [10, 20, 40, 80, 160, 320];
/// The start of the value of ShedLock's keys in Redis.
const SHEDLOCK_VALUE: &str = "ADDED:";

/// Why a skip for a busy lock must not be silent.
#[derive(Debug, Clone)]
pub struct BusyWarning {
    /// The cause, which follows the description of the lock.
    pub cause: String,
    /// What prevents such a skip.
    pub remedy: Remedy,
}

impl fmt::Display for BusyWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.cause, self.remedy)
    }
}

/// What the holder of the lock is doing.
enum Finding {
    SameWork,
    /// It has not said.
    Unknown,
    OtherWork(String),
}

/// Asks what the holder of a busy lock is doing.
#[derive(Debug)]
pub(super) struct Inquiry {
    spec: Arc<RunSpec>,
    /// Its read of the list of jobs, which also serves the record of the skip.
    past: Mutex<Option<PendingPast>>,
}

impl Inquiry {
    pub(super) fn new(spec: Arc<RunSpec>) -> Self {
        Self { spec, past: Mutex::default() }
    }

    pub(super) fn into_past(self) -> Option<PendingPast> {
        self.past.lock().ignore_poison().take()
    }

    /// Returns a warning unless another run is doing the same work, or has done it. A cooldown is no cause for one,
    /// unless the run's own standby has failed to outlast it.
    pub(super) async fn warning(&self, client: &Leasehold, busy: &Busy) -> Option<BusyWarning> {
        if self.spec.is_provisional() {
            return None;
        }
        if let Some(holder) = busy.holder.as_ref().filter(|holder| is_dead(holder, client)) {
            let cause = format!("its process {} is gone, so nobody is doing the work", holder.pid);
            return Some(BusyWarning { cause, remedy: Remedy::Standby });
        }
        let is_cooldown = busy.holder.is_none() && busy.closed.is_some();
        if is_cooldown && self.spec.settings.standby().is_some() && !self.spec.is_scheduled() {
            let cause = "that outlasts the standby, so nobody is doing the work".to_owned();
            return Some(BusyWarning { cause, remedy: Remedy::Standby });
        }
        if busy.holder.is_none()
            && !is_cooldown
            && let Some(holder) = Box::pin(self.foreign_holder(client, busy)).await
        {
            let cause =
                format!("another program ({:?}) holds it, and may not be doing the work", holder.owner.tag);
            return Some(BusyWarning { cause, remedy: Remedy::OtherName });
        }
        let finding = if self.spec.states_work() && !is_cooldown {
            // The run is skipped anyway.
            Box::pin(self.find_work(client, busy)).await.unwrap_or(Finding::Unknown)
        } else {
            Finding::Unknown
        };
        match finding {
            Finding::SameWork => None,
            Finding::OtherWork(cause) if self.spec.settings.standby().is_some() => {
                Some(BusyWarning { cause, remedy: Remedy::Standby })
            }
            Finding::OtherWork(cause) => Some(BusyWarning { cause, remedy: Remedy::Wait }),
            Finding::Unknown => client.client.shared.enclosing.any_slot().map(|slot| BusyWarning {
                cause: format!("the enclosing run will count {slot} as done without this work"),
                remedy: Remedy::WaitOrAlso,
            }),
        }
    }

    /// Returns whether the lock's holder is known to be doing this run's work.
    pub(super) async fn is_being_done(&self, client: &Leasehold, busy: &Busy) -> Result<bool> {
        Ok(matches!(Box::pin(self.find_work(client, busy)).await?, Finding::SameWork))
    }

    /// Returns the third-party holder of the busy lock, unless that is ShedLock, which holds a lock only to run its job.
    async fn foreign_holder(&self, client: &Leasehold, busy: &Busy) -> Option<Entry> {
        let name =
            self.spec.names().find(|name| name.within(client.namespace()).is_ok_and(|it| it == busy.name))?;
        let holders = lock::snapshot(client, name).await.ok()?.holders;
        holders
            .into_iter()
            .find(|entry| entry.token.is_none() && !entry.owner.tag.starts_with(SHEDLOCK_VALUE))
    }

    /// Reads what runs have said under the job's lock.
    async fn first_statements(&self, client: &Leasehold) -> Result<Vec<RunningWork>> {
        let is_listed = self.spec.settings.recording == Recording::List;
        let past = if is_listed { record::read_ahead(client, &self.spec) } else { None };
        self.past.lock().ignore_poison().clone_from(&past);
        match past {
            Some(past) => Ok(RunningWork::all(&past.await?.entry.unwrap_or_default())),
            None => RunningWork::read(client, &self.spec.target.full_lock(client)?).await,
        }
    }

    async fn find_work(&self, client: &Leasehold, busy: &Busy) -> Result<Finding> {
        let Some(slot) = self.spec.slot() else { return Ok(Finding::Unknown) };
        let own_lock = self.spec.target.full_lock(client)?;
        let mut holder = busy.holder.clone().filter(|_| busy.name == own_lock);
        let mut statements = self.first_statements(client).await?;
        for pause in PAUSES_MS.map(Duration::from_millis) {
            if let Some(holder) = &holder {
                if let Some(RunningWork { work, .. }) = RunningWork::of_holder(&statements, holder) {
                    let theirs = match (slot.relation_to(work), &work.period) {
                        (Relation::Same, _) => return Ok(Finding::SameWork),
                        (Relation::Other, Some(period)) => format!("another period, {period:?}"),
                        (Relation::Other, None) => format!("the key {:?}", work.key),
                        (Relation::Earlier | Relation::Later, _) => work.key.clone(),
                    };
                    let cause =
                        format!("that run is for {theirs}, so nobody is doing the work for {}", slot.key());
                    return Ok(Finding::OtherWork(cause));
                }
                if holder.held >= RunningWork::DELAY {
                    break;
                }
            }
            // A simulated clock may never advance.
            if client.clock().is_system() {
                client.client.sleep(pause).await?;
            }
            let lock = lock::snapshot(client, self.spec.target.lock()).await?;
            statements = RunningWork::read(client, &own_lock).await?;
            match lock.holders.first().map(|entry| Holder::of(entry, client.owner())) {
                Some(Some(current)) => holder = Some(current),
                // Another library's client, which has no token.
                Some(None) => break,
                None if lock.closed.is_some()
                    || Standby::new(self.spec.clone()).check(client).await?.is_some() =>
                {
                    return Ok(Finding::SameWork);
                }
                // A run in the list keeps its statement after it has ended.
                None if holder
                    .as_ref()
                    .is_some_and(|it| RunningWork::of_holder(&statements, it).is_some()) => {}
                None => {
                    return Ok(Finding::OtherWork(format!("nobody is doing the work for {}", slot.key())));
                }
            }
        }
        Ok(Finding::Unknown)
    }
}

/// Returns whether the holder was a process of this host that no longer exists.
pub(super) fn is_dead(holder: &Holder, client: &Leasehold) -> bool {
    let own = client.owner();
    // Without the right to see another user's processes, or on a system that shows none, nothing is known.
    let is_visible = holder.host == own.host
        && holder.user == own.user
        && holder.pid != 0
        && sys::process_info(None).is_some_and(|process| process.pid == own.pid);
    is_visible && sys::process_info(Some(holder.pid)).is_none()
}
