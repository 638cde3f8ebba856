//! Properties of key naming and response parsing that must hold for any input. Each function panics on a
//! violation. The fuzz targets and the tests below call them.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Claim, ClaimId, LockDelay, LockMode, LockName, MarkerKind, Note, QueuePolicy, State};
use redis::Value;

use crate::conn::cluster::slots::{Address, Slots};
use crate::schema::claim::ClaimReply;
use crate::schema::keys::{Keys, is_own_value, plain_key_of, slot};
use crate::state::LockState;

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
            assert_eq!(plain_key_of(&keys.queue_keys()[4]), Some(keys.plain()));
            for key in all {
                assert!(!seen.contains(&key), "{key:?} belongs to two of {names:?}");
                seen.insert(key);
            }
        }
    }
}

fn keys_of(keys: &Keys) -> Vec<String> {
    let markers =
        [MarkerKind::Once, MarkerKind::Overdue, MarkerKind::Pause].map(|kind| keys.markers(kind.as_str()));
    let own = [keys.tombstone(ClaimId::from_bytes([7; 16])), keys.proposal_counter(), keys.witness()];
    keys.queue_keys().into_iter().chain(own).chain(markers).collect()
}

/// Checks that any response to an inspection, a claim or `CLUSTER SLOTS` is either parsed or rejected, and
/// that a third-party value is never mistaken for a lease or displayed in full.
pub fn answers(input: &[u8]) {
    let (Ok(name), reply) = (LockName::parse("report:daily"), value(input)) else { return };
    let Ok(keys) = Keys::of("lock:", &name) else { return };
    if let Ok(lock_state) = LockState::parse(&name, keys.plain(), reply.clone()) {
        check_state(&name, &lock_state, &reply);
    }
    let claim = claim(name);
    if let Ok(Ok(claim_reply)) = ClaimReply::parse(&claim, &keys, reply.clone()) {
        if let State::Closed(cooldown) = &claim_reply.state {
            assert!(claim_reply.retry.is_some_and(|retry| retry <= cooldown.left));
        }
        let status = claim_reply.into_status(&claim, 1);
        assert!(status.server_time.is_some());
    }
    let source = Address { host: "asked".to_owned(), port: 6379 };
    if let Ok(slots) = Slots::parse(reply, &source) {
        let masters = slots.masters();
        assert_eq!(slots.is_empty(), masters.is_empty());
        assert!((0..16_384).filter_map(|slot| slots.owner(slot)).all(|owner| masters.contains(owner)));
    }
}

fn check_state(name: &LockName, lock_state: &LockState, reply: &Value) {
    let snapshot = lock_state.snapshot(name);
    assert!(lock_state.queue.members.is_sorted_by_key(|entry| entry.position));
    assert!(snapshot.holders.iter().chain(&snapshot.waiters).all(|entry| entry.age < Duration::MAX));
    let Value::Array(parts) = reply else { return };
    let Some(Value::BulkString(current)) = parts.get(2) else { return };
    let current = String::from_utf8_lossy(current);
    let start: String = current.chars().take(33).collect();
    if !current.is_empty() && !is_own_value(&start) {
        assert!(lock_state.foreign.is_some(), "{current:?} was mistaken for a lease");
        let shown = format!("{:?}", snapshot.holders.first());
        assert!(current.chars().count() <= 12 || !shown.contains(&*current), "{shown}");
    }
}

fn claim(name: LockName) -> Claim {
    Claim {
        name,
        id: ClaimId::from_bytes([7; 16]),
        owner: Arc::default(),
        lock_mode: LockMode::EXCLUSIVE,
        mode_sequence: 0,
        queue_policy: QueuePolicy::Any,
        ttl: Duration::from_secs(30),
        note: Note::NONE,
        anchored: false,
        lock_delay: LockDelay::NONE,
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
    use leasehold_conformance::corpus;

    #[test]
    fn names_have_distinct_keys() {
        corpus::check("names", super::names);
    }

    #[test]
    fn any_reply_is_parsed_or_rejected() {
        corpus::check("redis", super::answers);
    }
}
