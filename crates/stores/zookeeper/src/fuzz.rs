//! Properties of node names, data and the wire protocol that must hold for any input. Each function panics on a
//! violation. The fuzz targets and the tests below call them.

use std::collections::HashSet;

use leasehold_core::{LockName, MarkerKind};

use crate::conn::protocol::Stat;
pub use crate::conn::protocol::fuzz::wire;
use crate::schema::node::{QueueEntry, moved_path};
use crate::schema::paths::{Paths, lock_name, parent};
use crate::schema::value::ClaimValue;
use crate::state::cooldown::CooldownEntry;
use crate::state::queue::QueueView;

/// Treats each input line as a lock name. Checks that its directories are unique, are not nested and map back
/// to it.
pub fn names(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let names: HashSet<LockName> = text.split('\n').filter_map(|text| LockName::parse(text).ok()).collect();
    let paths = Paths::new("/locks");
    let mut seen = HashSet::new();
    for name in &names {
        let internal = [
            paths.cooldown(name),
            paths.deferred_cooldowns(name),
            paths.records(name),
            paths.markers(MarkerKind::Once, name),
        ];
        let queue = paths.queue(name);
        assert_eq!(parent(&queue), paths.root());
        for path in internal.into_iter().chain([queue]) {
            let directory = path.rsplit('/').next().unwrap_or_default();
            // ZooKeeper rejects or reserves these names.
            assert!(
                !["", ".", "..", "zookeeper"].contains(&directory) && !path.contains(char::is_control),
                "{path:?}"
            );
            assert_eq!(lock_name(directory).as_ref(), Some(name), "{path}");
            assert!(seen.insert(path), "{name:?} shares a directory with another lock");
        }
    }
}

/// Treats the last input line as node data and the others as node names. Checks that they either parse into a
/// sorted queue or are rejected, and that Leasehold's values round-trip.
pub fn nodes(input: &[u8]) {
    let mut lines: Vec<&[u8]> = input.split(|byte| *byte == b'\n').collect();
    let data = lines.pop().unwrap_or_default();
    if let Some(value) = ClaimValue::parse(data) {
        assert_eq!(ClaimValue::parse(&value.to_bytes()), Some(value));
    }
    let nodes = lines.iter().map(|node| String::from_utf8_lossy(node).into_owned()).collect();
    let Ok(view) = QueueView::parse("/locks/a", Ok(nodes), Ok((data.to_vec(), STAT))) else { return };
    assert!(view.entries.is_sorted_by_key(|entry| entry.number));
    if let Some(remaining) = view.longest_cooldown(STAT.mtime) {
        assert!(!remaining.left.is_zero());
    }
    if let Some(ended) = view.cooldown.as_ref().and_then(|cooldown| cooldown.encode_ended_at(STAT.mtime)) {
        assert!(
            CooldownEntry::parse(String::new(), &ended, &STAT)
                .is_ok_and(|cooldown| cooldown.encode_ended_at(STAT.mtime).is_none())
        );
    }
    for entry in &view.entries {
        let id = entry.id();
        assert!(id.is_none_or(|id| entry.belongs_to(id) && view.position_of(id).is_some()), "{}", entry.node);
        // Moving a node to another session keeps its number and id.
        let ours = id.is_some() && entry.node.contains("-lock-");
        let Some(next) = moved_path(&entry.node).filter(|_| ours) else { continue };
        let next = QueueEntry::parse(&next);
        let same = |next: &QueueEntry| (next.number, next.id()) == (entry.number, id);
        assert!(next.as_ref().is_ok_and(|next| next.as_ref().is_some_and(same)), "{next:?}");
    }
}

const STAT: Stat = Stat {
    czxid: 7,
    mzxid: 8,
    pzxid: 7,
    ctime: 1_750_000_000_000,
    mtime: 1_750_000_001_000,
    version: 1,
    cversion: 0,
    aversion: 0,
    ephemeral_owner: 0,
    data_length: 0,
    num_children: 0,
};

#[cfg(test)]
mod tests {
    use leasehold_conformance::corpus;

    #[test]
    fn names_map_to_separate_queues() {
        corpus::check("names", super::names);
    }

    #[test]
    fn any_nodes_parse_or_are_rejected() {
        corpus::check("nodes", super::nodes);
    }
}
