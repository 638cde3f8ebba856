//! The registry of the locks that a client's tasks hold or wait for.
//!
//! The first task that wants an exclusive lock occupies its name. Later tasks wait in a local queue, which is resumed
//! when the name is [vacated](QueueRegistry::vacate).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use leasehold_core::{Error, LockName, fault};

use crate::engine;
use crate::engine::options::AcquireOptions;
use crate::engine::release;
use crate::engine::wait_queue::{Stage, WaitQueue, Waiter};

/// Where a new waiter has gone.
#[derive(Debug)]
pub(crate) enum Joined {
    /// No other task is ahead of it, so it makes its own first attempt.
    Alone(Waiter),
    /// It waits in a local queue. The engine must be told about the queue, if one is given.
    Queued(Option<Arc<WaitQueue>>),
}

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
    /// The occupied names that have no queue, each with the stage that its queue would start in. This is a B-tree
    /// because rehashing a million entries would delay renewals by a third of a second or more.
    uncontended: BTreeMap<LockName, Stage>,
    /// The queues that tasks can join.
    open: HashMap<LockName, Arc<WaitQueue>>,
    /// The single-waiter queues, by the sequence number of their acquire.
    single: HashMap<u64, Arc<WaitQueue>>,
    /// Whether the client is closed, so that no task can join.
    closed: bool,
}

impl QueueRegistry {
    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a new waiter. Returns `None` if the client is closed.
    pub(crate) fn join(&self, waiter: Waiter) -> Option<Joined> {
        let (mut queues, name) = (self.lock(), &waiter.options.name);
        if queues.closed {
            return None;
        }
        if !waiter.options.queues_locally() {
            return Some(Joined::Alone(waiter));
        }
        if !queues.open.contains_key(name)
            && let Entry::Vacant(vacant) = queues.uncontended.entry(name.clone())
        {
            vacant.insert(Stage::Acquiring);
            return Some(Joined::Alone(waiter));
        }
        let queue = queues.open_queue(name);
        let needs_timer = queue.join(waiter);
        drop(queues);
        Some(Joined::Queued((needs_timer || !self.detector_running.load(Ordering::SeqCst)).then_some(queue)))
    }

    /// Returns the queue for a waiter that was alone, and whose claim the acquire loop takes over.
    pub(crate) fn queue_of(&self, waiter: &Waiter) -> Arc<WaitQueue> {
        let (mut queues, name) = (self.lock(), &waiter.options.name);
        if waiter.options.queues_locally() {
            let queue = queues.open_queue(name);
            queue.set_stage(Stage::Acquiring);
            return queue;
        }
        let queue = WaitQueue::new(name.clone(), Some(waiter.seq), Stage::Acquiring);
        queues.single.insert(waiter.seq, queue.clone());
        queue
    }

    /// Returns whether other tasks have queued behind a waiter that was alone.
    pub(crate) fn has_queue(&self, options: &AcquireOptions) -> bool {
        options.queues_locally() && self.lock().open.contains_key(&options.name)
    }

    /// Removes a waiter from its queue, if it is in one.
    pub(crate) fn leave(&self, options: &AcquireOptions, seq: u64) {
        let queues = self.lock();
        let queue =
            if options.queues_locally() { queues.open.get(&options.name) } else { queues.single.get(&seq) };
        queue.inspect(|queue| queue.leave(seq));
    }

    /// Records that a waiter that was alone holds its lock.
    pub(crate) fn mark_held(&self, options: &AcquireOptions) {
        if options.queues_locally()
            && let Some(queue) = self.lock().mark(&options.name, Stage::Held)
        {
            queue.set_responded(true);
            queue.set_stage(Stage::Held);
        }
    }

    /// Records that the occupant of a name is releasing the lock, so that a short wait does not end as "busy".
    pub(crate) fn mark_releasing(&self, name: &LockName) {
        self.lock().mark(name, Stage::Acquiring).inspect(|queue| queue.set_responded(false));
    }

    /// Ends the occupation of a name. Returns the queue that must be resumed, if there is one.
    pub(crate) fn vacate(&self, name: &LockName) -> Option<Arc<WaitQueue>> {
        let mut queues = self.lock();
        if queues.uncontended.remove(name).is_some() {
            return None;
        }
        // The new stage keeps the queue from being retired before it is resumed.
        queues.open.get(name).inspect(|queue| queue.set_stage(Stage::Acquiring)).cloned()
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
        let Queues { open, single, .. } = &*self.lock();
        open.values().chain(single.values()).cloned().collect()
    }

    /// Returns the waiters of all queues, and removes the queues that are no longer needed.
    pub(crate) fn waiting(&self) -> Vec<Waiter> {
        let Queues { uncontended, open, single, .. } = &mut *self.lock();
        open.retain(|name, queue| {
            queue.retire().map(|stage| uncontended.insert(name.clone(), stage)).is_none()
        });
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
    /// Returns the queue of an occupied name, and creates it if necessary.
    fn open_queue(&mut self, name: &LockName) -> Arc<WaitQueue> {
        if let Some(queue) = self.open.get(name) {
            return queue.clone();
        }
        let queue =
            WaitQueue::new(name.clone(), None, self.uncontended.remove(name).unwrap_or(Stage::Acquiring));
        self.open.insert(name.clone(), queue.clone());
        queue
    }

    /// Sets the stage of an occupied name that has no queue, and otherwise returns the queue.
    fn mark(&mut self, name: &LockName, stage: Stage) -> Option<&Arc<WaitQueue>> {
        let Some(current) = self.uncontended.get_mut(name) else { return self.open.get(name) };
        *current = stage;
        None
    }

    fn forget(&mut self, queue: &Arc<WaitQueue>) {
        match queue.single {
            Some(_) if fault!("single_stays") => {}
            Some(seq) => drop(self.single.remove(&seq)),
            None => drop(self.open.remove(&queue.name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use futures_util::FutureExt as _;

    use crate::Leasehold;
    use crate::engine::Engine;

    /// Returns the number of waiters, of queues, and of occupied names without a queue.
    async fn counts(client: &Leasehold) -> [usize; 3] {
        let count = |engine: Rc<Engine>| {
            let queues = &engine.settings.queues;
            let (waiting, all) = (queues.waiting().len(), queues.all().len());
            std::future::ready([waiting, all, queues.lock().uncontended.len()]).boxed_local()
        };
        client.client.on_engine(count).await.unwrap()
    }

    #[tokio::test]
    async fn a_queue_exists_only_while_a_task_waits() {
        let client = Leasehold::memory();
        let lock = client.lock("x");
        let first = lock.acquire().await.unwrap();
        assert_eq!(counts(&client).await, [0, 0, 1]);
        let mut second = std::pin::pin!(lock.acquire());
        assert!(second.as_mut().now_or_never().is_none());
        assert_eq!(counts(&client).await, [1, 1, 0]);
        first.release().await.unwrap();
        let second = second.await.unwrap();
        assert_eq!(counts(&client).await, [0, 0, 1]);
        second.release().await.unwrap();
        assert_eq!(counts(&client).await, [0, 0, 0]);
    }
}
