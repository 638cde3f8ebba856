//! The registry of a client's local wait queues.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use leasehold_core::{Error, LockMode, LockName, QueuePolicy, fault};

use crate::engine;
use crate::engine::release;
use crate::engine::wait_queue::{Party, Waiter};

/// Queues without waiters move to `resting` after `open` has grown by about this many. Small batches matter
/// because the move blocks joins and renewals.
const AT_A_TIME: usize = 1024;

/// All local wait queues of a client.
#[derive(Debug, Default)]
pub(crate) struct Lines {
    parties: Mutex<Parties>,
    /// Whether the deadlock detector is running.
    watched: AtomicBool,
    /// Whether the client has stopped after a panic.
    stopped: AtomicBool,
}

#[derive(Debug, Default)]
struct Parties {
    /// The queues that tasks can join.
    open: HashMap<LockName, Arc<Party>>,
    /// Joinable queues that had no waiters at the last scan. They are kept apart, in a B-tree, because
    /// scanning or rehashing a million entries would delay renewals by a third of a second or more.
    resting: BTreeMap<LockName, Arc<Party>>,
    /// The size of `open` after the last scan.
    stayed: usize,
    /// The single-waiter queues, by the sequence number of their acquire.
    alone: HashMap<u64, Arc<Party>>,
    /// Whether the client is closed, so that no task can join.
    closed: bool,
}

impl Lines {
    fn lock(&self) -> MutexGuard<'_, Parties> {
        self.parties.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a waiter to the local queue for its lock. Returns the queue and whether the engine must be
    /// notified, or `None` if the client is closed.
    pub(crate) fn join(&self, waiter: Waiter) -> Option<(Arc<Party>, bool)> {
        let terms = &waiter.terms;
        let joins = terms.share == LockMode::EXCLUSIVE && terms.turn != QueuePolicy::Now;
        let mut parties = self.lock();
        if parties.closed {
            return None;
        }
        let party = if joins {
            match parties.open.get(&terms.name) {
                Some(party) => party.clone(),
                None => {
                    if parties.open.len() >= 2 * parties.stayed + AT_A_TIME {
                        parties.put_aside();
                    }
                    let rested = parties.resting.remove(&terms.name);
                    let party = rested.unwrap_or_else(|| Arc::new(Party::new(terms.name.clone(), None)));
                    parties.open.insert(terms.name.clone(), party.clone());
                    party
                }
            }
        } else {
            let party = Arc::new(Party::new(terms.name.clone(), Some(waiter.seq)));
            parties.alone.insert(waiter.seq, party.clone());
            party
        };
        let attend = party.join(waiter);
        drop(parties);
        Some((party, attend || !self.watched.load(Ordering::SeqCst)))
    }

    /// Returns whether the queue has waiters and so needs an acquire loop. Removes it otherwise.
    pub(crate) fn goes_on(&self, party: &Arc<Party>) -> bool {
        // Hold the lock so that no task joins in between.
        let mut parties = self.lock();
        let goes_on = party.goes_on();
        if !goes_on {
            parties.forget(party);
        }
        goes_on
    }

    /// Removes a queue that has no waiters.
    pub(crate) fn forget(&self, party: &Arc<Party>) {
        self.lock().forget(party);
    }

    /// Returns all queues.
    pub(crate) fn all(&self) -> Vec<Arc<Party>> {
        let Parties { open, resting, alone, .. } = &*self.lock();
        open.values().chain(resting.values()).chain(alone.values()).cloned().collect()
    }

    /// Returns the waiters of all queues.
    pub(crate) fn waiting(&self) -> Vec<Waiter> {
        let mut parties = self.lock();
        parties.put_aside();
        let Parties { open, alone, .. } = &mut *parties;
        open.shrink_to_fit();
        open.values().chain(alone.values()).flat_map(|party| party.waiting()).collect()
    }

    /// Records whether the deadlock detector is running.
    pub(crate) fn is_watched(&self, watched: bool) {
        self.watched.store(watched, Ordering::SeqCst);
    }

    pub(crate) fn mark_stopped(&self) {
        self.stopped.store(true, Ordering::SeqCst);
    }

    /// Returns the error for an acquire after [`close`](Self::close).
    pub(crate) fn refusal(&self, store: &str) -> Error {
        if self.stopped.load(Ordering::SeqCst) { engine::stopped(store) } else { release::ended() }
    }

    /// Rejects further waiters, and returns all queues.
    pub(crate) fn close(&self) -> Vec<Arc<Party>> {
        self.lock().closed = true;
        self.all()
    }
}

impl Parties {
    fn put_aside(&mut self) {
        self.resting.extend(self.open.extract_if(|_, party| party.rests()));
        self.stayed = self.open.len();
    }

    fn forget(&mut self, party: &Arc<Party>) {
        match party.alone {
            Some(_) if fault!("single_stays") => {}
            Some(seq) => drop(self.alone.remove(&seq)),
            None => {
                // A newer queue may have replaced this one.
                let is_it = |other: &Arc<Party>| Arc::ptr_eq(other, party);
                if self.open.get(&party.name).is_some_and(is_it) {
                    self.open.remove(&party.name);
                } else if self.resting.get(&party.name).is_some_and(is_it) {
                    self.resting.remove(&party.name);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use futures_util::FutureExt as _;

    use crate::Leasehold;
    use crate::engine::Engine;

    /// Returns the number of waiters, of queues that are scanned for them, and of all queues.
    async fn look(client: &Leasehold) -> [usize; 3] {
        let look = |engine: Rc<Engine>| {
            let lines = &engine.settings.lines;
            let (waiting, all) = (lines.waiting().len(), lines.all().len());
            std::future::ready([waiting, lines.lock().open.len(), all]).boxed_local()
        };
        client.client.on_engine(look).await.unwrap()
    }

    #[tokio::test]
    async fn what_is_only_held_is_not_looked_through_until_somebody_waits_for_it() {
        let client = Leasehold::memory();
        let lock = client.lock("x");
        let first = lock.acquire().await.unwrap();
        assert_eq!(look(&client).await, [0, 0, 1]);
        let mut second = std::pin::pin!(lock.acquire());
        assert!(second.as_mut().now_or_never().is_none());
        assert_eq!(look(&client).await, [1, 1, 1]);
        first.release().await.unwrap();
        let second = second.await.unwrap();
        assert_eq!(look(&client).await, [0, 0, 1]);
        second.release().await.unwrap();
        assert_eq!(look(&client).await, [0, 0, 0]);
    }

    #[tokio::test]
    async fn many_that_are_taken_in_a_hurry_are_put_aside_a_few_at_a_time() {
        let client = Leasehold::memory();
        let lines = |engine: Rc<Engine>| std::future::ready(engine.settings.lines.clone()).boxed_local();
        let (lines, mut held) = (client.client.on_engine(lines).await.unwrap(), Vec::new());
        for number in 0..2 * super::AT_A_TIME {
            held.push(client.lock(number.to_string()).acquire().await.unwrap());
            // One may have had a waiter at the last scan.
            assert!(lines.lock().open.len() <= super::AT_A_TIME + 2);
        }
        assert_eq!(lines.all().len(), held.len());
    }
}
