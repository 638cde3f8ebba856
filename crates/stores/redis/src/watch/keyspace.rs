//! Uses keyspace events to wake claims that are waiting for a third-party holder.
//!
//! Only the first waiter in a queue subscribes, and only to that lock's key. The waiters behind it get
//! ordinary notifications.

use std::collections::{HashMap, HashSet};

use leasehold_core::{ClaimId, fault};
use tokio::sync::mpsc::UnboundedSender;

/// The events that remove a key. Others, such as `expire` and `set`, are renewals by its holder.
const REMOVAL_EVENTS: [&str; 4] = ["del", "expired", "evicted", "rename_from"];

/// Returns the channel for a key's events. The server publishes to it only if `notify-keyspace-events` is
/// enabled.
pub(crate) fn keyspace_channel(database: i64, plain: &str) -> String {
    format!("__keyspace@{database}__:{plain}")
}

/// Returns whether this is a keyspace channel.
pub(crate) fn is_keyspace_channel(channel: &str) -> bool {
    channel.starts_with("__keyspace@")
}

/// Returns whether this event removes the key.
pub(crate) fn is_removal(event: &str) -> bool {
    REMOVAL_EVENTS.contains(&event)
}

/// A command for the Pub/Sub connection.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum KeyspaceCommand {
    Subscribe(String),
    Unsubscribe(String),
}

/// The keyspace subscriptions of one connection.
#[derive(Debug, Default)]
pub(crate) struct KeyspaceSubscriptions {
    /// `None` without a connection or after the server rejects a subscription. Events are then treated as
    /// disabled.
    commands: Option<UnboundedSender<KeyspaceCommand>>,
    channels: HashMap<String, HashSet<ClaimId>>,
    channel_by_claim: HashMap<ClaimId, String>,
}

impl KeyspaceSubscriptions {
    /// Creates an empty set of subscriptions that sends its commands to `commands`.
    pub(crate) fn new(commands: UnboundedSender<KeyspaceCommand>) -> Self {
        Self { commands: Some(commands), ..Self::default() }
    }

    /// Subscribes a claim to a key's events. The claim is woken once when the subscription is confirmed,
    /// because the key may already have been removed.
    pub(crate) fn subscribe(&mut self, id: ClaimId, channel: String) {
        let Some(commands) = self.commands.as_ref().filter(|_| !fault!("redis_ignores_keyspace_events"))
        else {
            return;
        };
        if self.channel_by_claim.contains_key(&id) {
            return;
        }
        let ids = self.channels.entry(channel.clone()).or_default();
        // Subscribe even if another claim already has. The confirmation wakes this claim, which covers any
        // event that it missed since its response.
        ids.insert(id);
        self.channel_by_claim.insert(id, channel.clone());
        // Sending fails only if the connection has closed, in which case its waiters have already been woken.
        drop(commands.send(KeyspaceCommand::Subscribe(channel)));
    }

    /// Removes a claim, and unsubscribes if it was the channel's last listener.
    pub(crate) fn unsubscribe(&mut self, id: ClaimId) {
        let Some(channel) = self.channel_by_claim.remove(&id) else { return };
        let Some(ids) = self.channels.get_mut(&channel) else { return };
        ids.remove(&id);
        if ids.is_empty() {
            self.channels.remove(&channel);
            if let Some(commands) = &self.commands {
                drop(commands.send(KeyspaceCommand::Unsubscribe(channel)));
            }
        }
    }

    /// Returns the claims that listen to this channel.
    pub(crate) fn listeners(&self, channel: &str) -> impl Iterator<Item = ClaimId> {
        self.channels.get(channel).into_iter().flatten().copied()
    }

    /// Disables keyspace events after the server has rejected a subscription.
    pub(crate) fn disable(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    #[test]
    fn unsubscribes_with_the_last_listener() {
        let (commands, mut sent) = unbounded_channel();
        let mut keyspace = KeyspaceSubscriptions::new(commands);
        let [one, two] = [1, 2].map(|id| ClaimId::from_bytes([id; 16]));
        let channel = keyspace_channel(3, "lock:x");
        assert_eq!(channel, "__keyspace@3__:lock:x");
        keyspace.subscribe(one, channel.clone());
        keyspace.subscribe(one, channel.clone());
        keyspace.subscribe(two, channel.clone());
        for _ in 0..2 {
            assert_eq!(sent.try_recv(), Ok(KeyspaceCommand::Subscribe(channel.clone())));
        }
        keyspace.unsubscribe(one);
        assert!(sent.try_recv().is_err());
        assert_eq!(keyspace.listeners(&channel).collect::<Vec<_>>(), [two]);
        keyspace.unsubscribe(two);
        assert_eq!(sent.try_recv(), Ok(KeyspaceCommand::Unsubscribe(channel.clone())));
        keyspace.disable();
        keyspace.subscribe(one, channel.clone());
        assert_eq!(keyspace.listeners(&channel).count(), 0);
    }

    #[test]
    fn renewal_events_are_not_removals() {
        assert!(is_removal("del") && is_removal("expired") && !is_removal("expire") && !is_removal("set"));
    }
}
