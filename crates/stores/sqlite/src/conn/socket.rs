//! Notifications for waiters: in memory within a client, and over Unix datagram sockets between clients.

use std::sync::Arc;

use leasehold_core::{LockName, Notification, WaiterRegistry, WaiterTag};

use crate::sys::Listener;

/// A notification for a waiter.
#[derive(Debug, Clone)]
pub(crate) struct Message {
    /// The liveness id of the receiving client.
    pub(crate) to: Arc<str>,
    pub(crate) tag: WaiterTag,
    pub(crate) kind: Notification,
    /// The lock concerned. Its queue is swept again if the receiver turns out to be dead.
    pub(crate) name: LockName,
}

/// The message length: one byte for the kind and eight for the waiter tag.
const MESSAGE_LEN: usize = 9;

impl Message {
    pub(crate) fn to_bytes(&self) -> [u8; MESSAGE_LEN] {
        let mut bytes = [0; MESSAGE_LEN];
        bytes[0] = match self.kind {
            Notification::Go => b'g',
            Notification::Look => b'l',
        };
        bytes[1..].copy_from_slice(&self.tag.0.to_be_bytes());
        bytes
    }
}

/// Parses a notification. Returns `None` if it is malformed.
fn parse(bytes: &[u8]) -> Option<(WaiterTag, Notification)> {
    let (kind, tag) = bytes.split_first()?;
    let kind = match kind {
        b'g' => Notification::Go,
        b'l' => Notification::Look,
        _ => return None,
    };
    Some((WaiterTag(u64::from_be_bytes(tag.try_into().ok()?)), kind))
}

/// Forwards notifications from this client's socket to local waiters until the runtime shuts down.
pub(crate) async fn receive(registry: Arc<WaiterRegistry>, socket: Listener) {
    let mut bytes = [0; MESSAGE_LEN + 1];
    loop {
        match socket.recv(&mut bytes).await {
            Ok(length) => {
                if let Some((tag, kind)) = parse(&bytes[..length]) {
                    registry.notify(tag, kind);
                }
            }
            // Errors on a socket that only this client holds are transient. Even if one persists, waiters
            // still poll when they refresh their queue entries.
            Err(_) => tokio::task::yield_now().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use leasehold_core::ClaimId;

    use super::*;

    fn message(kind: Notification) -> Message {
        let tag = WaiterTag::of(ClaimId::from_bytes([7; 16]));
        let name = LockName::parse("a").unwrap();
        Message { to: "x".into(), tag, kind, name }
    }

    #[test]
    fn message_round_trips_and_garbage_is_rejected() {
        for kind in [Notification::Go, Notification::Look] {
            let message = message(kind);
            assert_eq!(parse(&message.to_bytes()), Some((message.tag, kind)));
        }
        for bad in [&b""[..], b"g", b"x12345678", b"g123456789"] {
            assert_eq!(parse(bad), None);
        }
    }
}
