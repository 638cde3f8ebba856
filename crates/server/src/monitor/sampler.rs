//! Reads the store in a loop, and pauses in proportion to the time that this takes.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold::config::Pattern;
use leasehold::jobs::list;
use leasehold::{BootTime, LockName};
use leasehold_query::events::Event;
use leasehold_query::ledger;
use leasehold_query::listing::{self, ListedLock, Listing};
use leasehold_query::view::{self, State};
use leasehold_query::watcher::{WatchState, Watcher};

use super::sample::Sample;
use super::{Monitor, jobs};
use crate::problem::Result;

/// The pause after a scan or a sample, as a multiple of its duration. Each keeps the store busy for about 1% of the time.
const PAUSE_FACTOR: u32 = 80;
pub(super) const MIN_PAUSE: Duration = Duration::from_secs(1);
/// A read that met an outage says nothing about the cost of the next, so its pause is limited.
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(300);
/// How many history records are searched for jobs when sampling starts.
const FIRST_RECORDS: usize = 20_000;
/// The most free locks that are remembered for their history. Jobs come first.
const MAX_FREE_LOCKS: usize = 5000;

#[derive(Default)]
pub(super) struct Sampler {
    /// The full names of the locks to read.
    pub(super) names: BTreeSet<LockName>,
    next_scan: Option<BootTime>,
    pub(super) watch: WatchState,
    /// The locks that this server has changed since they were read, oldest first, without their namespace.
    pub(super) changed: Vec<String>,
    /// Whether it has begun or ended a pause since then.
    pub(super) has_changed_pauses: bool,
    /// The locks that look like jobs but were retired, without their namespace.
    pub(super) retired: BTreeSet<String>,
}

pub(super) fn pause_after(took: Duration) -> Duration {
    took.saturating_mul(PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE)
}

impl Monitor {
    pub(super) async fn sample_while_demanded(&self) {
        let mut sampler = Sampler::default();
        // Discard the changes recorded before sampling started.
        drop(self.stats.take_changes());
        while self.demand.is_recent() {
            let result = self.sample(&mut sampler).await;
            let interval = result.as_ref().map(|(sample, _)| sample.interval).ok();
            self.publish(result);
            match interval {
                Some(interval) => self.update_for(interval, &mut sampler).await,
                None => tokio::time::sleep(MIN_PAUSE).await,
            }
        }
    }

    async fn sample(&self, sampler: &mut Sampler) -> Result<(Sample, Vec<Event>)> {
        let client = &self.client;
        let clock = self.client.clock();
        let everything = [Pattern::parse("*")?];
        let watcher = Watcher::new(client, &everything);
        // This also waits out a reconnect, which should not count as the cost of a read.
        let pauses = leasehold_query::pauses::read(client).await?;
        sampler.watch.prepare(&watcher).await?;
        if sampler.next_scan.is_none_or(|next| clock.now() >= next) {
            if sampler.next_scan.is_none() {
                // Without these, only jobs that have not run lately are missing.
                sampler
                    .names
                    .extend(listing::names_in_history(client, FIRST_RECORDS).await.unwrap_or_default());
            }
            let began = clock.now();
            sampler.names.extend(listing::names(client, &[], true).await?);
            sampler.next_scan = Some(clock.now().after(pause_after(clock.now().since(began))));
        }
        // Before the snapshots, so that those are newer.
        self.take_changes(sampler);
        let changed = sampler.changed.drain(..);
        sampler
            .names
            .extend(changed.filter_map(|name| ledger::full_name(client, &LockName::parse(&name).ok()?).ok()));
        let held = sampler
            .watch
            .events
            .names()
            .filter_map(|name| ledger::full_name(client, &LockName::parse(name).ok()?).ok());
        sampler.names.extend(held);

        let began = clock.now();
        let at = clock.wall_micros();
        let Listing { mut locks, .. } =
            Listing::of(client, &self.config, sampler.names.clone(), pauses.clone()).await?;
        let short_name = |lock: &ListedLock| view::short_name(client, lock.snapshot.name.as_str()).to_owned();
        let snapshots = locks.iter().map(|lock| (short_name(lock), lock.snapshot.clone())).collect();
        let events = sampler.watch.events_of(&watcher, snapshots, at).await?;
        self.drop_unused(&mut locks);
        sampler.retired = self.retired(&locks).await?;
        let interval = pause_after(clock.now().since(began));
        sampler.names = locks.iter().map(|lock| lock.snapshot.name.clone()).collect();
        Ok((self.new_sample(&locks, &pauses, &sampler.retired, (at, interval)), events))
    }

    /// A retired job keeps its history, so only the list can tell it from a job.
    async fn retired(&self, locks: &[ListedLock]) -> Result<BTreeSet<String>> {
        let listed = self.jobs.known();
        let names = locks.iter().filter(|lock| self.looks_like_job(lock));
        let names = names.map(|lock| view::short_name(&self.client, lock.snapshot.name.as_str()));
        let unlisted = names.filter(|name| jobs::find(&listed, name).is_none());
        let unlisted: Vec<_> = unlisted.filter_map(|name| LockName::parse(name).ok()).collect();
        Ok(list::retired(&self.client, &unlisted).await?.iter().map(LockName::to_string).collect())
    }

    /// Removes the free locks that have no history, and those with history beyond a limit.
    fn drop_unused(&self, locks: &mut Vec<ListedLock>) {
        let mut free = 0;
        locks.retain(|lock| {
            let is_free = State::with(&lock.snapshot, &lock.ledger_state) == State::Free
                && lock.snapshot.waiters.is_empty();
            if !is_free {
                return true;
            }
            let has_history = lock.ledger_state.history.first_ago.is_some();
            free += usize::from(has_history);
            has_history && free <= if self.looks_like_job(lock) { 2 * MAX_FREE_LOCKS } else { MAX_FREE_LOCKS }
        });
    }
}
