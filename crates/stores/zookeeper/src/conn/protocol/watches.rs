//! One-time watches. A server keeps one per connection, path and kind, which all local watchers share.

use std::collections::HashMap;

use tokio::sync::oneshot;

/// What a watch observes, with its number in the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    Children = 1,
    Data = 2,
}

pub(super) type Key = (Kind, String);

/// Waits for a change to a node. Dropping it removes the watch.
pub(crate) struct Watcher {
    fired: oneshot::Receiver<()>,
    on_drop: Option<Box<dyn FnOnce() + Send + Sync>>,
}

impl Watcher {
    pub(super) fn new(fired: oneshot::Receiver<()>, on_drop: impl FnOnce() + Send + Sync + 'static) -> Self {
        Self { fired, on_drop: Some(Box::new(on_drop)) }
    }

    /// Waits until the node may have changed. That includes a new connection, and the end of the session.
    pub(crate) async fn changed(mut self) {
        let _ = (&mut self.fired).await;
        self.on_drop = None;
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.fired.close();
        if let Some(on_drop) = self.on_drop.take() {
            on_drop();
        }
    }
}

/// The watchers of a connection, each with the number of the request that set it. Dropping a sender wakes its
/// watcher.
#[derive(Default)]
pub(super) struct Watches(HashMap<Key, Vec<(u64, oneshot::Sender<()>)>>);

impl Watches {
    pub(super) fn add(&mut self, key: Key, request: u64, watcher: oneshot::Sender<()>) {
        self.0.entry(key).or_default().push((request, watcher));
    }

    /// Handles an event that came after the responses to `answered` requests. Later requests set a new watch.
    pub(super) fn fire(&mut self, event_type: i32, path: &str, answered: u64) {
        let kinds: &[Kind] = match event_type {
            // The node was created or written.
            1 | 3 => &[Kind::Data],
            // It was deleted.
            2 => &[Kind::Data, Kind::Children],
            4 => &[Kind::Children],
            _ => &[],
        };
        for kind in kinds {
            self.retain(&(*kind, path.to_owned()), |(request, _)| *request >= answered);
        }
    }

    /// Forgets dropped watchers. Returns whether the server now has an unused watch.
    pub(super) fn prune(&mut self, key: &Key) -> bool {
        self.retain(key, |(_, watcher)| !watcher.is_closed())
    }

    fn retain(&mut self, key: &Key, keep: impl Fn(&(u64, oneshot::Sender<()>)) -> bool) -> bool {
        let Some(watchers) = self.0.get_mut(key) else { return false };
        watchers.retain(keep);
        watchers.is_empty() && self.0.remove(key).is_some()
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    fn add(watches: &mut Watches, request: u64) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        watches.add((Kind::Data, "/a".to_owned()), request, sender);
        receiver
    }

    #[test]
    fn event_wakes_only_watchers_whose_request_was_answered() {
        let mut watches = Watches::default();
        let mut answered = add(&mut watches, 0);
        let mut in_flight = add(&mut watches, 1);
        watches.fire(2, "/a", 1);
        assert_eq!(answered.try_recv(), Err(TryRecvError::Closed));
        assert_eq!(in_flight.try_recv(), Err(TryRecvError::Empty));
    }

    #[test]
    fn watch_is_removed_with_its_last_watcher() {
        let mut watches = Watches::default();
        let key = (Kind::Data, "/a".to_owned());
        let first = add(&mut watches, 0);
        let second = add(&mut watches, 1);
        drop(first);
        assert!(!watches.prune(&key));
        drop(second);
        assert!(watches.prune(&key));
        assert!(!watches.prune(&key));
    }
}
