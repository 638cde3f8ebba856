//! Names of queue nodes, which follow the standard lock recipes.

use leasehold_core::{ClaimId, LockMode, fault};

use crate::schema::paths::{guid, parse_guid};

/// Curator's prefix for protected nodes, which can be found again after a lost response.
const PROTECTED: &str = "_c_";
/// The text that most recipes put before the sequence number of a mutex node.
const LOCK: &str = "-lock-";
/// Precedes the random suffix of a node that was moved to another session.
const MOVED: &str = "-m";
/// The number of digits in a sequence number.
const DIGITS: usize = 10;
/// The markers of read-lock nodes in Curator and kazoo.
const READERS: [&str; 2] = ["-__READ__", "__rlock__"];
/// The maximum queue length. A server sends the whole queue in one response, which is limited to 1 MB by
/// default. This many names fill about half of that.
pub(crate) const MAX_QUEUE_LENGTH: usize = 8_000;
/// The highest accepted sequence number. Sequence numbers are signed 32-bit integers, and restart when an
/// empty directory is removed.
const MAX_SEQUENCE: i32 = i32::MAX - 1_000_000;

/// Returns the name of a claim's node without the sequence number.
pub(crate) fn node_prefix(id: ClaimId, mode: LockMode) -> String {
    let mode_suffix = match mode {
        LockMode::EXCLUSIVE => String::new(),
        LockMode::SHARED => "-s".to_owned(),
        mode => format!("-{}.{}", mode.take(), mode.of()),
    };
    format!("{}{mode_suffix}{LOCK}", claim_prefix(id))
}

/// Returns the path for a node that moves to another session. It keeps its sequence number but gets a new
/// name, so that the previous owner does not mistake it for its own node.
pub(crate) fn moved_path(path: &str) -> Option<String> {
    let (directory, node) = path.split_at(path.rfind('/').map_or(0, |at| at + 1));
    let (before, number) = node.split_at(node.rfind(LOCK)?);
    let before = before.split(MOVED).next()?;
    Some(format!("{directory}{before}{MOVED}{:08x}{number}", fastrand::u32(..)))
}

/// One node in a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct QueueEntry {
    pub(crate) node: String,
    pub(crate) number: i32,
    /// The lock mode. Third-party nodes are exclusive, unless they are marked as readers.
    pub(crate) mode: LockMode,
}

/// The error for a queue whose sequence numbers have overflowed or are about to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SequenceExhausted;

impl QueueEntry {
    /// Parses a node name. Returns `None` if it is not a queue entry.
    pub(crate) fn parse(node: &str) -> Result<Option<Self>, SequenceExhausted> {
        let digits = node.bytes().rev().take_while(u8::is_ascii_digit).count();
        if digits != DIGITS {
            return Ok(None);
        }
        let (before, number) = node.split_at(node.len() - DIGITS);
        // An overflowed sequence number has a minus sign.
        if before.ends_with("--") || before.ends_with("__-") {
            return Err(SequenceExhausted);
        }
        let number = number.parse().map_err(|_| SequenceExhausted)?;
        if number > MAX_SEQUENCE {
            return Err(SequenceExhausted);
        }
        let is_reader = READERS.iter().any(|marker| before.ends_with(marker));
        let mode = if is_reader || (fault!("zookeeper_parses_writer_as_reader") && before.ends_with("__")) {
            LockMode::SHARED
        } else {
            mode_of(before).unwrap_or(LockMode::EXCLUSIVE)
        };
        Ok(Some(Self { node: node.to_owned(), number, mode }))
    }

    /// Returns whether this node belongs to claim `id`.
    pub(crate) fn belongs_to(&self, id: ClaimId) -> bool {
        is_node_of(&self.node, id)
    }

    /// Returns the id in the node's name, if there is one. Third-party nodes can have such ids too.
    pub(crate) fn id(&self) -> Option<ClaimId> {
        parse_guid(self.node.strip_prefix(PROTECTED)?.get(..36)?)
    }
}

/// Returns whether a node name belongs to claim `id`.
pub(crate) fn is_node_of(node: &str, id: ClaimId) -> bool {
    node.starts_with(&claim_prefix(id))
}

/// Returns the text with which all node names of claim `id` start.
pub(crate) fn claim_prefix(id: ClaimId) -> String {
    format!("{PROTECTED}{}", guid(id))
}

/// Parses the lock mode from a node name written by [`node_prefix`].
fn mode_of(node_prefix: &str) -> Option<LockMode> {
    let mode_suffix = node_prefix.strip_prefix(PROTECTED)?.get(36..)?.strip_suffix(LOCK)?;
    let mode_suffix = mode_suffix.split(MOVED).next()?;
    match mode_suffix.strip_prefix('-') {
        Some("s") => Some(LockMode::SHARED),
        Some(mode_suffix) => {
            let (take, of) = mode_suffix.split_once('.')?;
            LockMode::from_parts(take.parse().ok()?, of.parse().ok()?).ok()
        }
        None => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_and_foreign_node_names_parse() {
        let id = ClaimId::from_bytes([0xab; 16]);
        for mode in [LockMode::EXCLUSIVE, LockMode::SHARED, LockMode::permits(2, 5).unwrap()] {
            let node = format!("{}{:010}", node_prefix(id, mode), 7);
            let entry = QueueEntry::parse(&node).unwrap().unwrap();
            assert_eq!((entry.number, entry.mode, entry.id()), (7, mode, Some(id)), "{node}");
            assert!(entry.belongs_to(id) && !entry.belongs_to(ClaimId::from_bytes([1; 16])));
            let mut node = node;
            for _ in 0..2 {
                let next = moved_path(&node).unwrap();
                assert!(next != node && next.len() <= node.len() + 10);
                let moved_entry = QueueEntry::parse(&next).unwrap().unwrap();
                assert_eq!(
                    (moved_entry.number, moved_entry.mode, moved_entry.id()),
                    (7, mode, Some(id)),
                    "{next}"
                );
                node = next;
            }
        }
        let mode = |node: &str| QueueEntry::parse(node).unwrap().map(|entry| entry.mode);
        assert_eq!(mode("_c_0f-lock-0000000001"), Some(LockMode::EXCLUSIVE));
        assert_eq!(mode("0a1b__lock__0000000003"), Some(LockMode::EXCLUSIVE));
        assert_eq!(mode("0a1b__rlock__0000000003"), Some(LockMode::SHARED));
        assert_eq!(mode("_c_8f-__READ__0000000003"), Some(LockMode::SHARED));
        assert_eq!(mode("lock-0000000003"), Some(LockMode::EXCLUSIVE));
        // Third-party directories and semaphore nodes are not queue entries.
        assert_eq!(mode("leases"), None);
        assert_eq!(mode("b"), None);
    }

    #[test]
    fn exhausted_sequence_numbers_are_rejected() {
        assert!(QueueEntry::parse("_c_0f-lock--2147483648").is_err());
        assert!(QueueEntry::parse("0a1b__lock__-2147483648").is_err());
        assert!(QueueEntry::parse("_c_0f-lock-2147483647").is_err());
    }
}
