//! Properties of key naming and response parsing that must hold for any input. Each function panics on a
//! violation. The fuzz targets and the tests below call them.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Claim, ClaimId, LockDelay, LockMode, LockName, MarkerKind, Note, QueuePolicy, State};
use redis::Value;

use crate::conn::cluster::slots::{Address, Slots};
use crate::schema::claim::Stated;
use crate::schema::keys::{Keys, is_ours, plain_of, slot};
use crate::state::Looked;

/// The key prefixes to test: the default, an empty one, and two with braces.
const PREFIXES: [&str; 4] = ["lock:", "", "{app}:", "a}"];

/// Treats each input line as a lock name. Checks that its keys share a slot and map back to it, and that no
/// two names share a key.
pub fn names(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let names: HashSet<LockName> = text.split('\n').filter_map(|text| LockName::parse(text).ok()).collect();
    for prefix in PREFIXES {
        let mut seen = HashSet::new();
        for keys in names.iter().filter_map(|name| Keys::of(prefix, name).ok()) {
            let all = keys_of(&keys);
            assert!(all.iter().all(|key| slot(key) == slot(keys.plain())), "{all:?}");
            assert_eq!(plain_of(&keys.line()[4]), Some(keys.plain()));
            for key in all {
                assert!(!seen.contains(&key), "{key:?} belongs to two of {names:?}");
                seen.insert(key);
            }
        }
    }
}

fn keys_of(keys: &Keys) -> Vec<String> {
    let marks =
        [MarkerKind::Once, MarkerKind::Overdue, MarkerKind::Pause].map(|kind| keys.marks(kind.word()));
    let own = [keys.tombstone(ClaimId::from_bytes([7; 16])), keys.proposals()];
    keys.line().into_iter().chain(own).chain(marks).collect()
}

/// Checks that any response to an inspection, a claim or `CLUSTER SLOTS` is either parsed or rejected, and
/// that a third-party value is never mistaken for a lease or displayed in full.
pub fn answers(input: &[u8]) {
    let (Ok(name), answer) = (LockName::parse("report:daily"), value(input)) else { return };
    let Ok(keys) = Keys::of("lock:", &name) else { return };
    if let Ok(looked) = Looked::parse(&name, keys.plain(), answer.clone()) {
        look(&name, &looked, &answer);
    }
    let claim = claim(name);
    if let Ok(Ok(stated)) = Stated::parse(&claim, &keys, answer.clone()) {
        if let State::Closed(closure) = &stated.state {
            assert!(stated.retry.is_some_and(|retry| retry <= closure.left));
        }
        let standing = stated.standing(&claim, 1);
        assert!(standing.server_time.is_some());
    }
    let asked = Address { host: "asked".to_owned(), port: 6379 };
    if let Ok(slots) = Slots::parse(answer, &asked) {
        let masters = slots.masters();
        assert_eq!(slots.is_empty(), masters.is_empty());
        assert!((0..16_384).filter_map(|slot| slots.owner(slot)).all(|owner| masters.contains(owner)));
    }
}

fn look(name: &LockName, looked: &Looked, answer: &Value) {
    let snapshot = looked.snapshot(name);
    assert!(looked.line.members.is_sorted_by_key(|member| member.place));
    assert!(snapshot.holders.iter().chain(&snapshot.waiters).all(|entry| entry.age < Duration::MAX));
    let Value::Array(parts) = answer else { return };
    let Some(Value::BulkString(stands)) = parts.get(2) else { return };
    let stands = String::from_utf8_lossy(stands);
    let start: String = stands.chars().take(33).collect();
    if !stands.is_empty() && !is_ours(&start) {
        assert!(looked.foreign.is_some(), "{stands:?} was taken for ours");
        let shown = format!("{:?}", snapshot.holders.first());
        assert!(stands.chars().count() <= 12 || !shown.contains(&*stands), "{shown}");
    }
}

fn claim(name: LockName) -> Claim {
    Claim {
        name,
        id: ClaimId::from_bytes([7; 16]),
        owner: Arc::default(),
        share: LockMode::EXCLUSIVE,
        reshape: 0,
        turn: QueuePolicy::Any,
        ttl: Duration::from_secs(30),
        note: Note::NONE,
        anchored: false,
        aftermath: LockDelay::NONE,
        succeeds: None,
        tokens: 1,
        seen: None,
        proposed: None,
        not_after: None,
    }
}

/// Parses a readable notation for responses, with one item per line: `:7` is an integer, `_` is nil, `[` and
/// `]` enclose an array, and anything else is a string. The result is always an array.
fn value(input: &[u8]) -> Value {
    let mut open: Vec<Vec<Value>> = vec![Vec::new()];
    for line in input.split(|byte| *byte == b'\n') {
        let number = || std::str::from_utf8(line.strip_prefix(b":")?).ok()?.parse().ok();
        let item = match line {
            b"[" if open.len() < 8 => {
                open.push(Vec::new());
                continue;
            }
            b"]" if open.len() > 1 => Value::Array(open.pop().unwrap_or_default()),
            b"_" => Value::Nil,
            _ => number().map_or_else(|| Value::BulkString(line.to_vec()), Value::Int),
        };
        if let Some(last) = open.last_mut() {
            last.push(item);
        }
    }
    // Close any arrays that are still open.
    let close = |inner: Vec<Value>, mut outer: Vec<Value>| {
        outer.push(Value::Array(inner));
        outer
    };
    Value::Array(open.into_iter().rev().reduce(close).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use leasehold_conformance::corpus::hold;

    #[test]
    fn names_have_keys_of_their_own() {
        hold("names", super::names);
    }

    #[test]
    fn any_answer_is_understood_or_refused() {
        hold("redis", super::answers);
    }
}
