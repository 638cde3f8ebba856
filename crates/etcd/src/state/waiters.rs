//! Tracks this client's waiters and wakes them from a single watch on all queues under the prefix.
//!
//! etcd serves a watch that starts at a past revision from a 100 ms loop, which would limit a lock to ten
//! handoffs per second. The watch therefore starts at the current revision, and anything read before it
//! opened is read again.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_core::{ClaimId, LockMode, SuspectedLoss, Verdict, admit, fault};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use crate::fail::{Fail, Result};
use crate::keys::{line_of, shuts};
use crate::line::View;
use crate::link::Link;

/// How many recent events are kept, so that events between a read and the start of a wait can be replayed.
const REMEMBERED: usize = 8192;

/// How many unqueued claims stay registered in case their callers wait. They are never released, so the
/// number must be bounded.
const TRIES: usize = 256;

/// A waiter's local copy of what blocks it.
#[derive(Debug, Clone)]
pub(crate) struct Turn {
    /// The revision at which the queue was read.
    revision: i64,
    /// The waiter's key, if it is queued.
    own: Option<Vec<u8>>,
    share: LockMode,
    /// The claims ahead of it.
    ahead: Vec<(Vec<u8>, LockMode)>,
    /// The cooldown keys. A deferred one comes with the claim key whose removal activates it.
    shut: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    ready: bool,
    /// Whether events since the read may have been missed.
    stale: bool,
    notify: Arc<Notify>,
}

impl Turn {
    pub(crate) fn new(view: &View, own: Option<Vec<u8>>, ahead: usize, share: LockMode) -> Self {
        let ahead = view.members.iter().take(ahead).map(|member| (member.key.clone(), member.share));
        let after = view.after.iter().map(|shut| (shut.key.clone(), shut.after.clone()));
        Self {
            revision: view.revision,
            own,
            share,
            ahead: ahead.collect(),
            shut: view.shut.iter().map(|shut| (shut.key.clone(), None)).chain(after).collect(),
            ready: false,
            stale: false,
            notify: Arc::new(Notify::new()),
        }
    }

    fn hear(&mut self, line: &[u8], event: &Heard) {
        let Heard { key, revision: _, gone } = event;
        match shuts(line, key) {
            Some(_) if *gone => self.shut.retain(|(shut, _)| shut != key),
            Some(after) if !self.shut.iter().any(|(shut, _)| shut == key) => {
                self.shut.push((key.clone(), after));
            }
            Some(_) => {}
            None if *gone => {
                self.ready |= self.own.as_ref() == Some(key);
                self.ahead.retain(|(ahead, _)| ahead != key);
                // The removed claim's deferred cooldowns are now active.
                let left = self.shut.iter_mut().filter(|(_, after)| after.as_ref() == Some(key));
                left.for_each(|(_, after)| *after = None);
            }
            None => {}
        }
        // Apply the admission rule locally, so that a waiter wakes only when it can be admitted.
        if *gone && self.shut.iter().all(|(_, after)| after.is_some()) {
            let ahead: Vec<LockMode> = self.ahead.iter().map(|(_, share)| *share).collect();
            self.ready |= admit(&ahead, self.share) == Verdict::Admit;
        }
    }
}

/// A watch event for one key.
#[derive(Debug, Clone)]
pub(crate) struct Heard {
    pub(crate) key: Vec<u8>,
    pub(crate) revision: i64,
    pub(crate) gone: bool,
}

#[derive(Debug, Default)]
struct Waits {
    /// The waiters, by queue prefix and claim id.
    turns: HashMap<Vec<u8>, HashMap<ClaimId, Turn>>,
    /// The waiters that are not queued, oldest first.
    tries: VecDeque<(Vec<u8>, ClaimId)>,
    /// The subscribers to all events of a queue or key.
    interests: HashMap<Vec<u8>, Vec<Arc<Notify>>>,
    /// The keys of the claims that this client holds.
    held: HashSet<Vec<u8>>,
    recent: VecDeque<Heard>,
    /// Events up to this revision may be missing from `recent`.
    forgotten: i64,
}

impl Waits {
    /// Unregisters a waiter and wakes any task that is still waiting on it.
    fn remove(&mut self, line: &[u8], id: ClaimId) {
        if let Some(turns) = self.turns.get_mut(line) {
            if let Some(turn) = turns.remove(&id) {
                turn.notify.notify_one();
            }
            if turns.is_empty() {
                self.turns.remove(line);
            }
        }
    }
}

/// The waiter registry of one store.
#[derive(Debug)]
pub(crate) struct Wakes {
    pub(crate) prefix: String,
    waits: Mutex<Waits>,
    /// The revision since which the watch has missed no event.
    since: watch::Sender<Option<i64>>,
    /// Whether the watch includes puts as well as deletions.
    pub(crate) all: watch::Sender<bool>,
    task: Mutex<Option<JoinHandle<()>>>,
}

impl Wakes {
    pub(crate) fn new(prefix: &str) -> Self {
        let (since, all) = (watch::Sender::new(None), watch::Sender::new(false));
        Self { prefix: prefix.to_owned(), waits: Mutex::default(), since, all, task: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Waits> {
        self.waits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts the watch task, unless it is already running.
    pub(crate) fn start(self: &Arc<Self>, link: &Arc<Link>) {
        let mut task = self.task.lock().unwrap_or_else(PoisonError::into_inner);
        if task.as_ref().is_none_or(JoinHandle::is_finished) {
            self.since.send_replace(None);
            *task = Some(tokio::spawn(crate::listen::listen(link.clone(), self.clone())));
        }
    }

    /// Makes the watch include puts from now on. Holders and waiters need only deletions; with puts, every
    /// claim and renewal of every client wakes this process.
    pub(crate) fn hear_all(&self) {
        self.all.send_if_modified(|all| !std::mem::replace(all, true));
    }

    /// Starts the watch and waits until it is established.
    pub(crate) async fn open(self: &Arc<Self>, link: &Arc<Link>) -> Result<()> {
        self.start(link);
        let mut since = self.since.subscribe();
        let opened = tokio::time::timeout(2 * link.timeout(), since.wait_for(Option::is_some)).await;
        match opened {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Fail::silent("the watch stream")),
        }
    }

    pub(crate) fn close(&self) {
        if let Some(task) = self.task.lock().unwrap_or_else(PoisonError::into_inner).take() {
            task.abort();
        }
    }

    /// Returns whether every event after `revision` is available.
    fn covers(&self, waits: &Waits, revision: i64) -> bool {
        self.since.borrow().is_some_and(|since| since <= revision) && waits.forgotten <= revision
    }

    /// Registers a waiter and replays the events since its read.
    pub(crate) fn expect(&self, line: &[u8], id: ClaimId, mut turn: Turn) {
        let mut waits = self.lock();
        turn.stale = !self.covers(&waits, turn.revision) && !fault!("etcd_gap_not_read");
        let read = waits.recent.partition_point(|heard| heard.revision <= turn.revision);
        for heard in waits.recent.range(read..) {
            if line_of(&self.prefix, &heard.key).is_some_and(|of| of == line) {
                turn.hear(line, heard);
            }
        }
        let stands_nowhere = turn.own.is_none();
        let before = waits.turns.entry(line.to_vec()).or_default().insert(id, turn);
        if stands_nowhere && before.is_none() {
            waits.tries.push_back((line.to_vec(), id));
            if waits.tries.len() > TRIES
                && let Some((line, id)) = waits.tries.pop_front()
                && waits
                    .turns
                    .get(&line)
                    .and_then(|turns| turns.get(&id))
                    .is_some_and(|turn| turn.own.is_none())
            {
                waits.remove(&line, id);
            }
        }
    }

    /// Returns a waiter's state, if it is registered.
    pub(crate) fn turn(&self, line: &[u8], id: ClaimId) -> Option<Stage> {
        let waits = self.lock();
        let turn = waits.turns.get(line)?.get(&id)?;
        Some(match turn {
            Turn { ready: true, .. } => Stage::Ready { first: turn.ahead.is_empty() },
            Turn { stale: true, .. } => Stage::Stale { own: turn.own.clone(), share: turn.share },
            _ => Stage::Waits(turn.notify.clone()),
        })
    }

    pub(crate) fn forget(&self, line: &[u8], key: &[u8], id: ClaimId) {
        let mut waits = self.lock();
        waits.remove(line, id);
        waits.held.remove(key);
    }

    /// Records that this client holds `key`, so that its deletion is reported as a possible loss.
    pub(crate) fn holds(&self, key: &[u8]) {
        self.lock().held.insert(key.to_vec());
    }

    /// Subscribes to all future events of a queue or of one key.
    pub(crate) fn interest(self: &Arc<Self>, of: &[u8]) -> Interest {
        let notify = Arc::new(Notify::new());
        self.lock().interests.entry(of.to_vec()).or_default().push(notify.clone());
        Interest { wakes: self.clone(), of: of.to_vec(), notify }
    }

    /// Handles the watch opening at `revision`, which makes all earlier reads stale.
    pub(crate) fn opened(&self, revision: i64) {
        let mut waits = self.lock();
        waits.recent.clear();
        waits.forgotten = revision;
        let re_read = !fault!("etcd_gap_not_read");
        for turn in waits.turns.values_mut().flat_map(HashMap::values_mut).filter(|_| re_read) {
            turn.stale = turn.stale || turn.revision < revision;
            turn.notify.notify_one();
        }
        waits.interests.values().flatten().for_each(|notify| notify.notify_one());
        self.since.send_replace(Some(revision));
    }

    /// Dispatches a watch event to holders, subscribers and waiters.
    pub(crate) fn hear(&self, link: &Link, heard: Heard) {
        let mut waits = self.lock();
        let Waits { turns, tries: _, interests, held, recent, forgotten } = &mut *waits;
        if heard.gone && held.remove(&heard.key) {
            link.doubt(SuspectedLoss::Cut);
        }
        let tell = |of: &[u8]| {
            interests.get(of).into_iter().flatten().for_each(|notify| notify.notify_one());
        };
        tell(&heard.key);
        if let Some(line) = line_of(&self.prefix, &heard.key) {
            tell(line);
            for turn in turns.get_mut(line).into_iter().flat_map(HashMap::values_mut) {
                if heard.revision > turn.revision {
                    turn.hear(line, &heard);
                    if turn.ready {
                        turn.notify.notify_one();
                    }
                }
            }
        }
        if recent.len() >= REMEMBERED
            && let Some(oldest) = recent.pop_front()
        {
            *forgotten = oldest.revision;
        }
        recent.push_back(heard);
    }
}

/// The state of a waiter.
pub(crate) enum Stage {
    /// The wait is over. `first` is true if no claim is left ahead.
    Ready { first: bool },
    /// The queue must be read again.
    Stale { own: Option<Vec<u8>>, share: LockMode },
    /// The wait continues. The `Notify` fires when it may be over.
    Waits(Arc<Notify>),
}

/// A subscription to a queue or key, which ends when it is dropped.
#[derive(Debug)]
pub(crate) struct Interest {
    wakes: Arc<Wakes>,
    of: Vec<u8>,
    notify: Arc<Notify>,
}

impl Interest {
    /// Waits for an event, or for at most `most`.
    pub(crate) async fn told(&self, most: Duration) {
        let _ = tokio::time::timeout(most, self.notify.notified()).await;
    }
}

impl Drop for Interest {
    fn drop(&mut self) {
        let mut waits = self.wakes.lock();
        if let Some(all) = waits.interests.get_mut(&self.of) {
            all.retain(|one| !Arc::ptr_eq(one, &self.notify));
            if all.is_empty() {
                waits.interests.remove(&self.of);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn turn(revision: i64, ahead: &[&str], share: LockMode) -> Turn {
        Turn {
            revision,
            own: Some(b"lock/a/9".to_vec()),
            share,
            ahead: ahead.iter().map(|key| (key.as_bytes().to_vec(), share)).collect(),
            shut: Vec::new(),
            ready: false,
            stale: false,
            notify: Arc::new(Notify::new()),
        }
    }

    fn stage(wakes: &Wakes) -> &'static str {
        match wakes.turn(b"lock/a/", ClaimId::from_bytes([1; 16])) {
            None => "unknown",
            Some(Stage::Ready { .. }) => "ready",
            Some(Stage::Stale { .. }) => "stale",
            Some(Stage::Waits(_)) => "waits",
        }
    }

    fn link() -> Link {
        let url = "etcd://127.0.0.1:1".parse().unwrap();
        Link::new(&crate::config::Settings::parse(&url).unwrap()).unwrap()
    }

    fn gone(key: &str, revision: i64) -> Heard {
        Heard { key: key.as_bytes().to_vec(), revision, gone: true }
    }

    fn expect(wakes: &Wakes, turn: Turn) {
        wakes.expect(b"lock/a/", ClaimId::from_bytes([1; 16]), turn);
    }

    #[tokio::test]
    async fn what_was_read_before_the_watch_opened_is_read_again() {
        let (wakes, link) = (Wakes::new("lock/"), link());
        expect(&wakes, turn(5, &["lock/a/1"], LockMode::EXCLUSIVE));
        assert_eq!(stage(&wakes), "stale", "nobody listens yet");
        wakes.opened(10);
        assert_eq!(stage(&wakes), "stale", "it may have gone between 5 and 10");
        expect(&wakes, turn(10, &["lock/a/1"], LockMode::EXCLUSIVE));
        assert_eq!(stage(&wakes), "waits");
        // The watch reopens at the current revision, and compacted events were missed.
        wakes.opened(20);
        assert_eq!(stage(&wakes), "stale");
        expect(&wakes, turn(20, &["lock/a/1"], LockMode::EXCLUSIVE));
        wakes.hear(&link, gone("lock/a/1", 21));
        assert_eq!(stage(&wakes), "ready");
    }

    #[tokio::test]
    async fn what_happened_between_the_reading_and_the_wait_counts() {
        let (wakes, link) = (Wakes::new("lock/"), link());
        wakes.opened(10);
        wakes.hear(&link, gone("lock/a/1", 12));
        expect(&wakes, turn(11, &["lock/a/1"], LockMode::EXCLUSIVE));
        assert_eq!(stage(&wakes), "ready");
        // An event from before the read does not apply.
        expect(&wakes, turn(13, &["lock/a/1"], LockMode::EXCLUSIVE));
        assert_eq!(stage(&wakes), "waits");
    }

    #[tokio::test]
    async fn nobody_is_woken_before_its_turn() {
        let (wakes, link) = (Wakes::new("lock/"), link());
        wakes.opened(10);
        let three = LockMode::permits(1, 3).unwrap();
        expect(&wakes, turn(10, &["lock/a/1", "lock/a/2", "lock/a/3", "lock/a/4"], three));
        for (key, then) in [("lock/b/1", "waits"), ("lock/a/4", "waits"), ("lock/a/1", "ready")] {
            wakes.hear(&link, gone(key, 11));
            assert_eq!(stage(&wakes), then, "{key}");
        }
    }

    #[test]
    fn tries_that_nobody_waits_for_are_not_kept_for_ever() {
        let wakes = Wakes::new("lock/");
        let stands = turn(10, &["lock/a/1"], LockMode::EXCLUSIVE);
        expect(&wakes, stands.clone());
        for number in 0..1000_u128 {
            let id = ClaimId::from_bytes((number + 1000).to_be_bytes());
            let notify = Arc::new(Notify::new());
            wakes.expect(b"lock/a/", id, Turn { own: None, notify, ..stands.clone() });
        }
        let kept = wakes.lock().turns.values().map(HashMap::len).sum::<usize>();
        assert_eq!(kept, TRIES + 1, "queued waiters must be kept");
        assert_ne!(stage(&wakes), "unknown");
    }

    #[tokio::test]
    async fn a_key_that_goes_while_it_is_held_is_doubted_and_one_that_is_given_back_is_not() {
        let (wakes, link) = (Wakes::new("lock/"), link());
        wakes.opened(10);
        let id = ClaimId::from_bytes([1; 16]);
        wakes.holds(b"lock/a/9");
        wakes.forget(b"lock/a/", b"lock/a/9", id);
        wakes.hear(&link, gone("lock/a/9", 11));
        wakes.holds(b"lock/a/9");
        let doubted = tokio::time::timeout(Duration::from_millis(10), link.doubted()).await;
        assert!(doubted.is_err(), "the lock was released");
        wakes.hear(&link, gone("lock/a/9", 12));
        assert_eq!(link.doubted().await, SuspectedLoss::Cut);
    }
}
