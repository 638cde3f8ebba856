//! Properties of keys and values that must hold for any input. Each function panics on a violation. The fuzz
//! targets and the tests below call them.

use std::collections::HashMap;

use leasehold_core::{ClaimId, LockName, MarkerKind};

use crate::conn::version::{Version, known_bugs};
use crate::schema::keys::{LockKeys, all_queues, lock_name, marker_key, queues_with_prefix, records_prefix};
use crate::schema::value::ClaimValue;

const PREFIX: &str = "lock/";

/// Treats each input line as a lock name. Checks that its keys map back to it, lie in the watched range, and
/// are outside every other lock's queue.
pub fn names(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let names = text.split('\n').filter_map(|text| LockName::parse(text).ok());
    let queues: HashMap<LockName, LockKeys> =
        names.map(|name| (name.clone(), LockKeys::new(PREFIX, &name))).collect();
    let (first, end) = all_queues(PREFIX);
    for (name, keys) in &queues {
        let own = keys.for_claim(ClaimId::from_bytes([7; 16]));
        assert!(keys.is_claim_key(&own.key) && !keys.is_claim_key(&keys.cooldown_key));
        for key in [&own.key, &keys.cooldown_key] {
            assert_eq!(lock_name(PREFIX, key).as_ref(), Some(name));
            assert!(first <= *key && *key < end, "{name:?} is outside the watched range");
            let (first, end) = queues_with_prefix(PREFIX, name.as_str());
            assert!(first <= *key && *key < end, "{name:?} is outside the range of its prefix");
        }
        let other_keys = [
            own.tombstone,
            marker_key(PREFIX, MarkerKind::Once, name, Some("a")),
            records_prefix(PREFIX, Some(name)),
        ];
        assert!(
            other_keys.iter().all(|key| *key >= end),
            "{name:?} has a non-queue key in the watched range"
        );
        for other in queues.iter().filter(|(other, _)| *other != name).map(|(_, other)| other) {
            assert!(
                !(&other.queue..&other.end).contains(&&own.key),
                "{name:?} is inside another lock's queue"
            );
            assert!(!other.is_claim_key(&own.key));
        }
    }
}

/// Checks that any input can be parsed as a key, claim value or version without panicking, and that values
/// and versions round-trip.
pub fn values(input: &[u8]) {
    if let Some(name) = lock_name(PREFIX, input) {
        assert!(input.starts_with(&LockKeys::new(PREFIX, &name).queue[..PREFIX.len()]));
    }
    if let Some(value) = ClaimValue::parse(input) {
        assert_eq!(ClaimValue::parse(&value.to_bytes()), Some(value));
    }
    if let Some(version) = std::str::from_utf8(input).ok().and_then(Version::parse) {
        assert_eq!(Version::parse(&version.to_string()), Some(version));
        assert!(known_bugs(version).len() <= 3);
    }
}

#[cfg(test)]
mod tests {
    use leasehold_conformance::corpus;

    #[test]
    fn names_map_to_separate_queues() {
        corpus::check("names", super::names);
    }

    #[test]
    fn any_value_parses_or_is_rejected() {
        corpus::check("values", super::values);
    }
}
