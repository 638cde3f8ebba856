//! Notifications for waiters: waiter tags, notification kinds, and a client's registry of listeners.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;

use crate::{ClaimId, Queue, QueueEntry};

/// A notification for a waiter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Notification {
    /// It is the waiter's turn, or its claim is gone: repeat the claim.
    Go,
    /// The claims ahead of the waiter have changed: check the queue again.
    Look,
}

/// A waiter tag: identifies a claim in a notification without revealing the id that could release it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WaiterTag(pub u64);

impl WaiterTag {
    /// Hashes the id with FNV-1a, which unlike std's hasher is stable across versions.
    #[must_use]
    pub fn of(id: ClaimId) -> Self {
        let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        Self(id.to_bytes().into_iter().fold(0xcbf2_9ce4_8422_2325, step))
    }
}

impl Queue {
    /// Returns whom to notify of the change from `before` to this queue: claims that are gone, claims whose
    /// turn has come, and the first waiter. Returns nothing if the version is unchanged.
    pub fn concerns<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = (&'a QueueEntry, Notification)> {
        let moved = self.version != before.version;
        let stays = |old: &QueueEntry| self.members.iter().any(|new| new.id == old.id);
        let gone = before.members.iter().filter(move |old| moved && !stays(old));
        let ready = moved.then(|| self.ready()).into_iter().flatten();
        let first = self.members.iter().find(|member| moved && member.held.is_none());
        let go = gone.chain(ready).map(|member| (member, Notification::Go));
        go.chain(first.map(|member| (member, Notification::Look)))
    }
}

/// The number of notifications of each kind that a waiter has received.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct NotificationCounts {
    go: u64,
    look: u64,
}

/// One client's waiters, by tag. The store's listener delivers notifications through this registry.
#[derive(Debug, Default)]
pub struct WaiterRegistry(Mutex<HashMap<WaiterTag, watch::Sender<NotificationCounts>>>);

impl WaiterRegistry {
    /// Subscribes to a claim's notifications. None that is sent after this call is missed.
    #[must_use]
    pub fn begin(self: &Arc<Self>, called: WaiterTag) -> Subscription {
        let told = self.lock().entry(called).or_default().subscribe();
        Subscription { waits: self.clone(), called, told }
    }

    /// Notifies one waiter.
    pub fn tell(&self, called: WaiterTag, word: Notification) {
        if let Some(wait) = self.lock().get(&called) {
            wait.send_modify(|told| match word {
                Notification::Go => told.go += 1,
                Notification::Look => told.look += 1,
            });
        }
    }

    /// Tells every waiter to check its queue again, because notifications may have been missed.
    pub fn tell_all(&self) {
        for wait in self.lock().values() {
            wait.send_modify(|told| told.look += 1);
        }
    }

    /// Returns whether there are no waiters.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<WaiterTag, watch::Sender<NotificationCounts>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One waiter's subscription to its notifications.
#[derive(Debug)]
pub struct Subscription {
    waits: Arc<WaiterRegistry>,
    called: WaiterTag,
    told: watch::Receiver<NotificationCounts>,
}

impl Subscription {
    /// Returns the current notification counts. Call this before reading the queue, so that a notification
    /// that arrives during the read is not missed.
    #[must_use]
    pub fn mark(&self) -> NotificationCounts {
        *self.told.borrow()
    }

    /// Waits for a notification that is newer than `before`. Returns `true` for [`Notification::Go`] and `false` for
    /// [`Notification::Look`].
    pub async fn heard(&mut self, before: NotificationCounts) -> bool {
        loop {
            let now = *self.told.borrow_and_update();
            if now != before {
                return now.go != before.go;
            }
            if self.told.changed().await.is_err() {
                return false;
            }
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut waits = self.waits.lock();
        if waits.get(&self.called).is_some_and(|wait| wait.receiver_count() == 1) {
            waits.remove(&self.called);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_word_between_the_look_and_the_wait_is_heard() {
        let waits = Arc::new(WaiterRegistry::default());
        let called = WaiterTag::of(ClaimId::from_bytes([7; 16]));
        let mut listening = waits.begin(called);
        let mark = listening.mark();
        waits.tell(called, Notification::Go);
        assert!(listening.heard(mark).await);
        let mark = listening.mark();
        waits.tell_all();
        assert!(!listening.heard(mark).await);
        drop(listening);
        assert!(waits.is_empty(), "a finished wait must be removed");
    }
}
