//! One benchmark round in this process: tasks acquire and release locks for a fixed time.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::Duration;

use leasehold::Clock;
use leasehold_harness::Trouble;
use tokio::task::JoinSet;

use crate::protocol::{Order, Told};
use crate::{heap, recording};

/// A lock client under benchmark, used as an application would use it.
pub trait Locks: Send + Sync + 'static {
    /// A reusable lock handle.
    type Lock: Send + Sync;
    /// A held lock.
    type Held: Send;

    /// Returns the lock with this name.
    fn lock(&self, name: &str) -> Self::Lock;

    /// Acquires the lock, waiting if necessary.
    fn take(&self, lock: &Self::Lock) -> impl Future<Output = Result<Self::Held, Trouble>> + Send;

    /// Releases the lock.
    fn give(&self, lock: &Self::Lock, held: Self::Held) -> impl Future<Output = Result<(), Trouble>> + Send;
}

/// Runs one round.
///
/// # Errors
///
/// Returns an error if an acquire or release fails.
pub async fn lap<L: Locks>(locks: Arc<L>, order: Order) -> Result<Told, Trouble> {
    let baton =
        order.baton.as_ref().map(|path| File::options().read(true).write(true).open(path)).transpose()?;
    let (baton, clock) = (baton.map(Arc::new), Clock::system());
    let started = clock.now();
    let until = started.after(Duration::from_millis(order.millis));
    heap::count(order.counts);
    let before = heap::asked();
    let mut tasks = JoinSet::new();
    for task in 0..order.tasks {
        let (locks, clock, baton) = (locks.clone(), clock.clone(), baton.clone());
        let name = order.name.clone().unwrap_or_else(|| recording::name(task));
        tasks.spawn(async move {
            let lock = locks.lock(&name);
            let me = u64::from(std::process::id()) << 32 | task as u64;
            let (mut took, mut changes) = (Vec::with_capacity(1 << 12), Vec::new());
            loop {
                let begun = clock.now();
                if begun >= until {
                    return Ok::<_, Trouble>((took, changes));
                }
                let held = locks.take(&lock).await?;
                if let Some(baton) = &baton {
                    changes.extend(take_baton(baton, me, &clock)?);
                }
                locks.give(&lock, held).await?;
                took.push(clock.now().since(begun).as_nanos() as u64);
            }
        });
    }
    let (mut all, mut told) = (Vec::new(), Told { least: u64::MAX, ..Told::default() });
    let mut hand_offs = Vec::new();
    while let Some(done) = tasks.join_next().await {
        let (took, changes) = done??;
        let pairs = took.len() as u64;
        told.pairs += pairs;
        hand_offs.extend(changes);
        (told.least, told.most) = (told.least.min(pairs), told.most.max(pairs));
        all.extend(took);
    }
    told.spent_us = clock.now().since(started).as_micros() as u64;
    let after = heap::asked();
    heap::count(false);
    told.allocations = after.allocations - before.allocations;
    told.bytes = after.bytes - before.bytes;
    told.changes = hand_offs.len() as u64;
    told.hand_off_us = Told::default().lasting(hand_offs).p50_us;
    Ok(told.lasting(all))
}

/// Records the holder and the time. If the previous holder was different, returns the nanoseconds since its
/// record.
fn take_baton(baton: &File, me: u64, clock: &Clock) -> std::io::Result<Option<u64>> {
    let (mut last, now) = ([[0; 8]; 2], clock.now().as_nanos());
    baton.read_at(last.as_flattened_mut(), 0)?;
    baton.write_all_at([me, now].map(u64::to_ne_bytes).as_flattened(), 0)?;
    let [who, when] = last.map(u64::from_ne_bytes);
    Ok((who != me).then(|| now.saturating_sub(when)))
}

impl Told {
    /// Sets the latency quantiles from samples in nanoseconds.
    #[must_use]
    pub fn lasting(mut self, mut nanos: Vec<u64>) -> Self {
        nanos.sort_unstable();
        let at = |share: f64| {
            let last = nanos.len().saturating_sub(1) as f64;
            nanos.get((last * share).round() as usize).map_or(0.0, |nanos| *nanos as f64 / 1000.0)
        };
        (self.p50_us, self.p99_us) = (at(0.5), at(0.99));
        self
    }
}
