//! Properties of node names and data that must hold for any input. Each function panics on a violation. The
//! fuzz targets and the tests below call them.

use std::collections::HashSet;

use leasehold_core::{LockName, MarkerKind};
use zookeeper_client::Stat;

use crate::line::{Shut, View};
use crate::node::{Member, Paths, moved, name_of, parent};
use crate::value::Value;

/// Treats each input line as a lock name. Checks that its directories are unique, are not nested and map back
/// to it.
pub fn names(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let names: HashSet<LockName> = text.split('\n').filter_map(|text| LockName::parse(text).ok()).collect();
    let paths = Paths::new("/locks");
    let mut seen = HashSet::new();
    for name in &names {
        let kept =
            [paths.shut(name), paths.afters(name), paths.records(name), paths.marks(MarkerKind::Once, name)];
        let line = paths.line(name);
        assert_eq!(parent(&line), paths.root());
        for path in kept.into_iter().chain([line]) {
            let directory = path.rsplit('/').next().unwrap_or_default();
            // ZooKeeper rejects or reserves these names.
            assert!(
                !["", ".", "..", "zookeeper"].contains(&directory) && !path.contains(char::is_control),
                "{path:?}"
            );
            assert_eq!(name_of(directory).as_ref(), Some(name), "{path}");
            assert!(seen.insert(path), "{name:?} has a directory of another");
        }
    }
}

/// Treats the last input line as node data and the others as node names. Checks that they either parse into a
/// sorted queue or are rejected, and that Leasehold's values round-trip.
pub fn nodes(input: &[u8]) {
    let mut lines: Vec<&[u8]> = input.split(|byte| *byte == b'\n').collect();
    let data = lines.pop().unwrap_or_default();
    if let Some(value) = Value::parse(data) {
        assert_eq!(Value::parse(&value.to_bytes()), Some(value));
    }
    let nodes = lines.iter().map(|node| String::from_utf8_lossy(node).into_owned()).collect();
    let Ok(view) = View::parse("/locks/a", Ok(nodes), Ok((data.to_vec(), STAT))) else { return };
    assert!(view.members.is_sorted_by_key(|member| member.number));
    if let Some(closure) = view.closure(STAT.mtime) {
        assert!(!closure.left.is_zero());
    }
    if let Some(said) = view.shut.as_ref().and_then(|shut| shut.ended(STAT.mtime)) {
        assert!(Shut::of(String::new(), &said, &STAT).is_ok_and(|shut| shut.ended(STAT.mtime).is_none()));
    }
    for member in &view.members {
        let id = member.id();
        assert!(id.is_none_or(|id| member.is(id) && view.place_of(id).is_some()), "{}", member.node);
        // Moving a node to another session keeps its number and id.
        let ours = id.is_some() && member.node.contains("-lock-");
        let Some(next) = moved(&member.node).filter(|_| ours) else { continue };
        let next = Member::parse(&next);
        let same = |next: &Member| (next.number, next.id()) == (member.number, id);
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
    use leasehold_conformance::corpus::hold;

    #[test]
    fn names_have_directories_of_their_own() {
        hold("names", super::names);
    }

    #[test]
    fn nodes_of_anybody_are_a_line_or_none() {
        hold("nodes", super::nodes);
    }
}
