//! The in-memory store: a working store for one process, and the reference model for testing other stores.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Notify;

use crate::poison::IgnorePoison as _;
use crate::store_support::{batch_result, check_distinct_names, queue_claim_status, retention};
use crate::{
    BatchResult, BootTime, Capabilities, Claim, ClaimId, ClaimKind, ClaimStatus, Clock, Counters, Cursor,
    Expiry, Fencing, Ledger, LivenessHandle, LockModeSupport, LockName, Marker, MarkerKind, MarkerOutcome,
    Moment, Queue, QueueEntry, Queueing, Reach, Readiness, Record, RecordId, Release, ReleaseMode, Renew,
    Renewal, Result, ServerTime, Snapshot, Store, Sweeper, TokenSource, Tombstones, Wake, Watch,
};

/// All queues are swept after this many operations, so that unused names do not accumulate.
const SWEEP_EVERY: u64 = 1024;
/// The records that one step of pruning reads.
const PRUNE_PAGE: usize = 250;

/// A store that keeps claims in the memory of this process.
///
/// Clones share the same store. Its contents end with the process, but tokens keep increasing because they
/// are based on the clock.
#[derive(Clone)]
pub struct MemoryStore(Arc<Shared>);

struct Shared {
    clock: Clock,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    queues: BTreeMap<LockName, Slot>,
    counters: Counters,
    operations: u64,
    /// The highest version of any removed queue. A recreated queue continues from it, so that an old cursor
    /// cannot mistake it for unchanged.
    removed_version: u64,
    marks: HashMap<(MarkerKind, LockName, String), (Marker, BootTime, BootTime)>,
    records: BTreeMap<RecordId, (Record, BootTime)>,
    last_record: u64,
}

struct Slot {
    queue: Queue,
    changed: Arc<Notify>,
}

impl Slot {
    fn new(version: u64) -> Self {
        Self { queue: Queue { version, ..Queue::default() }, changed: Arc::default() }
    }

    /// Returns whether the queue is empty and no task is watching it.
    fn is_idle(&self) -> bool {
        self.queue.is_empty() && Arc::strong_count(&self.changed) == 1
    }
}

impl MemoryStore {
    /// Creates an empty store that uses the machine's clock.
    #[must_use]
    pub fn new() -> Self {
        Self::with_clock(Clock::system())
    }

    /// Creates an empty store that uses the given clock.
    #[must_use]
    pub fn with_clock(clock: Clock) -> Self {
        Self(Arc::new(Shared { clock, inner: Mutex::default() }))
    }

    /// Discards the grants, queue entries, markers and records of the last `since`, to simulate a store that
    /// is restored from an older copy in tests.
    ///
    /// [`Duration::MAX`] discards everything, including cooldowns, which are otherwise kept. Tokens keep
    /// increasing because they are based on the clock.
    pub fn forget(&self, since: Duration) {
        let everything = since == Duration::MAX;
        let from = self.0.clock.now().before(since);
        let mut inner = self.lock();
        let inner = &mut *inner;
        inner.counters = Counters::default();
        inner.marks.retain(|_, (_, created, _)| !everything && *created < from);
        inner.records.retain(|_, (_, created)| !everything && *created < from);
        inner.queues.retain(|_, slot| {
            let queue = &mut slot.queue;
            let granted = |entry: &QueueEntry| entry.held.as_ref().map_or(entry.since, |held| held.since);
            queue.members.retain(|entry| !everything && granted(entry) < from);
            if everything {
                queue.cooldown = None;
                queue.tombstones = Tombstones::default();
            }
            queue.version += 1;
            slot.changed.notify_waiters();
            let idle = slot.is_idle();
            if idle {
                inner.removed_version = inner.removed_version.max(slot.queue.version);
            }
            !idle
        });
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // A panic elsewhere cannot leave a queue half updated: each operation is one call into `Queue`.
        self.0.inner.lock().ignore_poison()
    }

    fn submit(&self, claim: &Claim, kind: ClaimKind) -> Result<ClaimStatus> {
        self.with_queue(&claim.name, |at, queue, counters| {
            let state = kind.submit(queue, at, claim, counters.of(claim), None);
            let state = state.map_err(|rejection| rejection.into_error("memory:", claim))?;
            Ok(queue_claim_status(queue, claim.id, state, at))
        })
    }

    fn moment(&self) -> Moment {
        let clock = &self.0.clock;
        Moment { boot: clock.now(), wall: ServerTime::from_micros(clock.wall_micros()) }
    }

    /// Sweeps a lock's queue, runs one operation on it, and wakes its waiters if anything changed.
    fn with_queue<T>(
        &self,
        name: &LockName,
        operation: impl FnOnce(Moment, &mut Queue, &mut Counters) -> T,
    ) -> T {
        let at = self.moment();
        let mut inner = self.lock();
        let inner = &mut *inner;
        inner.count_operation(at);
        let slot = inner.queues.entry(name.clone()).or_insert_with(|| Slot::new(inner.removed_version));
        let before = slot.queue.version;
        slot.queue.sweep(at.boot, |_| false);
        let response = operation(at, &mut slot.queue, &mut inner.counters);
        let modified = slot.queue.version != before;
        inner.notify_and_prune(name, modified);
        response
    }
}

impl Inner {
    /// Counts an operation, and periodically sweeps all queues.
    fn count_operation(&mut self, at: Moment) {
        self.operations += 1;
        if self.operations.is_multiple_of(SWEEP_EVERY) {
            self.counters.sweep(at.wall.as_micros());
            self.marks.retain(|_, (_, _, until)| *until > at.boot);
            self.sweep(at.boot);
        }
    }

    /// Wakes the waiters if the queue changed, and removes the queue if it is idle.
    fn notify_and_prune(&mut self, name: &LockName, modified: bool) {
        let Some(slot) = self.queues.get(name) else { return };
        if modified {
            slot.changed.notify_waiters();
        }
        if slot.is_idle() {
            self.removed_version = self.removed_version.max(slot.queue.version);
            self.queues.remove(name);
        }
    }

    fn sweep(&mut self, now: BootTime) {
        self.queues.retain(|_, slot| {
            let before = slot.queue.version;
            slot.queue.sweep(now, |_| false);
            if slot.queue.version != before {
                slot.changed.notify_waiters();
            }
            let idle = slot.is_idle();
            if idle {
                self.removed_version = self.removed_version.max(slot.queue.version);
            }
            !idle
        });
        self.marks.retain(|_, (_, _, until)| *until > now);
    }
}

#[async_trait]
impl Store for MemoryStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            fencing: Fencing::Strong,
            token_source: TokenSource::Counter,
            lock_modes: LockModeSupport::Any,
            queueing: Queueing::OnRequest,
            expiry: Expiry::PerClaim,
            wake: Wake::Push,
            cooldown: true,
            atomic_batch: true,
            conversion: true,
            transfer: true,
            lock_delay: true,
            reach: Reach::Process,
            ttl: Duration::from_millis(100)..=Duration::from_secs(24 * 60 * 60),
        }
    }

    async fn claim(&self, claim: &Claim, kind: ClaimKind) -> Result<ClaimStatus> {
        self.submit(claim, kind.without_allowance())
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        check_distinct_names(claims)?;
        let at = self.moment();
        let mut inner = self.lock();
        let inner = &mut *inner;
        inner.count_operation(at);
        let mut pairs: Vec<(Queue, &Claim)> = Vec::with_capacity(claims.len());
        for claim in claims {
            let slot =
                inner.queues.entry(claim.name.clone()).or_insert_with(|| Slot::new(inner.removed_version));
            // The placeholder keeps the old version, for detecting a change below.
            let left = Queue { version: slot.queue.version, ..Queue::default() };
            let mut queue = std::mem::replace(&mut slot.queue, left);
            queue.sweep(at.boot, |_| false);
            pairs.push((queue, claim));
        }
        let response = Queue::claim_all(at, &mut pairs, inner.counters.own(), None)
            .map(|batch| batch_result(&pairs, batch, at))
            .map_err(|(index, rejection)| rejection.into_error("memory:", &claims[index]));
        for (queue, claim) in pairs {
            let Some(slot) = inner.queues.get_mut(&claim.name) else { continue };
            let modified = slot.queue.version != queue.version;
            slot.queue = queue;
            inner.notify_and_prune(&claim.name, modified);
        }
        response
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let Some(watch) = Watch::parse(since) else { return Ok(()) };
        let changed = {
            let mut inner = self.lock();
            let inner = &mut *inner;
            // A slot without claims exists only while a task is watching it.
            let absent = || Slot::new(inner.removed_version);
            inner.queues.entry(name.clone()).or_insert_with(absent).changed.clone()
        };
        loop {
            let notified = changed.notified();
            tokio::pin!(notified);
            // Register before checking, so that a change between the check and the wait is not missed.
            notified.as_mut().enable();
            let readiness = match self.lock().queues.get(name) {
                Some(slot) => slot.queue.readiness(self.0.clock.now(), watch),
                None => Readiness::Ready,
            };
            match readiness {
                Readiness::Ready => return Ok(()),
                Readiness::NotYet => notified.await,
                Readiness::NotBefore(until) => tokio::select! {
                    () = notified => {}
                    () = self.0.clock.sleep_until(until) => {}
                },
            }
        }
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let renew = |renew: &Renew| {
            let Renew { claim, tenure, .. } = renew;
            self.with_queue(&claim.name, |at, queue, _| Ok(queue.renew(at, claim.id, tenure)))
        };
        batch.iter().map(renew).collect()
    }

    async fn release(&self, name: &LockName, id: ClaimId, mode: ReleaseMode) -> Result<Release> {
        Ok(self.with_queue(name, |at, queue, _| queue.release(at.boot, id, mode)))
    }

    async fn end_cooldown(&self, name: &LockName, by: &crate::Owner) -> Result<bool> {
        Ok(self.with_queue(name, |_, queue, _| queue.end_cooldown(by)))
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        let at = self.moment();
        let inner = self.lock();
        let empty = Queue { version: inner.removed_version, ..Queue::default() };
        Ok(inner.queues.get(name).map_or(&empty, |slot| &slot.queue).snapshot(at, name))
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        let at = self.moment();
        let inner = self.lock();
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let names = inner.queues.range::<LockName, _>((from, Bound::Unbounded));
        let listed = names.filter(|(name, slot)| {
            let snapshot = slot.queue.snapshot(at, name);
            let empty =
                snapshot.holders.is_empty() && snapshot.waiters.is_empty() && snapshot.closed.is_none();
            name.as_str().starts_with(prefix) && !empty
        });
        Ok(listed.map(|(name, _)| name.clone()).take(1000).collect())
    }

    async fn liveness_handle(&self) -> Result<Option<LivenessHandle>> {
        Ok(None)
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }

    async fn close(&self) -> Result<()> {
        Ok(())
    }
}

#[async_trait]
impl Ledger for MemoryStore {
    async fn mark(&self, mark: &Marker) -> Result<MarkerOutcome> {
        let now = self.0.clock.now();
        let mut inner = self.lock();
        let key = (mark.kind, mark.name.clone(), mark.key.clone());
        if let Some((existing, created, until)) = inner.marks.get(&key)
            && *until > now
        {
            return Ok(MarkerOutcome::Already(Box::new(as_of(existing, *created, *until, now))));
        }
        inner.marks.insert(key, (mark.clone(), now, now.after(mark.lasting)));
        Ok(MarkerOutcome::Made)
    }

    async fn markers(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        let now = self.0.clock.now();
        let inner = self.lock();
        let existing = inner
            .marks
            .values()
            .filter(|(mark, _, until)| mark.kind == kind && mark.name == *name && *until > now);
        let mut marks: Vec<_> =
            existing.map(|(mark, created, until)| as_of(mark, *created, *until, now)).collect();
        marks.sort_by(|a, b| (a.age, &a.key).cmp(&(b.age, &b.key)));
        Ok(marks)
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        let now = self.0.clock.now();
        let removed = self.lock().marks.remove(&(kind, name.clone(), key.to_owned()));
        Ok(removed.is_some_and(|(_, _, until)| until > now))
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        let now = self.0.clock.now();
        let mut inner = self.lock();
        inner.last_record += 1;
        let id = RecordId(inner.last_record);
        inner.records.insert(id, (record.clone(), now));
        let same = inner.records.iter().filter(|(_, (other, _))| other.name == record.name);
        let same: Vec<_> = same.map(|(id, (other, _))| (*id, other.kind)).collect();
        for (old, _) in retention::excess(&same, |(_, kind)| Some(*kind)) {
            inner.records.remove(old);
        }
        Ok(id)
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        limit: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        let now = self.0.clock.now();
        let inner = self.lock();
        let later = inner.records.range((Bound::Excluded(after), Bound::Unbounded)).rev();
        let wanted = later.filter(|(_, (record, _))| name.is_none_or(|name| *name == record.name));
        let mut found: Vec<_> = wanted
            .take(limit)
            .map(|(id, (record, created))| (*id, Record { age: now.since(*created), ..record.clone() }))
            .collect();
        found.reverse();
        Ok(found)
    }

    fn sweeper(&self) -> Option<&dyn Sweeper> {
        Some(self)
    }
}

#[async_trait]
impl Sweeper for MemoryStore {
    async fn old_records(&self, age: Duration, from: &str) -> Result<(Vec<LockName>, Option<String>)> {
        let now = self.0.clock.now();
        let inner = self.lock();
        let later = inner.records.range(RecordId(from.parse().unwrap_or(0))..);
        let mut old = later.take_while(|(_, (_, created))| now.since(*created) >= age);
        let names = old.by_ref().take(PRUNE_PAGE).map(|(_, (record, _))| record.name.clone()).collect();
        Ok((names, old.next().map(|(id, _)| format!("{:020}", id.0))))
    }

    async fn remove_records(&self, locks: &[(LockName, Duration)], dry_run: bool) -> Result<u64> {
        let now = self.0.clock.now();
        let mut count = 0;
        self.lock().records.retain(|_, (record, created)| {
            let is_old = locks.iter().any(|(name, age)| *name == record.name && now.since(*created) >= *age);
            count += u64::from(is_old);
            dry_run || !is_old
        });
        Ok(count)
    }
}

/// Returns the marker with its remaining time and age as of `now`.
fn as_of(mark: &Marker, created: BootTime, until: BootTime, now: BootTime) -> Marker {
    Marker { lasting: until.since(now), age: now.since(created), ..mark.clone() }
}

impl Default for MemoryStore {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Display for MemoryStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("memory:")
    }
}

impl fmt::Debug for MemoryStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryStore").field("clock", &self.0.clock).finish_non_exhaustive()
    }
}
