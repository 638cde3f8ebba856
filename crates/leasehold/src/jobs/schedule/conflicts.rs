//! Tells the store which commands a crontab gives its names, and warns of the names that another crontab uses differently.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Error, LockName, Result};

use crate::client::Leasehold;
use crate::jobs::decide::conflicts::{self, NameConflict};
use crate::jobs::decide::scheduler::waits::{HEARTBEAT_INTERVAL, HEARTBEAT_LIFETIME, REGISTER_EVERY};
use crate::jobs::facts::commands::{self, CommandSet, Hashes, InUse};
use crate::markers::new_key;

/// Returns the names that running crontabs give different commands, in order. It writes nothing, and makes one request
/// unless two crontabs with named lines are running.
///
/// # Errors
///
/// Fails if the store does. A store without markers has no conflicts.
pub async fn name_conflicts(client: &Leasehold) -> Result<Vec<NameConflict>> {
    let in_use = match commands::read_in_use(client).await {
        Err(Error::Unsupported(_)) => return Ok(Vec::new()),
        read => read?,
    };
    let sets = in_use.into_iter().map(|marker| marker.commands).collect();
    Ok(compare(client, &sets).await?.conflicts)
}

struct Comparison {
    conflicts: Vec<NameConflict>,
    /// False if the store has lost the hashes of a set, which its scheduler is about to store again.
    is_complete: bool,
}

async fn compare(client: &Leasehold, sets: &BTreeSet<CommandSet>) -> Result<Comparison> {
    let crontabs: BTreeSet<_> = sets.iter().map(|set| &set.crontab).collect();
    if crontabs.len() < 2 {
        return Ok(Comparison { conflicts: Vec::new(), is_complete: true });
    }
    let mut running = Vec::new();
    for set in sets {
        if let Some(hashes) = commands::read_hashes(client, set).await? {
            running.push((set.crontab.as_str(), hashes));
        }
    }
    Ok(Comparison { conflicts: conflicts::find(&running), is_complete: running.len() == sets.len() })
}

/// What a [`ConflictWatcher`] has found since its last report.
#[derive(Debug, Clone, Copy)]
pub enum ConflictChange<'a> {
    /// A conflict is new, or has other crontabs than before.
    Began(&'a NameConflict),
    /// The job with this name no longer has a conflict.
    Ended(&'a str),
}

/// Watches for the conflicts of one scheduler of a named crontab, in one store and namespace. Clones share their state.
#[derive(Debug, Clone)]
pub struct ConflictWatcher {
    crontab: String,
    /// The start of the key of each of this scheduler's markers.
    key_prefix: String,
    state: Arc<Mutex<State>>,
}

/// What outlasts a reload.
#[derive(Debug, Default)]
struct State {
    may_have_marker: bool,
    reported: BTreeSet<NameConflict>,
}

/// The commands of one load, and what its earlier rounds have done.
struct Load {
    set: CommandSet,
    hashes: Hashes,
    stored_at: Option<BootTime>,
    /// The sets that were last compared. Hashes are read again only when a crontab starts, stops or changes.
    compared: BTreeSet<CommandSet>,
}

impl ConflictWatcher {
    /// Creates the watcher for the crontab with this name.
    #[must_use]
    pub fn new(crontab: String) -> Self {
        Self { crontab, key_prefix: new_key(), state: Arc::default() }
    }

    /// Watches until the client is closed, or returns soon if there are no `lines`. Those are the name and the command of
    /// each line whose name was not generated. After a reload, drop the future and call this again.
    pub async fn run(
        &self,
        client: &Leasehold,
        lines: Vec<(LockName, String)>,
        report: impl Fn(ConflictChange<'_>),
    ) {
        let hashes = conflicts::hashes(lines);
        if hashes.is_empty() {
            self.report_changes(BTreeSet::new(), &report);
            return self.stop(client).await;
        }
        let set = CommandSet::new(&self.crontab, &hashes);
        let mut load = Load { set, hashes, stored_at: None, compared: BTreeSet::new() };
        loop {
            // The schedulers report an outage, and the keeper reports a refusal.
            drop(Box::pin(self.round(client, &mut load, &report)).await);
            if client.client.sleep_while_open(HEARTBEAT_INTERVAL).await.is_err() {
                return;
            }
        }
    }

    /// Ends this scheduler's conflicts at once. Otherwise they end when its marker expires.
    pub async fn stop(&self, client: &Leasehold) {
        if !self.state().may_have_marker {
            return;
        }
        let Ok(in_use) = commands::read_in_use(client).await else { return };
        for marker in in_use.into_iter().filter(|marker| self.is_own(marker)) {
            drop(commands::remove_in_use(client, marker.key).await);
        }
        self.state().may_have_marker = false;
    }

    async fn round(
        &self,
        client: &Leasehold,
        load: &mut Load,
        report: &impl Fn(ConflictChange<'_>),
    ) -> Result<()> {
        let in_use = commands::read_in_use(client).await?;
        let (own, others): (Vec<_>, Vec<_>) = in_use.into_iter().partition(|marker| self.is_own(marker));
        self.replace_markers(client, load, own).await?;
        let mut sets: BTreeSet<_> = others.into_iter().map(|marker| marker.commands).collect();
        sets.insert(load.set.clone());
        if sets == load.compared {
            return Ok(());
        }
        let Comparison { conflicts, is_complete } = compare(client, &sets).await?;
        let own_conflicts = conflicts.into_iter().filter(|conflict| load.hashes.contains_key(&conflict.job));
        self.report_changes(own_conflicts.collect(), report);
        load.compared = if is_complete { sets } else { BTreeSet::new() };
        Ok(())
    }

    /// Replaces the scheduler's `earlier` markers with a new one. The hashes come first, so that a reader finds them.
    async fn replace_markers(&self, client: &Leasehold, load: &mut Load, earlier: Vec<InUse>) -> Result<()> {
        let now = client.clock().now();
        let may_be_lost = earlier.is_empty();
        if may_be_lost || load.stored_at.is_none_or(|at| now.since(at) >= REGISTER_EVERY) {
            commands::add_hashes(client, &load.set, &load.hashes).await?;
            load.stored_at = Some(now);
        }
        self.state().may_have_marker = true;
        let key = format!("{}-{}", self.key_prefix, new_key());
        commands::add_in_use(client, key, &load.set, HEARTBEAT_LIFETIME).await?;
        for marker in earlier {
            commands::remove_in_use(client, marker.key).await?;
        }
        Ok(())
    }

    fn report_changes(&self, current: BTreeSet<NameConflict>, report: &impl Fn(ConflictChange<'_>)) {
        let former = std::mem::take(&mut self.state().reported);
        for conflict in current.difference(&former) {
            report(ConflictChange::Began(conflict));
        }
        let jobs: BTreeSet<_> = current.iter().map(|conflict| &conflict.job).collect();
        for conflict in former.iter().filter(|conflict| !jobs.contains(&conflict.job)) {
            report(ConflictChange::Ended(&conflict.job));
        }
        self.state().reported = current;
    }

    fn is_own(&self, marker: &InUse) -> bool {
        marker.key.starts_with(&self.key_prefix)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }
}
