//! Uses keyspace events to wake claims that are waiting for a third-party holder.
//!
//! Only the first waiter in a queue subscribes, and only to that lock's key. The waiters behind it get
//! ordinary notifications.

use std::collections::{HashMap, HashSet};

use leasehold_core::{ClaimId, fault};
use tokio::sync::mpsc::UnboundedSender;

/// The events that remove a key. Others, such as `expire` and `set`, are renewals by its holder.
const ENDS: [&str; 4] = ["del", "expired", "evicted", "rename_from"];

/// Returns the channel for a key's events. The server publishes to it only if `notify-keyspace-events` is
/// enabled.
pub(crate) fn channel_of(database: i64, plain: &str) -> String {
    format!("__keyspace@{database}__:{plain}")
}

/// Returns whether this is a keyspace channel.
pub(crate) fn is_of_events(channel: &str) -> bool {
    channel.starts_with("__keyspace@")
}

/// Returns whether this event removes the key.
pub(crate) fn is_end(event: &str) -> bool {
    ENDS.contains(&event)
}

/// A command for the Pub/Sub connection.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Hear(String),
    Forget(String),
}

/// The keyspace subscriptions of one connection.
#[derive(Debug, Default)]
pub(crate) struct Ears {
    /// `None` without a connection or after the server rejects a subscription. Events are then treated as
    /// disabled.
    orders: Option<UnboundedSender<Order>>,
    channels: HashMap<String, HashSet<ClaimId>>,
    of: HashMap<ClaimId, String>,
}

impl Ears {
    /// Creates an empty set of subscriptions that sends its commands to `orders`.
    pub(crate) fn over(orders: UnboundedSender<Order>) -> Self {
        Self { orders: Some(orders), ..Self::default() }
    }

    /// Subscribes a claim to a key's events. The claim is woken once when the subscription is confirmed,
    /// because the key may already have been removed.
    pub(crate) fn hear(&mut self, id: ClaimId, channel: String) {
        let Some(orders) = self.orders.as_ref().filter(|_| !fault!("redis_hears_no_events")) else { return };
        if self.of.contains_key(&id) {
            return;
        }
        let ids = self.channels.entry(channel.clone()).or_default();
        // Subscribe even if another claim already has. The confirmation wakes this claim, which covers any
        // event that it missed since its response.
        ids.insert(id);
        self.of.insert(id, channel.clone());
        // Sending fails only if the connection has closed, in which case its waiters have already been woken.
        drop(orders.send(Order::Hear(channel)));
    }

    /// Removes a claim, and unsubscribes if it was the channel's last listener.
    pub(crate) fn forget(&mut self, id: ClaimId) {
        let Some(channel) = self.of.remove(&id) else { return };
        let Some(ids) = self.channels.get_mut(&channel) else { return };
        ids.remove(&id);
        if ids.is_empty() {
            self.channels.remove(&channel);
            if let Some(orders) = &self.orders {
                drop(orders.send(Order::Forget(channel)));
            }
        }
    }

    /// Returns the claims that listen to this channel.
    pub(crate) fn listeners(&self, channel: &str) -> impl Iterator<Item = ClaimId> {
        self.channels.get(channel).into_iter().flatten().copied()
    }

    /// Disables keyspace events after the server has rejected a subscription.
    pub(crate) fn refused(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    #[test]
    fn a_channel_is_given_up_with_the_last_who_listens() {
        let (orders, mut given) = unbounded_channel();
        let mut ears = Ears::over(orders);
        let [one, two] = [1, 2].map(|id| ClaimId::from_bytes([id; 16]));
        let channel = channel_of(3, "lock:x");
        assert_eq!(channel, "__keyspace@3__:lock:x");
        ears.hear(one, channel.clone());
        ears.hear(one, channel.clone());
        ears.hear(two, channel.clone());
        for _ in 0..2 {
            assert_eq!(given.try_recv(), Ok(Order::Hear(channel.clone())));
        }
        ears.forget(one);
        assert!(given.try_recv().is_err());
        assert_eq!(ears.listeners(&channel).collect::<Vec<_>>(), [two]);
        ears.forget(two);
        assert_eq!(given.try_recv(), Ok(Order::Forget(channel.clone())));
        ears.refused();
        ears.hear(one, channel.clone());
        assert_eq!(ears.listeners(&channel).count(), 0);
    }

    #[test]
    fn a_renewal_of_a_foreign_holder_is_no_end() {
        assert!(is_end("del") && is_end("expired") && !is_end("expire") && !is_end("set"));
    }
}
