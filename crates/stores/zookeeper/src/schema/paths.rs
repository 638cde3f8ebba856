//! Node paths. Each lock has a directory of sequential nodes.

use leasehold_core::store_support::{self, hex_id, unescape_name};
use leasehold_core::{ClaimId, LockName, MarkerKind};

/// The directory for everything other than queues. It cannot collide with an escaped lock name.
const INTERNAL: &str = "%lh";

/// The node paths of one store.
#[derive(Debug, Clone)]
pub(crate) struct Paths {
    /// The root path without a trailing slash, so it is empty for `/`.
    root: String,
}

impl Paths {
    pub(crate) fn new(root: &str) -> Self {
        Self { root: root.trim_end_matches('/').to_owned() }
    }

    /// Returns the directory that contains all queues.
    pub(crate) fn root(&self) -> &str {
        if self.root.is_empty() { "/" } else { &self.root }
    }

    /// Returns the directory of a lock's queue.
    pub(crate) fn queue(&self, name: &LockName) -> String {
        format!("{}/{}", self.root, escape(name.as_str()))
    }

    /// Returns the node that is written to read the server's time.
    pub(crate) fn clock(&self) -> String {
        self.internal("clock")
    }

    /// Returns the directory of all cooldown nodes.
    pub(crate) fn cooldowns(&self) -> String {
        self.internal("shut")
    }

    pub(crate) fn cooldown(&self, name: &LockName) -> String {
        format!("{}/{}", self.cooldowns(), escape(name.as_str()))
    }

    /// Returns the directory of all deferred cooldowns, which has a subdirectory per lock and a node per
    /// claim.
    pub(crate) fn all_deferred_cooldowns(&self) -> String {
        self.internal("after")
    }

    pub(crate) fn deferred_cooldowns(&self, name: &LockName) -> String {
        format!("{}/{}", self.all_deferred_cooldowns(), escape(name.as_str()))
    }

    pub(crate) fn deferred_cooldown(&self, name: &LockName, id: ClaimId) -> String {
        format!("{}/{}", self.deferred_cooldowns(name), guid(id))
    }

    /// Returns the directory of tombstones, which record ids that were released by a client that did not know
    /// them.
    pub(crate) fn tombstones(&self) -> String {
        self.internal("spent")
    }

    pub(crate) fn tombstone(&self, id: ClaimId) -> String {
        format!("{}/{}", self.tombstones(), guid(id))
    }

    /// Returns the directory of all markers of one kind, which has a subdirectory per lock.
    pub(crate) fn all_markers(&self, kind: MarkerKind) -> String {
        self.internal(&format!("mark/{}", kind.as_str()))
    }

    /// Returns the directory of a lock's markers of one kind.
    pub(crate) fn markers(&self, kind: MarkerKind, name: &LockName) -> String {
        format!("{}/{}", self.all_markers(kind), escape(name.as_str()))
    }

    pub(crate) fn marker(&self, kind: MarkerKind, name: &LockName, key: &str) -> String {
        // The `k` prefix is needed because a key may be empty but a node name may not.
        format!("{}/k{}", self.markers(kind, name), escape(key))
    }

    /// Returns the directory of all history records, which has a subdirectory per lock.
    pub(crate) fn all_records(&self) -> String {
        self.internal("record")
    }

    pub(crate) fn records(&self, name: &LockName) -> String {
        format!("{}/{}", self.all_records(), escape(name.as_str()))
    }

    fn internal(&self, subdirectory: &str) -> String {
        format!("{}/{INTERNAL}/{subdirectory}", self.root)
    }
}

/// Returns the parent path of a node.
pub(crate) fn parent(path: &str) -> &str {
    path.rfind('/').map_or("/", |at| if at == 0 { "/" } else { &path[..at] })
}

pub(crate) fn escape(text: &str) -> String {
    // These names are reserved in ZooKeeper paths.
    if matches!(text, "." | ".." | "zookeeper") {
        let (first, rest) = text.split_at(1);
        return format!("%{:02X}{rest}", first.as_bytes()[0]);
    }
    store_support::escape(text)
}

/// Returns the lock name of a queue directory.
pub(crate) fn lock_name(directory: &str) -> Option<LockName> {
    if directory.starts_with(INTERNAL) {
        return None;
    }
    let name = unescape_name(directory.as_bytes())?;
    // Reject third-party nodes whose names are not in canonical escaped form.
    (escape(name.as_str()) == directory).then_some(name)
}

/// Formats a claim id as a UUID, as Curator does.
pub(crate) fn guid(id: ClaimId) -> String {
    let hex = hex_id(id);
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
}

/// Parses a claim id. Accepts only the canonical form, because nodes are matched to claims by comparing text.
pub(crate) fn parse_guid(text: &str) -> Option<ClaimId> {
    let id = u128::from_str_radix(&text.replace('-', ""), 16).ok()?;
    Some(ClaimId::from_bytes(id.to_be_bytes())).filter(|id| guid(*id) == text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> LockName {
        LockName::parse(text).unwrap()
    }

    #[test]
    fn plain_names_are_not_escaped_and_locks_do_not_nest() {
        let paths = Paths::new("/locks");
        assert_eq!(paths.queue(&name("order:10017")), "/locks/order:10017");
        assert_eq!(paths.queue(&name("a/b")), "/locks/a%2Fb");
        assert_eq!(Paths::new("/").queue(&name("a")), "/a");
        assert_eq!(Paths::new("/").root(), "/");
        assert_eq!(parent("/locks/a"), "/locks");
    }

    #[test]
    fn names_round_trip_without_collisions() {
        let mut seen = std::collections::HashSet::new();
        for text in ["a", "a/b", "a%2Fb", ".", "..", "...", "zookeeper", "%lh", "é", "A", " ", "x:y"] {
            let directory = escape(text);
            assert_eq!(lock_name(&directory), Some(name(text)), "{text}");
            assert!(!directory.contains('/') && directory != "." && directory != "..");
            assert!(seen.insert(directory));
        }
        assert_eq!(lock_name("%lh"), None);
        assert_eq!(lock_name("a b"), None);
    }
}
