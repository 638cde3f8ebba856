//! The in-memory store: a working store for one process, and the reference model for testing other stores.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::ops::Bound;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Notify;

use crate::{
    BatchResult, BatchState, BootTime, Capabilities, Claim, ClaimId, ClaimStatus, Clock, Counters, Cursor,
    Expiry, Fencing, Ledger, LockModeSupport, LockName, Marker, MarkerKind, MarkerOutcome, Moment, Queue,
    QueueEntry, Queueing, Reach, Readiness, Record, RecordId, Release, ReleaseMode, Renew, Renewal, Result,
    ServerTime, Snapshot, State, Store, TokenSource, Tombstones, Wake, Watch,
    queue::{first_named_twice, named_twice},
};

/// All queues are swept after this many operations, so that unused names do not accumulate.
const SWEEP_EVERY: u64 = 1024;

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
    lines: BTreeMap<LockName, Slot>,
    counters: Counters,
    steps: u64,
    /// The highest version of any removed queue. A recreated queue continues from it, so that an old cursor
    /// cannot mistake it for unchanged.
    forgotten: u64,
    marks: HashMap<(MarkerKind, LockName, String), (Marker, BootTime, BootTime)>,
    records: BTreeMap<RecordId, (Record, BootTime)>,
}

struct Slot {
    line: Queue,
    moved: Arc<Notify>,
}

impl Slot {
    fn new(version: u64) -> Self {
        Self { line: Queue { version, ..Queue::default() }, moved: Arc::default() }
    }

    /// Returns whether the queue is empty and no task is watching it.
    fn is_idle(&self) -> bool {
        self.line.is_empty() && Arc::strong_count(&self.moved) == 1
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
        inner.marks.retain(|_, (_, made, _)| !everything && *made < from);
        inner.records.retain(|_, (_, made)| !everything && *made < from);
        inner.lines.retain(|_, slot| {
            let line = &mut slot.line;
            let granted = |member: &QueueEntry| member.held.as_ref().map_or(member.since, |held| held.since);
            line.members.retain(|member| !everything && granted(member) < from);
            if everything {
                (line.shut, line.tombstones) = (None, Tombstones::default());
            }
            line.version += 1;
            slot.moved.notify_waiters();
            let idle = slot.is_idle();
            if idle {
                inner.forgotten = inner.forgotten.max(slot.line.version);
            }
            !idle
        });
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // A panic elsewhere cannot leave a queue half updated: each operation is one call into `Queue`.
        self.0.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn moment(&self) -> Moment {
        let clock = &self.0.clock;
        Moment { boot: clock.now(), wall: ServerTime::from_micros(clock.wall_micros()) }
    }

    /// Sweeps a lock's queue, runs one operation on it, and wakes its waiters if anything changed.
    fn step<T>(&self, name: &LockName, step: impl FnOnce(Moment, &mut Queue, &mut Counters) -> T) -> T {
        let at = self.moment();
        let mut inner = self.lock();
        let inner = &mut *inner;
        inner.count_step(at);
        let slot = inner.lines.entry(name.clone()).or_insert_with(|| Slot::new(inner.forgotten));
        let before = slot.line.version;
        slot.line.sweep(at.boot, |_| false);
        let answer = step(at, &mut slot.line, &mut inner.counters);
        let moved = slot.line.version != before;
        inner.settle(name, moved);
        answer
    }
}

impl Inner {
    /// Counts an operation, and periodically sweeps all queues.
    fn count_step(&mut self, at: Moment) {
        self.steps += 1;
        if self.steps.is_multiple_of(SWEEP_EVERY) {
            self.counters.sweep(at.wall.as_micros());
            self.sweep(at.boot);
        }
    }

    /// Wakes the waiters if the queue changed, and removes the queue if it is idle.
    fn settle(&mut self, name: &LockName, moved: bool) {
        let Some(slot) = self.lines.get(name) else { return };
        if moved {
            slot.moved.notify_waiters();
        }
        if slot.is_idle() {
            self.forgotten = self.forgotten.max(slot.line.version);
            self.lines.remove(name);
        }
    }

    fn sweep(&mut self, now: BootTime) {
        self.lines.retain(|_, slot| {
            let before = slot.line.version;
            slot.line.sweep(now, |_| false);
            if slot.line.version != before {
                slot.moved.notify_waiters();
            }
            let idle = slot.is_idle();
            if idle {
                self.forgotten = self.forgotten.max(slot.line.version);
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
            minting: TokenSource::Counter,
            shares: LockModeSupport::Any,
            queueing: Queueing::OnRequest,
            expiry: Expiry::PerClaim,
            wake: Wake::Push,
            closing: true,
            together: true,
            reshaping: true,
            succession: true,
            aftermath: true,
            reach: Reach::Process,
            ttl: Duration::from_millis(100)..=Duration::from_secs(24 * 60 * 60),
        }
    }

    async fn claim(&self, claim: &Claim) -> Result<ClaimStatus> {
        self.step(&claim.name, |at, line, counters| {
            let state = line.claim(at, claim, counters.of(claim), None);
            let state: State = state.map_err(|overruled| overruled.into_error("memory:", claim))?;
            let cursor = line.watch(claim.id, &state).cursor();
            Ok(ClaimStatus { state, cursor, server_time: Some(at.wall) })
        })
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        if let Some(index) = first_named_twice(claims.iter().map(|claim| &claim.name)) {
            return Err(named_twice(&claims[index].name).into());
        }
        let at = self.moment();
        let mut inner = self.lock();
        let inner = &mut *inner;
        inner.count_step(at);
        let mut pairs: Vec<(Queue, &Claim)> = Vec::with_capacity(claims.len());
        for claim in claims {
            let slot = inner.lines.entry(claim.name.clone()).or_insert_with(|| Slot::new(inner.forgotten));
            // The placeholder keeps the old version, for detecting a change below.
            let left = Queue { version: slot.line.version, ..Queue::default() };
            let mut line = std::mem::replace(&mut slot.line, left);
            line.sweep(at.boot, |_| false);
            pairs.push((line, claim));
        }
        let joint = Queue::claim_all(at, &mut pairs, inner.counters.own(), None);
        let watch = |index: usize, state: State| {
            let (line, claim) = &pairs[index];
            ClaimStatus { cursor: line.watch(claim.id, &state).cursor(), state, server_time: Some(at.wall) }
        };
        let answer = match joint {
            Ok(BatchState::All(states)) => Ok(BatchResult::All(
                states.into_iter().enumerate().map(|(index, state)| watch(index, state)).collect(),
            )),
            Ok(BatchState::None { index, state }) => {
                Ok(BatchResult::None { index, standing: watch(index, state) })
            }
            Err((index, overruled)) => Err(overruled.into_error("memory:", &claims[index])),
        };
        for (line, claim) in pairs {
            let Some(slot) = inner.lines.get_mut(&claim.name) else { continue };
            let moved = slot.line.version != line.version;
            slot.line = line;
            inner.settle(&claim.name, moved);
        }
        answer
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let Some(watch) = Watch::parse(since) else { return Ok(()) };
        let moved = {
            let mut inner = self.lock();
            let inner = &mut *inner;
            // A slot without claims exists only while a task is watching it.
            let absent = || Slot::new(inner.forgotten);
            inner.lines.entry(name.clone()).or_insert_with(absent).moved.clone()
        };
        loop {
            let notified = moved.notified();
            tokio::pin!(notified);
            // Register before checking, so that a change between the check and the wait is not missed.
            notified.as_mut().enable();
            let ruling = match self.lock().lines.get(name) {
                Some(slot) => slot.line.rule(self.0.clock.now(), watch),
                None => Readiness::Ready,
            };
            match ruling {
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
            self.step(&claim.name, |at, line, _| Ok(line.renew(at, claim.id, tenure)))
        };
        batch.iter().map(renew).collect()
    }

    async fn release(&self, name: &LockName, id: ClaimId, leave: ReleaseMode) -> Result<Release> {
        Ok(self.step(name, |at, line, _| line.release(at.boot, id, leave)))
    }

    async fn end_cooldown(&self, name: &LockName, by: &crate::Owner) -> Result<bool> {
        Ok(self.step(name, |_, line, _| line.end_cooldown(by)))
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        let at = self.moment();
        let inner = self.lock();
        let empty = Queue { version: inner.forgotten, ..Queue::default() };
        Ok(inner.lines.get(name).map_or(&empty, |slot| &slot.line).snapshot(at, name))
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        let at = self.moment();
        let inner = self.lock();
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let names = inner.lines.range::<LockName, _>((from, Bound::Unbounded));
        let shown = names.filter(|(name, slot)| {
            let snapshot = slot.line.snapshot(at, name);
            let empty =
                snapshot.holders.is_empty() && snapshot.waiters.is_empty() && snapshot.closed.is_none();
            name.as_str().starts_with(prefix) && !empty
        });
        Ok(shown.map(|(name, _)| name.clone()).take(1000).collect())
    }

    async fn anchor(&self) -> Result<Option<OwnedFd>> {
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
        if let Some((standing, made, until)) = inner.marks.get(&key)
            && *until > now
        {
            return Ok(MarkerOutcome::Already(Box::new(seen(standing, *made, *until, now))));
        }
        inner.marks.insert(key, (mark.clone(), now, now.after(mark.lasting)));
        Ok(MarkerOutcome::Made)
    }

    async fn marks(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        let now = self.0.clock.now();
        let inner = self.lock();
        let standing = inner
            .marks
            .values()
            .filter(|(mark, _, until)| mark.kind == kind && mark.name == *name && *until > now);
        let mut marks: Vec<_> = standing.map(|(mark, made, until)| seen(mark, *made, *until, now)).collect();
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
        let last = inner.records.last_key_value().map_or(0, |(id, _)| id.0);
        let id = RecordId(last + 1);
        inner.records.insert(id, (record.clone(), now));
        let same =
            inner.records.iter().filter(|(_, (other, _))| other.name == record.name).map(|(id, _)| *id);
        let same: Vec<RecordId> = same.collect();
        for old in same.iter().take(same.len().saturating_sub(Record::MOST.into())) {
            inner.records.remove(old);
        }
        Ok(id)
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        most: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        let now = self.0.clock.now();
        let inner = self.lock();
        let later = inner.records.range((Bound::Excluded(after), Bound::Unbounded)).rev();
        let wanted = later.filter(|(_, (record, _))| name.is_none_or(|name| *name == record.name));
        let mut found: Vec<_> = wanted
            .take(most)
            .map(|(id, (record, made))| (*id, Record { age: now.since(*made), ..record.clone() }))
            .collect();
        found.reverse();
        Ok(found)
    }
}

/// Returns the marker with its remaining time and age as of `now`.
fn seen(mark: &Marker, made: BootTime, until: BootTime, now: BootTime) -> Marker {
    Marker { lasting: until.since(now), age: now.since(made), ..mark.clone() }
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
