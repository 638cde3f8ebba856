//! One benchmark round in this process: tasks acquire and release locks for a fixed time.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use leasehold::Clock;
use leasehold_harness::BoxError;
use tokio::task::JoinSet;

use crate::protocol::{RoundRequest, RoundResult};
use crate::{heap, recording};

/// A lock client under benchmark, used as an application would use it.
pub(crate) trait LockClient: Send + Sync + 'static {
    /// A reusable lock handle.
    type Lock: Send + Sync;
    /// A held lock.
    type Held: Send;

    /// Returns the lock with this name.
    fn lock(&self, name: &str) -> Self::Lock;

    /// Acquires the lock, waiting if necessary.
    fn acquire(&self, lock: &Self::Lock) -> impl Future<Output = Result<Self::Held, BoxError>> + Send;

    /// Releases the lock.
    fn release(
        &self,
        lock: &Self::Lock,
        held: Self::Held,
    ) -> impl Future<Output = Result<(), BoxError>> + Send;
}

/// The ID of the next new name.
static ORDERS: AtomicU64 = AtomicU64::new(0);

/// Skips the new names with a lower ID.
pub(crate) fn skip_names_before(id: u64) {
    ORDERS.fetch_max(id, Ordering::Relaxed);
}

/// Returns a name that this process has not used yet.
pub(crate) fn new_name() -> String {
    format!("order:{}", ORDERS.fetch_add(1, Ordering::Relaxed))
}

/// Runs one round. Each task takes at least one lock, so a round of 0 ms takes exactly one for each.
pub(crate) async fn run_round<L: LockClient>(
    client: Arc<L>,
    request: RoundRequest,
) -> Result<RoundResult, BoxError> {
    let baton =
        request.baton.as_ref().map(|path| File::options().read(true).write(true).open(path)).transpose()?;
    let baton = baton.map(Arc::new);
    let clock = Clock::system();
    let started = clock.now();
    let until = started.after(Duration::from_millis(request.millis));
    // After the end, a contender that backs off may sleep while the lock is free. That must not lower its rate.
    let ends_on_time = baton.is_some();
    heap::count(request.counts);
    let before = heap::totals();
    let mut tasks = JoinSet::new();
    for task in 0..request.tasks {
        let client = client.clone();
        let clock = clock.clone();
        let baton = baton.clone();
        let name = request.name.clone().unwrap_or_else(|| recording::name(task));
        tasks.spawn(async move {
            let mut lock = client.lock(&name);
            let me = u64::from(std::process::id()) << 32 | task as u64;
            let mut latencies = Vec::with_capacity(1 << 12);
            let mut waits = Vec::new();
            let mut changes = 0;
            loop {
                let begun = clock.now();
                if begun >= until && !latencies.is_empty() {
                    return Ok::<_, BoxError>((latencies, waits, changes));
                }
                if request.new_names {
                    lock = client.lock(&new_name());
                }
                let held = client.acquire(&lock).await?;
                if baton.is_some() {
                    waits.push(clock.now().since(begun).as_secs_f64() * 1e6);
                }
                let changed = baton.as_ref().map_or(Ok(false), |baton| record_holder(baton, me))?;
                if request.hold_ms > 0 {
                    // Tokio's timer would add up to a millisecond. The process has no other task.
                    std::thread::sleep(Duration::from_millis(request.hold_ms));
                }
                client.release(&lock, held).await?;
                let ended = clock.now();
                if ends_on_time && ended > until {
                    return Ok((latencies, waits, changes));
                }
                changes += u64::from(changed);
                latencies.push(ended.since(begun).as_nanos() as u64);
            }
        });
    }
    let mut all = Vec::new();
    let mut result = RoundResult { least: u64::MAX, ..RoundResult::default() };
    while let Some(done) = tasks.join_next().await {
        let (latencies, waits, changes) = done??;
        let pairs = latencies.len() as u64;
        result.pairs += pairs;
        result.changes += changes;
        result.least = result.least.min(pairs);
        result.most = result.most.max(pairs);
        result.waits_us.extend(waits);
        all.extend(latencies);
    }
    result.spent_us = if ends_on_time { until } else { clock.now() }.since(started).as_micros() as u64;
    let after = heap::totals();
    heap::count(false);
    result.allocations = after.allocations - before.allocations;
    result.bytes = after.bytes - before.bytes;
    Ok(result.with_latencies(all))
}

/// Takes the request's lock, and never releases it.
pub(crate) async fn keep<L: LockClient>(client: &L, request: &RoundRequest) -> Result<RoundResult, BoxError> {
    let lock = client.lock(request.name.as_deref().ok_or("the request names no lock")?);
    std::mem::forget(client.acquire(&lock).await?);
    Ok(RoundResult::default())
}

/// Records the holder. Returns whether the previous one was different.
fn record_holder(baton: &File, me: u64) -> std::io::Result<bool> {
    let mut last = [0; 8];
    baton.read_at(&mut last, 0)?;
    baton.write_all_at(&me.to_ne_bytes(), 0)?;
    Ok(last != me.to_ne_bytes())
}

impl RoundResult {
    /// Sets the latency quantiles from samples in nanoseconds.
    pub(crate) fn with_latencies(mut self, mut nanos: Vec<u64>) -> Self {
        nanos.sort_unstable();
        let at = |share: f64| {
            let last = nanos.len().saturating_sub(1) as f64;
            nanos.get((last * share).round() as usize).map_or(0.0, |nanos| *nanos as f64 / 1000.0)
        };
        self.p50_us = at(0.5);
        self.p99_us = at(0.99);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct AlwaysFree;

    impl LockClient for AlwaysFree {
        type Lock = ();
        type Held = ();

        fn lock(&self, _name: &str) {}

        async fn acquire(&self, (): &()) -> Result<(), BoxError> {
            Ok(())
        }

        async fn release(&self, (): &(), (): ()) -> Result<(), BoxError> {
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_round_without_time_takes_one_lock_for_each_task() {
        let request = RoundRequest { millis: 0, ..RoundRequest::new_names(3) };
        let result = run_round(Arc::new(AlwaysFree), request).await.unwrap();
        assert_eq!([result.least, result.most, result.pairs], [1, 1, 3]);
    }
}
