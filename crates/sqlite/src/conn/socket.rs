//! Notifications for waiters: in memory within a client, and over Unix datagram sockets between clients.

use std::os::unix::net::UnixDatagram;
use std::sync::Arc;

use leasehold_core::{LockName, Notification, WaiterRegistry, WaiterTag};

/// A notification for a waiter.
#[derive(Debug, Clone)]
pub(crate) struct Letter {
    /// The liveness id of the receiving client.
    pub(crate) to: Arc<str>,
    pub(crate) called: WaiterTag,
    pub(crate) word: Notification,
    /// The lock concerned. Its queue is swept again if the receiver turns out to be dead.
    pub(crate) name: LockName,
}

/// The message length: one byte for the kind and eight for the waiter tag.
const BYTES: usize = 9;

impl Letter {
    pub(crate) fn to_bytes(&self) -> [u8; BYTES] {
        let mut bytes = [0; BYTES];
        bytes[0] = match self.word {
            Notification::Go => b'g',
            Notification::Look => b'l',
        };
        bytes[1..].copy_from_slice(&self.called.0.to_be_bytes());
        bytes
    }
}

/// Parses a notification. Returns `None` if it is malformed.
fn parse(bytes: &[u8]) -> Option<(WaiterTag, Notification)> {
    let (word, called) = bytes.split_first()?;
    let word = match word {
        b'g' => Notification::Go,
        b'l' => Notification::Look,
        _ => return None,
    };
    Some((WaiterTag(u64::from_be_bytes(called.try_into().ok()?)), word))
}

/// Forwards notifications from this client's socket to local waiters until the runtime shuts down.
pub(crate) async fn receive(waits: Arc<WaiterRegistry>, socket: tokio::net::UnixDatagram) {
    let mut bytes = [0; BYTES + 1];
    loop {
        match socket.recv(&mut bytes).await {
            Ok(length) => {
                if let Some((called, word)) = parse(&bytes[..length]) {
                    waits.tell(called, word);
                }
            }
            // Errors on a socket that only this client holds are transient. Even if one persists, waiters
            // still poll when they refresh their queue entries.
            Err(_) => tokio::task::yield_now().await,
        }
    }
}

/// Creates an unbound, non-blocking socket for sending notifications.
pub(crate) fn sender() -> std::io::Result<UnixDatagram> {
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use leasehold_core::ClaimId;

    use super::*;

    fn letter(word: Notification) -> Letter {
        let (called, name) = (WaiterTag::of(ClaimId::from_bytes([7; 16])), LockName::parse("a").unwrap());
        Letter { to: "x".into(), called, word, name }
    }

    #[test]
    fn a_message_says_what_it_was_made_of_and_others_nothing() {
        for word in [Notification::Go, Notification::Look] {
            let letter = letter(word);
            assert_eq!(parse(&letter.to_bytes()), Some((letter.called, word)));
        }
        for bad in [&b""[..], b"g", b"x12345678", b"g123456789"] {
            assert_eq!(parse(bad), None);
        }
    }
}
