//! Notifications for waiters: waiter tags, notification kinds, and a client's registry of listeners.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::watch;

use crate::poison::IgnorePoison as _;
use crate::store_support::stable_hash;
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
    /// Hashes the id. Every version computes the same tag.
    #[must_use]
    pub fn of(id: ClaimId) -> Self {
        Self(stable_hash(&id.to_bytes()))
    }
}

impl Queue {
    /// Returns whom to notify of the change from `before` to this queue: claims that are gone, claims whose
    /// turn has come, and the first waiter. Returns nothing if the version is unchanged.
    pub fn concerns<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = (&'a QueueEntry, Notification)> {
        let changed = self.version != before.version;
        // Most entries keep their position, which saves a pass over the queue for each.
        let stays = |old: &QueueEntry| {
            let same_position = self.members.binary_search_by_key(&old.position, |new| new.position);
            same_position.is_ok_and(|at| self.members[at].id == old.id)
                || self.members.iter().any(|new| new.id == old.id)
        };
        let gone = before.members.iter().filter(move |old| changed && !stays(old));
        let ready = changed.then(|| self.ready()).into_iter().flatten();
        let first = self.members.iter().find(|entry| changed && entry.held.is_none());
        let go = gone.chain(ready).map(|entry| (entry, Notification::Go));
        go.chain(first.map(|entry| (entry, Notification::Look)))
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
    pub fn begin(self: &Arc<Self>, tag: WaiterTag) -> Subscription {
        let counts = self.lock().entry(tag).or_default().subscribe();
        Subscription { registry: self.clone(), tag, counts }
    }

    /// Notifies one waiter.
    pub fn notify(&self, tag: WaiterTag, notification: Notification) {
        if let Some(sender) = self.lock().get(&tag) {
            sender.send_modify(|counts| match notification {
                Notification::Go => counts.go += 1,
                Notification::Look => counts.look += 1,
            });
        }
    }

    /// Tells every waiter to check its queue again, because notifications may have been missed.
    pub fn notify_all(&self) {
        for sender in self.lock().values() {
            sender.send_modify(|counts| counts.look += 1);
        }
    }

    /// Returns whether there are no waiters.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<WaiterTag, watch::Sender<NotificationCounts>>> {
        self.0.lock().ignore_poison()
    }
}

/// One waiter's subscription to its notifications.
#[derive(Debug)]
pub struct Subscription {
    registry: Arc<WaiterRegistry>,
    tag: WaiterTag,
    counts: watch::Receiver<NotificationCounts>,
}

impl Subscription {
    /// Returns the current notification counts. Call this before reading the queue, so that a notification
    /// that arrives during the read is not missed.
    #[must_use]
    pub fn mark(&self) -> NotificationCounts {
        *self.counts.borrow()
    }

    /// Waits for a notification that is newer than `before`. Returns `true` for [`Notification::Go`] and `false` for
    /// [`Notification::Look`].
    pub async fn heard(&mut self, before: NotificationCounts) -> bool {
        loop {
            let now = *self.counts.borrow_and_update();
            if now != before {
                return now.go != before.go;
            }
            if self.counts.changed().await.is_err() {
                return false;
            }
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut registry = self.registry.lock();
        if registry.get(&self.tag).is_some_and(|sender| sender.receiver_count() == 1) {
            registry.remove(&self.tag);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn notification_between_read_and_wait_is_not_missed() {
        let registry = Arc::new(WaiterRegistry::default());
        let tag = WaiterTag::of(ClaimId::from_bytes([7; 16]));
        let mut subscription = registry.begin(tag);
        let mark = subscription.mark();
        registry.notify(tag, Notification::Go);
        assert!(subscription.heard(mark).await);
        let mark = subscription.mark();
        registry.notify_all();
        assert!(!subscription.heard(mark).await);
        drop(subscription);
        assert!(registry.is_empty(), "a finished wait must be removed");
    }

    #[test]
    fn tag_is_stable() {
        assert_eq!(WaiterTag::of(ClaimId::from_bytes([7; 16])), WaiterTag(0xed32_d4b8_dc66_ecf5));
    }
}
