//! Tells the store what the loads of a crontab have changed: it ends schedules, and retires generated names.
//!
//! Without a name, a scheduler knows only its own reloads. With one, it also compares its lines with the versions that the
//! crontab's other schedulers have loaded, and so learns what a restart has removed.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, LockName, Result};

use super::progress::Progress;
use crate::client::Leasehold;
use crate::jobs::decide::scheduler::edits::{self, Departure};
use crate::jobs::decide::scheduler::waits::{HEARTBEAT_INTERVAL, HEARTBEAT_LIFETIME};
use crate::jobs::facts::crontabs::{self, Heartbeat, Lines, Load, StoredCrontab, StoredLine, Versions};
use crate::jobs::facts::entry;
use crate::jobs::facts::requests;
use crate::jobs::facts::retry::may_pass;
use crate::jobs::facts::schedules::Schedules;
use crate::markers::new_key;

/// A keeper without lines gives up after this many failed rounds, because its store may be gone for good.
const MAX_FAILURES_WITHOUT_LINES: u32 = 30;

/// Keeps the store up to date with one [`Table`](super::Table). Clones share their state.
#[derive(Debug, Clone)]
pub struct Keeper {
    name: Option<String>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    lines: Arc<Lines>,
    version: String,
    is_file_empty: bool,
    /// The id under which the load is stored next. It stays after a failure, so that retries leave no parts behind.
    load_id: String,
    /// When the store learnt of the load.
    announced_at: Option<BootTime>,
    /// The lines to end in the next round.
    removed: Lines,
    /// Removed lines whose last run may yet list their job again. Each is ended once more after it has left.
    leaving: Vec<(StoredLine, Progress)>,
    /// The ids of the replaced loads whose lines the last round has ended, while no scheduler had a leaving line.
    ended_loads: Vec<String>,
    /// The jobs whose schedules it may have ended without a notice, because a round was cancelled or has failed.
    unannounced: BTreeSet<String>,
    /// The keys of its heartbeats that the store may have, oldest first.
    heartbeats: Vec<String>,
    /// When it last found that its own heartbeat had expired. After an outage, so have those of running schedulers.
    lapsed_at: Option<BootTime>,
}

impl Keeper {
    pub(super) fn new(name: Option<String>) -> Self {
        Self { name, state: Arc::default() }
    }

    pub(super) fn load(&self, lines: Lines, is_file_empty: bool) {
        let mut state = self.state();
        state.version = crontabs::version_of(&lines);
        state.lines = Arc::new(lines);
        state.is_file_empty = is_file_empty;
        state.load_id = new_key();
        state.announced_at = None;
        state.ended_loads.clear();
    }

    pub(super) fn remove(&self, line: StoredLine, progress: Progress) {
        let mut state = self.state();
        state.removed.insert(line.clone());
        state.leaving.push((line, progress));
    }

    /// Works until nothing is left to do, or the client is closed. `log` gets a sentence for each job that it retires, and
    /// for a request that the store refuses.
    ///
    /// # Cancel safety
    ///
    /// The next call does what this one has left undone.
    pub async fn run(&self, client: &Leasehold, log: impl Fn(&str)) {
        let mut failures = 0;
        let mut has_logged_refusal = false;
        loop {
            if let Err(error) = Box::pin(self.round(client, &log)).await {
                failures += 1;
                // The schedulers report an outage.
                if !may_pass(&error) && !std::mem::replace(&mut has_logged_refusal, true) {
                    log(&format!("cannot tell the store which lines the crontab has: {error}"));
                }
            }
            if self.is_finished(failures) {
                return self.stop(client).await;
            }
            if client.client.sleep_while_open(HEARTBEAT_INTERVAL).await.is_err() {
                return;
            }
        }
    }

    /// Tells the crontab's other schedulers that this one no longer runs. Otherwise they learn it within a minute.
    pub async fn stop(&self, client: &Leasehold) {
        drop(self.announce_ends(client).await);
        let Some(Ok(stored)) = self.name.as_ref().map(|name| StoredCrontab::new(client, name)) else {
            return;
        };
        let keys = std::mem::take(&mut self.state().heartbeats);
        drop(try_join_all(keys.iter().map(|key| stored.remove_heartbeat(key))).await);
    }

    fn is_finished(&self, failures: u32) -> bool {
        let state = self.state();
        let has_work =
            !state.removed.is_empty() || !state.leaving.is_empty() || !state.ended_loads.is_empty();
        if state.lines.is_empty() {
            return !has_work || failures >= MAX_FAILURES_WITHOUT_LINES;
        }
        !has_work && self.name.is_none()
    }

    async fn round(&self, client: &Leasehold, log: &impl Fn(&str)) -> Result<()> {
        let own = self.state().lines.clone();
        let mut former = self.state().removed.clone();
        let is_file_empty = self.state().is_file_empty;
        if let Some(name) = &self.name
            && !is_file_empty
        {
            let stored = StoredCrontab::new(client, name)?;
            let versions = self.beat(client, &stored).await?;
            let versions = self.announce(client, &stored, versions).await?;
            if self.has_lapsed_lately(client) {
                return Ok(());
            }
            let has_leaving_lines = versions.heartbeats.iter().any(|it| it.has_leaving_lines);
            let loads = edits::judge(versions, &self.state().version);
            former.extend(stored.lines_of(&loads.replaced).await?);
            if !former.is_empty() {
                let mut current = stored.lines_of(&loads.current).await?;
                current.extend(own.iter().cloned());
                self.end_lines(client, &former, &current, true, log).await?;
            }
            let finished = self.note_ended(loads.replaced, has_leaving_lines);
            for load in loads.repeated.iter().chain(&finished) {
                stored.remove_load(load).await?;
            }
        } else if !former.is_empty() {
            self.end_lines(client, &former, &own, false, log).await?;
        }
        self.announce_ends(client).await?;
        let mut state = self.state();
        let left = state.leaving.extract_if(.., |(_, progress)| progress.position().has_left());
        state.removed = left.map(|(line, _)| line).collect();
        Ok(())
    }

    /// Ends the `former` lines that are not `current`, and asks any scheduler that still has one to store it again.
    async fn end_lines(
        &self,
        client: &Leasehold,
        former: &Lines,
        current: &Lines,
        may_retire: bool,
        log: &impl Fn(&str),
    ) -> Result<()> {
        let departures = edits::departures(former, current, may_retire);
        self.state().unannounced.extend(departures.keys().cloned());
        try_join_all(departures.iter().map(|(job, departure)| depart(client, job, departure, log))).await?;
        self.announce_ends(client).await
    }

    async fn announce_ends(&self, client: &Leasehold) -> Result<()> {
        let jobs = self.state().unannounced.clone();
        requests::announce_ends(client, jobs.iter().map(String::as_str).collect()).await?;
        self.state().unannounced.clear();
        Ok(())
    }

    /// Notes that the lines of the `replaced` loads were ended, and returns the loads that the store no longer needs.
    ///
    /// A run that starts lists its job again, and its scheduler may be gone a moment later. So a load stays until its lines
    /// were ended in two rounds in which no scheduler could start one.
    fn note_ended(&self, mut replaced: Vec<Load>, has_leaving_lines: bool) -> Vec<Load> {
        if has_leaving_lines {
            replaced.clear();
        }
        let ids = replaced.iter().map(|load| load.id.clone()).collect();
        let ended_before = std::mem::replace(&mut self.state().ended_loads, ids);
        replaced.retain(|load| ended_before.contains(&load.id));
        replaced
    }

    /// Replaces its heartbeat, and returns what the store then has.
    async fn beat(&self, client: &Leasehold, stored: &StoredCrontab<'_>) -> Result<Versions> {
        let has_leaving_lines = self.state().leaving.iter().any(|(line, _)| line.is_generated);
        let version = self.state().version.clone();
        let heartbeat = Heartbeat { key: new_key(), version, has_leaving_lines, ..Heartbeat::default() };
        let earlier = self.state().heartbeats.clone();
        self.note_heartbeat(&heartbeat);
        stored.add_heartbeat(&heartbeat, HEARTBEAT_LIFETIME).await?;
        let mut versions = stored.read().await?;
        let own: Vec<_> = versions.heartbeats.extract_if(.., |it| earlier.contains(&it.key)).collect();
        if own.is_empty() && !earlier.is_empty() {
            self.state().lapsed_at = Some(client.clock().now());
        }
        for earlier in &own {
            stored.remove_heartbeat(&earlier.key).await?;
        }
        self.state().heartbeats = vec![heartbeat.key];
        Ok(versions)
    }

    /// Remembers a heartbeat before it is sent, and forgets those that have expired during an outage.
    fn note_heartbeat(&self, heartbeat: &Heartbeat) {
        const MAX_UNEXPIRED: usize = 4;
        let keys = &mut self.state().heartbeats;
        keys.push(heartbeat.key.clone());
        if keys.len() > MAX_UNEXPIRED {
            keys.remove(0);
        }
    }

    fn has_lapsed_lately(&self, client: &Leasehold) -> bool {
        self.state().lapsed_at.is_some_and(|at| client.clock().now().since(at) < HEARTBEAT_LIFETIME)
    }

    /// Stores the load unless the store has it, and returns what the store then has.
    async fn announce(
        &self,
        client: &Leasehold,
        stored: &StoredCrontab<'_>,
        versions: Versions,
    ) -> Result<Versions> {
        let now = client.clock().now();
        let announced_at = self.state().announced_at;
        let place = versions.loads.iter().position(|load| load.version == self.state().version);
        // A new load must be the newest, or a rollback would replace nothing.
        let is_stored = if announced_at.is_some() { place.is_some() } else { place == Some(0) };
        if is_stored {
            self.state().announced_at.get_or_insert(now);
            return Ok(versions);
        }
        let lines = self.state().lines.clone();
        if announced_at.is_some() {
            // The others may have taken this scheduler for dead, and ended its lines.
            requests::announce_ends(client, lines.iter().map(|line| line.job.as_str()).collect()).await?;
        }
        let id = self.state().load_id.clone();
        stored.add_load(&id, &lines, announced_at.map_or(Duration::ZERO, |at| now.since(at))).await?;
        self.state().announced_at.get_or_insert(now);
        self.state().load_id = new_key();
        stored.read().await
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }
}

async fn depart(client: &Leasehold, job: &str, departure: &Departure, log: &impl Fn(&str)) -> Result<()> {
    let Departure { schedules, end, retires } = departure;
    let job = LockName::parse(job)?;
    let _turn = client.client.schedulers.turn().await;
    // Boxed, because thousands of jobs may wait for their turn.
    Box::pin(async {
        let stored = Schedules::read(client, &job).await?;
        stored.end(*end, |schedule| schedules.iter().any(|ended| ended == schedule)).await?;
        if *retires && retire(client, &job).await? {
            log(&format!("retired {job}, because the crontab no longer has its line"));
        }
        Ok(())
    })
    .await
}

/// Removes a job from the list, and returns whether it was there.
async fn retire(client: &Leasehold, job: &LockName) -> Result<bool> {
    let known = entry::read(client, job).await?;
    if known.definition.is_none() {
        return Ok(false);
    }
    entry::retire(client, job, known).await?;
    Ok(true)
}
