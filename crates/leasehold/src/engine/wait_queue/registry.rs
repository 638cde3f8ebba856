//! The registry of a client's local wait queues.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use leasehold_core::{Error, LockMode, LockName, QueuePolicy, fault};

use crate::engine;
use crate::engine::release;
use crate::engine::wait_queue::{WaitQueue, Waiter};

/// Queues without waiters move to `dormant` after `open` has grown by about this many. Small batches matter
/// because the move blocks joins and renewals.
const SCAN_CHUNK: usize = 1024;

/// All local wait queues of a client.
#[derive(Debug, Default)]
pub(crate) struct QueueRegistry {
    queues: Mutex<Queues>,
    /// Whether the deadlock detector is running.
    detector_running: AtomicBool,
    /// Whether the client has stopped after a panic.
    stopped: AtomicBool,
}

#[derive(Debug, Default)]
struct Queues {
    /// The queues that tasks can join.
    open: HashMap<LockName, Arc<WaitQueue>>,
    /// Joinable queues that had no waiters at the last scan. They are kept apart, in a B-tree, because
    /// scanning or rehashing a million entries would delay renewals by a third of a second or more.
    dormant: BTreeMap<LockName, Arc<WaitQueue>>,
    /// The size of `open` after the last scan.
    open_after_scan: usize,
    /// The single-waiter queues, by the sequence number of their acquire.
    single: HashMap<u64, Arc<WaitQueue>>,
    /// Whether the client is closed, so that no task can join.
    closed: bool,
}

impl QueueRegistry {
    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a waiter to the local queue for its lock. Returns the queue and whether the engine must be
    /// notified, or `None` if the client is closed.
    pub(crate) fn join(&self, waiter: Waiter) -> Option<(Arc<WaitQueue>, bool)> {
        let options = &waiter.options;
        let joins = options.mode == LockMode::EXCLUSIVE && options.policy != QueuePolicy::Now;
        let mut queues = self.lock();
        if queues.closed {
            return None;
        }
        let queue = if joins {
            match queues.open.get(&options.name) {
                Some(queue) => queue.clone(),
                None => {
                    if queues.open.len() >= 2 * queues.open_after_scan + SCAN_CHUNK {
                        queues.move_dormant();
                    }
                    let revived = queues.dormant.remove(&options.name);
                    let queue =
                        revived.unwrap_or_else(|| Arc::new(WaitQueue::new(options.name.clone(), None)));
                    queues.open.insert(options.name.clone(), queue.clone());
                    queue
                }
            }
        } else {
            let queue = Arc::new(WaitQueue::new(options.name.clone(), Some(waiter.seq)));
            queues.single.insert(waiter.seq, queue.clone());
            queue
        };
        let notify_engine = queue.join(waiter);
        drop(queues);
        Some((queue, notify_engine || !self.detector_running.load(Ordering::SeqCst)))
    }

    /// Returns whether the queue has waiters and so needs an acquire loop. Removes it otherwise.
    pub(crate) fn resume(&self, queue: &Arc<WaitQueue>) -> bool {
        // Hold the lock so that no task joins in between.
        let mut queues = self.lock();
        let has_waiters = queue.resume();
        if !has_waiters {
            queues.forget(queue);
        }
        has_waiters
    }

    /// Removes a queue that has no waiters.
    pub(crate) fn forget(&self, queue: &Arc<WaitQueue>) {
        self.lock().forget(queue);
    }

    /// Returns all queues.
    pub(crate) fn all(&self) -> Vec<Arc<WaitQueue>> {
        let Queues { open, dormant, single, .. } = &*self.lock();
        open.values().chain(dormant.values()).chain(single.values()).cloned().collect()
    }

    /// Returns the waiters of all queues.
    pub(crate) fn waiting(&self) -> Vec<Waiter> {
        let mut queues = self.lock();
        queues.move_dormant();
        let Queues { open, single, .. } = &mut *queues;
        open.shrink_to_fit();
        open.values().chain(single.values()).flat_map(|queue| queue.waiting()).collect()
    }

    /// Records whether the deadlock detector is running.
    pub(crate) fn set_detector_running(&self, detector_running: bool) {
        self.detector_running.store(detector_running, Ordering::SeqCst);
    }

    pub(crate) fn mark_stopped(&self) {
        self.stopped.store(true, Ordering::SeqCst);
    }

    /// Returns the error for an acquire after [`close`](Self::close).
    pub(crate) fn rejection(&self, store: &str) -> Error {
        if self.stopped.load(Ordering::SeqCst) { engine::stopped(store) } else { release::client_closed() }
    }

    /// Rejects further waiters, and returns all queues.
    pub(crate) fn close(&self) -> Vec<Arc<WaitQueue>> {
        self.lock().closed = true;
        self.all()
    }
}

impl Queues {
    fn move_dormant(&mut self) {
        self.dormant.extend(self.open.extract_if(|_, queue| queue.is_dormant()));
        self.open_after_scan = self.open.len();
    }

    fn forget(&mut self, queue: &Arc<WaitQueue>) {
        match queue.single {
            Some(_) if fault!("single_stays") => {}
            Some(seq) => drop(self.single.remove(&seq)),
            None => {
                // A newer queue may have replaced this one.
                let is_same = |other: &Arc<WaitQueue>| Arc::ptr_eq(other, queue);
                if self.open.get(&queue.name).is_some_and(is_same) {
                    self.open.remove(&queue.name);
                } else if self.dormant.get(&queue.name).is_some_and(is_same) {
                    self.dormant.remove(&queue.name);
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
    async fn counts(client: &Leasehold) -> [usize; 3] {
        let count = |engine: Rc<Engine>| {
            let queues = &engine.settings.queues;
            let (waiting, all) = (queues.waiting().len(), queues.all().len());
            std::future::ready([waiting, queues.lock().open.len(), all]).boxed_local()
        };
        client.client.on_engine(count).await.unwrap()
    }

    #[tokio::test]
    async fn queues_without_waiters_are_not_scanned() {
        let client = Leasehold::memory();
        let lock = client.lock("x");
        let first = lock.acquire().await.unwrap();
        assert_eq!(counts(&client).await, [0, 0, 1]);
        let mut second = std::pin::pin!(lock.acquire());
        assert!(second.as_mut().now_or_never().is_none());
        assert_eq!(counts(&client).await, [1, 1, 1]);
        first.release().await.unwrap();
        let second = second.await.unwrap();
        assert_eq!(counts(&client).await, [0, 0, 1]);
        second.release().await.unwrap();
        assert_eq!(counts(&client).await, [0, 0, 0]);
    }

    #[tokio::test]
    async fn burst_of_queues_goes_dormant_in_small_batches() {
        let client = Leasehold::memory();
        let queues = |engine: Rc<Engine>| std::future::ready(engine.settings.queues.clone()).boxed_local();
        let (queues, mut held) = (client.client.on_engine(queues).await.unwrap(), Vec::new());
        for number in 0..2 * super::SCAN_CHUNK {
            held.push(client.lock(number.to_string()).acquire().await.unwrap());
            // One may have had a waiter at the last scan.
            assert!(queues.lock().open.len() <= super::SCAN_CHUNK + 2);
        }
        assert_eq!(queues.all().len(), held.len());
    }
}
