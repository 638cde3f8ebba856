//! Key names. Each lock has its own key range as a queue, in the layout that `etcdctl lock` uses.

use leasehold_core::store_support::{escape, hex_id, stable_hash, unescape_name};
use leasehold_core::{ClaimId, LockName, MarkerKind, fault};

/// The name of the cooldown key. It is not a claim, but lies in the queue's range so that third-party clients
/// wait for it too.
const COOLDOWN: &str = "+shut";
/// The prefix of deferred cooldown keys, which take effect once the claim key that they name is gone.
const DEFERRED: &str = "+after:";
/// The prefixes of keys outside the queues. No escaped name starts with `~` and all queues sort before it, so
/// one watch covers exactly the queues.
const TOMBSTONE: &str = "~spent/";
const MARKER: &str = "~mark/";
const RECORD: &str = "~record/";
const TIME: &str = "~time/";

/// The keys of one lock.
#[derive(Debug, Clone)]
pub(crate) struct LockKeys {
    prefix: String,
    name: String,
    /// The common prefix of the queue's keys.
    pub(crate) queue: Vec<u8>,
    /// The exclusive end of the queue's key range.
    pub(crate) end: Vec<u8>,
    /// The key that exists during a cooldown.
    pub(crate) cooldown_key: Vec<u8>,
}

/// The keys and etcd lease ids of one claim.
#[derive(Debug, Clone)]
pub(crate) struct ClaimKeys {
    /// The claim's key in the queue.
    pub(crate) key: Vec<u8>,
    /// The tombstone key, written when the claim is granted or ends, so that an id is granted at most once.
    pub(crate) tombstone: Vec<u8>,
    /// The etcd lease used while holding the lock. The claim's key is named after it.
    pub(crate) lease: i64,
    /// The short etcd lease used while waiting.
    pub(crate) waiter_lease: i64,
    /// The etcd lease for the lock delay of a short grant. `delay_lease` is used once the grant has its full
    /// TTL, and `at_least_lease` for `at_least`.
    pub(crate) short_delay_lease: i64,
    pub(crate) delay_lease: i64,
    pub(crate) at_least_lease: i64,
}

impl ClaimKeys {
    /// Returns whether `lease` is the claim's holding or waiting lease, and not a shared one.
    pub(crate) fn owns_lease(&self, lease: i64) -> bool {
        lease == self.lease || lease == self.waiter_lease
    }
}

impl LockKeys {
    pub(crate) fn new(prefix: &str, name: &LockName) -> Self {
        let name = escape(name.as_str());
        let slash = if fault!("etcd_queue_prefixes_overlap") { "" } else { "/" };
        let queue = format!("{prefix}{name}{slash}").into_bytes();
        let end = prefix_end(&queue);
        let cooldown_key = [&queue[..], COOLDOWN.as_bytes()].concat();
        Self { prefix: prefix.to_owned(), name, queue, end, cooldown_key }
    }

    /// Returns the keys and lease ids of a claim. They are derived from the claim id, so they can be found
    /// after a lost response, and by any process that knows the id.
    pub(crate) fn for_claim(&self, id: ClaimId) -> ClaimKeys {
        let lease = derive_lease_id(&self.queue, id, 1);
        let key = [&self.queue[..], format!("{lease:x}").as_bytes()].concat();
        let id_hex = hex_id(id);
        let tombstone = format!("{}{TOMBSTONE}{}/{id_hex}", self.prefix, self.name).into_bytes();
        ClaimKeys {
            key,
            tombstone,
            lease,
            waiter_lease: derive_lease_id(&self.queue, id, 2),
            short_delay_lease: derive_lease_id(&self.queue, id, 3),
            delay_lease: derive_lease_id(&self.queue, id, 4),
            at_least_lease: derive_lease_id(&self.queue, id, 5),
        }
    }

    /// Returns a claim's deferred cooldown key. `kind` is `delay` or `least`.
    pub(crate) fn deferred_key(&self, own: &ClaimKeys, kind: &str) -> Vec<u8> {
        [&self.deferred_range(own).0[..], kind.as_bytes()].concat()
    }

    /// Returns the range of a claim's deferred cooldown keys.
    pub(crate) fn deferred_range(&self, own: &ClaimKeys) -> (Vec<u8>, Vec<u8>) {
        let lease = &own.key[self.queue.len()..];
        let first = [&self.queue[..], DEFERRED.as_bytes(), lease, b":"].concat();
        let end = prefix_end(&first);
        (first, end)
    }

    /// Returns the range of the lock's cooldown keys, both active and deferred.
    pub(crate) fn cooldown_range(&self) -> (Vec<u8>, Vec<u8>) {
        let first = [&self.queue[..], b"+"].concat();
        let end = prefix_end(&first);
        (first, end)
    }

    pub(crate) fn is_claim_key(&self, key: &[u8]) -> bool {
        if fault!("etcd_queue_prefixes_overlap") {
            return key.starts_with(&self.queue);
        }
        key.strip_prefix(&self.queue[..]).is_some_and(is_lease_id)
    }
}

/// Returns the half-open key range of all queues under `prefix`.
pub(crate) fn all_queues(prefix: &str) -> (Vec<u8>, Vec<u8>) {
    (prefix.as_bytes().to_vec(), format!("{prefix}~").into_bytes())
}

/// Returns the key range of all queues whose lock names begin with `start`.
pub(crate) fn queues_with_prefix(prefix: &str, start: &str) -> (Vec<u8>, Vec<u8>) {
    if start.is_empty() {
        return all_queues(prefix);
    }
    let first = format!("{prefix}{}", escape(start)).into_bytes();
    let end = prefix_end(&first);
    (first, end)
}

/// Returns the lock name of a claim key or cooldown key.
pub(crate) fn lock_name(prefix: &str, key: &[u8]) -> Option<LockName> {
    let queue = queue_of(prefix, key)?;
    if !is_lease_id(&key[queue.len()..]) && classify_cooldown_key(queue, key).is_none() {
        return None;
    }
    let name = queue.strip_prefix(prefix.as_bytes())?.strip_suffix(b"/")?;
    unescape_name(name)
}

/// Returns the prefix of the queue that contains `key`.
pub(crate) fn queue_of<'a>(prefix: &str, key: &'a [u8]) -> Option<&'a [u8]> {
    let rest = key.strip_prefix(prefix.as_bytes())?;
    let slash = rest.iter().position(|byte| *byte == b'/')?;
    key.get(..prefix.len() + slash + 1)
}

/// Classifies a key: `None` if it is not a cooldown key, `Some(None)` for an active cooldown, and
/// `Some(Some(claim_key))` for one that is deferred until that key is gone.
pub(crate) fn classify_cooldown_key(queue: &[u8], key: &[u8]) -> Option<Option<Vec<u8>>> {
    let suffix = key.strip_prefix(queue)?;
    if suffix == COOLDOWN.as_bytes() {
        return Some(None);
    }
    let lease_id = suffix.strip_prefix(DEFERRED.as_bytes())?.split(|byte| *byte == b':').next()?;
    Some(Some([queue, lease_id].concat()))
}

/// Returns the key of a marker. Without `key`, returns the prefix of all markers of this kind and lock.
pub(crate) fn marker_key(prefix: &str, kind: MarkerKind, name: &LockName, key: Option<&str>) -> Vec<u8> {
    let key = key.map(escape).unwrap_or_default();
    format!("{prefix}{MARKER}{}/{}/{key}", kind.as_str(), escape(name.as_str())).into_bytes()
}

/// Returns the key prefix of one lock's records, or of all records.
pub(crate) fn records_prefix(prefix: &str, name: Option<&LockName>) -> Vec<u8> {
    match name {
        Some(name) => format!("{prefix}{RECORD}{}/", escape(name.as_str())).into_bytes(),
        None => format!("{prefix}{RECORD}").into_bytes(),
    }
}

/// Returns the timestamp key of a marker or record. The mapping preserves order, so a key range maps to a key
/// range.
pub(crate) fn timestamp_key(prefix: &str, key: &[u8]) -> Vec<u8> {
    [prefix.as_bytes(), TIME.as_bytes(), key.get(prefix.len() + "~".len()..).unwrap_or_default()].concat()
}

/// Returns the exclusive end of the range of keys with the prefix `start`.
pub(crate) fn prefix_end(start: &[u8]) -> Vec<u8> {
    let mut end = start.to_vec();
    while let Some(last) = end.last_mut() {
        if *last < u8::MAX {
            *last += 1;
            return end;
        }
        end.pop();
    }
    // No such key exists. In etcd, a range end of `\0` means unbounded.
    vec![0]
}

/// Returns whether `text` is a lease id as etcd clients write it: lower-case hexadecimal without padding.
fn is_lease_id(text: &[u8]) -> bool {
    let hex = |byte: &u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(byte);
    (1..=16).contains(&text.len()) && text.iter().all(hex)
}

/// Derives a 63-bit etcd lease id from the lock, the claim id and `purpose`, so that different locks do not
/// share a lease.
fn derive_lease_id(queue: &[u8], id: ClaimId, purpose: u64) -> i64 {
    let id = u128::from_be_bytes(id.to_bytes());
    let mut mixed = stable_hash(queue);
    for part in [(id >> 64) as u64, id as u64, purpose] {
        mixed = mix(mixed ^ part);
    }
    i64::try_from(mixed >> 1).unwrap_or(1).max(1)
}

/// The splitmix64 finaliser, in which every output bit depends on every input bit.
fn mix(number: u64) -> u64 {
    let number = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> LockName {
        LockName::parse(text).unwrap()
    }

    fn keys(text: &str) -> LockKeys {
        LockKeys::new("lock/", &name(text))
    }

    #[test]
    fn plain_names_are_not_escaped_and_locks_do_not_nest() {
        assert_eq!(keys("order:10017").queue, b"lock/order:10017/");
        assert_eq!(keys("order:10017").end, b"lock/order:100170");
        assert_eq!(keys("a/b").queue, b"lock/a%2Fb/");
        let claim_key = keys("a/b").for_claim(ClaimId::from_bytes([7; 16])).key;
        assert!(keys("a/b").is_claim_key(&claim_key) && !keys("a").is_claim_key(&claim_key));
        assert!(!(keys("a").queue..keys("a").end).contains(&claim_key));
        // A nested lock created by another tool is not part of this queue.
        assert!(!keys("a").is_claim_key(b"lock/a/b/694d7a"));
        assert!(keys("a").is_claim_key(b"lock/a/694d7a"));
    }

    #[test]
    fn names_round_trip_without_collisions() {
        let mut seen = std::collections::HashSet::new();
        for text in ["a", "a/b", "a%2Fb", "+shut/a", "~", "~spent/a", "é", "A", "a:", " ", "%", "lh:x"] {
            let keys = keys(text);
            for key in [keys.for_claim(ClaimId::from_bytes([1; 16])).key, keys.cooldown_key.clone()] {
                assert_eq!(lock_name("lock/", &key), Some(name(text)), "{text}");
                let (first, end) = all_queues("lock/");
                assert!(first <= key && key < end, "{text} is outside the watched range");
            }
            assert!(seen.insert(keys.queue));
        }
        assert_eq!(lock_name("lock/", &keys("a").for_claim(ClaimId::from_bytes([1; 16])).tombstone), None);
    }

    #[test]
    fn lease_id_is_stable() {
        assert_eq!(derive_lease_id(b"lock/a/", ClaimId::from_bytes([7; 16]), 1), 0x0e16_9e48_497c_45a4);
    }

    #[test]
    fn lease_ids_are_positive_and_unique() {
        let mut seen = std::collections::HashSet::new();
        for text in ["a", "b"] {
            for id in 0..100_u128 {
                let own = keys(text).for_claim(ClaimId::from_bytes(id.to_be_bytes()));
                assert!(own.lease > 0 && own.waiter_lease > 0);
                assert!(seen.insert(own.lease) && seen.insert(own.waiter_lease));
            }
        }
    }
}
