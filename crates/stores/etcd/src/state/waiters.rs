//! Tracks this client's waiters and wakes them from a single watch on all queues under the prefix.
//!
//! etcd serves a watch that starts at a past revision from a 100 ms loop, which would limit a lock to ten
//! handoffs per second. The watch therefore starts at the current revision, and anything read before it
//! opened is read again. It wakes the process for every release under the prefix, so it is open only while
//! something needs it.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{ClaimId, LockMode, SuspectedLoss, Verdict, admit, fault};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinHandle;

use crate::conn::Connection;
use crate::error::{Failure, Result};
use crate::schema::keys::{classify_cooldown_key, queue_of};
use crate::state::queue::QueueView;

/// How many recent events are kept, so that events between a read and the start of a wait can be replayed.
const MAX_RECENT_EVENTS: usize = 8192;

/// How many unqueued claims stay registered in case their callers wait. They are never released, so the
/// number must be bounded.
const MAX_UNQUEUED: usize = 256;

/// How many waiters may each watch their predecessor. For more, the watch on the prefix is cheaper.
const MAX_FOLLOWERS: usize = 8;

/// A lease that is released within this time does not need the watch.
const HOLD_GRACE: Duration = Duration::from_millis(100);

/// How long the watch stays open after its last use, at least.
const LINGER: Duration = Duration::from_secs(5);

/// A waiter's local copy of what blocks it.
#[derive(Debug, Clone)]
pub(crate) struct Waiter {
    /// The revision at which the queue was read.
    revision: i64,
    /// The waiter's key, if it is queued.
    own: Option<Vec<u8>>,
    mode: LockMode,
    /// The claims ahead of it.
    ahead: Vec<(Vec<u8>, LockMode)>,
    /// The cooldown keys. A deferred one comes with the claim key whose removal activates it.
    cooldowns: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    ready: bool,
    /// Whether events since the read may have been missed.
    stale: bool,
    notify: Arc<Notify>,
}

impl Waiter {
    pub(crate) fn new(view: &QueueView, own: Option<Vec<u8>>, ahead: usize, mode: LockMode) -> Self {
        let ahead = view.entries.iter().take(ahead).map(|entry| (entry.key.clone(), entry.mode));
        let deferred =
            view.deferred.iter().map(|cooldown| (cooldown.key.clone(), cooldown.deferred_until.clone()));
        Self {
            revision: view.revision,
            own,
            mode,
            ahead: ahead.collect(),
            cooldowns: view
                .cooldowns
                .iter()
                .map(|cooldown| (cooldown.key.clone(), None))
                .chain(deferred)
                .collect(),
            ready: false,
            stale: false,
            notify: Arc::new(Notify::new()),
        }
    }

    /// Returns the last claim ahead, if this waiter cannot be admitted until that one is gone.
    fn predecessor(&self) -> Option<Predecessor> {
        let (key, _) = self.ahead.last()?;
        (self.own.is_some() && self.mode == LockMode::EXCLUSIVE && self.cooldowns.is_empty())
            .then(|| Predecessor { key: key.clone(), read_at: self.revision, ahead: self.ahead.len() })
    }

    fn apply(&mut self, queue: &[u8], event: &KeyEvent) {
        let KeyEvent { key, revision: _, deleted } = event;
        match classify_cooldown_key(queue, key) {
            Some(_) if *deleted => self.cooldowns.retain(|(cooldown, _)| cooldown != key),
            Some(deferred_until) if !self.cooldowns.iter().any(|(cooldown, _)| cooldown == key) => {
                self.cooldowns.push((key.clone(), deferred_until));
            }
            Some(_) => {}
            None if *deleted => {
                self.ready |= self.own.as_ref() == Some(key);
                self.ahead.retain(|(ahead, _)| ahead != key);
                // The removed claim's deferred cooldowns are now active.
                let activated = self
                    .cooldowns
                    .iter_mut()
                    .filter(|(_, deferred_until)| deferred_until.as_ref() == Some(key));
                activated.for_each(|(_, deferred_until)| *deferred_until = None);
            }
            None => {}
        }
        // Apply the admission rule locally, so that a waiter wakes only when it can be admitted.
        if *deleted && self.cooldowns.iter().all(|(_, deferred_until)| deferred_until.is_some()) {
            let ahead: Vec<LockMode> = self.ahead.iter().map(|(_, mode)| *mode).collect();
            self.ready |= admit(&ahead, self.mode) == Verdict::Admit;
        }
    }
}

/// The claim that an exclusive waiter stands behind.
#[derive(Debug)]
pub(crate) struct Predecessor {
    pub(crate) key: Vec<u8>,
    /// The revision at which it existed.
    pub(crate) read_at: i64,
    /// The number of claims ahead of the waiter, including this one.
    pub(crate) ahead: usize,
}

/// A key that this client holds.
#[derive(Debug)]
struct HeldKey {
    /// The cluster's revision at the grant.
    revision: i64,
    /// Whether it was already held at the last check.
    seen: bool,
}

/// A watch event for one key.
#[derive(Debug, Clone)]
pub(crate) struct KeyEvent {
    pub(crate) key: Vec<u8>,
    pub(crate) revision: i64,
    pub(crate) deleted: bool,
}

#[derive(Debug, Default)]
struct Registry {
    /// The waiters, by queue prefix and claim id.
    by_queue: HashMap<Vec<u8>, HashMap<ClaimId, Waiter>>,
    /// The waiters that are not queued, oldest first.
    unqueued: VecDeque<(Vec<u8>, ClaimId)>,
    /// The subscribers to all events of a queue or key.
    subscribers: HashMap<Vec<u8>, Vec<Arc<Notify>>>,
    /// The keys of the claims that this client holds.
    held: HashMap<Vec<u8>, HeldKey>,
    /// Whether the watch was asked for since the last check.
    requested: bool,
    recent: VecDeque<KeyEvent>,
    /// Events up to this revision may be missing from `recent`.
    evicted_through: i64,
}

impl Registry {
    /// Unregisters a waiter and wakes any task that is still waiting on it.
    fn remove(&mut self, queue: &[u8], id: ClaimId) {
        if let Some(waiters) = self.by_queue.get_mut(queue) {
            if let Some(waiter) = waiters.remove(&id) {
                waiter.notify.notify_one();
            }
            if waiters.is_empty() {
                self.by_queue.remove(queue);
            }
        }
    }
}

/// The waiter registry of one store.
#[derive(Debug)]
pub(crate) struct Waiters {
    pub(crate) prefix: String,
    registry: Mutex<Registry>,
    /// The revision since which the watch has missed no event.
    since: watch::Sender<Option<i64>>,
    /// Whether the watch includes puts as well as deletions.
    pub(crate) include_puts: watch::Sender<bool>,
    /// Fires when the watch is asked for.
    on_request: Notify,
    /// Fires when a key becomes held.
    on_hold: Notify,
    /// One permit for each waiter that may watch its predecessor.
    pub(crate) followers: Semaphore,
    task: Mutex<Option<JoinHandle<()>>>,
}

impl Waiters {
    pub(crate) fn new(prefix: &str) -> Self {
        Self {
            prefix: prefix.to_owned(),
            registry: Mutex::default(),
            since: watch::Sender::new(None),
            include_puts: watch::Sender::new(false),
            on_request: Notify::new(),
            on_hold: Notify::new(),
            followers: Semaphore::new(MAX_FOLLOWERS),
            task: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock().ignore_poison()
    }

    /// Starts the watch task with `spawn`, unless it is already running.
    pub(crate) fn ensure_watch(&self, spawn: impl FnOnce() -> JoinHandle<()>) {
        let mut task = self.task.lock().ignore_poison();
        if task.as_ref().is_none_or(JoinHandle::is_finished) {
            self.since.send_replace(None);
            *task = Some(spawn());
        }
    }

    /// Waits until the watch is asked for, or a key has been held for a while. If keys are held, returns the
    /// revision after which the watch must start, so that it misses no deletion of theirs.
    pub(crate) async fn needed(&self) -> Option<i64> {
        let requested = async {
            while !self.lock().requested {
                self.on_request.notified().await;
            }
        };
        let held = async {
            while !self.lock().held.values_mut().any(|key| std::mem::replace(&mut key.seen, true)) {
                tokio::time::sleep(HOLD_GRACE).await;
                if self.lock().held.is_empty() {
                    self.on_hold.notified().await;
                }
            }
        };
        tokio::select! {
            () = requested => {}
            () = held => {}
        }
        self.lock().held.values().map(|key| key.revision).min()
    }

    /// Waits until nothing needs the watch, and treats it as closed from then on.
    pub(crate) async fn unneeded(&self) {
        loop {
            tokio::time::sleep(LINGER).await;
            let mut registry = self.lock();
            let requested = std::mem::take(&mut registry.requested);
            if !requested && registry.held.is_empty() && registry.subscribers.is_empty() {
                self.since.send_replace(None);
                registry.recent = VecDeque::new();
                for waiter in registry.by_queue.values_mut().flat_map(HashMap::values_mut) {
                    waiter.stale = true;
                    waiter.notify.notify_one();
                }
                return;
            }
        }
    }

    /// Asks for the watch, and waits until it is established.
    pub(crate) async fn established(&self, timeout: Duration) -> Result<()> {
        self.lock().requested = true;
        self.on_request.notify_one();
        let mut since = self.since.subscribe();
        match tokio::time::timeout(timeout, since.wait_for(Option::is_some)).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Failure::timed_out("the watch stream")),
        }
    }

    /// Makes the watch include puts from now on. Holders and waiters need only deletions; with puts, every
    /// claim and renewal of every client wakes this process.
    pub(crate) fn watch_puts(&self) {
        self.include_puts.send_if_modified(|include_puts| !std::mem::replace(include_puts, true));
    }

    pub(crate) fn close(&self) {
        if let Some(task) = self.task.lock().ignore_poison().take() {
            task.abort();
        }
    }

    /// Returns whether every event after `revision` is available.
    fn covers(&self, registry: &Registry, revision: i64) -> bool {
        self.since.borrow().is_some_and(|since| since <= revision) && registry.evicted_through <= revision
    }

    /// Registers a waiter and replays the events since its read.
    pub(crate) fn register(&self, queue: &[u8], id: ClaimId, mut waiter: Waiter) {
        let mut registry = self.lock();
        waiter.stale = !self.covers(&registry, waiter.revision) && !fault!("etcd_ignores_watch_gap");
        let read = registry.recent.partition_point(|event| event.revision <= waiter.revision);
        for event in registry.recent.range(read..) {
            if queue_of(&self.prefix, &event.key).is_some_and(|topic| topic == queue) {
                waiter.apply(queue, event);
            }
        }
        let is_unqueued = waiter.own.is_none();
        let before = registry.by_queue.entry(queue.to_vec()).or_default().insert(id, waiter);
        if is_unqueued && before.is_none() {
            registry.unqueued.push_back((queue.to_vec(), id));
            if registry.unqueued.len() > MAX_UNQUEUED
                && let Some((queue, id)) = registry.unqueued.pop_front()
                && registry
                    .by_queue
                    .get(&queue)
                    .and_then(|waiters| waiters.get(&id))
                    .is_some_and(|waiter| waiter.own.is_none())
            {
                registry.remove(&queue, id);
            }
        }
    }

    /// Returns a waiter's state, if it is registered.
    pub(crate) fn state(&self, queue: &[u8], id: ClaimId) -> Option<WaiterState> {
        let registry = self.lock();
        let waiter = registry.by_queue.get(queue)?.get(&id)?;
        Some(match waiter {
            Waiter { ready: true, .. } => WaiterState::Ready { first: waiter.ahead.is_empty() },
            Waiter { stale: true, .. } => WaiterState::Stale {
                own: waiter.own.clone(),
                mode: waiter.mode,
                predecessor: waiter.predecessor(),
                notify: waiter.notify.clone(),
            },
            _ => WaiterState::Waiting(waiter.notify.clone()),
        })
    }

    /// Ends a waiter's wait. `first` is true if no claim is left ahead.
    pub(crate) fn set_ready(&self, queue: &[u8], id: ClaimId, first: bool) {
        if let Some(waiter) = self.lock().by_queue.get_mut(queue).and_then(|waiters| waiters.get_mut(&id)) {
            if first {
                waiter.ahead.clear();
            }
            waiter.ready = true;
            waiter.notify.notify_one();
        }
    }

    pub(crate) fn unregister(&self, queue: &[u8], key: &[u8], id: ClaimId) {
        let mut registry = self.lock();
        registry.remove(queue, id);
        registry.held.remove(key);
    }

    /// Records that this client holds `key` at `revision`, so that its deletion is reported as a possible loss.
    pub(crate) fn track_held(&self, key: &[u8], revision: i64) {
        self.lock().held.insert(key.to_vec(), HeldKey { revision, seen: false });
        self.on_hold.notify_one();
    }

    /// Subscribes to all future events of a queue or of one key.
    pub(crate) fn subscribe(self: &Arc<Self>, topic: &[u8]) -> Subscription {
        let notify = Arc::new(Notify::new());
        self.lock().subscribers.entry(topic.to_vec()).or_default().push(notify.clone());
        Subscription { waiters: self.clone(), topic: topic.to_vec(), notify }
    }

    /// Handles the watch opening at `revision`, which makes all earlier reads stale.
    pub(crate) fn opened(&self, revision: i64) {
        let mut registry = self.lock();
        registry.recent.clear();
        registry.evicted_through = revision;
        let re_read = !fault!("etcd_ignores_watch_gap");
        for waiter in registry.by_queue.values_mut().flat_map(HashMap::values_mut).filter(|_| re_read) {
            waiter.stale = waiter.stale || waiter.revision < revision;
            waiter.notify.notify_one();
        }
        registry.subscribers.values().flatten().for_each(|notify| notify.notify_one());
        self.since.send_replace(Some(revision));
    }

    /// Dispatches a watch event to holders, subscribers and waiters.
    pub(crate) fn dispatch(&self, conn: &Connection, event: KeyEvent) {
        let mut registry = self.lock();
        let Registry { by_queue, subscribers, held, recent, evicted_through, .. } = &mut *registry;
        if event.deleted && held.remove(&event.key).is_some() {
            conn.suspect_loss(SuspectedLoss::Cut);
        }
        let notify_subscribers = |topic: &[u8]| {
            subscribers.get(topic).into_iter().flatten().for_each(|notify| notify.notify_one());
        };
        notify_subscribers(&event.key);
        if let Some(queue) = queue_of(&self.prefix, &event.key) {
            notify_subscribers(queue);
            for waiter in by_queue.get_mut(queue).into_iter().flat_map(HashMap::values_mut) {
                if event.revision > waiter.revision {
                    waiter.apply(queue, &event);
                    if waiter.ready {
                        waiter.notify.notify_one();
                    }
                }
            }
        }
        if recent.len() >= MAX_RECENT_EVENTS
            && let Some(oldest) = recent.pop_front()
        {
            *evicted_through = oldest.revision;
        }
        recent.push_back(event);
    }
}

/// The state of a waiter.
pub(crate) enum WaiterState {
    /// The wait is over. `first` is true if no claim is left ahead.
    Ready { first: bool },
    /// The watch on the prefix does not cover the waiter. It must watch its predecessor, or read the queue again.
    Stale { own: Option<Vec<u8>>, mode: LockMode, predecessor: Option<Predecessor>, notify: Arc<Notify> },
    /// The wait continues. The `Notify` fires when it may be over.
    Waiting(Arc<Notify>),
}

/// A subscription to a queue or key, which ends when it is dropped.
#[derive(Debug)]
pub(crate) struct Subscription {
    waiters: Arc<Waiters>,
    topic: Vec<u8>,
    notify: Arc<Notify>,
}

impl Subscription {
    /// Waits for an event, or for at most `timeout`.
    pub(crate) async fn notified(&self, timeout: Duration) {
        let _ = tokio::time::timeout(timeout, self.notify.notified()).await;
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut registry = self.waiters.lock();
        if let Some(all) = registry.subscribers.get_mut(&self.topic) {
            all.retain(|one| !Arc::ptr_eq(one, &self.notify));
            if all.is_empty() {
                registry.subscribers.remove(&self.topic);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiter(revision: i64, ahead: &[&str], mode: LockMode) -> Waiter {
        Waiter {
            revision,
            own: Some(b"lock/a/9".to_vec()),
            mode,
            ahead: ahead.iter().map(|key| (key.as_bytes().to_vec(), mode)).collect(),
            cooldowns: Vec::new(),
            ready: false,
            stale: false,
            notify: Arc::new(Notify::new()),
        }
    }

    fn state(waiters: &Waiters) -> &'static str {
        match waiters.state(b"lock/a/", ClaimId::from_bytes([1; 16])) {
            None => "unknown",
            Some(WaiterState::Ready { .. }) => "ready",
            Some(WaiterState::Stale { .. }) => "stale",
            Some(WaiterState::Waiting(_)) => "waiting",
        }
    }

    fn connection() -> Connection {
        let url = "etcd://127.0.0.1:1".parse().unwrap();
        Connection::new(&crate::config::Settings::parse(&url, &|_| None).unwrap()).unwrap()
    }

    fn deleted(key: &str, revision: i64) -> KeyEvent {
        KeyEvent { key: key.as_bytes().to_vec(), revision, deleted: true }
    }

    fn register(waiters: &Waiters, waiter: Waiter) {
        waiters.register(b"lock/a/", ClaimId::from_bytes([1; 16]), waiter);
    }

    #[tokio::test]
    async fn reads_from_before_the_watch_opened_are_stale() {
        let waiters = Waiters::new("lock/");
        let conn = connection();
        register(&waiters, waiter(5, &["lock/a/1"], LockMode::EXCLUSIVE));
        assert_eq!(state(&waiters), "stale", "a read from before the watch opened must be stale");
        waiters.opened(10);
        assert_eq!(state(&waiters), "stale", "the key may have been deleted between revisions 5 and 10");
        register(&waiters, waiter(10, &["lock/a/1"], LockMode::EXCLUSIVE));
        assert_eq!(state(&waiters), "waiting");
        // The watch reopens at the current revision, and compacted events were missed.
        waiters.opened(20);
        assert_eq!(state(&waiters), "stale");
        register(&waiters, waiter(20, &["lock/a/1"], LockMode::EXCLUSIVE));
        waiters.dispatch(&conn, deleted("lock/a/1", 21));
        assert_eq!(state(&waiters), "ready");
    }

    #[tokio::test]
    async fn events_between_read_and_register_are_replayed() {
        let waiters = Waiters::new("lock/");
        let conn = connection();
        waiters.opened(10);
        waiters.dispatch(&conn, deleted("lock/a/1", 12));
        register(&waiters, waiter(11, &["lock/a/1"], LockMode::EXCLUSIVE));
        assert_eq!(state(&waiters), "ready");
        // An event from before the read does not apply.
        register(&waiters, waiter(13, &["lock/a/1"], LockMode::EXCLUSIVE));
        assert_eq!(state(&waiters), "waiting");
    }

    #[tokio::test]
    async fn waiter_wakes_only_when_admitted() {
        let waiters = Waiters::new("lock/");
        let conn = connection();
        waiters.opened(10);
        let three = LockMode::permits(1, 3).unwrap();
        register(&waiters, waiter(10, &["lock/a/1", "lock/a/2", "lock/a/3", "lock/a/4"], three));
        for (key, then) in [("lock/b/1", "waiting"), ("lock/a/4", "waiting"), ("lock/a/1", "ready")] {
            waiters.dispatch(&conn, deleted(key, 11));
            assert_eq!(state(&waiters), then, "{key}");
        }
    }

    #[test]
    fn unqueued_waiters_are_bounded() {
        let waiters = Waiters::new("lock/");
        let queued = waiter(10, &["lock/a/1"], LockMode::EXCLUSIVE);
        register(&waiters, queued.clone());
        for number in 0..1000_u128 {
            let id = ClaimId::from_bytes((number + 1000).to_be_bytes());
            let notify = Arc::new(Notify::new());
            waiters.register(b"lock/a/", id, Waiter { own: None, notify, ..queued.clone() });
        }
        let kept = waiters.lock().by_queue.values().map(HashMap::len).sum::<usize>();
        assert_eq!(kept, MAX_UNQUEUED + 1, "queued waiters must be kept");
        assert_ne!(state(&waiters), "unknown");
    }

    #[tokio::test]
    async fn deleting_a_held_key_is_a_suspected_loss_but_releasing_is_not() {
        let waiters = Waiters::new("lock/");
        let conn = connection();
        waiters.opened(10);
        let id = ClaimId::from_bytes([1; 16]);
        waiters.track_held(b"lock/a/9", 10);
        waiters.unregister(b"lock/a/", b"lock/a/9", id);
        waiters.dispatch(&conn, deleted("lock/a/9", 11));
        waiters.track_held(b"lock/a/9", 10);
        let suspected = tokio::time::timeout(Duration::from_millis(10), conn.suspected_loss()).await;
        assert!(suspected.is_err(), "the lock was released");
        waiters.dispatch(&conn, deleted("lock/a/9", 12));
        assert_eq!(conn.suspected_loss().await, SuspectedLoss::Cut);
    }
}
