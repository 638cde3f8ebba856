//! Cancels acquires at every poll against a real Redis, and checks that nothing leaks.
//!
//! The server's clock is frozen. Otherwise a leaked queue entry would expire after two seconds and go
//! unnoticed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use leasehold::{Leasehold, Lock};
use leasehold_conformance::{Check, Failure, drop_after, ensure};
use leasehold_core::Clock;

use crate::servers::redis::{Redis, freeze, query};
use crate::servers::{Server, StartError, clock};

/// The most polls that an unblocked acquire needs.
const MAX_POLLS: usize = 6;
/// The number of locks tested in parallel.
const NAMES: usize = 12;
/// Inspect a lock after this many attempts.
const INSPECT_EVERY: u64 = 5;
/// The timeout for background releases, sized for a busy machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Longer than the test, so that nothing expires.
const TTL: Duration = Duration::from_secs(3600);

/// Lists all keys except the token counter and the expiring tombstones and witnesses, which may remain.
const LIST_LEAKED_KEYS: &str = "local left = {}
    for _, key in ipairs(redis.call('keys', '*')) do
        local is_trace = string.find(key, '}:[xb]:%x+$') or string.find(key, '}:w$')
        local may_remain = is_trace and redis.call('pttl', key) >= 0
        if not may_remain and key ~= 'leasehold:tokens' then table.insert(left, key) end
    end
    return table.concat(left, ' ')";

/// The results of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outcome {
    /// Futures that were dropped before they were done.
    pub dropped: u64,
    /// Futures that completed first, with a lease, an error or "busy".
    pub done: u64,
    /// Inspections that found the lock empty.
    pub inspections: u64,
}

/// Starts a Redis with a frozen clock.
///
/// # Errors
///
/// Fails if Redis or a C compiler is missing, or the server does not start.
pub fn server() -> Result<Server, StartError> {
    let server = Redis { clock: Some(clock::library()?), ..Redis::default() }.start()?;
    freeze(&server, &Clock::system())?;
    Ok(server)
}

/// Cancels `tries` acquires on a [`server`].
///
/// # Errors
///
/// Describes what leaked, and on which lock.
pub fn cancelled(server: &Server, tries: u64, seed: u64) -> Check<Outcome> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(all(server, tries, seed))
}

#[derive(Debug, Default)]
struct Counts {
    begun: AtomicU64,
    dropped: AtomicU64,
    done: AtomicU64,
    inspections: AtomicU64,
}

async fn all(server: &Server, tries: u64, seed: u64) -> Check<Outcome> {
    let url = crate::servers::redis::url(server);
    let holder = Leasehold::connect(&url).await?;
    let dropper = Leasehold::connect(&url).await?;
    let counts = Arc::new(Counts::default());
    let each = (0..NAMES).map(|number| {
        let holder = holder.clone();
        let dropper = dropper.clone();
        let counts = counts.clone();
        let rng = fastrand::Rng::with_seed(seed.wrapping_mul(NAMES as u64).wrapping_add(number as u64));
        tokio::spawn(async move { LockTest { number, holder, dropper, counts, rng }.run(tries).await })
    });
    let each: Vec<_> = each.collect();
    for task in each {
        task.await??;
    }
    let leaked = query(server, &["EVAL", LIST_LEAKED_KEYS, "0"])?;
    ensure!(leaked.starts_with("$0"), "keys leaked: {leaked}");
    let read = |count: &AtomicU64| count.load(Ordering::SeqCst);
    Ok(Outcome {
        dropped: read(&counts.dropped),
        done: read(&counts.done),
        inspections: read(&counts.inspections),
    })
}

/// One lock, with a holding client and a cancelling client.
struct LockTest {
    number: usize,
    holder: Leasehold,
    dropper: Leasehold,
    counts: Arc<Counts>,
    rng: fastrand::Rng,
}

impl LockTest {
    fn text(&self) -> String {
        format!("dropped:{}", self.number)
    }

    /// Returns a lock of this name's primitive for `client`.
    fn lock(&mut self, client: &Leasehold) -> Lock {
        let name = self.text();
        let second = self.rng.bool();
        let lock = match self.number % 4 {
            0 => client.lock(name),
            1 => client.lock(name).fair(),
            2 if second => client.rwlock(name).read(),
            2 => client.rwlock(name).write(),
            _ => client.semaphore(name, 2).permits(if second { 2 } else { 1 }),
        };
        lock.ttl(TTL)
    }

    async fn run(mut self, tries: u64) -> Check {
        let mut attempts = 0;
        while self.counts.begun.fetch_add(1, Ordering::SeqCst) < tries {
            attempts += 1;
            let client = self.holder.clone();
            let blocker = match self.rng.u8(..3) {
                0 => None,
                _ => Some(self.lock(&client).acquire_within(WAIT_TIMEOUT).await?),
            };
            let client = self.dropper.clone();
            let lock = self.lock(&client);
            let polls = self.rng.usize(0..=MAX_POLLS);
            let wait = Duration::from_millis(self.rng.u64(1..5));
            let done = match self.rng.u8(..5) {
                0 => drop_after(polls, lock.acquire()).await.is_some(),
                1 => drop_after(polls, lock.acquire_within(wait)).await.is_some(),
                2 => drop_after(polls, lock.try_acquire()).await.is_some(),
                3 => drop_after(polls, lock.attempt()).await.is_some(),
                _ => drop_after(polls, lock.run(async |_| tokio::time::sleep(wait).await)).await.is_some(),
            };
            let count = if done { &self.counts.done } else { &self.counts.dropped };
            count.fetch_add(1, Ordering::SeqCst);
            if let Some(lease) = blocker {
                lease.release().await?;
            }
            if attempts % INSPECT_EVERY == 0 {
                self.wait_until_free(attempts).await?;
            }
        }
        self.wait_until_free(attempts).await
    }

    async fn wait_until_free(&self, tries: u64) -> Check {
        let clock = Clock::system();
        let until = clock.now().after(WAIT_TIMEOUT);
        loop {
            let snapshot = self.holder.inspect(self.text()).await?;
            if snapshot.holders.is_empty() && snapshot.waiters.is_empty() {
                self.counts.inspections.fetch_add(1, Ordering::SeqCst);
                return Ok(());
            }
            if clock.now() >= until {
                return Err(Failure::new(format!(
                    "leaked on {} after {tries} attempts: {snapshot:?}",
                    self.text()
                )));
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}
