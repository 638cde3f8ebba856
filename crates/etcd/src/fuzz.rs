//! Properties of keys and values that must hold for any input. Each function panics on a violation. The fuzz
//! targets and the tests below call them.

use std::collections::HashMap;

use leasehold_core::{ClaimId, LockName, MarkerKind};

use crate::keys::{Keys, all_lines, lines_from, mark, name_of, records};
use crate::value::Value;
use crate::version::{Version, faults};

const PREFIX: &str = "lock/";

/// Treats each input line as a lock name. Checks that its keys map back to it, lie in the watched range, and
/// are outside every other lock's queue.
pub fn names(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let names = text.split('\n').filter_map(|text| LockName::parse(text).ok());
    let lines: HashMap<LockName, Keys> = names.map(|name| (name.clone(), Keys::of(PREFIX, &name))).collect();
    let (first, end) = all_lines(PREFIX);
    for (name, keys) in &lines {
        let own = keys.own(ClaimId::from_bytes([7; 16]));
        assert!(keys.is_member(&own.key) && !keys.is_member(&keys.shut));
        for key in [&own.key, &keys.shut] {
            assert_eq!(name_of(PREFIX, key).as_ref(), Some(name));
            assert!(first <= *key && *key < end, "{name:?} is not seen");
            let (first, end) = lines_from(PREFIX, name.as_str());
            assert!(first <= *key && *key < end, "{name:?} is not found by its start");
        }
        let beside =
            [own.spent, mark(PREFIX, MarkerKind::Once, name, Some("a")), records(PREFIX, Some(name))];
        assert!(beside.iter().all(|key| *key >= end), "{name:?} keeps something among the lines");
        for other in lines.iter().filter(|(other, _)| *other != name).map(|(_, other)| other) {
            assert!(!(&other.line..&other.end).contains(&&own.key), "{name:?} nests in another");
            assert!(!other.is_member(&own.key));
        }
    }
}

/// Checks that any input can be parsed as a key, claim value or version without panicking, and that values
/// and versions round-trip.
pub fn values(input: &[u8]) {
    if let Some(name) = name_of(PREFIX, input) {
        assert!(input.starts_with(&Keys::of(PREFIX, &name).line[..PREFIX.len()]));
    }
    if let Some(value) = Value::parse(input) {
        assert_eq!(Value::parse(&value.to_bytes()), Some(value));
    }
    if let Some(version) = std::str::from_utf8(input).ok().and_then(Version::parse) {
        assert_eq!(Version::parse(&version.to_string()), Some(version));
        assert!(faults(version).len() <= 3);
    }
}

#[cfg(test)]
mod tests {
    use leasehold_conformance::corpus::hold;

    #[test]
    fn names_have_lines_of_their_own() {
        hold("names", super::names);
    }

    #[test]
    fn a_value_is_a_claims_or_somebody_elses() {
        hold("values", super::values);
    }
}
